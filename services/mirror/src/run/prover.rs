//! Proves the age of the copies to every node of the target.
//!
//! A ticket stands for a time on its node's clock. Cuts that were requested after the ticket arrived include everything
//! that the source had acknowledged by that time. Only the order of events counts here, so no clock has to be right.
//!
//! While some lanes lag, the target's groups that get no logs from them have a second, newer proof.

use std::{collections::VecDeque, convert::Infallible, time::Duration};

use bytes::Bytes;
use futures::{
    FutureExt,
    future::{join_all, select_all, try_join},
};
use quorate_client::copy::{ProveRequest, ProveResponse};
use tokio::time::{Instant, sleep, timeout_at};

use super::{BACKOFF, Copied, Progress, Run, back_off, feeders::Feeders};
use crate::{Error, Event, Result, site::Site};

/// How often the target's members are listed.
const REFRESH: Duration = Duration::from_secs(1);

/// A node answers a proof from memory.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// Tickets collect while a lane is stuck or catching up.
const MAX_TICKETS: usize = 256;

/// A lane lags if its last cut is older than that of the best lane by this many intervals.
const LAG_INTERVALS: u32 = 4;

/// One node's tickets with the times of their arrival, oldest first.
#[derive(Default)]
struct Tickets(VecDeque<(Instant, Bytes)>);

impl Tickets {
    fn push(&mut self, arrived: Instant, ticket: Bytes) {
        if self.0.len() == MAX_TICKETS {
            // Keeps the oldest, which a long cut may need.
            self.0 = std::mem::take(&mut self.0).into_iter().step_by(2).collect();
        }
        self.0.push_back((arrived, ticket));
    }

    /// The newest ticket that arrived before `moment`. Drops the older ones.
    fn before(&mut self, moment: Instant) -> Option<Bytes> {
        let usable = self.0.partition_point(|(arrived, _)| *arrived < moment);
        self.0.drain(..usable.checked_sub(1)?);
        self.0.front().map(|(_, ticket)| ticket.clone())
    }

    /// The same, but keeps the older tickets for the lanes that lag.
    fn peek_before(&self, moment: Instant) -> Option<Bytes> {
        self.0.iter().rfind(|(arrived, _)| *arrived < moment).map(|(_, ticket)| ticket.clone())
    }

    /// Whether a ticket arrived from `from` on and before `to`.
    fn any_between(&self, from: Option<Instant>, to: Option<Instant>) -> bool {
        self.0.iter().any(|(arrived, _)| (from..to).contains(&Some(*arrived)))
    }
}

/// The highest age of the lanes' last cuts, if all are known.
fn source_age_ms(progress: &Progress) -> Option<u64> {
    progress.lanes.iter().try_fold(0, |age: u64, lane| Some(age.max(lane.copied?.age_ms?)))
}

impl Run<'_> {
    pub(super) async fn prove(&self) -> Result<Infallible> {
        let mut nodes = self.target.nodes.clone();
        loop {
            let mut loops = vec![self.other_members(&nodes).boxed()];
            for node in &nodes {
                loops.push(
                    self.prove_to(node).map(|ended| ended.map(|never| match never {})).boxed(),
                );
            }
            let changed = select_all(loops).await.0?;
            nodes = changed;
        }
    }

    /// Waits until the target's members are not `nodes`.
    async fn other_members(&self, nodes: &[String]) -> Result<Vec<String>> {
        loop {
            sleep(REFRESH).await;
            let target = Site::read(&self.target.client, &self.key.name, false).await?;
            self.check(&target.rows)?;
            if target.rows.is_empty() {
                // The link was deleted, or this node lags.
                Site::read(&self.target.client, &self.key.name, true).await?.complete()?;
            } else if target.refused_patterns() != self.refused {
                return Err(Error::PermissionChanged);
            }
            if target.nodes != nodes {
                return Ok(target.nodes);
            }
        }
    }

    async fn call(&self, node: &str, request: ProveRequest) -> Result<ProveResponse> {
        let client = self.target.client.with_timeout(NODE_TIMEOUT);
        Ok(client.prove(&client.node_at(node)?, request).await?)
    }

    /// A request without a ticket or a report.
    fn request(&self, progress: &Progress) -> ProveRequest {
        let (link, groups) = (Some(self.key.clone()), progress.groups.clone());
        ProveRequest { link, groups, ..ProveRequest::default() }
    }

    /// The proof for the groups that depend on no lagging lane. `None` if no lane lags, or if there
    /// is no such group.
    fn partial_proof(&self, progress: &Progress, tickets: &Tickets) -> Option<ProveRequest> {
        let now = Instant::now();
        let age = |cut: &Copied| Some(now - cut.requested + Duration::from_millis(cut.age_ms?));
        let best = progress.lanes.iter().filter_map(|lane| age(&lane.copied?)).min()?;
        let limit = best + self.mirror.timing.interval * LAG_INTERVALS;
        let mut current = Vec::new();
        let mut lagging = Vec::new();
        for (group, lane) in (0..).zip(&progress.lanes) {
            match lane.copied.filter(|cut| age(cut).is_some_and(|age| age <= limit)) {
                Some(cut) => current.push(cut),
                None => lagging.push(group),
            }
        }
        if lagging.is_empty() {
            return None;
        }
        let patterns = &self.key.patterns;
        let feeders = Feeders { source: self.source.layout, target: self.target.layout, patterns };
        let mut request = self.request(progress);
        request.groups.retain(|to| lagging.iter().all(|from| !feeders.feeds(*from, to.group)));
        request.ticket = tickets.peek_before(current.iter().map(|cut| cut.requested).min()?)?;
        request.source_age_ms = current.iter().filter_map(|cut| cut.age_ms).max()?;
        request.runner = Some(self.runner_status(progress));
        (!request.groups.is_empty()).then_some(request)
    }

    async fn prove_to(&self, node: &str) -> Result<Infallible> {
        let mut tickets = Tickets::default();
        let mut backoff = None;
        let mut changes = self.progress.subscribe();
        loop {
            let asked = Instant::now();
            let next = asked + self.mirror.timing.interval;
            let (request, proven) = {
                let progress = changes.borrow_and_update();
                let (mut request, until) = (self.request(&progress), progress.copied_until());
                request.runner = Some(self.runner_status(&progress));
                let ticket = until.and_then(|until| tickets.before(until));
                if let Some(proof) = ticket.zip(source_age_ms(&progress)) {
                    (request.ticket, request.source_age_ms) = proof;
                }
                (request, until)
            };
            let partial = self.partial_proof(&changes.borrow(), &tickets);
            // A node keeps the newer of two proofs, whichever arrives first.
            let prove_partly = async {
                let Some(request) = partial else { return Ok(()) };
                self.call(node, request).await.map(drop)
            };
            match try_join(self.call(node, request), prove_partly).await {
                Ok((ProveResponse { ticket, links, token_expires_ms }, ())) => {
                    tickets.push(Instant::now(), ticket);
                    backoff = None;
                    self.check(&links)?;
                    if let Some(row) = links.first() {
                        // No waiting loop depends on it.
                        self.progress.send_if_modified(|progress| {
                            progress.max_loss_ms = row.max_loss_ms;
                            progress.target_answered = progress.target_answered.max(Some(asked));
                            progress.target_token_expires_ms = token_expires_ms;
                            false
                        });
                    }
                }
                Err(error) => {
                    if backoff.is_none() && !error.is_outdated() {
                        let problem = format!("a node of the copy got no proof of age: {error}");
                        self.mirror.emit(Event::Problem(problem));
                    }
                    back_off(backoff.get_or_insert(BACKOFF)).await;
                }
            }
            let better = changes.wait_for(|now| tickets.any_between(proven, now.copied_until()));
            // Either is a reason for the next call.
            let _progress_or_time = timeout_at(next, better).await.is_ok();
        }
    }

    /// Tells the nodes that no runner is active, so that a standby takes over at once.
    pub async fn leave(&self) {
        let request = self.request(&self.progress.borrow());
        let mut calls = Vec::new();
        for node in &self.target.nodes {
            calls.push(self.call(node, request.clone()));
        }
        // A node that misses this only delays the standby.
        join_all(calls).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_ticket_from_before_the_cut_is_returned() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut tickets = Tickets::default();
        for (ms, ticket) in [(10, "a"), (20, "b"), (30, "c")] {
            tickets.push(at(ms), ticket.into());
        }
        assert_eq!(tickets.peek_before(at(30)), Some("b".into()));
        assert_eq!(tickets.before(at(10)), None, "the order of simultaneous events is unknown");
        assert_eq!(tickets.before(at(30)), Some("b".into()));
        assert!(!tickets.any_between(Some(at(25)), Some(at(30))));
        assert!(tickets.any_between(Some(at(30)), Some(at(31))));
        (31..5000).for_each(|ms| tickets.push(at(ms), "later".into()));
        assert!(tickets.0.len() <= MAX_TICKETS);
        assert_eq!(tickets.before(at(30)), Some("b".into()), "a long cut keeps its ticket");
    }
}
