//! Resuming a chain's first copy. Each full data object gets a note of its blocks, and the next
//! attempt asks the cluster only for the records and rows after them.

pub(crate) mod rows;

use std::collections::BTreeMap;

use futures::future::try_join_all;
use quorate_proto::{
    copy::v1::{HistoryPoint, KnownLog},
    v1::LogInfo,
};

use crate::{
    Archive, FIRST_FORMAT, Result, Store, codec,
    error::split_damage,
    format::{Block, LogBlocks, Upload, UploadedBlock},
    layout,
};

const PARALLEL_NOTES: usize = 32;

/// What earlier attempts at a first round have stored.
#[derive(Debug, Default)]
pub(crate) struct Uploads {
    /// The blocks of each log are consecutive, and there is at least one.
    logs: BTreeMap<String, LogBlocks>,
    tables: BTreeMap<String, rows::Run>,
    /// Readers order blocks by their parts, so new objects continue the numbers.
    pub(crate) next_part: u32,
}

impl Uploads {
    pub(crate) async fn load(archive: &Archive, chain: u64) -> Result<Self> {
        let folder = layout::uploads(chain);
        let mut names = archive.store.list(&folder).await?;
        names.sort();
        let mut uploads = Self::default();
        for some in names.chunks(PARALLEL_NOTES) {
            let mut loads = Vec::new();
            for name in some {
                loads.push(load_note(archive, chain, format!("{folder}/{name}")));
            }
            for note in try_join_all(loads).await? {
                let next_part = any_block(&note).map_or(0, |block| block.part + 1);
                uploads.next_part = uploads.next_part.max(next_part);
                note.blocks.into_iter().for_each(|log| uploads.add(log));
                note.rows.into_iter().for_each(|noted| rows::add(&mut uploads.tables, noted));
            }
        }
        Ok(uploads)
    }

    /// Parallel uploads can leave holes, which the next attempt fills. So a run of blocks is given
    /// up only for one that begins the log anew.
    fn add(&mut self, noted: UploadedBlock) {
        let Some(block) = noted.block else { return };
        let run = self.logs.get_mut(&noted.log).filter(|run| run.incarnation == noted.incarnation);
        let precedes = |last: &Block| {
            last.next_offset == block.first_offset
                && (last.part, last.position) < (block.part, block.position)
        };
        match run {
            Some(run) if run.blocks.last().is_some_and(precedes) => run.blocks.push(block),
            _ if noted.begins_log => {
                let run = LogBlocks {
                    log: noted.log.clone(),
                    incarnation: noted.incarnation,
                    blocks: vec![block],
                };
                self.logs.insert(noted.log, run);
            }
            _ => {}
        }
    }

    pub(crate) fn raw_bytes(&self) -> u64 {
        let batches = self.logs.values().flat_map(|log| &log.blocks);
        let rows = self.tables.values().flat_map(|run| &run.blocks);
        batches.chain(rows).map(|block| u64::from(block.raw_bytes)).sum()
    }

    pub(crate) fn known(&self) -> impl Iterator<Item = KnownLog> {
        let mut known: BTreeMap<String, KnownLog> =
            self.known_batches().map(|log| (log.name.clone(), log)).collect();
        for (name, run) in &self.tables {
            let log = known.entry(name.clone()).or_insert_with(|| KnownLog {
                name: name.clone(),
                incarnation: run.incarnation,
                ..KnownLog::default()
            });
            if log.incarnation == run.incarnation {
                log.lacks_rows = true;
                log.rows_copied = run.next_offset();
                log.rows_changed_from = Some(run.changed_from);
            }
        }
        known.into_values()
    }

    /// For each group, the latest view that rows were read from. Unlike batches, rows give a node
    /// nothing else by which to notice that it has gone back in time.
    pub(crate) fn history(&self) -> Vec<HistoryPoint> {
        let mut points: Vec<HistoryPoint> =
            self.tables.values().flat_map(|run| run.history.values()).copied().collect();
        points.sort_by_key(|point| (point.group, std::cmp::Reverse(point.log_index)));
        points.dedup_by_key(|point| point.group);
        points
    }

    /// The blocks with a table's first rows, unless records that may have changed them were trimmed.
    pub(crate) fn rows(&self, log: &LogInfo, batches_from: u64) -> Vec<Block> {
        let run = self.tables.get(&log.name).filter(|run| run.fits(log, batches_from));
        run.map(|run| run.blocks.clone()).unwrap_or_default()
    }

    fn known_batches(&self) -> impl Iterator<Item = KnownLog> {
        self.logs.values().filter_map(|log| {
            let start_offset = log.blocks.first()?.first_offset;
            let last = log.blocks.last()?;
            Some(KnownLog {
                name: log.log.clone(),
                incarnation: log.incarnation,
                next_offset: last.next_offset,
                start_offset,
                lacks_rows: start_offset > 0,
                last_timestamp_ms: last.last_timestamp_ms,
                ..KnownLog::default()
            })
        })
    }

    /// A log's blocks, unless it was trimmed past their end.
    pub(crate) fn blocks(&self, log: &str, incarnation: u64, start_offset: u64) -> Vec<Block> {
        let run = self.logs.get(log).filter(|run| {
            run.incarnation == incarnation
                && run.blocks.first().is_some_and(|first| first.first_offset <= start_offset)
                && run.blocks.last().is_some_and(|last| last.next_offset >= start_offset)
        });
        run.map(|run| run.blocks.clone()).unwrap_or_default()
    }
}

/// The records of a damaged note, or of one whose data is gone, are copied again.
async fn load_note(archive: &Archive, chain: u64, name: String) -> Result<Upload> {
    let note = split_damage(archive.load::<Upload>(name, chain, None).await)?;
    let note = note.map(|loaded| loaded.message).unwrap_or_default();
    let Some(block) = any_block(&note) else { return Ok(Upload::default()) };
    let has_data = archive.store.exists(&layout::data(chain, &block.object_sha256)).await?;
    Ok(if has_data { note } else { Upload::default() })
}

/// All blocks of a note are in the same data object.
fn any_block(note: &Upload) -> Option<&Block> {
    let batches = note.blocks.iter().map(|noted| &noted.block);
    batches.chain(note.rows.iter().map(|noted| &noted.block)).flatten().next()
}

/// Notes the blocks of a data object that is stored.
pub(crate) async fn save(store: &Store, chain: u64, note: Upload) -> Result<()> {
    let Some(block) = any_block(&note) else { return Ok(()) };
    let name = format!("{}/{:010}", layout::uploads(chain), block.part);
    store.put(&name, codec::seal(&note, FIRST_FORMAT).0).await
}
