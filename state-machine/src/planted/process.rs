//! A fault for the whole life of a process, for tests with real nodes.

use std::{sync::OnceLock, time::Duration};

/// The environment variable that names the fault.
pub const VARIABLE: &str = "QUORATE_PLANTED";

/// Every fault that a real node can have, with a description. Simulations have more.
pub const FAULTS: &[(&str, &str)] = &[
    (
        "archived_read_ignores_trim",
        "a read from the archive returns records that were trimmed on request",
    ),
    ("skip_log_fsync", "the Raft log calls entries durable that are only written"),
    ("skip_vote_fsync", "a node reports its vote before the vote is on the disk"),
    ("ack_on_send", "a leader counts an entry as stored by a follower once it is sent"),
    ("stale_leader_read", "a leader answers linearizable reads without asking whether it leads"),
    ("lease_ignores_pause", "a leader's lease doesn't count the time its process was stopped"),
    ("no_dedupe", "a producer's retry is stored as a new batch"),
    ("ignore_fence", "an append under a lower writer epoch goes through"),
    ("fence_not_persisted", "writer epochs are gone when a node starts again"),
    ("batch_split_on_retry", "a batch that is sent again is stored as two"),
    ("no_checksum_check", "stored batches are served without checking their checksums"),
    ("snapshot_not_verified", "a snapshot is installed without a check of its own checksums"),
    ("check_skips_batches", "the check of a state leaves out its batches"),
    ("repair_not_stored", "a batch counts as repaired when a good copy was fetched"),
    (
        "replacement_not_replayed",
        "a new state lacks the entries that were applied while it was made",
    ),
    ("expected_offset_by_leader", "an expected offset is checked before the append is ordered"),
    ("age_from_receive_time", "a follower counts the age of its state from the leader's answer"),
    ("no_leadership_confirmation", "a leader proves ages without asking whether it leads"),
    ("no_wait_for_apply", "a read doesn't wait until what it must reflect is applied"),
    ("token_ignored", "a read doesn't wait for the position that its client has seen"),
    ("login_expiry_ignored", "a JWT that was verified once is accepted after it has expired"),
    ("own_clock_counts_as_agreed", "a leader dates records by its own clock"),
    ("skip_counts_as_age", "a jump of the group's clock ages records and rows"),
    ("producers_ignore_skips", "a jump of the group's clock makes logs forget their producers"),
    ("hold_ignored", "a log trims records that a cursor holds"),
    ("ack_by_cursor", "whoever acknowledges is taken for the worker that has the claim"),
    ("paged_retries_dropped", "retries that leave a cursor's row are listed in no page"),
    (
        "delivery_in_second_entry",
        "one entry appends a scheduled record, and another deletes its row",
    ),
    ("full_target_drops_rows", "a due row of a schedule is deleted although its log is full"),
    ("copy_delivers", "a mirror's copy of a schedule delivers its rows"),
    ("lease_lost_at_election", "all leases end when a leader is elected"),
    ("all_is_a_quorum", "an append that asks for all voters is acknowledged by a quorum"),
    ("founder_founds_again", "the node of `init` creates its cluster again on an empty disk"),
    ("ready_by_local_commit", "a node is ready with what it knows itself to be committed"),
    ("ticket_after_cut", "a mirror counts its age from the end of a round, not from its start"),
    ("chain_drops_age", "a mirror's export doesn't report the mirror's own age"),
    ("producers_not_copied", "a copy doesn't remember the producers of its batches"),
    ("promotion_keeps_incarnation", "logs keep their incarnations in a forced promotion"),
    ("drain_counts_no_voters", "a node is drained whoever else is missing"),
    ("key_condition_outside_apply", "a key condition is checked before the append is ordered"),
    ("scan_offset_from_later_index", "a scan reports the offset of a later state than its rows"),
    ("split_without_sync", "a split doesn't sync the file that names the child's state"),
    ("move_without_verification", "a move drops a replica although no other copy was verified"),
    ("stalled_leader_stays", "a leader whose disk hangs keeps its leadership"),
];

static FAULT: OnceLock<&'static str> = OnceLock::new();

/// The planted fault.
#[must_use]
pub fn planted() -> Option<&'static str> {
    FAULT.get().copied()
}

/// Plants a fault, once.
///
/// # Errors
/// There is no such fault. The message lists the known ones.
pub fn plant(name: &str) -> Result<&'static str, String> {
    let Some((known, _)) = FAULTS.iter().find(|(known, _)| *known == name) else {
        let names: Vec<_> = FAULTS.iter().map(|(known, _)| *known).collect();
        return Err(format!("{VARIABLE}: no fault {name:?}; there are: {}", names.join(", ")));
    };
    Ok(FAULT.get_or_init(|| *known))
}

static UNSEEN: OnceLock<fn() -> Duration> = OnceLock::new();

/// Sets the function that returns how long the process has been stopped in all. This crate has no
/// clock.
pub fn watch_stops(unseen: fn() -> Duration) {
    UNSEEN.get_or_init(|| unseen);
}

/// How long the process has been stopped in all; zero if no function was set.
pub(super) fn unseen() -> Duration {
    UNSEEN.get().map_or(Duration::ZERO, |unseen| unseen())
}
