//! Decides the state of one path to a peer from the answers to its checks.
//!
//! It counts ticks instead of time, so that a pause of this process is not blamed on the path.

use std::time::Duration;

use quorate_proto::raft::v1::PathState;

pub const TICKS_PER_S: u32 = 2;
pub const TICK: Duration = Duration::from_millis(1000 / TICKS_PER_S as u64);

const WORKS_FOR_TICKS: u32 = 2 * TICKS_PER_S;
const BROKEN_AFTER_TICKS: u32 = 4 * TICKS_PER_S;
/// A broken path has to work for this long before it counts as working.
const RECOVERY_TICKS: u32 = 5 * TICKS_PER_S;

const _: () = assert!(
    WORKS_FOR_TICKS + 2 * TICKS_PER_S <= BROKEN_AFTER_TICKS,
    "when paths fail together, none may still count as working when the first counts as broken"
);

/// What happened on a path since the previous tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    Answer,
    /// No answer, although the peer runs and is not overloaded.
    Silence,
    /// No answer, and none could be expected.
    Nothing,
}

#[derive(Debug, Default)]
pub struct Path {
    works_for_ticks: u32,
    silent_ticks: u32,
    ticks_until_recovered: u32,
}

impl Path {
    pub fn tick(&mut self, seen: Seen) -> PathState {
        self.works_for_ticks = match seen {
            Seen::Answer => WORKS_FOR_TICKS,
            Seen::Silence | Seen::Nothing => self.works_for_ticks.saturating_sub(1),
        };
        self.silent_ticks = match seen {
            Seen::Silence => self.silent_ticks.saturating_add(1),
            Seen::Answer | Seen::Nothing => 0,
        };
        let works = self.works_for_ticks > 0;
        if works {
            self.ticks_until_recovered = self.ticks_until_recovered.saturating_sub(1);
        } else if self.silent_ticks >= BROKEN_AFTER_TICKS {
            self.ticks_until_recovered = RECOVERY_TICKS;
        }
        if self.ticks_until_recovered > 0 {
            PathState::Broken
        } else if works {
            PathState::Works
        } else {
            PathState::Unspecified
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One character for each tick: `a` is an answer, `-` silence, and `.` nothing.
    fn states(ticks: &str) -> String {
        let mut path = Path::default();
        let seen = ticks.chars().map(|tick| match tick {
            'a' => Seen::Answer,
            '-' => Seen::Silence,
            _ => Seen::Nothing,
        });
        let states = seen.map(|seen| match path.tick(seen) {
            PathState::Works => 'w',
            PathState::Broken => 'B',
            PathState::Unspecified => '?',
        });
        states.collect()
    }

    #[test]
    fn only_lasting_silence_of_a_running_peer_breaks_a_path() {
        for (name, ticks, expected) in [
            ("healthy", "a-a-a-", "wwwwww"),
            ("a slow line", "a------a------a", "wwww???wwww???w"),
            ("a peer that is down or overloaded", "a-----......---", "wwww???????????"),
            ("broken", "a--------", "wwww????B"),
            ("still broken without checks", "--------....", "???????BBBBB"),
            ("one answer is no recovery", "--------a---------", "???????BBBBBBBBBBB"),
            ("recovered", "--------a-a-a-a-a-a", "???????BBBBBBBBBBww"),
        ] {
            assert_eq!(states(ticks), expected, "{name}");
        }
    }
}
