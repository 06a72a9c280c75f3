//! The time on which a majority of the cluster's voters agree.
//!
//! Each answer to a Hello has the peer's wall clock. This node carries such readings forward on its
//! clock since boot, and prefers its own wall clock while a majority agrees with that. A step of its own
//! clock voids all readings, because a paused machine's clock since boot has stopped too.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::RwLock;
use quorate_proto::time::{ANSWER_WITHIN, Time};
use tokio::sync::Notify;

use super::{BootInstant, Clock, ClockOffset};
use crate::member::NodeId;

/// An older reading doesn't count. For as long, the last agreed time stands in while there is none.
const VALID_FOR: Duration = Duration::from_secs(30);

/// A peer is asked again when its reading is this old.
const RENEW_AFTER: Duration = Duration::from_secs(10);

/// A conclusion is drawn again after this time, so that readings expire.
const CONCLUDE_EVERY: Duration = Duration::from_secs(1);

/// A larger change of the wall clock is a step.
const STEP_MS: u64 = 500;

/// What the voters' clocks say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// A majority agrees on this node's wall clock plus the correction.
    Agreed { correction_ms: i64 },
    /// A majority has answered, but no majority agrees.
    Disputed,
    /// Too few have answered.
    Unknown,
}

/// This node's clocks when it asked a peer.
#[derive(Clone, Copy, Debug)]
pub struct Question {
    asked: BootInstant,
    offset: ClockOffset,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    question: Question,
    answered: BootInstant,
    wall_ms: u64,
}

/// This node's clocks at one moment.
#[derive(Clone, Copy)]
struct Own {
    boot: BootInstant,
    wall_ms: u64,
    offset: ClockOffset,
}

impl Own {
    /// Whether less than `limit` has passed since the question, without a step.
    fn is_within(self, limit: Duration, question: Question) -> bool {
        self.boot.since(question.asked) < limit && self.offset.step_ms(question.offset) <= STEP_MS
    }

    fn question(self) -> Question {
        Question { asked: self.boot, offset: self.offset }
    }
}

#[derive(Default)]
struct State {
    voters: Vec<NodeId>,
    readings: BTreeMap<NodeId, Reading>,
    /// `None` after a change of the voters or the readings.
    conclusion: Option<(Question, Agreement)>,
    /// The latest agreed time, and when that was.
    last_agreed: Option<(u64, BootInstant)>,
}

/// One per node. As a [`Clock`], it shows the agreed time in place of the machine's wall clock.
pub struct AgreedClock {
    me: NodeId,
    machine: Arc<dyn Clock>,
    state: RwLock<State>,
    /// Wakes the task that asks the peers.
    pub wanted: Notify,
    /// Wakes all callers that wait for an agreement.
    changed: Notify,
}

impl AgreedClock {
    #[must_use]
    pub fn new(me: NodeId, machine: Arc<dyn Clock>) -> Self {
        Self {
            me,
            machine,
            state: RwLock::default(),
            wanted: Notify::new(),
            changed: Notify::new(),
        }
    }

    /// The machine's wall clock, which is what peers are told.
    #[must_use]
    pub fn own_ms(&self) -> u64 {
        self.machine.wall_ms()
    }

    /// Sets the nodes whose clocks count.
    pub fn set_voters(&self, voters: Vec<NodeId>) {
        self.change(|state| state.voters = voters);
    }

    /// To be called before a Hello is sent.
    #[must_use]
    pub fn question(&self) -> Question {
        self.own().question()
    }

    /// Records a peer's answer.
    pub fn answered(&self, peer: NodeId, question: Question, wall_ms: u64) {
        let own = self.own();
        if own.is_within(ANSWER_WITHIN, question) {
            self.change(|state| {
                state.readings.insert(peer, Reading { question, answered: own.boot, wall_ms });
            });
        }
    }

    /// The other voters whose readings are missing or getting old. Unless a majority agrees with this
    /// node, that is all of them, because their clocks may be corrected at any time.
    #[must_use]
    pub fn peers_to_ask(&self) -> Vec<NodeId> {
        let (own, agreement) = self.conclude();
        let state = self.state.read();
        let is_current = |peer: &NodeId| {
            let reading = state.readings.get(peer);
            reading.is_some_and(|reading| own.is_within(RENEW_AFTER, reading.question))
        };
        let is_settled = agreement == Agreement::Agreed { correction_ms: 0 };
        let peers = state.voters.iter().copied().filter(|peer| *peer != self.me);
        peers.filter(|peer| !is_settled || !is_current(peer)).collect()
    }

    #[must_use]
    pub fn agreement(&self) -> Agreement {
        self.conclude().1
    }

    /// The agreed time, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn agreed_ms(&self) -> Option<u64> {
        match self.conclude() {
            (own, Agreement::Agreed { correction_ms }) => {
                Some(own.wall_ms.saturating_add_signed(correction_ms))
            }
            _ => None,
        }
    }

    /// The agreed time, or else the last one plus the time since then. `None`: there was none since
    /// this node's start.
    #[must_use]
    pub fn last_agreed_ms(&self) -> Option<u64> {
        self.agreed_within(Duration::MAX)
    }

    /// The same, if there was an agreement less than `limit` ago.
    fn agreed_within(&self, limit: Duration) -> Option<u64> {
        self.agreed_ms().or_else(|| {
            let (agreed_ms, at) = self.state.read().last_agreed?;
            let passed = self.boot().since(at);
            (passed < limit).then(|| agreed_ms.saturating_add(passed.as_millis() as u64))
        })
    }

    /// Has the peers asked if there is no agreed time, and returns once there is one.
    pub async fn agreed(&self) {
        let mut has_asked = false;
        loop {
            let changed = self.changed.notified();
            if self.agreed_ms().is_some() {
                return;
            }
            if !std::mem::replace(&mut has_asked, true) {
                self.wanted.notify_one();
            }
            changed.await;
        }
    }

    /// What each voter's clock shows, as far as that is known.
    #[must_use]
    pub fn opinions(&self) -> BTreeMap<NodeId, Time> {
        self.opinions_in(&self.state.read(), self.own())
    }

    fn opinions_in(&self, state: &State, own: Own) -> BTreeMap<NodeId, Time> {
        let opinion = |voter: NodeId| {
            if voter == self.me {
                return Some(Time::at(own.wall_ms));
            }
            let Reading { question, answered, wall_ms } = *state.readings.get(&voter)?;
            let time =
                Time::reported(wall_ms, own.boot.since(question.asked), own.boot.since(answered));
            own.is_within(VALID_FOR, question).then_some(time)
        };
        state.voters.iter().filter_map(|voter| Some((*voter, opinion(*voter)?))).collect()
    }

    /// The offset comes from the same reading as the time, so that no step can fall between the two.
    fn own(&self) -> Own {
        let before = self.machine.boot();
        let wall_ms = self.machine.wall_ms();
        let boot = self.machine.boot();
        Own { boot, wall_ms, offset: ClockOffset::between(before, wall_ms, boot) }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.write();
        change(&mut state);
        state.conclusion = None;
        drop(state);
        self.changed.notify_waiters();
    }

    fn conclude(&self) -> (Own, Agreement) {
        let own = self.own();
        let known = self.state.read().conclusion;
        if let Some((_, agreement)) = known.filter(|(at, _)| own.is_within(CONCLUDE_EVERY, *at)) {
            return (own, agreement);
        }
        let mut state = self.state.write();
        let clocks: Vec<Time> = self.opinions_in(&state, own).into_values().collect();
        let majority = state.voters.len() / 2 + 1;
        let mut candidates = std::iter::once(Time::at(own.wall_ms)).chain(clocks.iter().copied());
        let agreement = match candidates.find(|time| time.is_backed(&clocks, majority)) {
            Some(Time { earliest_ms, .. }) => {
                state.last_agreed = Some((earliest_ms, own.boot));
                Agreement::Agreed {
                    correction_ms: earliest_ms.wrapping_sub(own.wall_ms).cast_signed(),
                }
            }
            None if clocks.len() >= majority => Agreement::Disputed,
            None => Agreement::Unknown,
        };
        state.conclusion = Some((own.question(), agreement));
        (own, agreement)
    }
}

impl Clock for AgreedClock {
    fn wall_ms(&self) -> u64 {
        self.agreed_within(VALID_FOR).unwrap_or_else(|| self.own_ms())
    }

    fn boot(&self) -> BootInstant {
        self.machine.boot()
    }

    fn clock_offset(&self) -> ClockOffset {
        self.machine.clock_offset()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ManualClock;

    const NOW: u64 = 1_800_000_000_000;
    const HOUR: u64 = 3_600_000;

    /// Node 1, with its own clock and then those of nodes 2, 3 and so on.
    fn node(voters: &[NodeId], clocks: &[u64]) -> (AgreedClock, Arc<ManualClock>) {
        let machine = Arc::new(ManualClock::default());
        machine.set_wall_ms(clocks[0]);
        let clock = AgreedClock::new(1, machine.clone());
        clock.set_voters(voters.to_vec());
        for (peer, wall_ms) in (2..).zip(&clocks[1..]) {
            clock.answered(peer, clock.question(), *wall_ms);
        }
        (clock, machine)
    }

    #[test]
    fn only_a_majority_of_the_voters_decides_the_time() {
        let agreed = |correction_ms| Agreement::Agreed { correction_ms };
        let table: [(&str, &[NodeId], &[u64], Agreement); 7] = [
            ("one voter", &[1], &[NOW], agreed(0)),
            ("its own clock is preferred", &[1, 2, 3], &[NOW + 1500, NOW, NOW], agreed(0)),
            ("it is outvoted", &[1, 2, 3], &[NOW - HOUR, NOW, NOW], agreed(HOUR as i64)),
            ("another is outvoted", &[1, 2, 3], &[NOW, NOW + HOUR, NOW], agreed(0)),
            ("two of three disagree", &[1, 2, 3], &[NOW, NOW + HOUR], Agreement::Disputed),
            ("no answer", &[1, 2, 3], &[NOW], Agreement::Unknown),
            ("learners don't count", &[3], &[NOW - HOUR, NOW - HOUR, NOW], agreed(HOUR as i64)),
        ];
        for (what, voters, clocks, expected) in table {
            assert_eq!(node(voters, clocks).0.agreement(), expected, "{what}");
        }
    }

    #[test]
    fn a_step_of_its_own_clock_voids_the_readings_but_ends_no_token() {
        let (clock, machine) = node(&[1, 2, 3], &[NOW, NOW, NOW]);
        assert_eq!(clock.peers_to_ask(), [0; 0]);
        let asked_before = clock.question();
        machine.set_wall_ms(NOW + 8 * HOUR);
        clock.answered(2, asked_before, NOW);
        assert_eq!(clock.agreement(), Agreement::Unknown);
        assert_eq!(clock.peers_to_ask(), [2, 3]);
        assert_eq!(clock.wall_ms(), NOW);
    }

    #[test]
    fn readings_are_carried_forward_until_they_are_too_old() {
        let (clock, machine) = node(&[1, 2, 3], &[NOW + HOUR, NOW, NOW]);
        machine.advance(RENEW_AFTER);
        assert_eq!(clock.agreed_ms(), Some(NOW + RENEW_AFTER.as_millis() as u64));
        machine.advance(VALID_FOR);
        assert_eq!(clock.agreed_ms(), None);
        assert_eq!(clock.wall_ms(), machine.wall_ms());
    }

    #[test]
    fn a_node_that_is_cut_off_counts_on_from_the_last_agreed_time_and_never_from_its_own() {
        assert_eq!(node(&[1, 2, 3], &[NOW + HOUR]).0.last_agreed_ms(), None);
        let (clock, machine) = node(&[1, 2, 3], &[NOW + HOUR, NOW, NOW]);
        assert_eq!(clock.last_agreed_ms(), Some(NOW));
        machine.advance(Duration::from_millis(5 * HOUR));
        assert_eq!(clock.last_agreed_ms(), Some(NOW + 5 * HOUR));
    }
}
