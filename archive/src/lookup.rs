//! Random access to the records of logs that still exist, for the reads that nodes serve.

mod heads;

use std::{fmt, ops::Range, sync::Arc};

use futures::{FutureExt, future::BoxFuture};
use quorate_proto::v1::StoredBatch;
use tokio::sync::OnceCell;

use self::heads::{Heads, Snapshot};
use crate::{
    Archive, Error, Located, Point, Result, Store, blocks, cache::Cache, codec,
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

/// Finds archived records by offset or time. Clones share a cache.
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
    /// By log, chain and offsets.
    chunks: Cache<(Key, u64, Range<u64>), Vec<StoredBatch>>,
}

/// The name and incarnation of a log.
type Key = (String, u64);

/// What a period says about one log.
struct Extract {
    /// The log's next offset and last timestamp at the period's end. `None` before its creation.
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
            indexes: Cache::new(cache_bytes / 4),
            extracts: Cache::new(cache_bytes / 8),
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
    /// `max_bytes` if there are more.
    pub async fn read(
        &self,
        log: &str,
        incarnation: u64,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Answer<Vec<StoredBatch>>> {
        let key = &(log.to_owned(), incarnation);
        self.answer(key, Some(offset), &|heads| {
            async move {
                let mut first_damage = None;
                for head in &heads.points {
                    match split_damage(self.read_chain(head, key, offset, max_bytes).await)? {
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
    pub async fn offset_at(
        &self,
        log: &str,
        incarnation: u64,
        time_ms: u64,
    ) -> Result<Answer<u64>> {
        let key = &(log.to_owned(), incarnation);
        self.answer(key, None, &|heads| {
            async move {
                let mut found = Vec::new();
                for head in &heads.points {
                    found.extend(self.offset_in_chain(head, key, time_ms).await?);
                }
                Ok(found.into_iter().min())
            }
            .boxed()
        })
        .await
    }

    /// The lowest archived offset that is not below `offset`.
    pub async fn first_from(
        &self,
        log: &str,
        incarnation: u64,
        offset: u64,
    ) -> Result<Answer<u64>> {
        self.answer(&(log.to_owned(), incarnation), Some(offset), &|heads| {
            let ranges = heads.points.iter().flat_map(|head| head.archived(log, incarnation));
            let first = ranges.filter(|r| r.end > offset).map(|r| r.start.max(offset)).min();
            std::future::ready(Ok(first)).boxed()
        })
        .await
    }

    /// The lowest offset from which the archive has every record below `up_to`, if it has the last
    /// of them.
    pub async fn contiguous_from(
        &self,
        log: &str,
        incarnation: u64,
        up_to: u64,
    ) -> Result<Answer<u64>> {
        let Some(last) = up_to.checked_sub(1) else { return Ok(Answer::Absent) };
        self.answer(&(log.to_owned(), incarnation), Some(last), &|heads| {
            let ranges = heads.points.iter().flat_map(|head| head.archived(log, incarnation));
            let mut ranges: Vec<_> = ranges.collect();
            ranges.sort_by_key(|range| std::cmp::Reverse(range.end));
            let extend =
                |from: u64, r: &Range<u64>| if r.end >= from { from.min(r.start) } else { from };
            let from = ranges.iter().fold(up_to, extend);
            std::future::ready(Ok((from < up_to).then_some(from))).boxed()
        })
        .await
    }

    /// Searches what is known, then the refreshed archive, and explains a failure to find `offset`.
    async fn answer<'a, T>(
        &self,
        key: &Key,
        offset: Option<u64>,
        search: &(dyn Fn(Arc<Snapshot>) -> BoxFuture<'a, Result<Option<T>>> + Sync + 'a),
    ) -> Result<Answer<T>> {
        let archive = self.archive().await?;
        let is_covered = archive.manifest().covers(&key.0)
            // The archive may have been extended since it was opened.
            || archive.manifest().may_gain(&key.0)
                && Archive::open(self.0.store.clone()).await?.manifest().covers(&key.0);
        if !is_covered {
            return Ok(Answer::Absent);
        }
        // What looks like damage may be a chain that was deleted meanwhile.
        if let Some(heads) = self.0.heads.recent()
            && let Ok(Some(found)) = split_damage(search(heads).await)?
        {
            return Ok(Answer::Found(found));
        }
        let heads = self.0.heads.refresh(&archive).await?;
        if let Some(found) = search(heads.clone()).await? {
            return Ok(Answer::Found(found));
        }
        let newest = heads.points.first();
        let answer = match newest.and_then(|head| head.log(&key.0)).map(|log| &log.info) {
            Some(info) if info.incarnation != key.1 => Answer::OtherIncarnation,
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
        head: &Point,
        key: &Key,
        offset: u64,
        max_bytes: usize,
    ) -> Result<Option<Vec<StoredBatch>>> {
        if !head.archived(&key.0, key.1).iter().any(|range| range.contains(&offset)) {
            return Ok(None);
        }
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
        let batches = self.chunk(chain, key, chunk).await?;
        let (mut found, mut next_offset, mut bytes) = (Vec::new(), offset, 0);
        for batch in &batches[batches.partition_point(|batch| codec::end_of(batch) <= offset)..] {
            bytes += batch.batch.len();
            if batch.first_offset > next_offset || (bytes > max_bytes && !found.is_empty()) {
                break;
            }
            next_offset = codec::end_of(batch);
            found.push(batch.clone());
        }
        Ok(Some(found).filter(|found| !found.is_empty()))
    }

    async fn offset_in_chain(&self, head: &Point, key: &Key, time_ms: u64) -> Result<Option<u64>> {
        if head.incarnation(&key.0, key.1).is_none_or(|log| log.info.last_timestamp_ms < time_ms) {
            return Ok(None);
        }
        let extract = self.first_period(head, key, |(_, last_ms)| last_ms >= time_ms).await?;
        let is_older =
            |chunk: &Vec<Located>| chunk[chunk.len() - 1].block.last_timestamp_ms < time_ms;
        let Some(chunk) = extract.chunks.get(extract.chunks.partition_point(is_older)) else {
            // The records of that time are in a gap, so the answer is whatever follows.
            let from = extract.end.map_or(0, |(next_offset, _)| next_offset);
            let ranges = head.archived(&key.0, key.1);
            return Ok(ranges.iter().find(|range| range.end > from).map(|r| r.start.max(from)));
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
        while low < high {
            let middle = low.midpoint(high);
            let extract = self.extract(head.header().chain, middle, key).await?;
            match extract.end.is_some_and(&has_reached) {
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
            let blocks: usize = point.blocks.values().map(Vec::len).sum();
            let bytes = point.size() * ENTRY_BYTES + blocks * ADDRESS_BYTES;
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
