//! Reading records: from the addresses of blocks to verified batches.

use std::{collections::HashMap, ops::Range, sync::Arc};

use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    future::try_join_all,
    stream::{self, BoxStream},
};
use quorate_proto::v1::{Row, StoredBatch};

use crate::{
    Archive, Damage, Point, Result, Span, codec,
    error::split_damage,
    format::{Batches, Block},
    layout, task,
};

/// A sequential read keeps this many chunks of this size under way.
pub(crate) const PARALLEL_CHUNKS: usize = 4;
pub(crate) const CHUNK_BYTES: u64 = 4 << 20;
/// The limit of the requests for one chunk, all of which are made at once.
const CHUNK_REQUESTS: usize = 16;
/// Reading this much that isn't needed is cheaper than another request.
const MAX_SKIPPED_BYTES: u64 = 16 << 10;

/// The address of a block, and its log.
#[derive(Clone, Debug, PartialEq)]
pub struct Located {
    /// The log's name.
    pub log: Arc<str>,
    /// The log's incarnation.
    pub incarnation: u64,
    /// The address.
    pub block: Block,
}

/// Consecutive batches or sorted rows of one log: at most 1 MiB, or what one larger batch holds.
#[derive(Clone, Debug, PartialEq)]
pub struct LogBatches {
    /// The log's name.
    pub log: Arc<str>,
    /// The log's incarnation.
    pub incarnation: u64,
    /// Empty in the results of [`Archive::rows`].
    pub batches: Vec<StoredBatch>,
    /// Empty in all other results.
    pub rows: Vec<Row>,
}

impl LogBatches {
    /// Keeps what overlaps the log's span.
    pub(crate) fn trim(&mut self, wanted: &Wanted) {
        let span = &wanted[&(self.log.to_string(), self.incarnation)];
        self.batches.retain(|b| codec::end_of(b) > span.start && b.first_offset < span.end);
        self.rows.retain(|row| span.contains(&row.offset));
    }
}

impl Block {
    fn end(&self) -> u64 {
        u64::from(self.position) + u64::from(self.stored_bytes)
    }

    /// How much lies between the two, if one request should fetch both.
    fn distance_to(&self, next: &Self) -> Option<u64> {
        let distance = u64::from(next.position).checked_sub(self.end())?;
        (self.object_sha256 == next.object_sha256 && distance <= MAX_SKIPPED_BYTES)
            .then_some(distance)
    }
}

pub(crate) type Wanted = HashMap<(String, u64), Range<u64>>;

pub(crate) fn wanted(spans: Vec<Span>) -> Arc<Wanted> {
    let mut wanted = Wanted::new();
    for span in spans.into_iter().filter(|span| !span.offsets().is_empty()) {
        // Only gaps separate the pieces of one ancestor.
        let offsets = span.offsets();
        let all = wanted.entry((span.log, span.incarnation)).or_insert(offsets.clone());
        *all = all.start.min(offsets.start)..all.end.max(offsets.end);
    }
    Arc::new(wanted)
}

impl Archive {
    /// The addresses of the blocks up to a round that overlap the spans, one period at a time and
    /// in the order in which they were written. There may be one span for each incarnation.
    pub fn blocks(
        &self,
        point: &Point,
        spans: Vec<Span>,
    ) -> BoxStream<'static, Result<Vec<Located>>> {
        self.wanted_blocks(point, wanted(point.as_stored(spans)))
    }

    fn wanted_blocks(
        &self,
        point: &Point,
        wanted: Arc<Wanted>,
    ) -> BoxStream<'static, Result<Vec<Located>>> {
        let (archive, chain) = (self.clone(), point.header().chain);
        let last = select(point, &wanted);
        let fetch = move |period| {
            let archive = archive.clone();
            task::spawn(async move { (period, archive.index(chain, period).await) })
        };
        let indexes = stream::iter(1..point.header().period).map(fetch).buffered(2).boxed();
        let start = (self.clone(), indexes, Point::empty(chain), wanted);
        let earlier =
            stream::try_unfold(start, |(archive, mut indexes, mut point, wanted)| async {
                let Some((period, index)) = indexes.next().await else { return Ok(None) };
                match split_damage(index)? {
                    Ok(index) => point = index,
                    Err(_) => archive.replay_period(&mut point, period).await?,
                }
                Ok(Some((select(&point, &wanted), (archive, indexes, point, wanted))))
            });
        earlier.chain(stream::iter([Ok(last)])).boxed()
    }

    /// The verified batches of [`blocks`](Self::blocks) that overlap the spans. Those of each log
    /// are in order; gaps are skipped.
    pub fn batches(
        &self,
        point: &Point,
        spans: Vec<Span>,
    ) -> BoxStream<'static, Result<LogBatches>> {
        let wanted = wanted(point.as_stored(spans));
        self.read(point.header().chain, self.wanted_blocks(point, wanted.clone()), wanted)
    }

    /// Reads blocks that overlap the wanted offsets, in order and a few chunks at a time.
    pub(crate) fn read(
        &self,
        chain: u64,
        blocks: BoxStream<'static, Result<Vec<Located>>>,
        wanted: Arc<Wanted>,
    ) -> BoxStream<'static, Result<LogBatches>> {
        let archive = self.clone();
        let fetch = move |chunk: Vec<Located>| {
            let archive = archive.clone();
            task::spawn(async move { archive.fetch(chain, chunk).await })
        };
        let trim = move |mut found: LogBatches| {
            found.trim(&wanted);
            found
        };
        // Errors queue with the chunks, so that the earliest damage is the one reported.
        blocks
            .flat_map(|blocks| {
                stream::iter(match blocks {
                    Ok(blocks) => chunks(blocks, CHUNK_BYTES).into_iter().map(Ok).collect(),
                    Err(error) => vec![Err(error)],
                })
            })
            .map(move |chunk| {
                let fetching = chunk.map(&fetch);
                async move { fetching?.await }
            })
            .buffered(PARALLEL_CHUNKS)
            .map_ok(|found| stream::iter(found).map(Ok))
            .try_flatten()
            .map_ok(trim)
            .boxed()
    }

    /// Reads and verifies one of [`chunks`].
    pub(crate) async fn fetch(&self, chain: u64, chunk: Vec<Located>) -> Result<Vec<LogBatches>> {
        let (found, damage) = self.fetch_intact(chain, chunk).await?;
        damage.into_iter().next().map_or(Ok(found), |damage| Err(damage.into()))
    }

    /// The intact blocks of a chunk, and what is wrong with the others.
    pub(crate) async fn fetch_intact(
        &self,
        chain: u64,
        chunk: Vec<Located>,
    ) -> Result<(Vec<LogBatches>, Vec<Damage>)> {
        let mut reads = Vec::new();
        for run in chunk.chunk_by(is_adjacent) {
            let (first, last) = (&run[0].block, &run[run.len() - 1].block);
            let name = layout::data(chain, &first.object_sha256);
            let range = first.position.into()..last.end();
            reads.push(async move { self.store.get_range(&name, range).await });
        }
        let ranges = try_join_all(reads).await?;
        task::blocking(move || {
            let mut found = Vec::new();
            let mut damage = Vec::new();
            for (run, range) in chunk.chunk_by(is_adjacent).zip(ranges) {
                let position = run[0].block.position;
                damage
                    .extend(unpack(chain, run, range.as_ref(), position, |b| found.push(b)).err());
            }
            Ok((found, damage))
        })
        .await
    }
}

fn is_adjacent(a: &Located, b: &Located) -> bool {
    a.block.distance_to(&b.block).is_some()
}

/// The wanted blocks of a point's period.
fn select(point: &Point, wanted: &Wanted) -> Vec<Located> {
    let mut found = Vec::new();
    for (key, blocks) in &point.blocks {
        if let Some(span) = wanted.get(key) {
            let overlaps = |b: &&Block| b.next_offset > span.start && b.first_offset < span.end;
            found.extend(locate(&key.0, key.1, blocks.iter().filter(overlaps)));
        }
    }
    sort(&mut found);
    found
}

pub(crate) fn locate<'a>(
    log: &str,
    incarnation: u64,
    blocks: impl IntoIterator<Item = &'a Block>,
) -> Vec<Located> {
    let log: Arc<str> = log.into();
    blocks
        .into_iter()
        .map(|b| Located { log: log.clone(), incarnation, block: b.clone() })
        .collect()
}

/// Into the order in which the blocks were written, which keeps each log's in order.
pub(crate) fn sort(blocks: &mut [Located]) {
    blocks.sort_unstable_by_key(|Located { block, .. }| (block.round, block.part, block.position));
}

/// Splits blocks into what is fetched at once: few requests, and at most `max_bytes` or one block.
pub(crate) fn chunks(blocks: Vec<Located>, max_bytes: u64) -> Vec<Vec<Located>> {
    let mut chunks: Vec<Vec<Located>> = Vec::new();
    let (mut bytes, mut requests) = (0, 0);
    for located in blocks {
        let previous = chunks.last().and_then(|chunk| chunk.last());
        let distance = previous.and_then(|previous| previous.block.distance_to(&located.block));
        let raw_bytes = u64::from(located.block.raw_bytes);
        bytes += raw_bytes + distance.unwrap_or(0);
        requests += usize::from(distance.is_none());
        match chunks.last_mut() {
            Some(chunk) if bytes <= max_bytes && requests <= CHUNK_REQUESTS => chunk.push(located),
            _ => {
                (bytes, requests) = (raw_bytes, 1);
                chunks.push(vec![located]);
            }
        }
    }
    chunks
}

/// The memory that the decoded batches of a chunk keep alive, at most.
pub(crate) fn size(chunk: &[Located]) -> usize {
    let skipped = chunk.windows(2).filter_map(|pair| pair[0].block.distance_to(&pair[1].block));
    chunk.iter().map(|located| u64::from(located.block.raw_bytes)).chain(skipped).sum::<u64>()
        as usize
}

/// Decodes blocks of one data object. `range` is the part of it that begins at `position`.
pub(crate) fn unpack(
    chain: u64,
    blocks: &[Located],
    range: Option<&Bytes>,
    position: u32,
    mut take: impl FnMut(LogBatches),
) -> Result<(), Damage> {
    let (mut first_problem, mut bad) = (None, Vec::new());
    for located in blocks {
        let Located { log, incarnation, block } = located;
        match range.ok_or(Damage::MISSING).and_then(|r| codec::unpack(block, r, position.into())) {
            Ok(Batches { batches, rows }) => {
                take(LogBatches { log: log.clone(), incarnation: *incarnation, batches, rows })
            }
            Err(problem) => {
                first_problem.get_or_insert(problem);
                bad.push(located);
            }
        }
    }
    let Some(problem) = first_problem else { return Ok(()) };
    Err(Damage { affected: spans(bad), ..bad_data(chain, &blocks[0].block, problem) })
}

pub(crate) fn bad_data(chain: u64, block: &Block, problem: &str) -> Damage {
    Damage::new(layout::data(chain, &block.object_sha256), problem, chain, Some(block.round))
}

/// The records of these blocks, by log.
pub(crate) fn spans(mut blocks: Vec<&Located>) -> Vec<Span> {
    blocks.sort_by_key(|located| (located.log.clone(), located.block.first_offset));
    let continues = |a: &&Located, b: &&Located| {
        (&a.log, a.incarnation, a.block.next_offset)
            == (&b.log, b.incarnation, b.block.first_offset)
    };
    let span = |run: &[&Located]| Span {
        log: run[0].log.to_string(),
        incarnation: run[0].incarnation,
        from_offset: run[0].block.first_offset,
        to_offset: run[run.len() - 1].block.next_offset,
    };
    blocks.chunk_by(continues).map(span).collect()
}
