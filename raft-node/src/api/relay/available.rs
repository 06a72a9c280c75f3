//! Gathers what the groups answer to a request about all of them, and notes which are unavailable.
//!
//! Only the node that the caller has asked leaves groups out. Relayed calls succeed or fail as a
//! whole.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join, join_all};
use quorate_proto::v1::{Consistency, ErrorKind};
use quorate_state_machine::types::GroupId;
use tonic::{Request, Response, Status, transport::Channel};

use super::{Errand, concerns_the_replica, is_needed, unmet};
use crate::{
    api::{context::Deadline, errors::ApiError, read, salvage},
    layout,
    read::consistency::ConsistentView,
};

/// What a list of logs or of cursors asks of the groups.
#[derive(Clone, Copy)]
pub(in crate::api) struct Listing<'a> {
    /// The names of all its logs begin with this.
    pub prefix: &'a str,
    pub consistency: Option<&'a Consistency>,
    /// The groups that earlier pages lacked. `None`: the caller accepts no partial answer.
    pub skip_groups: Option<&'a BTreeSet<u32>>,
}

/// What one page of a [`Listing`] is made from.
pub(in crate::api) struct Listed<T> {
    /// The groups that run here, in order.
    pub views: Vec<(GroupId, ConsistentView)>,
    /// The pages of other nodes.
    pub relayed: Vec<T>,
    /// The groups that this page or an earlier one lacks, in order.
    pub missing_groups: Vec<u32>,
}

/// The answers of all groups that were asked.
pub(in crate::api) struct Gathered<V, T> {
    /// The views of the groups that run here, in order.
    pub local: Vec<(GroupId, V)>,
    /// The answers of other nodes.
    pub relayed: Vec<T>,
    /// Why each of the remaining groups has not answered.
    pub missing: BTreeMap<u32, ApiError>,
}

/// Whether an error concerns a group, and not the request or its caller.
fn is_outage(error: &ApiError) -> bool {
    concerns_the_replica(error)
        || matches!(error.0.kind(), ErrorKind::Deadline | ErrorKind::TooStale)
}

impl Errand<'_> {
    /// Gathers one page of a listing. It fails if no group answers.
    pub(in crate::api) async fn gather_listing<Q: Clone, T, F>(
        &self,
        listing: Listing<'_>,
        message: &Q,
        call: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<Listed<T>, ApiError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let Listing { prefix, consistency, skip_groups } = listing;
        if unmet::requested(consistency) {
            return Err(ApiError::unsupported(
                "a list of logs can't be forwarded, because its groups may have different leaders; \
                 use ON_UNMET_WAIT",
            ));
        }
        let groups = 0..self.layout.groups();
        let was_missing = |group: &u32| skip_groups.is_some_and(|earlier| earlier.contains(group));
        let pattern = format!("{prefix}*");
        let is_skipped =
            |group: &u32| was_missing(group) || !self.layout.may_hold(*group, &pattern);
        let skipped: Option<Vec<u32>> =
            skip_groups.map(|_| groups.clone().filter(is_skipped).collect());
        let view =
            |group, deadline| read::view(self.context, group, consistency.cloned(), deadline);
        let Gathered { local, relayed, mut missing } =
            self.gather_available(skipped.as_deref(), message, call, view).await?;
        if local.is_empty()
            && relayed.is_empty()
            && let Some((_, error)) = missing.pop_first()
        {
            return Err(error);
        }
        for (group, view) in &local {
            if !layout::covers(self.layout, view.state.share()) {
                return Err(ApiError::was_split(*group));
            }
        }
        let is_missing = |group: &u32| was_missing(group) || missing.contains_key(group);
        Ok(Listed { views: local, relayed, missing_groups: groups.filter(is_missing).collect() })
    }

    /// Takes a `view` of each local group, and relays `message` for the others. `partial` has the
    /// groups to skip, if the caller accepts a partial answer; otherwise every group has to answer.
    pub(in crate::api) async fn gather_available<Q: Clone, T, F, V, G>(
        &self,
        partial: Option<&[u32]>,
        message: &Q,
        call: impl Fn(Channel, Request<Q>) -> F,
        view: impl Fn(GroupId, Deadline) -> G,
    ) -> Result<Gathered<V, T>, ApiError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
        G: Future<Output = Result<V, ApiError>>,
    {
        let mut asked = self.asked()?;
        let mut errand = *self;
        if let Some(skipped) = partial {
            asked.retain(|group| !skipped.contains(&group.0));
            // The rest of the time is for building the answer.
            errand.deadline = Deadline::within(self.deadline.left() / 8 * 7);
        }
        let (remote, local): (Vec<_>, Vec<_>) =
            asked.into_iter().partition(|group| is_needed(self.context, *group));
        let views: Vec<G> = local.iter().map(|group| view(*group, errand.deadline)).collect();
        let relayed = errand.ask_available(partial.is_some(), &remote, message, &call);
        let (views, gathered) = join(join_all(views), relayed).await;
        let mut gathered = gathered?;
        for (group, view) in local.into_iter().zip(views) {
            let is_lacking = salvage::lacks(self.context, group);
            match view {
                Ok(view) => gathered.local.push((group, view)),
                Err(error) if partial.is_some() && (is_lacking || is_outage(&error)) => {
                    gathered.missing.insert(group.0, error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(gathered)
    }

    /// Asks about all groups together. If that fails, a call for each group finds the missing ones.
    async fn ask_available<Q: Clone, T, F, V>(
        &self,
        allow_partial: bool,
        remote: &[GroupId],
        message: &Q,
        call: &impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<Gathered<V, T>, ApiError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut gathered =
            Gathered { local: Vec::new(), relayed: Vec::new(), missing: BTreeMap::new() };
        let mut together = *self;
        if allow_partial {
            together.deadline = Deadline::within(self.deadline.left() / 3);
        }
        match together.ask_about(remote, message, call).await {
            Ok(relayed) => return Ok(Gathered { relayed, ..gathered }),
            Err(error) if allow_partial && is_outage(&error) => {}
            Err(error) => return Err(error),
        }
        let calls: Vec<_> =
            remote.chunks(1).map(|one| self.ask_about(one, message, call)).collect();
        for (answer, group) in join_all(calls).await.into_iter().zip(remote) {
            match answer {
                Ok(answers) => gathered.relayed.extend(answers),
                Err(error) if is_outage(&error) => {
                    gathered.missing.insert(group.0, error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(gathered)
    }
}
