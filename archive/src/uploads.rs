//! Resuming a chain's first copy. Each full data object gets a note of its blocks, and the next
//! attempt asks the cluster only for the records after them.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use quorate_proto::copy::v1::KnownLog;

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
                note.blocks.into_iter().for_each(|log| uploads.add(log));
            }
        }
        Ok(uploads)
    }

    /// Parallel uploads can leave holes, which the next attempt fills. So a run of blocks is given
    /// up only for one that begins the log anew.
    fn add(&mut self, noted: UploadedBlock) {
        let Some(block) = noted.block else { return };
        self.next_part = self.next_part.max(block.part + 1);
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
        self.logs.values().flat_map(|log| &log.blocks).map(|block| u64::from(block.raw_bytes)).sum()
    }

    pub(crate) fn known(&self) -> impl Iterator<Item = KnownLog> {
        self.logs.values().filter_map(|log| {
            let start_offset = log.blocks.first()?.first_offset;
            let last = log.blocks.last()?;
            Some(KnownLog {
                name: log.log.clone(),
                incarnation: log.incarnation,
                next_offset: last.next_offset,
                start_offset,
                // Rows describe one moment, so they are never resumed.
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
    let Some(block) = note.blocks.first().and_then(|noted| noted.block.as_ref()) else {
        return Ok(Upload::default());
    };
    let has_data = archive.store.exists(&layout::data(chain, &block.object_sha256)).await?;
    Ok(if has_data { note } else { Upload::default() })
}

/// Notes the blocks of a data object that is stored.
pub(crate) async fn save(store: &Store, chain: u64, mut note: Upload) -> Result<()> {
    note.blocks.retain(|noted| noted.block.as_ref().is_some_and(|block| !block.has_rows));
    let Some(block) = note.blocks.first().and_then(|noted| noted.block.as_ref()) else {
        return Ok(());
    };
    let name = format!("{}/{:010}", layout::uploads(chain), block.part);
    store.put(&name, codec::seal(&note, FIRST_FORMAT).0).await
}
