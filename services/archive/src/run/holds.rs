//! Holds: on each log with retention, a cursor that keeps the records that are not archived yet.
//!
//! The [`Watcher`] decides which logs have one, without waiting for the store. Committed rounds decide
//! where the holds are. The [`Placer`] makes the calls.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    time::Duration,
};

use futures::{StreamExt, future, stream};
use quorate_client::{CursorChange, CursorHold, CursorMode, CursorPlace, Error, ErrorKind};
use quorate_proto::v1::LogInfo;

use super::{
    archiver::Archiver,
    exports::{Changes, Exports},
    problem::{Problem, Trouble},
    shortfalls::Duty,
    standing::StandingHolds,
};
use crate::{chains, groups::Missing};

/// Calls in flight. They share the leader's writes, so thousands of holds move in a second.
const CONCURRENCY: usize = 64;

/// The longest time before the archiver notices that a log has got or lost its retention.
const WATCH_EVERY: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Hold {
    incarnation: u64,
    /// `None`: where it is, or at the oldest record if it is new.
    offset: Option<u64>,
}

/// Where the holds should be.
#[derive(Debug, Default)]
pub struct Holds {
    /// The incarnation of each log that has retention in the cluster.
    wanted: BTreeMap<String, u64>,
    /// The incarnation and the next offset of each log that has retention in the archive.
    archived: BTreeMap<String, (u64, u64)>,
    /// The logs whose cursor may differ from that.
    due: BTreeSet<String>,
    /// The groups that the watcher can't see. Their holds stay as they are.
    unseen: Missing,
}

impl Holds {
    /// An earlier archiver may have left holds on these logs.
    pub fn after<'a>(logs: impl Iterator<Item = &'a LogInfo>) -> Self {
        let held = logs.filter(|log| log.retention.is_some());
        Self { due: held.map(|log| log.name.clone()).collect(), ..Self::default() }
    }

    /// The archive has the log up to its end.
    pub fn archived(&mut self, log: &LogInfo) {
        let before = self.hold(&log.name);
        match log.retention {
            Some(_) => self.archived.insert(log.name.clone(), (log.incarnation, log.next_offset)),
            None => self.archived.remove(&log.name),
        };
        self.compare(&log.name, before);
    }

    /// The cluster has the log.
    fn seen(&mut self, log: &LogInfo) {
        let before = self.hold(&log.name);
        match log.retention {
            Some(_) => self.wanted.insert(log.name.clone(), log.incarnation),
            None => self.wanted.remove(&log.name),
        };
        self.compare(&log.name, before);
    }

    /// The cursor was deleted with its log.
    fn deleted(&mut self, name: &str, incarnation: u64) {
        self.wanted.remove(name);
        self.due.remove(name);
        if self.archived.get(name).is_some_and(|(archived, _)| *archived == incarnation) {
            self.archived.remove(name);
        }
    }

    /// Forgets the logs that are not among these.
    fn retain(&mut self, logs: &[LogInfo]) {
        let names: BTreeSet<&str> = logs.iter().map(|log| log.name.as_str()).collect();
        self.wanted.retain(|name, _| names.contains(name.as_str()));
    }

    fn placed(&mut self, name: &str, hold: Option<Hold>) {
        if self.hold(name) == hold {
            self.due.remove(name);
        }
    }

    fn hold(&self, name: &str) -> Option<Hold> {
        let incarnation = *self.wanted.get(name)?;
        let archived = self.archived.get(name).filter(|(archived, _)| *archived == incarnation);
        Some(Hold { incarnation, offset: archived.map(|(_, offset)| *offset) })
    }

    fn compare(&mut self, name: &str, before: Option<Hold>) {
        if self.hold(name) != before {
            self.due.insert(name.to_owned());
        }
    }
}

/// Follows which logs have retention.
pub struct Watcher {
    exports: Option<Exports>,
    trouble: Trouble,
}

impl Watcher {
    /// `present` is the first cut of `exports`.
    pub fn new(archiver: &Archiver, exports: Exports, present: &Changes) -> Self {
        let trouble = archiver.trouble("look for new logs to hold");
        if archiver.args.hold_bytes == 0 {
            archiver.holds.borrow_mut().unseen = present.missing.clone();
            return Self { exports: None, trouble };
        }
        note(archiver, present);
        Self { exports: Some(exports), trouble }
    }

    pub async fn keep_watching(&mut self, archiver: &Archiver) -> Infallible {
        loop {
            tokio::time::sleep(archiver.timing.every.min(WATCH_EVERY)).await;
            if !self.look(archiver).await {
                self.trouble.pause().await;
            }
        }
    }

    /// Returns whether it succeeded.
    pub async fn look(&mut self, archiver: &Archiver) -> bool {
        if archiver.args.hold_bytes == 0 {
            return true;
        }
        let looked = self.cut(archiver).await;
        self.trouble.check(looked)
    }

    async fn cut(&mut self, archiver: &Archiver) -> Result<(), Problem> {
        let is_new = self.exports.is_none();
        let mut exports = match self.exports.take() {
            Some(exports) => exports,
            None => Exports::without_past(&archiver.client, &archiver.args.logs).await?,
        };
        exports.include_returned(&archiver.archive)?;
        let changes = exports.changes().await?;
        if is_new {
            archiver.holds.borrow_mut().retain(&changes.logs);
        }
        note(archiver, &changes);
        self.exports = Some(exports);
        Ok(())
    }
}

fn note(archiver: &Archiver, changes: &Changes) {
    let mut holds = archiver.holds.borrow_mut();
    holds.unseen = changes.missing.clone();
    changes.deleted.iter().for_each(|(name, incarnation)| holds.deleted(name, *incarnation));
    let covered =
        changes.logs.iter().filter(|log| !archiver.archive.manifest().excludes(&log.name));
    covered.for_each(|log| holds.seen(log));
    archiver.holds_changed.notify_one();
}

/// Creates, moves and deletes the cursors.
pub struct Placer<'a> {
    archiver: &'a Archiver,
    trouble: Trouble,
    standing: StandingHolds,
}

impl<'a> Placer<'a> {
    pub fn new(archiver: &'a Archiver) -> Self {
        Self {
            archiver,
            trouble: archiver.trouble("hold records until they are archived"),
            standing: StandingHolds::default(),
        }
    }

    /// The number of logs whose holds are in place.
    pub fn held(&self) -> usize {
        let holds = self.archiver.holds.borrow();
        holds.wanted.keys().filter(|log| !holds.due.contains(*log)).count()
    }

    /// Places the holds that last until the next run. Returns whether all calls succeeded.
    pub async fn place_finally(&mut self) -> bool {
        let archived_until_ms = chains::complete_until_ms(&self.archiver.chains());
        self.standing.archived_until(archived_until_ms.unwrap_or(0));
        self.place_all().await
    }

    pub async fn keep_placing(&mut self) -> Infallible {
        loop {
            match self.place_all().await {
                true => self.archiver.holds_changed.notified().await,
                false => self.trouble.pause().await,
            }
        }
    }

    /// Returns whether all calls succeeded. One that fails doesn't keep the others from being made.
    pub async fn place_all(&mut self) -> bool {
        let archiver = self.archiver;
        let due = archiver.holds.borrow().due.clone();
        let calls = stream::iter(&due).map(|log| place(archiver, log));
        let first_error = |all: Result<(), Error>, one| future::ready(all.and(one));
        let placed = calls.buffer_unordered(CONCURRENCY).fold(Ok(()), first_error);
        let unseen = archiver.holds.borrow().unseen.clone();
        let (placed, standing) = future::join(placed, self.standing.place(archiver, &unseen)).await;
        let placed = placed.and(standing).map_err(Problem::from);
        Duty::Holds.note(&archiver.service, &archiver.args, placed.as_ref().err());
        self.trouble.check(placed)
    }
}

async fn place(archiver: &Archiver, log: &str) -> Result<(), Error> {
    let Archiver { client, name, args, .. } = archiver;
    if archiver.holds.borrow().unseen.has_log(log) {
        return Ok(());
    }
    let hold = archiver.holds.borrow().hold(log);
    let placed = match hold {
        Some(Hold { incarnation, offset }) => {
            let change = CursorChange {
                mode: CursorMode::Ordered,
                to: offset.map(CursorPlace::Offset),
                hold: Some(CursorHold { max_bytes: Some(args.hold_bytes), max_age: None }),
                unset: Vec::new(),
            };
            client.change_cursor(log, name, &change, Some(incarnation)).await.map(drop)
        }
        None => client.delete_cursor(log, name).await.map(drop),
    };
    if let Err(error) = placed {
        match error.kind() {
            // The watcher will see the log's successor, if there is one.
            ErrorKind::LogNotFound | ErrorKind::LogRecreated => {}
            // An archiver without holds needs no permission for them.
            ErrorKind::NotAllowed if args.hold_bytes == 0 => {}
            _ => return Err(error),
        }
    }
    archiver.holds.borrow_mut().placed(log, hold);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(incarnation: u64, next_offset: u64, has_retention: bool) -> LogInfo {
        let retention = has_retention.then(Default::default);
        LogInfo { name: "l".into(), incarnation, next_offset, retention, ..LogInfo::default() }
    }

    /// Makes the call that is due, and returns it.
    fn call(holds: &mut Holds) -> Option<Option<(u64, Option<u64>)>> {
        let hold = holds.due.contains("l").then(|| holds.hold("l"))?;
        holds.placed("l", hold);
        Some(hold.map(|hold| (hold.incarnation, hold.offset)))
    }

    #[test]
    fn a_hold_is_created_at_once_and_moves_only_with_the_archive() {
        let mut holds = Holds::default();
        holds.seen(&log(1, 5, false));
        assert_eq!(call(&mut holds), None);
        holds.seen(&log(1, 5, true));
        assert_eq!(call(&mut holds), Some(Some((1, None))));
        holds.seen(&log(1, 9, true));
        assert_eq!(call(&mut holds), None);
        holds.archived(&log(1, 7, true));
        assert_eq!(call(&mut holds), Some(Some((1, Some(7)))));
        holds.archived(&log(1, 7, true));
        assert_eq!(call(&mut holds), None);
        holds.seen(&log(1, 9, false));
        assert_eq!(call(&mut holds), Some(None));
    }

    #[test]
    fn an_offset_counts_only_for_its_incarnation() {
        let mut holds = Holds::default();
        holds.archived(&log(1, 7, true));
        holds.seen(&log(2, 9, true));
        assert_eq!(call(&mut holds), Some(Some((2, None))));
        // A round sees the third log before the watcher does.
        holds.archived(&log(3, 4, true));
        holds.deleted("l", 2);
        holds.seen(&log(3, 4, true));
        assert_eq!(call(&mut holds), Some(Some((3, Some(4)))));
    }

    #[test]
    fn a_change_during_a_call_is_not_lost() {
        let mut holds = Holds::default();
        holds.seen(&log(1, 5, true));
        let sent = holds.hold("l");
        holds.archived(&log(1, 5, true));
        holds.placed("l", sent);
        assert_eq!(call(&mut holds), Some(Some((1, Some(5)))));
    }

    #[test]
    fn an_earlier_hold_is_removed_if_its_log_has_lost_its_retention() {
        let mut holds = Holds::after([log(1, 5, true)].iter());
        holds.seen(&log(1, 5, false));
        assert_eq!(call(&mut holds), Some(None));
    }
}
