//! Random access to the records of logs that still exist, for the reads that nodes serve.

mod heads;
mod holders;

use std::{fmt, ops::Range, sync::Arc};

use futures::{FutureExt, future::BoxFuture};
use quorate_proto::v1::{LogInfo, StoredBatch};
use tokio::sync::OnceCell;

use self::{
    heads::Heads,
    holders::{Endings, Holder},
};
use crate::{
    Archive, Error, Located, LogBatches, Point, Result, Store, blocks, cache::Cache, codec,
    error::split_damage, packer::BLOCK_BYTES,
};

/// The chunks that are fetched in addition to the one being read. A chunk is about 1 MiB.
const READ_AHEAD: usize = 3;
/// Estimates of the memory for a log or cursor, and for a block's address.
const ENTRY_BYTES: usize = 512;
const ADDRESS_BYTES: usize = 192;

/// The result of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer<T> {
    /// The archive has it.
    Found(T),
    /// It is in a gap or a deleted chain, or the archive doesn't cover the log.
    Absent,
    /// The newest round has another log of this name.
    OtherIncarnation,
    /// It is newer than the newest round.
    NotYet,
}

/// Finds archived records by offset or time, also those that a log has inherited.
/// Clones share a cache.
#[derive(Clone)]
pub struct Lookup(Arc<Shared>);

struct Shared {
    store: Store,
    archive: OnceCell<Archive>,
    heads: Heads,
    read_ahead: usize,
    /// By chain and period.
    indexes: Cache<(u64, u64), Point>,
    /// By log, chain and period. They keep a reader going when whole indexes are evicted.
    extracts: Cache<(Key, u64, u64), Extract>,
    /// By the incarnations of a log and of the wanted ancestors, and by chain.
    endings: Cache<(u64, Vec<u64>, u64), Endings>,
    /// By log, chain and offsets.
    chunks: Cache<(Key, u64, Range<u64>), Vec<StoredBatch>>,
}

/// The name and incarnation of a log.
type Key = (String, u64);

/// Looks for something among a log's records.
type Search<'a, T> = dyn Fn(Vec<Holder>) -> BoxFuture<'a, Result<Option<T>>> + Sync + 'a;

/// What a period says about one log.
struct Extract {
    /// The log's next offset and last timestamp at the period's end. `None` if it doesn't exist.
    end: Option<(u64, u64)>,
    chunks: Vec<Vec<Located>>,
}

impl Extract {
    fn new(point: &Point, key: &Key) -> (Self, usize) {
        let log = point.incarnation(&key.0, key.1);
        let end = log.map(|log| (log.info.next_offset, log.info.last_timestamp_ms));
        let blocks = blocks::locate(&key.0, key.1, point.blocks.get(key).into_iter().flatten());
        let bytes = blocks.len() * ADDRESS_BYTES;
        (Self { end, chunks: blocks::chunks(blocks, BLOCK_BYTES as u64) }, bytes)
    }
}

fn memory_of(point: &Point) -> usize {
    let blocks: usize = point.blocks.values().map(Vec::len).sum();
    point.size() * ENTRY_BYTES + blocks * ADDRESS_BYTES
}

fn offsets(chunk: &[Located]) -> Range<u64> {
    chunk[0].block.first_offset..chunk[chunk.len() - 1].block.next_offset
}

impl fmt::Debug for Lookup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lookup").field(&self.0.store).finish()
    }
}

impl Lookup {
    /// Makes no request yet. In addition to the cache, it keeps the last state of each chain.
    #[must_use]
    pub fn new(store: Store, cache_bytes: usize) -> Self {
        let chunk_bytes = cache_bytes / 8 * 5;
        Self(Arc::new(Shared {
            store,
            archive: OnceCell::new(),
            heads: Heads::default(),
            read_ahead: READ_AHEAD.min(chunk_bytes / BLOCK_BYTES / 2),
            indexes: Cache::new(cache_bytes / 16 * 3),
            extracts: Cache::new(cache_bytes / 8),
            endings: Cache::new(cache_bytes / 16),
            chunks: Cache::new(chunk_bytes),
        }))
    }

    /// The archive, which is opened at the first call that succeeds.
    pub async fn archive(&self) -> Result<Archive> {
        self.0.archive.get_or_try_init(|| Archive::open(self.0.store.clone())).await.cloned()
    }

    /// Catches up with the archive. Lookups do so before any answer other than `Found`.
    pub async fn refresh(&self) -> Result<()> {
        self.0.heads.refresh(&self.archive().await?).await.map(drop)
    }

    /// Consecutive batches, beginning with the one that holds `offset`: at least one, and at most
    /// `max_bytes` if there are more. The result names the log under which they are stored.
    pub async fn read(
        &self,
        log: &LogInfo,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Answer<LogBatches>> {
        self.answer(log, Some(offset), &|holders| {
            async move {
                let mut first_damage = None;
                for holder in &holders {
                    match split_damage(self.read_chain(holder, offset, max_bytes).await)? {
                        Ok(Some(batches)) => return Ok(Some(batches)),
                        Ok(None) => {}
                        Err(damage) => first_damage = first_damage.or(Some(damage)),
                    }
                }
                first_damage.map_or(Ok(None), |damage| Err(damage.into()))
            }
            .boxed()
        })
        .await
    }

    /// The first offset of the first archived batch whose timestamp is at least `time_ms`.
    pub async fn offset_at(&self, log: &LogInfo, time_ms: u64) -> Result<Answer<u64>> {
        self.answer(log, None, &|holders| {
            async move {
                let mut found = Vec::new();
                for holder in &holders {
                    let first = self.offset_in_chain(&holder.head, &holder.key(), time_ms).await?;
                    let first = first.map(|first| first.max(holder.span.from_offset));
                    found.extend(first.filter(|first| holder.has(*first)));
                }
                Ok(found.into_iter().min())
            }
            .boxed()
        })
        .await
    }

    /// The lowest archived offset that is not below `offset`.
    pub async fn first_from(&self, log: &LogInfo, offset: u64) -> Result<Answer<u64>> {
        self.answer(log, Some(offset), &|holders| {
            let ranges = holders.iter().map(|holder| holder.span.offsets());
            let first = ranges.filter(|r| r.end > offset).map(|r| r.start.max(offset)).min();
            std::future::ready(Ok(first)).boxed()
        })
        .await
    }

    /// The lowest offset from which the archive has every record below `up_to`, if it has the last
    /// of them.
    pub async fn contiguous_from(&self, log: &LogInfo, up_to: u64) -> Result<Answer<u64>> {
        let Some(last) = up_to.checked_sub(1) else { return Ok(Answer::Absent) };
        self.answer_from(log, 0, Some(last), &|holders| {
            let mut ranges: Vec<_> = holders.iter().map(|holder| holder.span.offsets()).collect();
            ranges.sort_by_key(|range| std::cmp::Reverse(range.end));
            let extend =
                |from: u64, r: &Range<u64>| if r.end >= from { from.min(r.start) } else { from };
            let from = ranges.iter().fold(up_to, extend);
            std::future::ready(Ok((from < up_to).then_some(from))).boxed()
        })
        .await
    }

    async fn answer<'a, T>(
        &self,
        log: &LogInfo,
        offset: Option<u64>,
        search: &Search<'a, T>,
    ) -> Result<Answer<T>> {
        self.answer_from(log, offset.unwrap_or(0), offset, search).await
    }

    /// Searches what is known, then the refreshed archive, and explains a failure to find `offset`.
    /// The search needs no records below `from`.
    async fn answer_from<'a, T>(
        &self,
        log: &LogInfo,
        from: u64,
        offset: Option<u64>,
        search: &Search<'a, T>,
    ) -> Result<Answer<T>> {
        let archive = self.archive().await?;
        let is_covered = archive.manifest().covers(&log.name)
            // An ancestor may have had another name.
            || !log.lineage.is_empty()
            // The archive may have been extended since it was opened.
            || archive.manifest().may_gain(&log.name)
                && Archive::open(self.0.store.clone()).await?.manifest().covers(&log.name);
        if !is_covered {
            return Ok(Answer::Absent);
        }
        // What looks like damage may be a chain that was deleted meanwhile.
        if let Some(heads) = self.0.heads.recent()
            && let Ok(holders) = split_damage(self.holders(&heads, log, from).await)?
            && let Ok(Some(found)) = split_damage(search(holders).await)?
        {
            return Ok(Answer::Found(found));
        }
        let heads = self.0.heads.refresh(&archive).await?;
        if let Some(found) = search(self.holders(&heads, log, from).await?).await? {
            return Ok(Answer::Found(found));
        }
        let newest = heads.points.first();
        let answer = match newest.and_then(|head| head.log(&log.name)).map(|log| &log.info) {
            Some(info) if info.incarnation != log.incarnation => Answer::OtherIncarnation,
            Some(info) if offset.is_some_and(|offset| offset < info.next_offset) => Answer::Absent,
            _ => Answer::NotYet,
        };
        // Damage in an older chain can hide only older records.
        match &heads.damage {
            Some(damage)
                if matches!(answer, Answer::Absent)
                    || newest.is_none_or(|head| damage.chain >= head.header().chain) =>
            {
                Err(damage.clone().into())
            }
            _ => Ok(answer),
        }
    }

    async fn read_chain(
        &self,
        holder: &Holder,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Option<LogBatches>> {
        if !holder.has(offset) {
            return Ok(None);
        }
        let head = &*holder.head;
        let key = &holder.key();
        let chain = head.header().chain;
        let extract = self.first_period(head, key, |(next_offset, _)| next_offset > offset).await?;
        let first = extract.chunks.partition_point(|chunk| offsets(chunk).end <= offset);
        let Some((chunk, later)) = extract.chunks[first..].split_first() else { return Ok(None) };
        for chunk in &later[..later.len().min(self.0.read_ahead)] {
            if !self.0.chunks.contains(&(key.clone(), chain, offsets(chunk))) {
                let (lookup, key, chunk) = (self.clone(), key.clone(), chunk.clone());
                // The read that needs the chunk tries again, and reports an error.
                tokio::spawn(async move { lookup.chunk(chain, &key, &chunk).await.ok() });
            }
        }
        let batches = match split_damage(self.chunk(chain, key, chunk).await)? {
            Ok(batches) => batches,
            Err(_) => {
                // The damage may be in another block of the chunk.
                let at = chunk.partition_point(|located| located.block.next_offset <= offset);
                self.chunk(chain, key, &chunk[at..=at]).await?
            }
        };
        let (mut found, mut next_offset, mut bytes) = (Vec::new(), offset, 0);
        for batch in &batches[batches.partition_point(|batch| codec::end_of(batch) <= offset)..] {
            bytes += batch.batch.len();
            let is_past_fork = codec::end_of(batch) > holder.span.to_offset;
            if is_past_fork
                || batch.first_offset > next_offset
                || (bytes > max_bytes && !found.is_empty())
            {
                break;
            }
            next_offset = codec::end_of(batch);
            found.push(batch.clone());
        }
        Ok((!found.is_empty()).then(|| LogBatches {
            log: key.0.as_str().into(),
            incarnation: key.1,
            batches: found,
            rows: Vec::new(),
        }))
    }

    async fn offset_in_chain(&self, head: &Point, key: &Key, time_ms: u64) -> Result<Option<u64>> {
        if head.log(&key.0).is_none_or(|log| log.info.last_timestamp_ms < time_ms) {
            return Ok(None);
        }
        let extract = self.first_period(head, key, |(_, last_ms)| last_ms >= time_ms).await?;
        let is_older =
            |chunk: &Vec<Located>| chunk[chunk.len() - 1].block.last_timestamp_ms < time_ms;
        let Some(chunk) = extract.chunks.get(extract.chunks.partition_point(is_older)) else {
            // The records of that time are in a gap, so the answer is whatever follows.
            return Ok(extract.end.map(|(next_offset, _)| next_offset));
        };
        if chunk[0].block.first_timestamp_ms >= time_ms {
            return Ok(Some(chunk[0].block.first_offset));
        }
        let batches = self.chunk(head.header().chain, key, chunk).await?;
        Ok(batches.iter().find(|batch| batch.timestamp_ms >= time_ms).map(|b| b.first_offset))
    }

    /// The first period at whose end the log has reached something, or else the last.
    async fn first_period(
        &self,
        head: &Point,
        key: &Key,
        has_reached: impl Fn((u64, u64)) -> bool,
    ) -> Result<Arc<Extract>> {
        let (mut low, mut high, mut found) = (1, head.header().period, None);
        // An incarnation that `head` lacks was in the first period, so its absence means its end.
        let has_ended = head.incarnation(&key.0, key.1).is_none();
        while low < high {
            let middle = low.midpoint(high);
            let extract = self.extract(head.header().chain, middle, key).await?;
            match extract.end.map_or(has_ended, &has_reached) {
                true => (high, found) = (middle, Some(extract)),
                false => low = middle + 1,
            }
        }
        match found {
            Some(extract) => Ok(extract),
            None => {
                // The open period grows. It is cached by round, in numbers that no period has.
                let id = (key.clone(), head.header().chain, u64::MAX - head.header().round);
                self.0.extracts.get(id, async { Ok(Extract::new(head, key)) }).await
            }
        }
    }

    async fn extract(&self, chain: u64, period: u64, key: &Key) -> Result<Arc<Extract>> {
        let index = async {
            let archive = self.archive().await?;
            let mut point = archive.last_index(chain, period).await?;
            archive.replay_period(&mut point, period).await?;
            let bytes = memory_of(&point);
            Ok::<_, Error>((point, bytes))
        };
        let extract = async {
            Ok(Extract::new(&*self.0.indexes.get((chain, period), index.boxed()).await?, key))
        };
        self.0.extracts.get((key.clone(), chain, period), extract).await
    }

    async fn chunk(
        &self,
        chain: u64,
        key: &Key,
        chunk: &[Located],
    ) -> Result<Arc<Vec<StoredBatch>>> {
        let load = async {
            let blocks = self.archive().await?.fetch(chain, chunk.to_vec()).await?;
            let batches: Vec<_> = blocks.into_iter().flat_map(|block| block.batches).collect();
            let bytes = blocks::size(chunk) + size_of_val(&batches[..]);
            Ok((batches, bytes))
        };
        self.0.chunks.get((key.clone(), chain, offsets(chunk)), load).await
    }
}
