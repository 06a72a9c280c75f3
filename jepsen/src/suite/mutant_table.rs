//! The planted faults, each with the run that must find it.

use quorate_jepsen_core::check::Kind as Anomaly;

use super::{mutants::Mutant, options::Workload};
use crate::{
    nemesis::{
        fault::{Fault, Target},
        schedule::Window,
        shape::Shape,
    },
    network::Gate,
};

const fn window(at_ms: u64, for_ms: u64, fault: Fault) -> Window {
    Window { at_ms, for_ms, fault }
}

const LEADER_ALONE: Fault = Fault::Partition { shape: Shape::LeaderAlone, gate: Gate::Hold };
const PAUSED_LEADER: Fault = Fault::Pause { target: Target::Leader, delay_ms: 0 };
const PAUSED_FOLLOWER: Fault = Fault::Pause { target: Target::Follower(0), delay_ms: 0 };
const LOST_REPLIES: Fault = Fault::ReplyLoss { target: Target::Leader, clients: true };
const POWER_LOSS: Fault = Fault::PowerAll;
const KILLED_LEADER: Fault = Fault::Kill { target: Target::Leader };
const DAMAGED_FOLLOWER: Fault = Fault::BitRot { target: Target::Follower(0) };
const SLOW_FOLLOWER: Fault = Fault::SlowDisk { target: Target::Follower(0), stall_ms: 300 };

/// An acknowledged append is missing, or is elsewhere.
const LOST: &[Anomaly] = &[Anomaly::LostAppend, Anomaly::MovedAppend];

/// All of them.
pub const ALL: &[Mutant] = &[
    Mutant {
        name: "skip_log_fsync",
        what: "the Raft log calls entries durable that are only written",
        breaks: "P3",
        workload: Workload::Idempotent,
        concurrency: 12,
        rate: 500,
        windows: &[window(3_000, 1_500, Fault::PowerAll), window(9_000, 1_500, Fault::PowerAll)],
        time_limit: 14,
        caught_as: LOST,
    },
    Mutant {
        name: "skip_vote_fsync",
        what: "a vote is granted before it is on the disk",
        breaks: "P1, P3, P12",
        workload: Workload::Idempotent,
        concurrency: 12,
        rate: 500,
        windows: &[
            window(3_000, 1_500, POWER_LOSS),
            window(7_500, 1_500, POWER_LOSS),
            window(12_000, 1_500, POWER_LOSS),
        ],
        time_limit: 16,
        caught_as: &[
            Anomaly::ReplicasDiffer,
            Anomaly::DigestsDiffer,
            Anomaly::LostAppend,
            Anomaly::MovedAppend,
        ],
    },
    Mutant {
        name: "ack_on_send",
        what: "a leader counts an entry as stored by a follower once it is sent",
        breaks: "P3, P6",
        workload: Workload::Append,
        concurrency: 12,
        rate: 500,
        windows: &[window(3_000, 5_000, LEADER_ALONE)],
        time_limit: 12,
        caught_as: LOST,
    },
    Mutant {
        name: "stale_leader_read",
        what: "a leader answers linearizable reads without checking that it still leads",
        breaks: "P6",
        workload: Workload::Append,
        concurrency: 24,
        rate: 500,
        windows: &[window(3_000, 6_000, LEADER_ALONE)],
        time_limit: 12,
        caught_as: &[Anomaly::StaleRead],
    },
    Mutant {
        name: "lease_ignores_pause",
        what: "a leader's lease does not include the time in which its process was paused",
        breaks: "P6",
        workload: Workload::Append,
        // The wrong answers are to requests that wait in the sockets of the paused leader. With more
        // clients, their cancelled requests would make the server close the connections.
        concurrency: 18,
        rate: 2000,
        windows: &[
            window(2_500, 3_000, PAUSED_LEADER),
            window(8_500, 3_000, PAUSED_LEADER),
            window(14_500, 3_000, PAUSED_LEADER),
            window(20_500, 3_000, PAUSED_LEADER),
        ],
        time_limit: 26,
        caught_as: &[Anomaly::StaleRead],
    },
    Mutant {
        name: "no_dedupe",
        what: "a producer's retry is stored as a new batch",
        breaks: "P4",
        workload: Workload::Idempotent,
        concurrency: 12,
        rate: 500,
        windows: &[window(2_500, 3_000, LOST_REPLIES)],
        time_limit: 9,
        caught_as: &[Anomaly::DuplicateRecord],
    },
    Mutant {
        name: "batch_split_on_retry",
        what: "a retried batch is stored as two",
        breaks: "P2, P3",
        workload: Workload::Idempotent,
        concurrency: 12,
        rate: 500,
        windows: &[window(2_500, 2_500, KILLED_LEADER), window(7_500, 2_500, KILLED_LEADER)],
        time_limit: 14,
        caught_as: &[Anomaly::TornBatch],
    },
    Mutant {
        name: "no_checksum_check",
        what: "stored batches are served without a check of their checksums",
        breaks: "P14",
        workload: Workload::Append,
        concurrency: 12,
        rate: 500,
        windows: &[window(3_000, 4_000, DAMAGED_FOLLOWER)],
        time_limit: 10,
        caught_as: &[Anomaly::DamagedRecord, Anomaly::ReadRewritten],
    },
    Mutant {
        name: "ignore_fence",
        what: "an append with a lower writer epoch succeeds",
        breaks: "P8",
        workload: Workload::Fencing,
        concurrency: 6,
        rate: 500,
        windows: &[],
        time_limit: 6,
        caught_as: &[Anomaly::FencedAppend, Anomaly::StaleEpoch],
    },
    Mutant {
        name: "fence_not_persisted",
        what: "writer epochs are lost when a node restarts",
        breaks: "P8",
        workload: Workload::Fencing,
        concurrency: 6,
        rate: 500,
        windows: &[window(3_000, 3_000, Fault::RollingRestart)],
        time_limit: 12,
        caught_as: &[
            Anomaly::EpochGrantedTwice,
            Anomaly::EpochBackwards,
            Anomaly::FencedAppend,
            Anomaly::StaleEpoch,
        ],
    },
    Mutant {
        name: "expected_offset_by_leader",
        what: "an expected offset is checked before the append has its place in the log",
        breaks: "P7",
        workload: Workload::ExpectedOffset,
        concurrency: 12,
        rate: 500,
        windows: &[],
        time_limit: 6,
        caught_as: &[Anomaly::ExpectedOffsetIgnored],
    },
    Mutant {
        name: "age_from_receive_time",
        what: "a follower measures its age from the leader's answer, not from its own question",
        breaks: "P10",
        workload: Workload::FollowerRead,
        concurrency: 16,
        rate: 500,
        // The leader's answer to a probe waits in the socket of a paused node, or on a slow link, while the
        // others go on.
        windows: &[
            window(2_500, 700, PAUSED_FOLLOWER),
            window(4_000, 700, PAUSED_FOLLOWER),
            window(5_500, 700, PAUSED_FOLLOWER),
            window(7_000, 5_000, Fault::Delay { delay_ms: 150, jitter_ms: 75 }),
        ],
        time_limit: 14,
        caught_as: &[Anomaly::StaleBeyondBound],
    },
    Mutant {
        name: "no_leadership_confirmation",
        what: "a leader confirms the age of data without checking that it still leads",
        breaks: "P10",
        workload: Workload::FollowerRead,
        concurrency: 16,
        rate: 500,
        windows: &[window(2_500, 6_000, LEADER_ALONE)],
        time_limit: 11,
        caught_as: &[Anomaly::StaleBeyondBound],
    },
    Mutant {
        name: "no_wait_for_apply",
        what: "a read does not wait until the entries that prove its age are applied",
        breaks: "P10",
        workload: Workload::FollowerRead,
        concurrency: 16,
        rate: 500,
        windows: &[window(2_500, 6_000, SLOW_FOLLOWER)],
        time_limit: 11,
        caught_as: &[Anomaly::StaleBeyondBound],
    },
    Mutant {
        name: "token_ignored",
        what: "a read does not wait for the position that its client has seen",
        breaks: "P11",
        workload: Workload::Session,
        concurrency: 12,
        rate: 500,
        windows: &[window(2_500, 6_000, SLOW_FOLLOWER)],
        time_limit: 11,
        caught_as: &[Anomaly::SessionBroken],
    },
    Mutant {
        name: "hold_ignored",
        what: "a log trims records that a cursor holds",
        breaks: "P17",
        workload: Workload::Retention,
        concurrency: 12,
        rate: 500,
        windows: &[],
        time_limit: 10,
        caught_as: &[Anomaly::HoldIgnored],
    },
    Mutant {
        name: "ack_by_cursor",
        what: "any worker's acknowledgement counts as the claim holder's",
        breaks: "P18",
        workload: Workload::Retention,
        concurrency: 12,
        rate: 500,
        windows: &[],
        time_limit: 12,
        caught_as: &[Anomaly::LostClaimAcknowledged],
    },
    Mutant {
        name: "lease_lost_at_election",
        what: "all leases end when a leader is elected",
        breaks: "P18",
        workload: Workload::Queue,
        concurrency: 12,
        rate: 500,
        windows: &[window(2_500, 2_500, KILLED_LEADER), window(7_500, 2_500, KILLED_LEADER)],
        time_limit: 14,
        caught_as: &[Anomaly::LeaseCutShort],
    },
    Mutant {
        name: "all_is_a_quorum",
        what: "an append that asks for all voters is acknowledged by a quorum",
        breaks: "P20",
        workload: Workload::Copies,
        concurrency: 12,
        rate: 500,
        // The others elect a leader, and the old one is a voter that gets nothing.
        windows: &[window(2_500, 6_000, LEADER_ALONE)],
        time_limit: 12,
        caught_as: &[Anomaly::CopyMissing],
    },
    Mutant {
        name: "key_condition_outside_apply",
        what: "key conditions are checked before the append has its place in the log",
        breaks: "P22",
        workload: Workload::Table,
        concurrency: 12,
        rate: 500,
        windows: &[],
        time_limit: 6,
        caught_as: &[Anomaly::KeyConditionIgnored],
    },
    Mutant {
        name: "scan_offset_from_later_index",
        what: "a scan's header has the next offset of a later state than its rows",
        breaks: "P21",
        workload: Workload::Table,
        concurrency: 24,
        rate: 1000,
        windows: &[],
        time_limit: 8,
        caught_as: &[Anomaly::ScanDiffers],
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
            for window in mutant.windows {
                assert!(window.at_ms >= free_from, "{}", mutant.name);
                free_from = window.at_ms + window.for_ms;
            }
            assert!(free_from + QUIET_MS <= mutant.time_limit * 1000, "{}", mutant.name);
        }
    }

    #[test]
    fn names_are_unique() {
        for (at, mutant) in ALL.iter().enumerate() {
            assert!(ALL[at + 1..].iter().all(|other| other.name != mutant.name));
            assert!(!mutant.caught_as.is_empty(), "{}", mutant.name);
        }
    }
}
