//! A node passes on the calls that it can't serve: writes to the leader, and the reads of groups that it lacks to their
//! replicas.
//!
//! It authorizes the caller itself, and then calls as a node that acts for the caller's principal. The replica checks that
//! principal's rules too. A relayed call is never relayed again.
//!
//! - `available`: calls about all groups, which may leave out those that don't answer.
//! - `client`: the SDK, for a caller's work in several groups.
//! - `connections`: to the other nodes; `in_process`: to this one.
//! - `reads`: calls that read one log; `unmet`: those that this replica is too stale for.
//! - `writes`: calls that change a log; `appends`: streams of appends.

pub(super) mod appends;
mod available;
mod client;
mod connections;
mod in_process;
pub(super) mod reads;
pub(super) mod unmet;
pub(super) mod writes;

use std::{collections::BTreeMap, sync::Arc};

use futures::future::join_all;
use quorate_proto::{
    ACTING_FOR, TOPIC_STEP,
    route::Layout,
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{limits::MAX_GROUPS, types::GroupId};
use tonic::{Request, Response, Status, metadata::MetadataMap, transport::Channel};

pub use self::connections::Relay;
pub(super) use self::{
    available::{Gathered, Listed, Listing},
    in_process::InProcess,
};
use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
};
use crate::raft::group::Leader;

/// Marks a relayed call: the number of groups that the relay knows of, and then those that it asks about. A number of 0
/// marks a call that a node makes itself, which may be relayed like a client's.
const RELAYED: &str = "quorate-relayed";

/// The largest answer: one message of a read, or one batch.
pub(super) const MAX_ANSWER_BYTES: usize = 16 << 20;

/// What a relay asks about. Any caller may send this, because it only narrows the answer.
#[derive(Clone, Debug, Default)]
pub(super) struct Relayed {
    known_groups: u32,
    groups: Arc<[GroupId]>,
}

impl Relayed {
    pub(super) fn of(metadata: &MetadataMap) -> Option<Self> {
        let words = metadata.get(RELAYED)?.to_str().unwrap_or_default().split(' ');
        let mut numbers = words.map_while(|word| word.parse().ok()).take(MAX_GROUPS as usize + 1);
        Some(Self {
            known_groups: numbers.next().unwrap_or_default(),
            groups: numbers.map(GroupId).collect(),
        })
    }

    /// Whether the call has been passed on already.
    pub(super) fn is_second_hop(&self) -> bool {
        self.known_groups > 0
    }
}

/// Whether a read of this group has to go to another node.
pub(super) fn is_needed(context: &Context, group: GroupId) -> bool {
    context.replicas.is_read_elsewhere(group) && context.salvaged.get().is_none()
}

/// A caller's request, on its way to other nodes.
#[derive(Clone, Copy)]
pub(super) struct Errand<'a> {
    pub context: &'a Context,
    pub caller: &'a Caller,
    pub layout: Layout,
    pub deadline: Deadline,
}

/// Whether another replica may do better.
fn concerns_the_replica(error: &ApiError) -> bool {
    use ErrorKind::{Corrupt, Internal, NotLeader, ShuttingDown, Unavailable};
    matches!(error.0.kind(), NotLeader | Unavailable | ShuttingDown | Corrupt | Internal)
}

impl<'a> Errand<'a> {
    pub(super) fn new(context: &'a Context, caller: &'a Caller, deadline: Deadline) -> Self {
        Self { context, caller, layout: context.replicas.layout(), deadline }
    }

    fn request<Q>(&self, message: Q, groups: &[GroupId]) -> Result<Request<Q>, ApiError> {
        let mut request = self.stream_request(message, groups)?;
        request.set_timeout(self.deadline.left());
        Ok(request)
    }

    /// Like [`Self::request`], without a deadline.
    fn stream_request<Q>(&self, message: Q, groups: &[GroupId]) -> Result<Request<Q>, ApiError> {
        let mut request = Request::new(message);
        self.context.access.sign(self.context, &mut request);
        let numbers =
            std::iter::once(self.layout.groups()).chain(groups.iter().map(|group| group.0));
        let numbers = numbers.map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
        let acting_for = self.caller.known_as().map(|name| (ACTING_FOR, name));
        let step = self.caller.is_topic_step.then_some((TOPIC_STEP, "true"));
        for (key, value) in [acting_for, step, Some((RELAYED, &numbers))].into_iter().flatten() {
            let value = value
                .parse()
                .map_err(|_| ApiError::internal(format!("{value:?} can't be sent as {key}")))?;
            request.metadata_mut().insert(key, value);
        }
        Ok(request)
    }

    /// Calls one node. `if_lost` is the effect if its answer doesn't arrive. A stream has to keep the connection that is
    /// returned.
    async fn call<T, F>(
        &self,
        to: &Leader,
        if_lost: Effect,
        call: impl FnOnce(Channel) -> F,
    ) -> Result<(T, Arc<Channel>), ApiError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (relay, node) = (&self.context.relay, to.id);
        let connection = relay.connect(&to.client_address)?;
        let answer = async {
            call((*connection).clone())
                .await
                .map_err(|status| ApiError::of_replica(node, &status, if_lost))
        };
        match self.deadline.run(answer, if_lost).await {
            Ok(answer) => Ok((answer.into_inner(), connection)),
            Err(error) => {
                if matches!(error.0.kind(), ErrorKind::Unavailable | ErrorKind::Deadline) {
                    relay.avoid(node);
                }
                Err(error)
            }
        }
    }

    /// The nodes to ask about a group, the best first: its leader, or with `nearby` a replica in this zone.
    fn replicas(&self, group: GroupId, nearby: bool) -> Vec<Leader> {
        let (context, relay) = (self.context, &self.context.relay);
        let mut all = context.replicas.holders(group);
        all.retain(|_| relay.is_enabled() && self.caller.relayed.is_none());
        all.sort_by_cached_key(|node| {
            (relay.avoids(node.id), nearby && context.zone_of(node.id) != context.zone)
        });
        all
    }

    /// For a request about all groups. Returns those that this node has to answer for, and the answers for the others.
    pub(super) async fn gather<Q: Clone, T, F>(
        &self,
        message: &Q,
        call: impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<(Vec<GroupId>, Vec<T>), ApiError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let asked = self.asked()?.into_iter();
        let (remote, local): (Vec<_>, Vec<_>) = asked.partition(|id| is_needed(self.context, *id));
        Ok((local, self.ask_about(&remote, message, &call).await?))
    }

    /// The groups that a request about all groups is for.
    fn asked(&self) -> Result<Vec<GroupId>, ApiError> {
        let mut asked: Vec<_> = (0..self.layout.groups()).map(GroupId).collect();
        if let Some(relayed) = &self.caller.relayed {
            if relayed.known_groups != self.layout.groups() {
                return Err(ApiError::of(
                    ErrorKind::Unavailable,
                    "not all nodes know of the latest split yet. Try again",
                ));
            }
            asked.retain(|group| relayed.groups.contains(group));
        }
        Ok(asked)
    }

    /// Gets answers for all these groups from other nodes, with as few calls as possible.
    async fn ask_about<Q: Clone, T, F>(
        &self,
        remote: &[GroupId],
        message: &Q,
        call: &impl Fn(Channel, Request<Q>) -> F,
    ) -> Result<Vec<T>, ApiError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let context = self.context;
        let mut open: BTreeMap<_, _> = remote
            .iter()
            .copied()
            .map(|group| (group, (self.replicas(group, false).into_iter(), None)))
            .collect();
        let mut answers = Vec::new();
        while !open.is_empty() {
            let mut by_node = BTreeMap::new();
            for (group, (replicas, failure)) in &mut open {
                let to = replicas.next().ok_or_else(|| {
                    failure
                        .take()
                        .unwrap_or_else(|| ApiError::from(context.replicas.absent(*group)))
                })?;
                by_node.entry(to.id).or_insert((to, Vec::new())).1.push(*group);
            }
            let mut calls = Vec::new();
            for (to, groups) in by_node.values() {
                let request = self.request(message.clone(), groups)?;
                calls.push(self.call(to, Effect::None, |channel| call(channel, request)));
            }
            for (answer, (_, groups)) in join_all(calls).await.into_iter().zip(by_node.values()) {
                match answer {
                    Ok((answer, _)) => {
                        answers.push(answer);
                        open.retain(|group, _| !groups.contains(group));
                    }
                    Err(error) if concerns_the_replica(&error) => {
                        for group in groups {
                            open.entry(*group).and_modify(|(_, failure)| {
                                *failure = Some(error.clone().about_group(*group))
                            });
                        }
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(answers)
    }
}
