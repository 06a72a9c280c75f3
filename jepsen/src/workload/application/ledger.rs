//! The rules of the application. They use nothing but what its clients have seen.

use std::collections::{BTreeMap, BTreeSet};

use quorate_jepsen_core::ids::Moment;

use super::seen::{Change, Contents, Entry, Id, Place, Rows, Seen, Stream};
use crate::finding::Finding;

type Ruling<T = ()> = Result<T, Finding>;

fn broken<T>(name: &'static str, what: String) -> Ruling<T> {
    Err(Finding { name, what })
}

#[derive(Clone, Debug)]
struct Write {
    stream: Stream,
    change: Change,
    sent: Moment,
    /// Only an acknowledged write is ordered before later ones. Any other may still arrive.
    is_acknowledged: bool,
    place: Option<Place>,
    /// When it was first acknowledged or read. A fork that may have lost it resets this.
    stored_since: Option<Moment>,
}

impl Write {
    fn was_stored_before(&self, moment: Moment) -> bool {
        self.stored_since.is_some_and(|since| since < moment)
    }
}

/// What the clients know so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    writes: BTreeMap<Id, Write>,
    /// The writes of each key, oldest first.
    by_key: BTreeMap<Stream, BTreeMap<String, Vec<Id>>>,
    /// The values of the orders that the group has received.
    received: BTreeSet<String>,
    /// The acknowledged commits, oldest first.
    commits: Vec<(Moment, Place)>,
    /// When the outcome of each job was acknowledged.
    finished: BTreeMap<String, Moment>,
    /// Retention may have deleted the orders and jobs that were sent before this moment.
    expired_before: Moment,
}

impl Ledger {
    /// Adds an observation, and checks it against the earlier ones.
    pub(super) fn add(&mut self, at: Moment, seen: &Seen) -> Ruling {
        match seen {
            Seen::Sent { stream, id, change } => {
                let write = Write {
                    stream: *stream,
                    change: change.clone(),
                    sent: at,
                    is_acknowledged: false,
                    place: None,
                    stored_since: None,
                };
                assert!(self.writes.insert(*id, write).is_none(), "each write has a new id");
                let keys = self.by_key.entry(*stream).or_default();
                keys.entry(change.key.clone()).or_default().push(*id);
            }
            Seen::Acknowledged { id, place } => {
                self.writes.get_mut(id).expect("it was sent").is_acknowledged = true;
                self.locate(at, *id, *place)?;
            }
            Seen::Received { first, expected, values } => {
                self.receive(at, *first, *expected, values)?
            }
            Seen::Committed(place) => self.commits.push((at, *place)),
            Seen::Finished(job) => {
                self.finished.entry(job.clone()).or_insert(at);
            }
            Seen::Rows { stream, began, rows } => self.check_rows(at, *stream, *began, rows)?,
            Seen::Contents { began, contents } => {
                self.check_log(at, Stream::Orders, *began, &contents.orders)?;
                self.check_log(at, Stream::Jobs, *began, &contents.jobs)?;
                self.check_offsets(*began, contents)?;
                self.check_outcomes(*began, contents)?;
            }
            Seen::Fork { since } => {
                for write in self.writes.values_mut() {
                    write.stored_since.take_if(|at| *at >= *since);
                }
                self.commits.retain(|(at, _)| at < since);
                self.finished.retain(|_, at| *at < *since);
            }
            Seen::Expiry { before } => self.expired_before = *before,
        }
        Ok(())
    }

    /// Checks that no work is left. This must hold soon after the writers have stopped.
    pub(super) fn check_drained(&self, contents: &Contents) -> Ruling {
        if let Some(order) = contents.orders.iter().find(|order| !self.has_received(order)) {
            return broken("app-skipped", format!("the group never got {order:?}"));
        }
        for (id, order) in self.writes_of(Stream::Orders) {
            let is_received = self.received.contains(&id.to_string());
            if order.is_acknowledged && self.may_have_expired(order) && !is_received {
                return broken("app-skipped", format!("the group never got {order:?}"));
            }
        }
        let outcomes: BTreeSet<_> = contents.outcomes.iter().collect();
        // Each log is trimmed at its own time, so an outcome can expire before its job.
        let has_outcome = |job: &String| {
            outcomes.contains(job) || (self.is_expired_job(job) && self.finished.contains_key(job))
        };
        if let Some(job) =
            contents.jobs.iter().find(|job| !job.value.as_ref().is_some_and(has_outcome))
        {
            return broken("app-job-dropped", format!("{job:?} is neither done nor a dead letter"));
        }
        Ok(())
    }

    fn may_have_expired(&self, write: &Write) -> bool {
        write.sent < self.expired_before
    }

    /// Whether retention may have deleted the job with this value.
    fn is_expired_job(&self, value: &str) -> bool {
        self.identify(Stream::Jobs, value).is_ok_and(|id| self.may_have_expired(&self.writes[&id]))
    }

    fn has_received(&self, order: &Entry) -> bool {
        order.value.as_ref().is_some_and(|value| self.received.contains(value))
    }

    fn writes_of(&self, stream: Stream) -> impl Iterator<Item = (&Id, &Write)> {
        self.writes.iter().filter(move |(_, write)| write.stream == stream)
    }

    /// The write that has this value.
    fn identify(&self, stream: Stream, value: &str) -> Ruling<Id> {
        let has_it =
            |write: &Write| write.stream == stream && write.change.value.as_deref() == Some(value);
        match value.parse() {
            Ok(id) if self.writes.get(&id).is_some_and(has_it) => Ok(id),
            _ => broken("app-phantom", format!("nobody wrote {value:?} to {}", stream.name())),
        }
    }

    /// Notes where a write is stored. It has only one place, at all sites.
    fn locate(&mut self, at: Moment, id: Id, place: Place) -> Ruling {
        let write = self.writes.get_mut(&id).expect("it was sent");
        write.stored_since.get_or_insert(at);
        let first = *write.place.get_or_insert(place);
        if first != place {
            let name = write.stream.name();
            return broken(
                "app-duplicate",
                format!("{name} has {id} at {first:?} and at {place:?}"),
            );
        }
        Ok(())
    }

    fn read(&mut self, at: Moment, stream: Stream, entry: &Entry) -> Ruling<Id> {
        let id = self.identify(stream, entry.value.as_deref().unwrap_or_default())?;
        if self.writes[&id].change.key != entry.key {
            return broken(
                "app-phantom",
                format!("{entry:?} of {} has another key", stream.name()),
            );
        }
        self.locate(at, id, entry.place).map(|()| id)
    }

    fn receive(&mut self, at: Moment, first: Place, expected: u64, values: &[String]) -> Ruling {
        self.received.extend(values.iter().cloned());
        if first.offset != expected {
            let name = if first.offset > expected { "app-skipped" } else { "app-commit-lost" };
            return broken(name, format!("a member continued at {first:?}, not at {expected}"));
        }
        for (offset, value) in (first.offset..).zip(values) {
            let id = self.identify(Stream::Orders, value)?;
            self.locate(at, id, Place { offset, ..first })?;
        }
        Ok(())
    }

    /// Checks all records of a stream, which are in the order of their offsets.
    fn check_log(&mut self, at: Moment, stream: Stream, began: Moment, all: &[Entry]) -> Ruling {
        let name = stream.name();
        let mut present = BTreeSet::new();
        let mut newest: BTreeMap<&str, (Id, usize)> = BTreeMap::new();
        for entry in all {
            let id = self.read(at, stream, entry)?;
            present.insert(id);
            let (other, partition) =
                newest.entry(&entry.key).or_insert((id, entry.place.partition));
            let is_overtaken = *other > id && self.writes[&id].is_acknowledged;
            if is_overtaken || *partition != entry.place.partition {
                let what = format!("{name} has {entry:?} after {other} in partition {partition}");
                return broken("app-key-order", what);
            }
            *other = id.max(*other);
        }
        for (id, write) in self.writes_of(stream) {
            let must_stay = write.was_stored_before(began) && !self.may_have_expired(write);
            if must_stay && !present.contains(id) {
                return broken("app-lost", format!("{name} lacks {write:?}"));
            }
        }
        Ok(())
    }

    /// Each key must show its last write from before the read, or a write that may follow that one.
    fn check_rows(&mut self, at: Moment, stream: Stream, began: Moment, rows: &Rows) -> Ruling {
        for row in rows.values() {
            self.read(at, stream, row)?;
        }
        for (key, ids) in self.by_key.get(&stream).into_iter().flatten() {
            let write_of = |id: &Id| &self.writes[id];
            let Some(last) = ids.iter().rposition(|id| write_of(id).was_stored_before(began))
            else {
                continue;
            };
            let shown = rows.get(key).and_then(|row| row.value.as_ref());
            let late = ids[..last].iter().map(write_of).filter(|write| !write.is_acknowledged);
            // The newest writes come first, so that a read takes no longer as a run goes on.
            if ids[last..]
                .iter()
                .map(write_of)
                .chain(late)
                .any(|write| write.change.value.as_ref() == shown)
            {
                continue;
            }
            let last = write_of(&ids[last]);
            let name = match shown {
                None => "app-lost",
                Some(_) if last.change.value.is_none() => "app-tombstone-missed",
                Some(_) => "app-stale-value",
            };
            return broken(name, format!("{} shows {shown:?} after {last:?}", stream.name()));
        }
        Ok(())
    }

    /// Checks the group's offsets, which were read while it had no running member.
    fn check_offsets(&self, began: Moment, contents: &Contents) -> Ruling {
        for (partition, offset) in contents.committed.iter().copied().enumerate() {
            let is_at = format!("the group is at {offset} in partition {partition}");
            let last =
                self.commits.iter().rfind(|(at, to)| *at < began && to.partition == partition);
            if let Some((_, last)) = last.filter(|(_, last)| last.offset > offset) {
                return broken(
                    "app-commit-lost",
                    format!("{is_at}, but committed {}", last.offset),
                );
            }
            let end = contents.end(partition);
            if offset > end {
                return broken("app-skipped", format!("{is_at}, which ends at {end}"));
            }
            let is_passed =
                |order: &&Entry| order.place.partition == partition && order.place.offset < offset;
            let mut passed = contents.orders.iter().filter(is_passed);
            if let Some(order) = passed.find(|order| !self.has_received(order)) {
                return broken("app-skipped", format!("{is_at}, but never got {order:?}"));
            }
        }
        Ok(())
    }

    fn check_outcomes(&self, began: Moment, contents: &Contents) -> Ruling {
        let jobs: BTreeSet<_> = contents.jobs.iter().filter_map(|job| job.value.as_ref()).collect();
        let mut outcomes = BTreeSet::new();
        for job in &contents.outcomes {
            if !jobs.contains(job) && !self.is_expired_job(job) {
                return broken(
                    "app-phantom",
                    format!("job {job} has an outcome, but is not queued"),
                );
            }
            if !outcomes.insert(job) {
                return broken("app-job-repeated", format!("job {job} has two outcomes"));
            }
        }
        let is_gone = |job: &String| !outcomes.contains(job) && !self.is_expired_job(job);
        match self.finished.iter().find(|(job, at)| **at < began && is_gone(job)) {
            Some((job, _)) => broken("app-lost", format!("the outcome of job {job} is gone")),
            None => Ok(()),
        }
    }
}
