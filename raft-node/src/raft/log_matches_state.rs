//! Checks that a group's log and its state belong together. Pure.
//!
//! The state is durable before the log is purged up to it, and a vote is durable before anything
//! that results from it. So even after a crash, the log and the state together are complete. If
//! they are not, one of them was lost, and the replica must not start: without its votes it may
//! vote twice, and without some entries its history has a gap.

use quorate_state_machine::types::LogPoint;

use crate::log_store::GroupLogState;

const WHAT_TO_DO: &str = "Put the whole data directory back as it was. If it is lost, \
    `quorate-node rebuild` copies all data from the others, under a new id";

/// Compares the log as read at a start with the last entry that the state has applied.
///
/// # Errors
/// A message that says what was lost, and what to do.
pub fn check(log: &GroupLogState, applied: Option<LogPoint>) -> Result<(), String> {
    if let Some(applied) = applied
        && *log == GroupLogState::default()
    {
        return Err(format!(
            "the state has applied entry {} of a Raft log that holds neither vote nor entry: the \
             log was lost, and with it the votes of this node. {WHAT_TO_DO}",
            applied.index
        ));
    }
    let applied = applied.map(|at| at.index.0);
    if let Some((_, purged)) = log.purged
        && applied.is_none_or(|applied| applied < purged)
    {
        let applied = applied.map_or("nothing".to_owned(), |applied| format!("entry {applied}"));
        return Err(format!(
            "the Raft log was purged up to entry {purged}, because the state had applied it, but \
             now the state has applied {applied}: it was lost, or is an older copy. {WHAT_TO_DO}"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::{LogIndex, Term};

    use super::*;
    use crate::log_store::VoteRecord;

    fn applied(index: u64) -> Option<LogPoint> {
        Some(LogPoint { term: Term(2), index: LogIndex(index) })
    }

    #[test]
    fn lost_data_is_reported() {
        let vote = Some(VoteRecord { term: 2, node: 1, committed: true });
        let voted = GroupLogState { vote, ..GroupLogState::default() };
        let used = GroupLogState { last: Some((2, 20)), ..voted };
        let purged = GroupLogState { purged: Some((1, 10)), ..used };
        for (log, applied, word) in [
            (GroupLogState::default(), None, ""),
            (GroupLogState::default(), applied(3), "neither vote nor entry"),
            (voted, None, ""),
            (used, None, ""),
            (used, applied(5), ""),
            (used, applied(25), ""),
            (purged, applied(10), ""),
            (purged, applied(25), ""),
            (purged, applied(9), "applied entry 9"),
            (purged, None, "applied nothing"),
        ] {
            match check(&log, applied) {
                Ok(()) => assert_eq!(word, "", "{log:?} {applied:?}"),
                Err(why) => {
                    assert!(!word.is_empty() && why.contains(word), "{log:?} {applied:?}: {why}");
                    assert!(why.contains("quorate-node rebuild"), "{why}");
                }
            }
        }
    }
}
