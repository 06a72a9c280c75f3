//! What each consistency level needs before the data may be read.
//!
//! The order is the proof: the moment is noted when the read arrives, then comes the evidence, then
//! the wait until it is applied here, then the data, and only then is an age stated.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::{
    outcome::LogDescription,
    planted,
    store::ReadView,
    types::{GroupId, Incarnation, LogIndex, LogName, LogPoint, ReadLevel},
};

use super::{
    ReadFailure,
    consistency::{
        ConsistentView, Evidence, OnUnmet, Origin, Provenance, ReadGrant, RequestedConsistency,
        RequiredPosition,
    },
    read_index::ReadIndexer,
    replica_freshness::{ProofWait, ReplicaFreshness},
};
use crate::{
    clock::BootInstant,
    raft::{
        group::{Group, Role},
        state_machine::GroupState,
        tail_cache::CachedLog,
    },
    runtime,
};

/// How long a read waits for a proven entry to be applied, if it must not wait until its deadline. A follower learns
/// the commit index from its leader's next message, a heartbeat at the latest.
const APPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// A group's reading side.
#[derive(Clone)]
pub struct Reader {
    group: Group,
    indexer: ReadIndexer,
    freshness: ReplicaFreshness,
}

impl Reader {
    /// Puts the parts together.
    #[must_use]
    pub fn new(group: Group, indexer: ReadIndexer, freshness: ReplicaFreshness) -> Self {
        Self { group, indexer, freshness }
    }

    #[must_use]
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// The same core, with the state of the group `id` instead of its own.
    #[must_use]
    pub fn showing(&self, id: GroupId, state: Arc<GroupState>) -> Self {
        Self { group: self.group.showing(id, state), ..self.clone() }
    }

    /// Where proofs come from.
    #[must_use]
    pub fn freshness(&self) -> &ReplicaFreshness {
        &self.freshness
    }

    /// Upper bound on the age of what an answer shows, as of now. `None`: unknown.
    #[must_use]
    pub fn age(&self, shown: &Provenance) -> Option<Duration> {
        let age = self.freshness.age(shown.applied.index)?;
        self.freshness.stated(age);
        match shown.origin {
            Origin::Here => Some(age),
            Origin::Elsewhere(proven) => Some(age.max(self.freshness.now().since(proven?))),
        }
    }

    /// Gets the evidence that a read needs, and waits until the entries it depends on are applied.
    ///
    /// # Errors
    /// [`ReadFailure`].
    pub async fn grant(&self, requested: &RequestedConsistency) -> Result<ReadGrant, ReadFailure> {
        let granted = std::pin::pin!(self.wait_for_grant(requested));
        // A caller that does not want to wait soon gets the answer that it has chosen.
        if requested.on_unmet != OnUnmet::Wait && self.group.state().stall.is_sidelined() {
            return granted.await;
        }
        let granted = self.group.state().stall.unless_sidelined(granted).await;
        granted.unwrap_or_else(|| Err(ReadFailure::stalled()))
    }

    async fn wait_for_grant(
        &self,
        requested: &RequestedConsistency,
    ) -> Result<ReadGrant, ReadFailure> {
        self.freshness.touch();
        let grant = self.level(requested).await?;
        let position_unmet = !self.reach_all(requested).await?
            || requested.crosses_split && grant.level != ReadLevel::Linearizable;
        Ok(ReadGrant { position_unmet, ..grant })
    }

    /// A view of the state, after [`Self::grant`].
    ///
    /// # Errors
    /// [`ReadFailure`], also if a required position is not part of this history.
    pub fn view(
        &self,
        requested: &RequestedConsistency,
        grant: ReadGrant,
    ) -> Result<ConsistentView, ReadFailure> {
        let state = self.group.view().map_err(ReadFailure::Local)?;
        let applied = state.applied().unwrap_or_default();
        let reached = |position: &&RequiredPosition| position.at.index <= applied.index;
        for position in requested.positions.iter().filter(reached) {
            check_history(&state, position)?;
        }
        Ok(ConsistentView {
            state,
            provenance: Provenance { applied, grant, origin: Origin::Here },
        })
    }

    /// The same for one log, from memory. `None` proves nothing about the log: take a
    /// [view](Self::view).
    #[must_use]
    pub fn cached_log(
        &self,
        requested: &RequestedConsistency,
        grant: ReadGrant,
        name: &LogName,
    ) -> Option<(Provenance, LogDescription)> {
        let cached = self.group.recent().cached_log(name)?;
        suffices(&cached, grant.needs, &requested.positions).then_some((
            Provenance { applied: cached.applied, grant, origin: Origin::Here },
            cached.log,
        ))
    }

    /// Evidence of the requested level, or of the operator's minimum where the caller accepts less.
    async fn level(&self, requested: &RequestedConsistency) -> Result<ReadGrant, ReadFailure> {
        let grant = |level, (evidence, needs)| ReadGrant {
            level,
            evidence,
            needs,
            position_unmet: false,
            positions_elsewhere: requested.positions_elsewhere,
        };
        let (level, floor) = (requested.level, requested.floor);
        match self.evidence(requested, level).await {
            Ok(evidence) => Ok(grant(level, evidence)),
            Err(failure @ (ReadFailure::Stopped(_) | ReadFailure::Local(_))) => Err(failure),
            Err(_) if requested.on_unmet == OnUnmet::ServeAndMark && floor != level => {
                Ok(grant(floor, self.evidence(requested, floor).await?))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Gets what proves `level`, and waits until it is applied. Returns the index of the entry that
    /// had to be.
    async fn evidence(
        &self,
        requested: &RequestedConsistency,
        level: ReadLevel,
    ) -> Result<(Evidence, LogIndex), ReadFailure> {
        let moment = match level {
            ReadLevel::Eventual => return Ok((Evidence::None, LogIndex(0))),
            ReadLevel::Linearizable => requested.arrived,
            ReadLevel::Bounded { max_staleness_ms } => {
                requested.arrived.before(Duration::from_millis(max_staleness_ms))
            }
        };
        if level == ReadLevel::Linearizable && self.is_unproven_leader() {
            return Ok((Evidence::ReadIndex, LogIndex(0)));
        }
        if level == ReadLevel::Linearizable {
            if self.group.role() == Role::Leader {
                match self.confirmed().await {
                    Ok(point) => {
                        self.applied(point.index).await?;
                        return Ok((Evidence::ReadIndex, point.index));
                    }
                    // Deposed in the meantime, so it is an ordinary replica.
                    Err(ReadFailure::NotLeader(_) | ReadFailure::NoQuorum)
                        if requested.on_unmet != OnUnmet::Redirect => {}
                    Err(failure) => return Err(failure),
                }
            } else if requested.on_unmet == OnUnmet::Redirect {
                return Err(ReadFailure::NotLeader(self.group.leader()));
            }
        }
        let wait = match requested.on_unmet {
            OnUnmet::Wait => ProofWait::UntilDeadline,
            OnUnmet::Redirect | OnUnmet::Fail | OnUnmet::ServeAndMark => ProofWait::OneProbe,
        };
        let proof = match self.freshness.proof(moment, wait).await {
            Ok(proof) => proof,
            Err(failure @ (ReadFailure::Stopped(_) | ReadFailure::Local(_))) => {
                return Err(failure);
            }
            Err(failure) if wait == ProofWait::UntilDeadline => return Err(failure),
            Err(_) => return Err(self.too_stale(level)),
        };
        match wait {
            ProofWait::UntilDeadline => self.applied(proof.index).await?,
            ProofWait::OneProbe if self.applied_soon(proof.index).await? => {}
            ProofWait::OneProbe => return Err(self.too_stale(level)),
        }
        Ok((Evidence::Probe, proof.index))
    }

    /// A read index that this node's own quorum confirmed. It counts as a proof of freshness, too.
    async fn confirmed(&self) -> Result<LogPoint, ReadFailure> {
        let round = self.freshness.begin_round();
        let point = self.indexer.read_index().await?;
        self.freshness.confirm_round(round, point);
        Ok(point)
    }

    /// Waits a moment for `index`; `false` if it is not applied by then.
    async fn applied_soon(&self, index: LogIndex) -> Result<bool, ReadFailure> {
        match runtime::timeout(APPLY_TIMEOUT, self.applied(index)).await {
            Ok(applied) => applied.map(|()| true),
            Err(_) => Ok(false),
        }
    }

    /// False unless a fault is planted: neither leadership nor a lease is evidence.
    fn is_unproven_leader(&self) -> bool {
        if planted::is("stale_leader_read") {
            let leader = self.group.leader_address();
            return leader.is_some_and(|(id, _)| id == self.group.node_id());
        }
        if planted::is("lease_ignores_pause") {
            let age = self.group.vitals().quorum_ack_age;
            return age.is_some_and(|age| {
                age.saturating_sub(planted::unseen()) < self.group.leader_lease()
            });
        }
        false
    }

    /// The refusal of a level that can't be proven, with the age that could have been offered.
    fn too_stale(&self, level: ReadLevel) -> ReadFailure {
        let applied = self.group.watch_applied().borrow().index;
        ReadFailure::TooStale {
            requested: level,
            age: self.freshness.age(applied),
            leader: self.group.leader(),
        }
    }

    async fn applied(&self, index: LogIndex) -> Result<(), ReadFailure> {
        if planted::is("no_wait_for_apply") || self.group.wait_applied(index).await {
            Ok(())
        } else {
            Err(ReadFailure::Stopped("the state machine is gone".to_owned()))
        }
    }

    /// Waits for all required positions; only for a moment where the caller does not want to wait.
    /// `false`: one is not applied, and the answer has to state that.
    async fn reach_all(&self, requested: &RequestedConsistency) -> Result<bool, ReadFailure> {
        if planted::is("token_ignored") {
            return Ok(true);
        }
        let all = async {
            for position in &requested.positions {
                self.reach(position, requested.arrived).await?;
            }
            Ok(())
        };
        if requested.on_unmet == OnUnmet::Wait {
            return all.await.map(|()| true);
        }
        match runtime::timeout(APPLY_TIMEOUT, all).await {
            Ok(reached) => reached.map(|()| true),
            Err(_) if requested.on_unmet == OnUnmet::ServeAndMark => Ok(false),
            Err(_) => {
                let applied = self.group.watch_applied().borrow().index;
                let required = requested.positions.iter().map(|position| position.at.index).max();
                Err(ReadFailure::PositionNotApplied {
                    required: required.unwrap_or_default(),
                    applied,
                    age: self.freshness.age(applied),
                    leader: self.group.leader(),
                })
            }
        }
    }

    /// Waits until `position` is applied, but not for one that will never be: whatever was
    /// acknowledged (or read anywhere) before this read arrived is at or below a read index from
    /// after its arrival.
    async fn reach(
        &self,
        position: &RequiredPosition,
        arrived: BootInstant,
    ) -> Result<(), ReadFailure> {
        let index = position.at.index;
        if self.group.watch_applied().borrow().index >= index {
            return Ok(());
        }
        let never = async {
            match self.freshness.proof(arrived, ProofWait::UntilDeadline).await {
                Ok(proof) if proof.index < index => Err(ReadFailure::LostPosition(format!(
                    "entry {} was never committed in this history (the group ends at {}): the \
                     token comes from a history that was lost, or from a restored copy",
                    index, proof.index
                ))),
                Ok(_) => std::future::pending().await,
                Err(failure) => Err(failure),
            }
        };
        tokio::select! {
            biased;
            applied = self.applied(index) => applied,
            refused = never => refused,
        }
    }
}

/// Does the cached log reflect entry `needs`, and is it certain that the positions belong to its
/// history? The cache may be a step older than the state, or come from a state that is being
/// replaced.
fn suffices(cached: &CachedLog, needs: LogIndex, positions: &[RequiredPosition]) -> bool {
    let known = [Incarnation(0), cached.log.incarnation];
    cached.applied.index >= needs
        && positions.iter().all(|position| {
            cached.term_at(position.at.index) == Some(position.at.term)
                && known.contains(&position.incarnation)
        })
}

/// Is the position part of the history that this state shows?
fn check_history(state: &ReadView, position: &RequiredPosition) -> Result<(), ReadFailure> {
    if let Some(term) = state.term_at(position.at.index).map_err(ReadFailure::Local)?
        && term != position.at.term
    {
        return Err(ReadFailure::LostPosition(format!(
            "entry {} has term {term} here, not {}: the token comes from a history that was lost",
            position.at.index, position.at.term
        )));
    }
    if position.incarnation != Incarnation(0)
        && !state.exists(position.incarnation).map_err(ReadFailure::Local)?
    {
        return Err(ReadFailure::LostPosition(
            "the log that the token comes from was deleted".to_owned(),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::{Offset, Term, TimestampMs};

    use super::*;

    #[test]
    fn what_is_in_memory_is_served_only_where_it_is_known_to_suffice() {
        let at = |term, index| LogPoint { term: Term(term), index: LogIndex(index) };
        let log = LogDescription {
            name: LogName::new("a").unwrap(),
            incarnation: Incarnation(7),
            start_offset: Offset(0),
            next_offset: Offset(1),
            writer_epoch: None,
            created: TimestampMs(1),
            last_timestamp: TimestampMs(1),
            stored_bytes: 1,
            sent_bytes: None,
            sent_compressed: false,
            producers: 0,
            read_level: None,
            retention: None,
            archive_reads: false,
            trimmed_on_request: Offset(0),
            copying: None,
            mirroring: Default::default(),
            table: None,
            expiry_off: false,
            attributes_version: 0,
            lineage: Default::default(),
            attributes: None,
            partitions: 0,
        };
        let cached = CachedLog { applied: at(3, 20), log, term: Some((LogIndex(10), Term(3))) };
        let after = |term, index, incarnation| {
            let incarnation = Incarnation(incarnation);
            let position = RequiredPosition { at: at(term, index), incarnation };
            suffices(&cached, LogIndex(0), &[position])
        };
        assert!(suffices(&cached, LogIndex(20), &[]));
        assert!(!suffices(&cached, LogIndex(21), &[]), "a state that was replaced since");
        assert!(after(3, 10, 7) && after(3, 20, 0));
        assert!(!after(3, 21, 7), "not applied");
        assert!(!after(2, 15, 7) && !after(4, 15, 7), "of another history");
        assert!(!after(2, 9, 7) && !after(3, 9, 7), "of an earlier term: a view knows");
        assert!(!after(3, 15, 8), "another log, which may be deleted: a view knows");
        let good = RequiredPosition { at: at(3, 15), incarnation: Incarnation(0) };
        let bad = RequiredPosition { at: at(2, 15), incarnation: Incarnation(0) };
        assert!(!suffices(&cached, LogIndex(0), &[good, bad]), "each of them counts");
    }
}
