//! Compares records and rows. An export of each site is read in step, one message at a time.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
};

use futures::future::try_join;
use prost::Message;
use quorate_client::{
    LogInfo,
    copy::{Cut, Export, KnownLog, LogChange, Open},
};
use quorate_kit::output::progress::Progress;
use quorate_proto::v1::{Record, RecordBatch, Row, StoredBatch};

use super::{
    super::inventory::Inventory, Comparison, Difference, rows::Unmatched, state::common_until,
};
use crate::{Error, Result, agreement::is_same_batch, site::Site};

/// The limit of `Open.patterns`.
const LOGS_PER_EXPORT: usize = 64;

/// A log at the source and at the mirror.
type Pair<'a> = [&'a LogInfo; 2];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Records,
    Rows,
}

/// The offsets that both sites have, and that no fork separates. A hold may keep more at one site.
fn common([one, other]: Pair<'_>) -> Range<u64> {
    let end = one.next_offset.min(other.next_offset).min(common_until(one, other).unwrap_or(0));
    one.start_offset.max(other.start_offset).min(end)..end
}

pub(super) async fn compare(
    sites: [&Site; 2],
    inventories: [&Inventory; 2],
    progress: &Progress,
    found: &mut Comparison,
) -> Result<()> {
    let [originals, copies] = inventories;
    let mut work = BTreeMap::<(Part, [u32; 2]), Vec<Pair<'_>>>::new();
    for (name, original) in originals {
        let Some(copy) = copies.get(name) else { continue };
        let pair = [&original.info, &copy.info];
        let groups = pair.map(|log| log.group);
        if !common(pair).is_empty() {
            work.entry((Part::Records, groups)).or_default().push(pair);
        }
        if pair.iter().all(|log| log.table.is_some()) && common(pair).end > 0 {
            work.entry((Part::Rows, groups)).or_default().push(pair);
        }
    }
    for ((part, _), pairs) in work {
        for pairs in pairs.chunks(LOGS_PER_EXPORT) {
            let open = |side: usize| Feed::open(sites[side], inventories[side], side, pairs, part);
            let mut feeds: [Feed; 2] = try_join(open(0), open(1)).await?.into();
            for pair in pairs {
                let original = feeds[0].begin(pair[0]).await?;
                let copy = feeds[1].begin(pair[1]).await?;
                // Otherwise the log was deleted or replaced meanwhile.
                if let Some((original, copy)) = original.zip(copy) {
                    let current = [&original, &copy];
                    match part {
                        Part::Records => records(&mut feeds, current, progress, found).await?,
                        Part::Rows => rows(&mut feeds, current, common(*pair).end, found).await?,
                    }
                }
            }
        }
    }
    Ok(())
}

async fn records(
    [source, mirror]: &mut [Feed; 2],
    pair: Pair<'_>,
    progress: &Progress,
    found: &mut Comparison,
) -> Result<()> {
    let Range { start: mut next, end } = common(pair);
    while next < end {
        let offset = match source.batch(next).await?.zip(mirror.batch(next).await?) {
            Some((one, other)) if is_same_batch(&one, &other) => {
                let after = one.first_offset + u64::from(one.count);
                found.records += after - next;
                found.bytes += one.batch.len() as u64;
                progress.at(found.bytes, found.records);
                next = after;
                continue;
            }
            Some((one, other)) => first_difference(&one, &other)?.max(next),
            None => next,
        };
        let log = pair[0].name.clone();
        let what = format!("the first record that differs is at offset {offset}");
        found.certain.push(Difference { log, kind: "records", offset: Some(offset), what });
        break;
    }
    Ok(())
}

fn decode(batch: &StoredBatch) -> Result<Vec<Record>> {
    RecordBatch::decode(batch.batch.clone()).map(|decoded| decoded.records).map_err(|why| {
        Error::State(format!("the batch at offset {} can't be decoded: {why}", batch.first_offset))
    })
}

/// The time and the writer of a batch belong to each of its records.
fn first_difference(one: &StoredBatch, other: &StoredBatch) -> Result<u64> {
    if one.timestamp_ms != other.timestamp_ms || one.batch == other.batch {
        return Ok(one.first_offset);
    }
    let equal = decode(one)?.into_iter().zip(decode(other)?).take_while(|(a, b)| a == b).count();
    Ok(one.first_offset + equal as u64)
}

/// Compares the rows below `end`.
async fn rows(
    feeds: &mut [Feed; 2],
    pair: Pair<'_>,
    end: u64,
    found: &mut Comparison,
) -> Result<()> {
    let log = pair[0].name.clone();
    let mut offsets = 0..end;
    for side in pair {
        let Some(table) = side.table.filter(|table| !table.incomplete) else {
            found.unverified.insert(log, "its rows are still being copied");
            return Ok(());
        };
        // After a change of a topic's policy, the records in its log get their rows gradually.
        if let Some(cleanup) = table.limits.and_then(|limits| limits.cleanup) {
            offsets = offsets.start.max(cleanup.first_offset)..offsets.end.min(side.start_offset);
        }
    }
    let mut unmatched = Unmatched::default();
    let mut heads = [feeds[0].row().await?, feeds[1].row().await?];
    while let Some(offset) = heads.iter().flatten().map(|row| row.offset).min() {
        let is_matched = heads[0] == heads[1];
        found.rows += u64::from(is_matched);
        for (site, head) in heads.iter_mut().enumerate() {
            let Some(row) = head.take_if(|row| row.offset == offset) else { continue };
            row.record.iter().for_each(|record| unmatched.supersede(site, record, offset));
            if !is_matched && offsets.contains(&offset) {
                unmatched.add(site, &row);
            }
            *head = feeds[site].row().await?;
        }
    }
    for (site, feed) in feeds.iter_mut().enumerate() {
        while !unmatched.is_empty() {
            let Some(batch) = feed.batch(0).await? else { break };
            for (record, offset) in decode(&batch)?.iter().zip(batch.first_offset..) {
                unmatched.supersede(site, record, offset);
            }
        }
    }
    if let Some(offset) = unmatched.first_offset() {
        let what = format!("the first row that differs is that of offset {offset}");
        found.suspected.push(Difference { log, kind: "rows", offset: Some(offset), what });
    } else if unmatched.has_overflowed {
        found.unverified.insert(log, "too many of its rows changed during the comparison");
    }
    Ok(())
}

fn known_until(log: &LogInfo, next_offset: u64) -> KnownLog {
    let name = log.name.clone();
    KnownLog { name, incarnation: log.incarnation, next_offset, ..KnownLog::default() }
}

/// One cut of some logs of a group. They arrive by name, each with its rows before its batches.
struct Feed {
    export: Export,
    has_ended: bool,
    changes: VecDeque<LogChange>,
    /// The current log, and what is left of its current change.
    log: String,
    rows: VecDeque<Row>,
    batches: VecDeque<StoredBatch>,
}

impl Feed {
    async fn open(
        site: &Site,
        inventory: &Inventory,
        side: usize,
        pairs: &[Pair<'_>],
        part: Part,
    ) -> Result<Self> {
        let mut known = BTreeMap::new();
        let mut patterns = BTreeSet::new();
        for pair in pairs {
            let log = pair[side];
            let lacks_rows = part == Part::Rows;
            let next_offset = if lacks_rows { common(*pair).end } else { common(*pair).start };
            known.insert(&log.name, KnownLog { lacks_rows, ..known_until(log, next_offset) });
            let partner = inventory[&log.name].partner.as_ref();
            // The export has the partner too, whose records are not needed unless it is compared itself.
            if let Some(partner) = partner {
                known.entry(&partner.name).or_insert(known_until(partner, partner.next_offset));
            }
            // A link's principal gets a schedule through its rule for the target.
            let target = partner.filter(|_| log.schedule_target().is_some());
            patterns.insert(target.unwrap_or(log).name.clone());
        }
        let patterns = patterns.into_iter().collect();
        let open = Open { group: pairs[0][side].group, patterns, ..Open::default() };
        let mut export = site.client.export(open, known.into_values().collect()).await?;
        if export.opened().groups > site.groups {
            return Err(Error::Split);
        }
        export.request(Cut::default());
        Ok(Self {
            export,
            has_ended: false,
            changes: VecDeque::new(),
            log: String::new(),
            rows: VecDeque::new(),
            batches: VecDeque::new(),
        })
    }

    /// Moves on to the next change of the current log, if there is one.
    async fn advance(&mut self) -> Result<Option<LogChange>> {
        loop {
            match self.changes.pop_front() {
                None if self.has_ended => return Ok(None),
                None => {
                    let response = self.export.next().await?;
                    self.has_ended = response.end.is_some();
                    self.changes = response.changes.into();
                }
                Some(change) if change.name < self.log => {}
                Some(change) if change.name > self.log => {
                    self.changes.push_front(change);
                    return Ok(None);
                }
                Some(mut change) => {
                    self.rows = change.rows.take().unwrap_or_default().rows.into();
                    self.batches = std::mem::take(&mut change.batches).into();
                    return Ok(Some(change));
                }
            }
        }
    }

    /// Skips to a log, and returns its state in this cut if it still has the same incarnation.
    async fn begin(&mut self, log: &LogInfo) -> Result<Option<LogInfo>> {
        assert!(self.log < log.name, "logs are compared in the order of an export");
        self.log.clone_from(&log.name);
        let info = self.advance().await?.and_then(|change| change.state?.info);
        Ok(info.filter(|info| info.incarnation == log.incarnation))
    }

    async fn row(&mut self) -> Result<Option<Row>> {
        while self.rows.is_empty() && self.batches.is_empty() && self.advance().await?.is_some() {}
        Ok(self.rows.pop_front())
    }

    /// The next batch that has records from this offset on.
    async fn batch(&mut self, from: u64) -> Result<Option<StoredBatch>> {
        loop {
            while let Some(batch) = self.batches.pop_front() {
                if batch.first_offset + u64::from(batch.count) > from {
                    return Ok(Some(batch));
                }
            }
            if self.advance().await?.is_none() {
                return Ok(None);
            }
        }
    }
}
