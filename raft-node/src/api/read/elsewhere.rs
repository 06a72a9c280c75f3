//! Reads that depend on another site: those of a mirror's copies, whose levels refer to the site that writes, and those
//! with a bookmark.
//!
//! Such a read needs the local proof of its level as well. It shows that this site had not become the writer by then.

use std::{pin::pin, time::Duration};

use futures::FutureExt;
use quorate_proto::v1::Bookmark;
use quorate_state_machine::{
    mirror::LinkName,
    outcome::LogDescription,
    store::ReadView,
    types::{GroupId, LogIndex, LogName, ReadLevel},
};

use super::header;
use crate::{
    api::{
        context::{Context, Deadline},
        errors::ApiError,
    },
    clock::BootInstant,
    read::{
        consistency::{
            ConsistentView, OnUnmet, Origin, Provenance, ReadGrant, RequestedConsistency,
        },
        replica_freshness::ProofWait,
    },
    replicas::Replica,
    runtime,
};

/// How long a read that must not wait until its deadline waits for a mirror's next round.
const ROUND_TIMEOUT: Duration = Duration::from_secs(1);

/// A copy that lacks this much of a read's level is not about to catch up.
const FAR_BEHIND: Duration = Duration::from_secs(5);

/// Where a log is written, and what is proven about a state of it.
fn origin_of(context: &Context, group: GroupId, applied: LogIndex, log: &LogDescription) -> Origin {
    let Some(copy) = &log.mirroring.copy else { return Origin::Here };
    let proof = context.origins.proof((group, copy.generation), applied);
    Origin::Elsewhere(proof.filter(|proof| proof.index >= copy.replaced_at).map(|proof| proof.sent))
}

/// The same for any name, with the link that copies it. That a log doesn't exist is a statement about its origin too.
fn origin_in(
    (context, group): (&Context, GroupId),
    state: &ReadView,
    name: &LogName,
    log: Option<&LogDescription>,
) -> Result<(Origin, Option<LinkName>), ApiError> {
    let applied = state.applied().unwrap_or_default().index;
    if let Some(log) = log {
        let link = log.mirroring.copy.as_ref().map(|copy| copy.link.clone());
        return Ok((origin_of(context, group, applied, log), link));
    }
    if quorate_proto::topics::is_site_local(name.as_str()) {
        return Ok((Origin::Here, None));
    }
    let Some(link) = state.links()?.into_iter().find(|link| link.copies(name.as_str())) else {
        return Ok((Origin::Here, None));
    };
    let proof = context.origins.proof((group, link.generation), applied);
    Ok((Origin::Elsewhere(proof.map(|proof| proof.sent)), Some(link.key.name)))
}

/// By how much `origin` is too old for a read at `level`: zero if it suffices.
fn shortfall(origin: Origin, level: ReadLevel, arrived: BootInstant) -> Duration {
    let bound = match level {
        ReadLevel::Eventual => return Duration::ZERO,
        ReadLevel::Linearizable => Duration::ZERO,
        ReadLevel::Bounded { max_staleness_ms } => Duration::from_millis(max_staleness_ms),
    };
    match origin {
        Origin::Here => Duration::ZERO,
        Origin::Elsewhere(proven) => {
            proven.map_or(Duration::MAX, |at| arrived.before(bound).since(at))
        }
    }
}

fn reaches(log: Option<&LogDescription>, bookmark: Option<Bookmark>) -> bool {
    bookmark.is_none_or(|bookmark| {
        log.is_some_and(|log| {
            log.shown().0 == bookmark.incarnation && log.next_offset.0 >= bookmark.next_offset
        })
    })
}

/// The provenance of a log from memory, if the log can be shown without waiting.
pub(super) fn at_once(
    (context, group): (&Context, GroupId),
    requested: &RequestedConsistency,
    bookmark: Option<Bookmark>,
    (shown, log): (Provenance, &LogDescription),
) -> Option<Provenance> {
    let origin = origin_of(context, group, shown.applied.index, log);
    let suffices = shortfall(origin, shown.grant.level, requested.arrived).is_zero();
    (suffices && reaches(Some(log), bookmark)).then_some(Provenance { origin, ..shown })
}

/// The age that a refusal offers is that of this replica. Of a copy it would be an understatement.
pub(super) fn correct_offer(replica: &Replica, name: &LogName, mut error: ApiError) -> ApiError {
    let links = replica.group().view().and_then(|view| view.links());
    if !links.is_ok_and(|links| links.iter().all(|link| !link.copies(name.as_str()))) {
        error.0.age_ms = None;
    }
    error
}

/// A read that has its local grant.
pub(super) struct Granted<'a> {
    pub context: &'a Context,
    pub replica: &'a Replica,
    pub name: &'a LogName,
    pub requested: &'a RequestedConsistency,
    pub bookmark: Option<Bookmark>,
    pub grant: ReadGrant,
}

type Seen = (ConsistentView, Option<LogDescription>);

impl Granted<'_> {
    /// A view with the log in it, if there is one, and the link that copies it.
    fn look(&self) -> Result<(Seen, Option<LinkName>), ApiError> {
        let mut view = self.replica.reader.view(self.requested, self.grant)?;
        if !view.state.owns(self.name) {
            return Err(ApiError::was_split(self.replica.group().id));
        }
        let log = view.state.log(self.name)?;
        let at = (self.context, self.replica.group().id);
        let (origin, link) = origin_in(at, &view.state, self.name, log.as_ref())?;
        view.provenance.origin = origin;
        Ok(((view, log), link))
    }

    fn shortfall(&self, view: &ConsistentView, level: ReadLevel) -> Duration {
        shortfall(view.provenance.origin, level, self.requested.arrived)
    }

    /// A view that satisfies the level at the log's origin, and the bookmark.
    pub(super) async fn view(&self, deadline: Deadline) -> Result<Seen, ApiError> {
        let ((view, log), _) = self.look()?;
        if self.shortfall(&view, self.grant.level).is_zero() && reaches(log.as_ref(), self.bookmark)
        {
            return Ok((view, log));
        }
        let limit = match self.requested.on_unmet {
            OnUnmet::Wait => deadline.left(),
            // The link is down, or far behind.
            _ if self.shortfall(&view, self.grant.level) > ROUND_TIMEOUT => Duration::ZERO,
            _ => deadline.left().min(ROUND_TIMEOUT),
        };
        drop(view);
        // Boxed, so that the futures of other reads don't grow.
        let mut waiting = Box::pin(self.replica.while_present(self.wait()));
        // A stream's caller sends no deadline, so it would only see its own timeout, and never
        // learn that the link is down. SDKs retry the refusal.
        while deadline.is_default() && limit.min(deadline.left()) > ROUND_TIMEOUT {
            match runtime::timeout(ROUND_TIMEOUT, &mut waiting).await {
                Ok(seen) => return seen?,
                Err(_) if self.waits_in_vain()? => return self.unmet(),
                Err(_) => {}
            }
        }
        match runtime::timeout(limit.min(deadline.left()), waiting).await {
            Ok(seen) => seen?,
            Err(_) => self.unmet(),
        }
    }

    fn waits_in_vain(&self) -> Result<bool, ApiError> {
        let ((view, _), Some(link)) = self.look()? else { return Ok(false) };
        let shortfall = self.shortfall(&view, self.grant.level);
        let group = self.replica.group().id;
        let is_running = view.state.links()?.iter().any(|row| {
            row.key.name == link
                && self.context.origins.has_working_runner((group, row.generation), ROUND_TIMEOUT)
        });
        Ok(shortfall > FAR_BEHIND || !shortfall.is_zero() && !is_running)
    }

    async fn wait(&self) -> Result<Seen, ApiError> {
        let (mut proven, mut applied) =
            (self.context.origins.watch(), self.replica.group().watch_applied());
        let arrived = self.requested.arrived;
        // A bookmark is from before the read. If a linearizable view doesn't reach it, none ever will.
        let mut is_current = false;
        let current = async {
            let proof =
                self.replica.reader.freshness().proof(arrived, ProofWait::UntilDeadline).await?;
            Ok::<_, ApiError>(self.replica.group().wait_applied(proof.index).await)
        };
        let mut current = pin!(current.fuse());
        loop {
            proven.mark_unchanged();
            applied.mark_unchanged();
            let ((view, log), _) = self.look()?;
            let (level_met, reached) = (
                self.shortfall(&view, self.grant.level).is_zero(),
                reaches(log.as_ref(), self.bookmark),
            );
            if level_met && reached {
                return Ok((view, log));
            }
            if is_current
                && self.shortfall(&view, ReadLevel::Linearizable).is_zero()
                && let Some(bookmark) = self.bookmark
            {
                return Err(self.unreachable(bookmark, &view, log.as_ref()));
            }
            drop(view);
            tokio::select! {
                biased;
                () = self.context.stop.cancelled() => return Err(ApiError::shutting_down()),
                applied = &mut current, if !reached => is_current = applied?,
                _ = proven.changed() => {}
                changed = applied.changed() => changed.map_err(|_| ApiError::shutting_down())?,
            }
        }
    }

    fn unreachable(
        &self,
        bookmark: Bookmark,
        view: &ConsistentView,
        log: Option<&LogDescription>,
    ) -> ApiError {
        let name = self.name.as_str();
        let error = match log {
            None => ApiError::log_not_found(name),
            Some(log) if log.shown().0 != bookmark.incarnation => {
                ApiError::log_recreated(name, bookmark.incarnation, log.shown().0)
            }
            Some(log) => ApiError::bookmark_past_end(name, bookmark.next_offset, log.next_offset.0),
        };
        error.decided_by(header(self.context, self.replica.group().id, &view.provenance, log))
    }

    /// The groups that the runner of a link can't reach.
    fn missing_groups(
        &self,
        state: &ReadView,
        link: &LinkName,
    ) -> Result<Option<String>, ApiError> {
        let row = state.links()?.into_iter().find(|row| row.key.name == *link);
        let group = self.replica.group().id;
        Ok(row.and_then(|row| self.context.origins.missing_groups((group, row.generation))))
    }

    /// The time is over: a marked answer if the caller accepts one, and otherwise the refusal.
    fn unmet(&self) -> Result<Seen, ApiError> {
        let ((mut view, log), link) = self.look()?;
        let (level, floor) = (self.grant.level, self.requested.floor);
        let marks = self.requested.on_unmet == OnUnmet::ServeAndMark;
        let age = || self.replica.reader.age(&view.provenance);
        let is_met = |level| self.shortfall(&view, level).is_zero();
        let given = match link {
            Some(_) if !is_met(level) && marks && is_met(floor) => floor,
            Some(link) if !is_met(level) => {
                let missing = self.missing_groups(&view.state, &link)?;
                let missing = missing.as_deref();
                return Err(ApiError::mirror_too_stale(link.as_str(), level, age(), missing));
            }
            _ => level,
        };
        let reached = reaches(log.as_ref(), self.bookmark);
        if !reached && !marks {
            return Err(ApiError::bookmark_not_reached(
                self.name.as_str(),
                age(),
                self.replica.group().leader(),
            ));
        }
        view.provenance.grant.level = given;
        view.provenance.grant.position_unmet |= !reached;
        Ok((view, log))
    }
}
