//! The first state of a group that is restored in place (docs/adr/0041).

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
};

use openraft::Membership;
use quorate_proto::admin::v1::GroupRestore;
use quorate_state_machine::{
    apply::ApplyItem,
    command::{Command, ForkGroup},
    entry::EntryBuilder,
    level::FormatLevel,
    split::Share,
    store::{Store, StoreOptions},
    types::{LogIndex, LogPoint, Term, TimestampMs},
};

use super::{generations, log_storage::log_id, replay::raise_to, types::alias::StoredMembership};
use crate::{
    durable::sync_dir,
    member::{Listed, NodeAddress, Placed},
};

/// The fork's first entry.
#[must_use]
pub fn first_entry(restore: &GroupRestore) -> LogPoint {
    LogPoint { term: Term(restore.first_term()), index: LogIndex(restore.first_index) }
}

/// A restore, as the node with its first replica carries it out.
pub struct Fork {
    pub restore: GroupRestore,
    /// This node's address.
    pub address: NodeAddress,
    /// See [`ForkGroup::share`].
    pub share: Option<Share>,
    pub options: StoreOptions,
}

impl Fork {
    /// Makes `dir` a replica's directory, with a forked copy of `source`. Replaces an earlier attempt.
    ///
    /// # Errors
    /// I/O and RocksDB errors. `source` is unchanged in any case.
    pub fn write(&self, source: &Store, dir: &Path) -> io::Result<()> {
        if dir.try_exists()? {
            fs::remove_dir_all(dir)?;
        }
        fs::create_dir(dir)?;
        let state = generations::first(dir);
        source.checkpoint(&state).map_err(io::Error::other)?;
        let copy = Store::open(&state, &self.options).map_err(io::Error::other)?;
        let outcomes = copy.apply(&self.entries(&copy)?).map_err(io::Error::other)?;
        for outcome in outcomes.into_iter().flatten() {
            outcome.result.map_err(|why| io::Error::other(why.to_string()))?;
        }
        copy.flush().map_err(io::Error::other)?;
        drop(copy);
        sync_dir(&state)?;
        generations::switch_to(dir, &state)
    }

    /// The new term begins right after the copy's last entry, so that the position of a lost entry
    /// is refused. Then the index leaps, so that no number that is derived from it is used twice.
    fn entries(&self, copy: &Store) -> io::Result<[ApplyItem; 2]> {
        let clock = copy.view().map_err(io::Error::other)?.clock().unwrap_or_default();
        let entry = |command: Command| {
            let mut entry = EntryBuilder::new();
            entry.push(&command);
            Some(entry.finish(clock))
        };
        let first = first_entry(&self.restore);
        let next = LogIndex(copy.applied().unwrap_or_default().index.0 + 1);
        let time = TimestampMs(self.restore.time_ms);
        Ok([
            ApplyItem {
                at: LogPoint { index: next, ..first },
                payload: entry(raise_to(FormatLevel::FLOOR).into()),
                membership: None,
            },
            ApplyItem {
                at: first,
                payload: entry(ForkGroup { time, share: self.share.clone().map(Box::new) }.into()),
                membership: Some(serde_json::to_vec(&self.members(first))?.into()),
            },
        ])
    }

    fn members(&self, at: LogPoint) -> StoredMembership {
        let GroupRestore { node_id, generation, .. } = self.restore;
        let placed = Some(Placed { generation, as_voter: true });
        let nodes = BTreeMap::from([(node_id, Listed { placed, ..self.address.clone().into() })]);
        let members = Membership::new(vec![BTreeSet::from([node_id])], nodes);
        let members = members.expect("invariant: the only voter is listed");
        StoredMembership::new(Some(log_id(at.term.0, at.index.0)), members)
    }
}
