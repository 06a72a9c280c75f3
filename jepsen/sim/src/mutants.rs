//! Faults planted in the code under test, and the names under which each must be caught. A suite that
//! can't fail proves nothing.

use std::time::{Duration, Instant};

use quorate_jepsen_core::check::Verdict;

use crate::{
    invariants::{access, leaders, pipes, retention, stalls, succession},
    many,
    run::{Outcome, Plan},
    schedule::Theme,
    settle,
};

/// Whether this build has the faults, and not only their list.
pub const ARE_BUILT: bool = cfg!(feature = "planted");

/// A planted fault.
#[derive(Clone, Copy, Debug)]
pub struct Mutant {
    pub name: &'static str,
    /// The properties that it breaks.
    pub breaks: &'static str,
    /// The faults that are needed to expose it.
    pub theme: Theme,
    /// The names under which it may be caught; others may be found as well.
    pub caught_as: &'static [&'static str],
}

/// An acknowledged append is missing or elsewhere.
const LOST: &[&str] = &["lost-append", "moved-append"];

/// A linearizable answer is older than an earlier one.
const STALE: &[&str] = &["stale-read", "position-backwards"];

/// All of them.
pub const ALL: &[Mutant] = &[
    Mutant { name: "skip_log_fsync", breaks: "P3", theme: Theme::Power, caught_as: LOST },
    Mutant {
        name: "skip_vote_fsync",
        breaks: "P3, P12",
        theme: Theme::Vote,
        caught_as: &[leaders::TWO, "lost-append", "moved-append"],
    },
    Mutant { name: "ack_before_quorum", breaks: "P3, P6", theme: Theme::Power, caught_as: LOST },
    Mutant {
        name: "apply_before_commit",
        breaks: "P1, P5",
        theme: Theme::Partition,
        caught_as: &["digests-differ"],
    },
    Mutant { name: "stale_leader_read", breaks: "P6", theme: Theme::Partition, caught_as: STALE },
    Mutant { name: "lease_ignores_pause", breaks: "P6", theme: Theme::Time, caught_as: STALE },
    Mutant {
        // A replica that lacks purged entries never catches up.
        name: "snapshots_never_arrive",
        breaks: "P15",
        theme: Theme::Snapshot,
        caught_as: &[settle::NO_PROGRESS],
    },
    Mutant {
        name: "no_dedupe",
        breaks: "P4",
        theme: Theme::Network,
        caught_as: &["duplicate-record", "sequence-broken"],
    },
    Mutant {
        name: "dedupe_lost_in_snapshot",
        // The replica that lost it decides differently from the others, long before a client gets a
        // wrong answer.
        breaks: "P1, P4",
        theme: Theme::Snapshot,
        caught_as: &["duplicate-record", "sequence-broken", "digests-differ"],
    },
    Mutant {
        name: "ignore_fence",
        breaks: "P8",
        theme: Theme::Mixed,
        caught_as: &["stale-epoch", "fenced-append"],
    },
    Mutant {
        name: "fence_not_persisted",
        breaks: "P8",
        theme: Theme::Power,
        caught_as: &["epoch-granted-twice", "epoch-backwards", "stale-epoch", "fenced-append"],
    },
    Mutant {
        name: "expected_offset_by_leader",
        breaks: "P7",
        theme: Theme::Mixed,
        caught_as: &["expected-offset-ignored"],
    },
    Mutant {
        name: "age_from_receive_time",
        breaks: "P10",
        theme: Theme::Network,
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "no_leadership_confirmation",
        breaks: "P10",
        theme: Theme::Partition,
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "no_wait_for_apply",
        breaks: "P10",
        theme: Theme::Network,
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "token_ignored",
        breaks: "P11",
        theme: Theme::Network,
        caught_as: &["session-broken"],
    },
    Mutant {
        // A change of members counts on nodes that answered only before the change was asked for.
        name: "quorum_by_old_answers",
        breaks: "P15",
        theme: Theme::Members,
        caught_as: &[settle::NO_PROGRESS],
    },
    Mutant {
        // A node's tail cache keeps the records of a deleted log under its name.
        name: "delete_forgets_recent",
        breaks: "P13",
        theme: Theme::Mixed,
        caught_as: &["deleted-log-answers", "incarnations-mixed", "deleted-record-back"],
    },
    Mutant {
        // A log that is created again is taken for the earlier one.
        name: "identity_by_name",
        breaks: "P13",
        theme: Theme::Mixed,
        caught_as: &["incarnation-reused", "incarnations-mixed"],
    },
    Mutant {
        // Apply relies on the node that took the call, which may not know of the revocation yet.
        name: "access_judged_by_the_edge",
        breaks: "G12",
        theme: Theme::Network,
        caught_as: &[access::IN_THE_LOG, access::ACKNOWLEDGED],
    },
    Mutant {
        // The age of records is measured with the leader's wall clock.
        name: "age_by_wall_clock",
        breaks: "G13",
        theme: Theme::Time,
        caught_as: &[retention::TOO_EARLY],
    },
    Mutant {
        // Any worker's acknowledgement counts as the claim holder's.
        name: "ack_by_cursor",
        breaks: "G14",
        theme: Theme::Network,
        caught_as: &[pipes::LOST, pipes::NOT_ONCE],
    },
    Mutant {
        // A new leader treats all leases as expired.
        name: "lease_lost_at_election",
        breaks: "G14",
        theme: Theme::Members,
        caught_as: &[pipes::CUT_SHORT],
    },
    Mutant {
        name: "no_checksum_check",
        breaks: "P14",
        theme: Theme::Flips,
        caught_as: &["read-rewritten", "damaged-record"],
    },
    Mutant {
        name: "batch_split_on_retry",
        breaks: "P2, P3",
        theme: Theme::Network,
        caught_as: &["torn-batch"],
    },
    Mutant {
        name: "stalled_leader_stays",
        breaks: "P15",
        theme: Theme::HungDisks,
        caught_as: &[stalls::STAYS],
    },
    Mutant {
        name: "hand_over_to_stalled",
        breaks: "P15",
        theme: Theme::HungDisks,
        caught_as: &[stalls::NEEDLESS],
    },
    Mutant {
        name: "reset_counts_as_gone",
        breaks: "P15",
        theme: Theme::FlakyLinks,
        caught_as: &[stalls::NEEDLESS],
    },
    Mutant {
        name: "succession_without_pre_vote",
        breaks: "P15",
        theme: Theme::FlakyLinks,
        caught_as: &[stalls::NEEDLESS],
    },
    Mutant {
        name: "no_pre_vote_gate",
        breaks: "P15",
        theme: Theme::FlakyLinks,
        caught_as: &[stalls::NEEDLESS],
    },
    Mutant {
        name: "dead_leader_keeps_lease",
        breaks: "P15",
        theme: Theme::FlakyLinks,
        caught_as: &[succession::SLOW],
    },
    Mutant {
        name: "ticket_after_cut",
        breaks: "G7",
        theme: Theme::Mirror,
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "chain_drops_age",
        breaks: "G7",
        theme: Theme::Mirror,
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "open_before_seal",
        breaks: "G1",
        theme: Theme::Switch,
        caught_as: &["lost-append"],
    },
    Mutant {
        name: "producers_not_copied",
        breaks: "G4",
        theme: Theme::Switch,
        caught_as: &["duplicate-record"],
    },
    Mutant {
        name: "cursors_travel_separately",
        breaks: "G14",
        theme: Theme::Promotion,
        caught_as: &["result-doubled"],
    },
    Mutant {
        name: "promotion_keeps_incarnation",
        breaks: "G2",
        theme: Theme::Promotion,
        caught_as: &["incarnations-mixed"],
    },
    Mutant {
        name: "outbox_relies_on_producer",
        breaks: "G4",
        theme: Theme::Offline,
        caught_as: &["duplicate-record"],
    },
    Mutant {
        name: "parent_accepts_moved_log",
        breaks: "G2",
        theme: Theme::Splits,
        caught_as: LOST,
    },
    Mutant {
        // The child has taken appends since.
        name: "read_stays_in_parent",
        breaks: "G3",
        theme: Theme::Splits,
        caught_as: &["stale-read"],
    },
    Mutant {
        name: "cache_keeps_moved_log",
        breaks: "G3",
        theme: Theme::Splits,
        caught_as: &["stale-read"],
    },
    Mutant {
        name: "position_across_split_ignored",
        breaks: "G8",
        theme: Theme::Splits,
        caught_as: &["session-broken"],
    },
    Mutant {
        name: "fork_after_division",
        breaks: "G9",
        theme: Theme::Splits,
        caught_as: &["digests-differ"],
    },
    Mutant {
        name: "replica_id_reused",
        breaks: "G6",
        theme: Theme::Placement,
        caught_as: &[leaders::TWO],
    },
    Mutant {
        name: "revocation_waits_for_local_groups",
        breaks: "G12",
        theme: Theme::Placement,
        caught_as: &[access::ACKNOWLEDGED],
    },
];

/// How a mutant was caught.
#[derive(Clone, Debug)]
pub struct Caught {
    /// Time until then.
    pub took: Duration,
    /// Runs until then, including this one.
    pub runs: u64,
    /// The outcome of the run that caught it.
    pub outcome: Outcome,
    /// The expected names that this run found.
    pub by: Vec<String>,
}

impl Mutant {
    /// The mutant of this name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        ALL.iter().find(|mutant| mutant.name == name)
    }

    /// The name of its theme.
    #[must_use]
    pub fn theme_name(&self) -> Option<String> {
        let named = Theme::ALL.iter().find(|(_, theme)| *theme == self.theme);
        named.map(|(name, _)| (*name).to_owned())
    }

    /// Whether it needs logs that are deleted. All others are found sooner without them, because some
    /// need a group that has nothing to do for a moment.
    #[must_use]
    pub fn recreated(&self) -> bool {
        self.breaks.contains("P13")
    }

    /// Whether it needs principals. The others are found sooner without them, for the same reason.
    #[must_use]
    pub fn principals(&self) -> bool {
        self.breaks.contains("G12")
    }

    /// Whether it needs workers that move records.
    #[must_use]
    pub fn pipes(&self) -> bool {
        self.breaks.contains("G14")
    }

    /// The plan, with the mutant's own theme and kind of logs where the plan leaves them open.
    fn plan(&self, plan: &Plan) -> Plan {
        Plan {
            theme: plan.theme.or(Some(self.theme)),
            recreated: plan.recreated.or(Some(self.recreated())),
            principals: plan.principals.or(Some(self.principals())),
            pipes: plan.pipes.or(Some(self.pipes())),
            ..plan.clone()
        }
    }

    /// Runs up to `count` seeds from `first` on until the fault is caught.
    #[must_use]
    pub fn hunt(&self, plan: &Plan, first: u64, count: u64, jobs: usize) -> Option<Caught> {
        let plan = Plan { mutant: Some(self.name), ..self.plan(plan) };
        let began = Instant::now();
        let (mut caught, mut runs) = (None, 0);
        many::run_many(&plan, first, count, jobs, |outcome| {
            runs += 1;
            let found = outcome.properties();
            let by: Vec<String> = found
                .into_iter()
                .filter(|name| self.caught_as.contains(name))
                .map(ToOwned::to_owned)
                .collect();
            if !by.is_empty() && caught.is_none() {
                caught = Some(Caught { took: began.elapsed(), runs, outcome, by });
            }
            caught.is_none()
        });
        caught
    }

    /// Runs the same seeds without the fault, and returns the first that is not valid.
    #[must_use]
    pub fn clean(&self, plan: &Plan, first: u64, count: u64, jobs: usize) -> Option<Outcome> {
        let plan = Plan { mutant: None, ..self.plan(plan) };
        let mut failed = None;
        many::run_many(&plan, first, count, jobs, |outcome| {
            let valid = outcome.verdict() == Verdict::Valid;
            failed = (!valid).then_some(outcome);
            valid
        });
        failed
    }
}
