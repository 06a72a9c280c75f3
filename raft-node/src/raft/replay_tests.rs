use quorate_state_machine::{
    apply::ApplyItem,
    batch::{RecordRef, encode},
    command::{AppendPart, Command, CreateLog, Seal},
    entry::EntryBuilder,
    store::StoreOptions,
    types::{Batch, LogName, Term},
};
use tempfile::TempDir;

use super::*;
use crate::log_store::{FrozenLog, GroupLog, LogStore, Options, RawEntry};

const SEGMENT_BYTES: u64 = 1 << 20;

pub(crate) fn create(log: &str) -> Command {
    let name = LogName::new(log).unwrap();
    CreateLog {
        name,
        if_absent: false,
        read_level: None,
        retention: None,
        table: None,
        attributes: None,
        inherited: quorate_state_machine::command::Inherited::NOTHING,
    }
    .into()
}

pub(crate) fn append(log: &str) -> Command {
    Command::Append(vec![AppendPart {
        log: LogName::new(log).unwrap(),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        batch: Batch::validate(encode([RecordRef::default()]), None).unwrap(),
        keys: None,
        counting: None,
        sole_partition: false,
    }])
}

/// Entries of term 1, from index 0 on. The timestamp of each is 1000 plus its index. `None` is a blank entry.
pub(crate) fn entries(commands: Vec<Option<Command>>) -> Vec<RawEntry> {
    let entry = |(index, command): (u64, Option<Command>)| {
        let (kind, payload) = command.map_or_else(Default::default, |command| {
            let mut entry = EntryBuilder::new();
            entry.push(&command);
            (KIND_NORMAL, entry.finish(TimestampMs(1000 + index)))
        });
        RawEntry { term: 1, index, kind, payload }
    };
    (0..).zip(commands).map(entry).collect()
}

/// The files of a stopped node.
pub(crate) struct Node {
    pub(crate) store: Store,
    pub(crate) log: GroupLog,
    _dir: TempDir,
}

impl Node {
    pub(crate) async fn new(entries: Vec<RawEntry>, committed: u64, purged: Option<u64>) -> Self {
        let dir = TempDir::new().unwrap();
        let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
        let (all, _) = LogStore::open(&dir.path().join("log"), options).unwrap();
        let log = all.group(0);
        log.save_committed(Some((1, committed)));
        log.append(entries, Box::new(|written| written.unwrap()));
        if let Some(purged) = purged {
            log.purge(1, purged).await.unwrap();
        }
        all.close();
        let log = FrozenLog::open(&dir.path().join("log"), [0; 16], SEGMENT_BYTES).unwrap();
        let store = Store::open(&dir.path().join("state"), &StoreOptions::default()).unwrap();
        Self { store, log: log.group(0), _dir: dir }
    }

    pub(crate) fn applied(self, entries: &[RawEntry]) -> Self {
        let item = |entry: &RawEntry| apply_item(&decode(entry.clone()).unwrap()).unwrap();
        self.store.apply(&entries.iter().map(item).collect::<Vec<ApplyItem>>()).unwrap();
        self
    }

    /// The commit index, its time, and the unconfirmed offsets.
    async fn replay(&self) -> io::Result<(u64, u64, Vec<(String, u64)>)> {
        let salvaged = all_entries(&self.store, &self.log, None, |_, _| {}).await?;
        let unconfirmed = salvaged.unconfirmed.into_iter().map(|log| (log.log, log.from_offset));
        Ok((salvaged.committed_index, salvaged.committed_ms, unconfirmed.collect()))
    }
}

fn history() -> Vec<RawEntry> {
    let (a, b) = (|| Some(append("a")), Some(create("b")));
    entries(vec![Some(create("a")), Some(create("idle")), a(), None, a(), b, a()])
}

#[tokio::test]
async fn an_old_state_is_raised_after_its_last_entry_and_keeps_its_time() {
    let node = Node::new(history(), 2, None).await;
    let salvaged = whole_log(&node.store, &node.log, None, |_, _| {}).await.unwrap();
    assert_eq!((salvaged.committed_index, salvaged.committed_ms), (2, 1002));
    let view = node.store.view().unwrap();
    assert_eq!((view.level(), view.clock()), (FormatLevel::FLOOR, Some(TimestampMs(1006))));
    assert_eq!(view.log(&LogName::new("a").unwrap()).unwrap().unwrap().next_offset.0, 3);
    raise_to_floor(&node.store).unwrap();
    assert_eq!(node.store.applied().unwrap().index, LogIndex(7), "it is raised once");
}

#[tokio::test]
async fn an_uncommitted_trim_is_named() {
    let trim = quorate_state_machine::command::TrimLog {
        name: LogName::new("a").unwrap(),
        before: quorate_state_machine::types::Offset(1),
        incarnation: None,
    };
    let commands = [create("a"), create("b"), append("a"), trim.into()];
    let node = Node::new(entries(commands.map(Some).into()), 2, None).await;
    let salvaged = whole_log(&node.store, &node.log, None, |_, _| {}).await.unwrap();
    let trimmed =
        UnconfirmedRemoval { log: "a".into(), from_offset: 0, to_offset: 1, deleted: false };
    assert_eq!(salvaged.removals, [trimmed]);
}

#[tokio::test]
async fn everything_after_the_highest_known_commit_point_is_unconfirmed() {
    let logs = |a, b: &[&str]| {
        let b = b.iter().map(|b| (b.to_string(), 0));
        [("a".to_owned(), a)].into_iter().chain(b).collect::<Vec<_>>()
    };
    // The stored commit point, the number of entries in the state, and the result.
    for (committed, applied, expected) in [
        (2, 0, (2, 1002, logs(1, &["b"]))),
        // A blank entry has no time.
        (3, 1, (3, 1002, logs(1, &["b"]))),
        (2, 6, (5, 1005, logs(2, &[]))),
        (6, 0, (6, 1006, Vec::new())),
    ] {
        let node = Node::new(history(), committed, None).await.applied(&history()[..applied]);
        assert_eq!(node.replay().await.unwrap(), expected, "{committed}, {applied}");
        assert_eq!(node.store.applied().unwrap().index, LogIndex(6));
    }
}

#[tokio::test]
async fn a_seal_confirms_the_entries_that_it_names() {
    let seal = Command::Seal(Seal { upto: LogIndex(2) });
    let commands = [create("a"), append("a"), append("a"), append("a"), seal];
    let node = Node::new(entries(commands.map(Some).into()), 0, None).await;
    assert_eq!(node.replay().await.unwrap(), (2, 1002, vec![("a".to_owned(), 2)]));
}

#[tokio::test]
async fn a_log_of_another_history_is_not_applied() {
    // The node has installed a snapshot of a later leader, and has crashed before it could purge its log.
    let mut snapshot = history()[..4].to_vec();
    snapshot[3].term = 2;
    let node = Node::new(history(), 1, None).await.applied(&snapshot);
    assert_eq!(node.replay().await.unwrap(), (3, 1002, Vec::new()));
    assert_eq!(node.store.applied(), Some(LogPoint { term: Term(2), index: LogIndex(3) }));
}

#[tokio::test]
async fn the_state_must_have_what_the_log_has_purged() {
    let node = Node::new(history(), 4, Some(4)).await.applied(&history()[..4]);
    let error = node.replay().await.unwrap_err().to_string();
    assert!(error.contains("lacks entries up to 4"), "{error}");
    let (committed, time, unconfirmed) = node.applied(&history()[4..5]).replay().await.unwrap();
    assert_eq!((committed, time, unconfirmed.len()), (4, 1004, 2));
}
