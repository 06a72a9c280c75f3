//! What a forced promotion has lost, and the rejoin of the old site.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
};

use futures::future::try_join_all;
use prost::Message;
use quorate_client::{
    LogInfo, ReadBatch,
    copy::{Change, Cut, Fork, KnownLog, LinkNotice, LinkRole, LowerFork, Open, read_batch},
};
use quorate_proto::{
    patterns,
    route::LOCK_PREFIX,
    v1::{RecordBatch, Row, StoredBatch},
};

use crate::{
    Error, LostTopic, Mirror, Result,
    agreement::{Comparison, Logs, fork_between},
    links::inherit_bound,
    packer::known_log,
    site::{Site, is_copy},
};

/// Forks that a rejoin lowers at once.
const LOWERED_AT_ONCE: usize = 64;

/// What the old site has, and the promoted one doesn't.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// The term of the promotion.
    pub term: u64,
    /// The old site refuses writes, so the loss is final.
    pub sealed: bool,
    /// Sorted by name.
    pub logs: Vec<LostLog>,
    /// Logs that the old site has deleted, and the promoted one had. Sorted.
    pub deletions: Vec<String>,
    /// The topics that `logs` belong to.
    pub topics: Vec<LostTopic>,
    /// The topics with partitions outside the link. Those stay at the old site, and stay writable.
    pub partial_topics: BTreeSet<String>,
}

/// The lost records of one log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostLog {
    pub name: String,
    /// At the old site.
    pub incarnation: u64,
    pub offsets: Range<u64>,
    /// The old site has trimmed the records before this one, so they can't be saved.
    pub start_offset: u64,
    /// The promoted site never had this log. `offsets` may be empty.
    pub whole: bool,
    /// It is a table. Lost records that were trimmed are saved if they are still the latest of their key.
    pub table: bool,
    /// The incarnation that continues the log at the promoted site. `None` if it was lost whole.
    pub promoted_incarnation: Option<u64>,
}

impl Loss {
    /// The number of lost records.
    #[must_use]
    pub fn records(&self) -> u64 {
        self.logs.iter().map(|log| log.offsets.end - log.offsets.start).sum()
    }
}

impl LostLog {
    /// The lost records that the old site still has.
    fn kept(&self) -> Range<u64> {
        self.offsets.start.max(self.start_offset)..self.offsets.end
    }

    /// Whether some lost records remain only as rows.
    fn has_rows(&self) -> bool {
        self.table && self.offsets.start < self.start_offset
    }
}

/// Where a rejoin saves the lost records. A repeated rejoin saves all of them again.
pub trait Sink: Send {
    /// Takes the batches of one log after another, in the order of their offsets. They show only lost records.
    fn save(&mut self, log: &LostLog, batch: &ReadBatch) -> io::Result<()>;

    /// Makes everything durable. If it succeeds, the old site may be overwritten.
    fn flush(&mut self, loss: &Loss) -> io::Result<()>;
}

pub(crate) async fn forks(site: &Site) -> Result<Vec<Fork>> {
    let key = site.key();
    let groups = try_join_all((0..site.groups).map(|group| site.client.list_forks(group, &key)));
    Ok(groups.await?.concat())
}

/// Compares the old site's logs with the copies at the moment of their promotion. `earlier`: the old site's own forks.
pub(crate) fn compare(
    old: &BTreeMap<String, LogInfo>,
    forks: Vec<Fork>,
    earlier: Vec<Fork>,
) -> (Vec<LostLog>, Vec<String>) {
    let mut forks: BTreeMap<_, _> =
        forks.into_iter().map(|fork| (fork.log.clone(), fork)).collect();
    // The copy had not caught up with the old site's own promotion. The two agree up to the earlier fork.
    for own in earlier {
        if let Some(fork) = forks.get_mut(&own.log)
            && fork.incarnation == own.incarnation
        {
            fork.incarnation = own.promoted_incarnation;
            fork.next_offset = fork.next_offset.min(own.next_offset);
        }
    }
    let mut lost = Vec::new();
    for (name, log) in old {
        let LogInfo { incarnation, start_offset, next_offset, .. } = *log;
        let whole = forks.get(name).is_none_or(|fork| fork.incarnation != incarnation);
        let fork = if whole { None } else { forks.remove(name) };
        let table = log.table.is_some();
        let first = if table { 0 } else { start_offset };
        let promoted_incarnation = fork.as_ref().map(|fork| fork.promoted_incarnation);
        let offsets = fork.map_or(first, |fork| fork.next_offset)..next_offset;
        if whole || !offsets.is_empty() {
            lost.push(LostLog {
                name: name.clone(),
                incarnation,
                offsets,
                start_offset,
                whole,
                table,
                promoted_incarnation,
            });
        }
    }
    // The old site has deleted idle locks, and the promoted one does that too.
    forks.retain(|name, fork| !name.starts_with(LOCK_PREFIX) || fork.next_offset > 0);
    (lost, forks.into_keys().collect())
}

/// A loss, and what a rejoin needs to deal with it.
pub(crate) struct Measured {
    pub loss: Loss,
    /// At the old site.
    pub logs: Logs,
    /// The forks that are earlier than the lineages say, because a site has gone back in time.
    pub lowered: Vec<Fork>,
}

impl Measured {
    /// Makes the lost records durable in `sink`.
    pub async fn save(&self, old: &Site, sink: &mut dyn Sink) -> Result<()> {
        for group in 0..old.groups {
            save(old, group, &self.loss, &self.logs, sink).await?;
        }
        sink.flush(&self.loss).map_err(Error::Save)
    }
}

impl Mirror {
    /// Reports the loss of a forced promotion, and changes nothing. `None` unless the old site has yet to rejoin.
    pub async fn loss(&self) -> Result<Option<Loss>> {
        let Some((new, old)) = self.promoted().await? else { return Ok(None) };
        let sealed = old.rows.iter().all(|row| is_copy(row) && row.term == new.term());
        Ok(self
            .measure(&new, &old, sealed, new.has_diverged())
            .await?
            .map(|measured| measured.loss))
    }

    /// Seals the old site, saves what it has lost, and lets runners overwrite it. Returns `None`, without a call to
    /// `sink`, if there was no promotion or an earlier call has saved the records.
    ///
    /// A promoted site without a bound on loss gets that of the old site, suspended.
    pub async fn rejoin(&self, sink: &mut dyn Sink) -> Result<Option<Loss>> {
        self.revive(|_| true).await?;
        // This comes first, because a repeated call does nothing once the site has rejoined.
        if let Some((new, old)) = self.promoted().await? {
            inherit_bound(&new, &old).await?;
        }
        self.rejoin_suspecting(sink, false).await
    }

    /// `went_back`: one of the sites has gone back in time, even if the promoted one has no note of it.
    pub(crate) async fn rejoin_suspecting(
        &self,
        sink: &mut dyn Sink,
        went_back: bool,
    ) -> Result<Option<Loss>> {
        let Some((new, old)) = self.promoted().await? else { return Ok(None) };
        self.fence(&old, new.term()).await?;
        let measured = self.measure(&new, &old, true, went_back || new.has_diverged()).await?;
        if let Some(measured) = &measured {
            measured.save(&old, sink).await?;
            lower(&new, &measured.lowered).await?;
        }
        new.change(Change::Rejoined(new.term()), |row| row.forced).await?;
        old.notify(LinkNotice::Unspecified, |_| true).await?;
        Ok(measured.map(|measured| measured.loss))
    }

    /// Whether `here` was promoted by force, and `other` has yet to rejoin.
    pub async fn is_promoted_here(&self) -> Result<bool> {
        let (here, other) = self.sites(true).await?;
        Ok(here.overrules(&other))
    }

    /// The promoted site and the old one.
    pub(crate) async fn promoted(&self) -> Result<Option<(Site, Site)>> {
        let (here, other) = self.sites(true).await?;
        let (new, old) = if here.overrules(&other) { (here, other) } else { (other, here) };
        if !new.is_forced() && !old.is_forced() {
            return Ok(None);
        }
        if !new.overrules(&old) || !new.is_all(LinkRole::Source) {
            return Err(Error::State(format!(
                "a promotion of link {:?} is unfinished; repeat it at the site with the higher term",
                self.name
            )));
        }
        Ok(Some((new, old)))
    }

    /// `None` once a rejoin has saved the records, and has changed a group.
    async fn measure(
        &self,
        new: &Site,
        old: &Site,
        sealed: bool,
        went_back: bool,
    ) -> Result<Option<Measured>> {
        let term = new.term();
        let waits = |site: &Site| site.rows.iter().all(|row| row.forced && row.term == term);
        if !waits(new) {
            return Ok(None);
        }
        let old_logs = old.list().await?.logs;
        let sites = Comparison { old, new, old_logs, new_logs: new.list().await?.logs };
        let mut promotion = forks(new).await?;
        // The old site's log may be any number of forks away from the one that was promoted.
        for fork in &mut promotion {
            if let Some((old, new)) =
                sites.old_logs.get(&fork.log).zip(sites.new_logs.get(&fork.log))
                && new.incarnation == fork.promoted_incarnation
                && let Some(related) = fork_between(old, new)
            {
                *fork = Fork { next_offset: related.next_offset.min(fork.next_offset), ..related };
            }
        }
        let lowered = sites.lower(&mut promotion, |_| went_back).await?;
        let all = sites.old_logs;
        let (logs, deletions) = compare(&all, promotion.clone(), forks(old).await?);
        let topics = LostTopic::all(&logs, &all, &sites.new_logs, &promotion);
        let partial_topics = patterns::all_divided(&old.rows[0].patterns, all.values());
        // After another caller's rejoin, the logs may have been overwritten before they were listed.
        let still = waits(&Site::read(&new.client, &self.name, true).await?);
        let loss = Loss { term, sealed, logs, deletions, topics, partial_topics };
        Ok(still.then_some(Measured { loss, logs: all, lowered }))
    }
}

/// Corrects the lineages of a promoted site, so that every copy is cut at these forks.
async fn lower(site: &Site, forks: &[Fork]) -> Result<()> {
    let key = site.key();
    for some in forks.chunks(LOWERED_AT_ONCE) {
        let mut calls = Vec::new();
        for Fork { log, next_offset, .. } in some.iter().cloned() {
            let group = site.layout.group_of(&log);
            calls.push(site.client.change_link(
                group,
                &key,
                Change::LowerFork(LowerFork { log, next_offset }),
            ));
        }
        try_join_all(calls).await?;
    }
    Ok(())
}

/// Exports the lost records of one group of the old site.
async fn save(
    old: &Site,
    group: u32,
    loss: &Loss,
    all: &BTreeMap<String, LogInfo>,
    sink: &mut dyn Sink,
) -> Result<()> {
    let find = |name: &str| {
        let place = loss.logs.binary_search_by(|log| log.name.as_str().cmp(name));
        place.ok().map(|place| &loss.logs[place])
    };
    // Counts the records, and one for each table whose rows are asked for.
    let (mut known, mut missing) = (Vec::new(), 0);
    for log in all.values().filter(|log| log.group == group) {
        let next_offset = find(&log.name).map_or(log.next_offset, |lost| lost.kept().start);
        let lacks_rows =
            find(&log.name).is_some_and(LostLog::has_rows) && !known_log(log).lacks_rows;
        missing += log.next_offset - next_offset + u64::from(lacks_rows);
        known.push(KnownLog { next_offset, lacks_rows, last_timestamp_ms: 0, ..known_log(log) });
    }
    if missing == 0 {
        return Ok(());
    }
    // A pattern `*` includes the audit log, whose batches are passed over.
    let open = Open { group, patterns: old.key().patterns, ..Open::default() };
    let mut export = old.client.export(open, known).await?;
    export.request(Cut { without_batches: false });
    let mut saved = 0;
    loop {
        let response = export.next().await?;
        for change in response.changes {
            let lost = find(&change.name).filter(|lost| lost.incarnation == change.incarnation);
            let Some(lost) = lost else { continue };
            let rows = change.rows.unwrap_or_default();
            for row in rows.rows.into_iter().filter(|row| row.offset >= lost.offsets.start) {
                sink.save(lost, &read_batch(batch_of(row))?).map_err(Error::Save)?;
            }
            saved += u64::from(rows.complete);
            for mut batch in change.batches {
                batch.visible_from = lost.kept().start;
                let batch = read_batch(batch)?;
                saved += batch.offsets().end.saturating_sub(batch.offsets().start);
                sink.save(lost, &batch).map_err(Error::Save)?;
            }
        }
        if response.end.is_some() {
            return if saved == missing { Ok(()) } else { Err(Error::Superseded) };
        }
    }
}

/// The record of a row, as a batch of its own.
fn batch_of(Row { record, offset, timestamp_ms }: Row) -> StoredBatch {
    let batch = RecordBatch { records: vec![record.unwrap_or_default()] }.encode_to_vec();
    StoredBatch {
        first_offset: offset,
        count: 1,
        timestamp_ms,
        batch_crc32c: crc32c::crc32c(&batch),
        batch: batch.into(),
        ..StoredBatch::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loss_is_what_the_old_site_has_past_the_forks() {
        let log = |(name, incarnation, start_offset, next_offset): (&str, u64, u64, u64)| {
            let name = name.to_owned();
            (
                name.clone(),
                LogInfo { name, incarnation, start_offset, next_offset, ..Default::default() },
            )
        };
        let fork = |(log, incarnation, next_offset): (&str, u64, u64)| Fork {
            log: log.to_owned(),
            incarnation,
            next_offset,
            promoted_incarnation: 99,
        };
        let old = [("ahead", 1, 7, 9), ("equal", 2, 0, 4), ("new", 3, 0, 0), ("again", 5, 1, 2)];
        let forks = [
            ("ahead", 1, 5),
            ("equal", 2, 4),
            ("gone", 6, 1),
            ("again", 4, 8),
            ("_locks/idle", 7, 0),
        ];
        let (lost, deletions) = compare(&old.map(log).into(), forks.map(fork).into(), Vec::new());
        let lost: Vec<_> = lost
            .iter()
            .map(|log| (&*log.name, log.offsets.clone(), log.kept(), log.whole))
            .collect();
        assert_eq!(
            lost,
            [("again", 1..2, 1..2, true), ("ahead", 5..9, 7..9, false), ("new", 0..0, 0..0, true)]
        );
        assert_eq!(deletions, ["again", "gone"]);

        let renamed = [log(("l", 99, 0, 9))].into();
        let (lost, deletions) = compare(&renamed, vec![fork(("l", 1, 6))], vec![fork(("l", 1, 4))]);
        assert_eq!((lost[0].offsets.clone(), lost[0].whole, deletions.len()), (4..9, false, 0));
    }
}
