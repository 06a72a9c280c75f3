//! What a replica knows to be committed when it starts.
//!
//! Its stored commit point may be older than what it has reported as applied. A seal (`crate::api::append::copies`) names a
//! later one. The seal itself need not be committed: a log that has it matches that leader's up to there.

use std::io;

use quorate_state_machine::entry::{CommandView, EntryView};

use super::log_storage::{KIND_NORMAL, MAX_APPEND_BYTES, RaftLog};
use crate::log_store::{Point, RawEntry};

/// The highest index that a seal in this entry names. Apply deals with entries that can't be read.
fn sealed(entry: &RawEntry) -> Option<u64> {
    let view = EntryView::parse(&entry.payload).ok().filter(|_| entry.kind == KIND_NORMAL)?;
    let seals = view.commands().filter_map(|command| match command {
        Ok(CommandView::Seal(seal)) => Some(seal.upto.0),
        _ => None,
    });
    seals.filter(|upto| *upto < entry.index).max()
}

/// The stored commit point, or a later one that a seal after it names.
pub(super) async fn committed(log: &impl RaftLog) -> io::Result<Option<Point>> {
    let state = log.state();
    let index = |point: Option<Point>| point.map_or(0, |(_, index)| index);
    let known = index(state.committed).max(index(state.purged));
    let (mut next, mut upto) = (known + 1, known);
    while next <= index(state.last) {
        let entries = log.read(next, index(state.last) + 1, MAX_APPEND_BYTES).await?;
        let Some(last) = entries.last() else { break };
        next = last.index + 1;
        upto = entries.iter().filter_map(sealed).fold(upto, u64::max);
    }
    if upto == known {
        return Ok(state.committed);
    }
    let entry = log.read(upto, upto + 1, u64::MAX).await?;
    Ok(entry.first().map(|entry| (entry.term, entry.index)).or(state.committed))
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::{
        command::{Command, MarkDigest, Seal},
        entry::EntryBuilder,
        types::{LogIndex, TimestampMs},
    };

    use super::*;
    use crate::log_store::{LogStore, Options};

    #[tokio::test]
    async fn a_seal_on_the_disk_counts_as_a_commit_point() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { segment_bytes: 1 << 20, ..Options::default() };
        let (store, _) = LogStore::open(dir.path(), options).unwrap();
        let log = store.group(0);
        let append = async |index, command: Command| {
            let mut entry = EntryBuilder::new();
            entry.push(&command);
            let entry = RawEntry {
                term: 2,
                index,
                kind: KIND_NORMAL,
                payload: entry.finish(TimestampMs(0)),
            };
            let (done, durable) = tokio::sync::oneshot::channel();
            RaftLog::append(&log, vec![entry], Box::new(move |result| drop(done.send(result))));
            durable.await.unwrap().unwrap();
        };
        for index in 0..4 {
            append(index, Command::MarkDigest(MarkDigest)).await;
        }
        log.save_committed(Some((2, 1)));
        assert_eq!(committed(&log).await.unwrap(), Some((2, 1)));
        append(4, Command::Seal(Seal { upto: LogIndex(3) })).await;
        assert_eq!(committed(&log).await.unwrap(), Some((2, 3)));
    }
}
