//! The planted faults, each with the run that must find it.

use super::mutants::Mutant;
use crate::{
    nemesis::{fault::Fault, shape::Shape, target::Target},
    plan::{
        Plan,
        schedule::{Schedule, Window},
    },
    workload::kinds::{Clients, Workload},
    world::{network::Gate, programs::Program, topology::Topology},
};

/// A run on three nodes with one group.
struct Plain<'a> {
    workload: Workload,
    concurrency: u64,
    rate: u64,
    windows: &'a [Window],
    time_limit: u64,
}

impl Plain<'_> {
    fn plan(self, seed: u64) -> Plan {
        Plan {
            topology: Topology::default(),
            clients: Clients {
                concurrency: self.concurrency,
                ..Clients::of(&[self.workload], self.rate)
            },
            schedule: Schedule { windows: self.windows.to_vec(), steps: Vec::new() },
            time_limit: self.time_limit,
            seed,
            mutant: None,
        }
    }
}

const LEADER_ALONE: Fault = Fault::Partition { shape: Shape::LeaderAlone, gate: Gate::Hold };
const PAUSED_LEADER: Fault = Fault::Pause { target: Target::Leader, delay_ms: 0 };
const PAUSED_FOLLOWER: Fault = Fault::Pause { target: Target::Follower(0), delay_ms: 0 };
const LOST_REPLIES: Fault = Fault::ReplyLoss { target: Target::Leader, clients: true };
const POWER_LOSS: Fault = Fault::PowerAll;
const KILLED_LEADER: Fault = Fault::Kill { target: Target::Leader };
const DAMAGED_FOLLOWER: Fault = Fault::BitRot { target: Target::Follower(0) };
const SLOW_FOLLOWER: Fault = Fault::SlowDisk { target: Target::Follower(0), stall_ms: 300 };

const WEEKEND: Fault = Fault::OffForDays { days: 3 };

/// Producers, and one fault of the clocks.
fn with_clocks(fault: Fault, seed: u64) -> Plan {
    Plain {
        workload: Workload::Idempotent,
        concurrency: 12,
        rate: 200,
        windows: &[Window::new(3_000, 1_500, fault)],
        time_limit: 10,
    }
    .plan(seed)
}

/// An acknowledged append is missing, or is elsewhere.
const LOST: &[&str] = &["lost-append", "moved-append"];

/// All of them.
pub const ALL: &[Mutant] = &[
    Mutant {
        name: "skip_log_fsync",
        what: "the Raft log calls entries durable that are only written",
        breaks: "P3",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Idempotent,
                concurrency: 12,
                rate: 500,
                windows: &[
                    Window::new(3_000, 1_500, Fault::PowerAll),
                    Window::new(9_000, 1_500, Fault::PowerAll),
                ],
                time_limit: 14,
            }
            .plan(seed)
        },
        caught_as: LOST,
    },
    Mutant {
        name: "skip_vote_fsync",
        what: "a vote is granted before it is on the disk",
        breaks: "P1, P3, P12",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Idempotent,
                concurrency: 12,
                rate: 500,
                windows: &[
                    Window::new(3_000, 1_500, POWER_LOSS),
                    Window::new(7_500, 1_500, POWER_LOSS),
                    Window::new(12_000, 1_500, POWER_LOSS),
                ],
                time_limit: 16,
            }
            .plan(seed)
        },
        caught_as: &["replicas-differ", "digests-differ", "lost-append", "moved-append"],
    },
    Mutant {
        name: "ack_on_send",
        what: "a leader counts an entry as stored by a follower once it is sent",
        breaks: "P3, P6",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Append,
                concurrency: 12,
                rate: 500,
                windows: &[Window::new(3_000, 5_000, LEADER_ALONE)],
                time_limit: 12,
            }
            .plan(seed)
        },
        caught_as: LOST,
    },
    Mutant {
        name: "stale_leader_read",
        what: "a leader answers linearizable reads without checking that it still leads",
        breaks: "P6",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Append,
                concurrency: 24,
                rate: 500,
                windows: &[Window::new(3_000, 6_000, LEADER_ALONE)],
                time_limit: 12,
            }
            .plan(seed)
        },
        caught_as: &["stale-read"],
    },
    Mutant {
        name: "lease_ignores_pause",
        what: "a leader's lease does not include the time in which its process was paused",
        breaks: "P6",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Append,
                // The wrong answers are to requests that wait in the sockets of the paused leader. With more
                // clients, their cancelled requests would make the server close the connections.
                concurrency: 18,
                rate: 2000,
                windows: &[
                    Window::new(2_500, 3_000, PAUSED_LEADER),
                    Window::new(8_500, 3_000, PAUSED_LEADER),
                    Window::new(14_500, 3_000, PAUSED_LEADER),
                    Window::new(20_500, 3_000, PAUSED_LEADER),
                ],
                time_limit: 26,
            }
            .plan(seed)
        },
        caught_as: &["stale-read"],
    },
    Mutant {
        name: "no_dedupe",
        what: "a producer's retry is stored as a new batch",
        breaks: "P4",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Idempotent,
                concurrency: 12,
                rate: 500,
                windows: &[Window::new(2_500, 3_000, LOST_REPLIES)],
                time_limit: 9,
            }
            .plan(seed)
        },
        caught_as: &["duplicate-record"],
    },
    Mutant {
        name: "batch_split_on_retry",
        what: "a retried batch is stored as two",
        breaks: "P2, P3",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Idempotent,
                concurrency: 12,
                rate: 500,
                windows: &[
                    Window::new(2_500, 2_500, KILLED_LEADER),
                    Window::new(7_500, 2_500, KILLED_LEADER),
                ],
                time_limit: 14,
            }
            .plan(seed)
        },
        caught_as: &["torn-batch"],
    },
    Mutant {
        name: "no_checksum_check",
        what: "stored batches are served without a check of their checksums",
        breaks: "P14",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Append,
                concurrency: 12,
                rate: 500,
                windows: &[Window::new(3_000, 4_000, DAMAGED_FOLLOWER)],
                time_limit: 10,
            }
            .plan(seed)
        },
        caught_as: &["damaged-record", "read-rewritten"],
    },
    Mutant {
        name: "ignore_fence",
        what: "an append with a lower writer epoch succeeds",
        breaks: "P8",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Fencing,
                concurrency: 6,
                rate: 500,
                windows: &[],
                time_limit: 6,
            }
            .plan(seed)
        },
        caught_as: &["fenced-append", "stale-epoch"],
    },
    Mutant {
        name: "fence_not_persisted",
        what: "writer epochs are lost when a node restarts",
        breaks: "P8",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Fencing,
                concurrency: 6,
                rate: 500,
                windows: &[Window::new(3_000, 3_000, Fault::RollingRestart)],
                time_limit: 12,
            }
            .plan(seed)
        },
        caught_as: &["epoch-granted-twice", "epoch-backwards", "fenced-append", "stale-epoch"],
    },
    Mutant {
        name: "expected_offset_by_leader",
        what: "an expected offset is checked before the append has its place in the log",
        breaks: "P7",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::ExpectedOffset,
                concurrency: 12,
                rate: 500,
                windows: &[],
                time_limit: 6,
            }
            .plan(seed)
        },
        caught_as: &["expected-offset-ignored"],
    },
    Mutant {
        name: "age_from_receive_time",
        what: "a follower measures its age from the leader's answer, not from its own question",
        breaks: "P10",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::FollowerRead,
                concurrency: 16,
                rate: 500,
                // The leader's answer to a probe waits in the socket of a paused node, or on a slow link, while the
                // others go on.
                windows: &[
                    Window::new(2_500, 700, PAUSED_FOLLOWER),
                    Window::new(4_000, 700, PAUSED_FOLLOWER),
                    Window::new(5_500, 700, PAUSED_FOLLOWER),
                    Window::new(7_000, 5_000, Fault::Delay { delay_ms: 150, jitter_ms: 75 }),
                ],
                time_limit: 14,
            }
            .plan(seed)
        },
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "no_leadership_confirmation",
        what: "a leader confirms the age of data without checking that it still leads",
        breaks: "P10",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::FollowerRead,
                concurrency: 16,
                rate: 500,
                windows: &[Window::new(2_500, 6_000, LEADER_ALONE)],
                time_limit: 11,
            }
            .plan(seed)
        },
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "no_wait_for_apply",
        what: "a read does not wait until the entries that prove its age are applied",
        breaks: "P10",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::FollowerRead,
                concurrency: 16,
                rate: 500,
                windows: &[Window::new(2_500, 6_000, SLOW_FOLLOWER)],
                time_limit: 11,
            }
            .plan(seed)
        },
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "token_ignored",
        what: "a read does not wait for the position that its client has seen",
        breaks: "P11",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Session,
                concurrency: 12,
                rate: 500,
                windows: &[Window::new(2_500, 6_000, SLOW_FOLLOWER)],
                time_limit: 11,
            }
            .plan(seed)
        },
        caught_as: &["session-broken"],
    },
    Mutant {
        name: "hold_ignored",
        what: "a log trims records that a cursor holds",
        breaks: "P17",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Retention,
                concurrency: 12,
                rate: 500,
                windows: &[],
                time_limit: 10,
            }
            .plan(seed)
        },
        caught_as: &["hold-ignored"],
    },
    Mutant {
        name: "ack_by_cursor",
        what: "any worker's acknowledgement counts as the claim holder's",
        breaks: "P18",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Retention,
                concurrency: 12,
                rate: 500,
                windows: &[],
                time_limit: 12,
            }
            .plan(seed)
        },
        caught_as: &["lost-claim-acknowledged"],
    },
    Mutant {
        name: "paged_retries_dropped",
        what: "retries that leave a cursor's row are listed in no page",
        breaks: "P18",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Queue,
                concurrency: 12,
                rate: 1_000,
                windows: &[],
                time_limit: 14,
            }
            .plan(seed)
        },
        caught_as: &["record-skipped"],
    },
    Mutant {
        name: "lease_lost_at_election",
        what: "all leases end when a leader is elected",
        breaks: "P18",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Queue,
                concurrency: 12,
                rate: 500,
                windows: &[
                    Window::new(2_500, 2_500, KILLED_LEADER),
                    Window::new(7_500, 2_500, KILLED_LEADER),
                ],
                time_limit: 14,
            }
            .plan(seed)
        },
        caught_as: &["lease-cut-short"],
    },
    Mutant {
        name: "all_is_a_quorum",
        what: "an append that asks for all voters is acknowledged by a quorum",
        breaks: "P20",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Copies,
                concurrency: 12,
                rate: 500,
                // The others elect a leader, and the old one is a voter that gets nothing.
                windows: &[Window::new(2_500, 6_000, LEADER_ALONE)],
                time_limit: 12,
            }
            .plan(seed)
        },
        caught_as: &["copy-missing"],
    },
    Mutant {
        name: "key_condition_outside_apply",
        what: "key conditions are checked before the append has its place in the log",
        breaks: "P22",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Table,
                concurrency: 12,
                rate: 500,
                windows: &[],
                time_limit: 6,
            }
            .plan(seed)
        },
        caught_as: &["key-condition-ignored"],
    },
    Mutant {
        name: "scan_offset_from_later_index",
        what: "a scan's header has the next offset of a later state than its rows",
        breaks: "P21",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Table,
                concurrency: 24,
                rate: 1000,
                windows: &[],
                time_limit: 8,
            }
            .plan(seed)
        },
        caught_as: &["scan-differs"],
    },
    Mutant {
        name: "own_clock_counts_as_agreed",
        what: "a leader dates records by its own clock",
        breaks: "G26",
        program: Program::Node,
        plan: |seed| with_clocks(Fault::ClockJump { target: Target::Leader, seconds: 3600 }, seed),
        caught_as: &["wrong-date"],
    },
    Mutant {
        name: "skip_counts_as_age",
        what: "a jump of the group's clock ages records and rows",
        breaks: "P17",
        program: Program::Node,
        plan: |seed| with_clocks(WEEKEND, seed),
        caught_as: &["expired-early"],
    },
    Mutant {
        name: "producers_ignore_skips",
        what: "a jump of the group's clock makes logs forget their producers",
        breaks: "P4",
        program: Program::Node,
        plan: |seed| with_clocks(WEEKEND, seed),
        // A forgotten producer is refused, however often it retries.
        caught_as: &["no-recovery"],
    },
    Mutant {
        name: "stalled_leader_stays",
        what: "a leader whose disk hangs keeps its groups",
        breaks: "P15",
        program: Program::Node,
        plan: |seed| {
            Plain {
                workload: Workload::Append,
                concurrency: 12,
                rate: 200,
                windows: &[Window::new(3_000, 3_000, Fault::HungDisk)],
                time_limit: 10,
            }
            .plan(seed)
        },
        caught_as: &["stalled-leader", "no-progress"],
    },
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The time without faults at the start and the end of a run, as in drawn schedules.
    const QUIET_MS: u64 = 2_000;

    #[test]
    fn faults_fit_into_their_runs() {
        for mutant in ALL {
            let mut free_from = QUIET_MS;
            let plan = (mutant.plan)(0);
            for window in &plan.schedule.windows {
                assert!(window.at_ms >= free_from, "{}", mutant.name);
                free_from = window.at_ms + window.for_ms;
            }
            assert!(free_from + QUIET_MS <= plan.time_limit * 1000, "{}", mutant.name);
        }
    }

    #[test]
    fn names_are_unique_and_plans_are_possible() {
        use crate::suite::mutants::all;
        for mutant in all() {
            assert_eq!(all().filter(|other| other.name == mutant.name).count(), 1);
            (mutant.plan)(0).check().unwrap();
            assert!(!mutant.caught_as.is_empty(), "{}", mutant.name);
        }
    }
}
