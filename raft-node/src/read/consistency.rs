//! How fresh a read has to be, and what proves that its answer is.

use quorate_state_machine::{
    store::ReadView,
    types::{Incarnation, LogIndex, LogPoint, ReadLevel},
};

use crate::clock::BootInstant;

/// The stricter of two levels: a state that satisfies it satisfies both.
#[must_use]
pub fn stricter(one: ReadLevel, other: ReadLevel) -> ReadLevel {
    match (one, other) {
        (ReadLevel::Linearizable, _) | (_, ReadLevel::Linearizable) => ReadLevel::Linearizable,
        (
            ReadLevel::Bounded { max_staleness_ms: one },
            ReadLevel::Bounded { max_staleness_ms: other },
        ) => ReadLevel::Bounded { max_staleness_ms: one.min(other) },
        (ReadLevel::Eventual, level) | (level, ReadLevel::Eventual) => level,
    }
}

/// What to do when this replica can't meet the requested consistency right now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnUnmet {
    /// Wait for it, until the caller's deadline.
    #[default]
    Wait,
    /// Fail and name the leader: at once where only the leader could answer at once.
    Redirect,
    /// Fail and state the age that could have been offered.
    Fail,
    /// Answer anyway; the header states how old the answer may be.
    ServeAndMark,
}

/// A position in this group's history that the answer must reflect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequiredPosition {
    /// Term and index.
    pub at: LogPoint,
    /// The log it came from (0: none in particular).
    pub incarnation: Incarnation,
}

/// How fresh the answer to one read has to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestedConsistency {
    /// The level to satisfy, never below [`Self::floor`].
    pub level: ReadLevel,
    /// Whether the request names the level. If not, the log's own applies.
    pub names_level: bool,
    /// The operator's minimum, which even [`OnUnmet::ServeAndMark`] respects.
    pub floor: ReadLevel,
    /// Positions that the answer must reflect as well.
    pub positions: Vec<RequiredPosition>,
    /// How many positions of other groups the request names. The answer proves nothing about them.
    pub positions_elsewhere: u32,
    /// A position is from the other side of a split or a link, so only a linearizable read is sure to reflect it.
    pub crosses_split: bool,
    /// A position is from a linked site, so this one has no record of whether it was lost.
    pub crosses_link: bool,
    /// What to do when this can't be met.
    pub on_unmet: OnUnmet,
    /// When the read arrived.
    pub arrived: BootInstant,
}

impl RequestedConsistency {
    /// The level to satisfy if the log's own is `own`.
    #[must_use]
    pub fn level_for(&self, own: Option<ReadLevel>) -> ReadLevel {
        match self.names_level {
            true => self.level,
            false => stricter(own.unwrap_or(ReadLevel::Linearizable), self.floor),
        }
    }
}

/// What proves an answer's freshness.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// A read index that a quorum confirmed after the read arrived.
    ReadIndex,
    /// A probe from this node that a quorum confirmed.
    Probe,
    /// Nothing: the level needs no proof.
    None,
}

/// Permission to answer a read from any state that has applied [`Self::needs`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadGrant {
    /// The level that is proven: the requested one, or less where the caller accepts that.
    pub level: ReadLevel,
    /// What proves it.
    pub evidence: Evidence,
    /// The state that is shown must have applied this entry.
    pub(super) needs: LogIndex,
    /// A required position may be missing; only where the caller accepts that.
    pub position_unmet: bool,
    /// See [`RequestedConsistency::positions_elsewhere`].
    pub positions_elsewhere: u32,
}

/// Which state an answer shows, and the grant that allows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Provenance {
    /// The last entry applied in that state.
    pub applied: LogPoint,
    /// The permission.
    pub grant: ReadGrant,
    /// Where the answer's log is written.
    pub origin: Origin,
}

/// The site that writes a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Here,
    /// The state has everything that the other site acknowledged before this moment. `None`: unknown.
    Elsewhere(Option<BootInstant>),
}

/// A view that satisfies the requested consistency.
pub struct ConsistentView {
    /// The applied state, as of one moment.
    pub state: ReadView,
    /// The grant that allows this state to be shown.
    pub provenance: Provenance,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stricter_of_two_levels() {
        let bounded = |max_staleness_ms| ReadLevel::Bounded { max_staleness_ms };
        // Strictest first.
        let levels =
            [ReadLevel::Linearizable, bounded(0), bounded(5), bounded(9), ReadLevel::Eventual];
        for (n, one) in levels.into_iter().enumerate() {
            for (m, other) in levels.into_iter().enumerate() {
                assert_eq!(stricter(one, other), levels[n.min(m)], "{one:?} and {other:?}");
            }
        }
    }
}
