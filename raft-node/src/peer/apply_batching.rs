//! Lets a follower apply a stream of small appends in batches, by withholding commit indexes from openraft.
//!
//! An apply costs about the same for one small entry as for several, and it runs on the thread that has to confirm
//! the next entry. Learning a commit index late is always safe. It is withheld only from a request whose own entries
//! are not committed yet, so the leader has a later one to send. Requests without entries and heartbeats always keep
//! theirs, so the end of a stream of appends is applied without this delay.

use std::time::Duration;

use openraft::EntryPayload;
use quorate_state_machine::entry::EntryView;

use super::wire::AppendRequest;
use crate::{raft::types::alias::Entry, runtime::Instant};

/// While appends keep arriving, a commit index is passed on this often. Eventual reads on a follower are older by
/// about this much.
const INTERVAL: Duration = Duration::from_millis(5);

/// Larger entries cost by the byte, so batches save nothing.
const SMALL_BYTES: usize = 32 << 10;

/// The state of one append session.
#[derive(Default)]
pub(super) struct ApplyBatching {
    /// When a request last kept its commit index.
    passed: Option<Instant>,
}

impl ApplyBatching {
    /// Removes the request's commit index, if applying can wait.
    pub(super) fn filter(&mut self, request: &mut AppendRequest, has_readers: bool, now: Instant) {
        let can_wait = !has_readers
            && self.passed.is_some_and(|passed| now - passed < INTERVAL)
            && request.entries.last().is_some_and(|e| Some(e.log_id) > request.leader_commit)
            && request.entries.iter().all(is_small_append);
        if can_wait {
            request.leader_commit = None;
        } else {
            self.passed = Some(now);
        }
    }
}

/// Other commands are not delayed. After a seal, for example, the leader asks what this node has applied.
fn is_small_append(entry: &Entry) -> bool {
    let EntryPayload::Normal(data) = &entry.payload else { return false };
    data.0.len() < SMALL_BYTES
        && EntryView::parse(&data.0).is_ok_and(|view| view.retains_among_appends().is_some())
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::{
        command::{Command, Seal},
        entry::EntryBuilder,
        types::{LogIndex, TimestampMs},
    };

    use super::*;
    use crate::{
        raft::{log_storage::log_id, types::EntryData},
        runtime,
    };

    /// A request with entry 9, which has these commands, and this commit index.
    fn request(commands: &[Command], commit: u64) -> AppendRequest {
        let mut entry = EntryBuilder::new();
        commands.iter().for_each(|command| entry.push(command));
        let payload = EntryPayload::Normal(EntryData(entry.finish(TimestampMs(1))));
        AppendRequest {
            vote: openraft::impls::Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, 8)),
            entries: vec![Entry { log_id: log_id(1, 9), payload }],
            leader_commit: Some(log_id(1, commit)),
        }
    }

    #[test]
    fn a_commit_index_is_withheld_only_briefly_and_if_nobody_waits() {
        let (start, soon) = (runtime::now(), INTERVAL / 2);
        let usual = || request(&[], 8);
        let seal = Command::Seal(Seal { upto: LogIndex(8) });
        let table = [
            ("nobody waits", usual(), false, soon, false),
            ("a reader waits", usual(), true, soon, true),
            ("the interval is over", usual(), false, INTERVAL, true),
            ("no entries", AppendRequest { entries: Vec::new(), ..usual() }, false, soon, true),
            ("no later commit index may follow", request(&[], 9), false, soon, true),
            ("a seal", request(&[seal], 8), false, soon, true),
        ];
        for (case, mut next, has_readers, after, is_kept) in table {
            let (mut batching, mut first) = (ApplyBatching::default(), usual());
            batching.filter(&mut first, false, start);
            assert!(first.leader_commit.is_some(), "the first request of a session keeps it");
            batching.filter(&mut next, has_readers, start + after);
            assert_eq!(next.leader_commit.is_some(), is_kept, "{case}");
        }
    }
}
