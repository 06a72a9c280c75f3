//! The schedules of a restore: their names, and how many of their records are overdue.
//!
//! A restored schedule delivers as soon as it and its target are finished. The original may have
//! delivered the overdue records already, so the plan says how many there are.

use std::collections::HashMap;

use bytes::Bytes;
use futures::StreamExt;
use prost::Message;
use quorate_kit::{exit::Failure, output::units};
use quorate_proto::{
    schedules,
    v1::{RecordBatch, Row, StoredBatch},
};

use super::{
    archived::Archived,
    parts::{self, Kind},
    plan::{Log, Stage},
};

/// The name of a restored schedule follows that of its target, so it never writes to the original.
pub(super) fn name(target: &str, prefix: &str) -> Result<String, Failure> {
    schedules::name_for(&format!("{prefix}{target}")).ok_or_else(|| {
        Failure::refused(format!("{prefix}{target} can't have the schedule that {target} has"))
            .advise("choose a shorter --prefix, without braces")
    })
}

/// The latest record of each id in one schedule.
#[derive(Default)]
struct Latest(HashMap<Bytes, Version>);

struct Version {
    offset: u64,
    /// `None`: it was delivered or cancelled.
    due_ms: Option<u64>,
}

impl Latest {
    fn add_row(&mut self, row: &Row) {
        let Some(record) = &row.record else { return };
        let Some(id) = &record.key else { return };
        if self.0.get(id).is_none_or(|known| known.offset < row.offset) {
            let due_ms = (!record.deleted).then(|| row.due_ms());
            // A slice would keep its whole block.
            self.0.insert(Bytes::copy_from_slice(id), Version { offset: row.offset, due_ms });
        }
    }

    fn add_batch(&mut self, batch: &StoredBatch) -> Option<()> {
        let records = RecordBatch::decode(batch.batch.clone()).ok()?.records;
        for (record, offset) in records.into_iter().zip(batch.first_offset..) {
            self.add_row(&Row { record: Some(record), offset, timestamp_ms: batch.timestamp_ms });
        }
        Some(())
    }

    fn due_by(&self, now_ms: u64) -> u64 {
        self.0.values().filter(|latest| latest.due_ms.is_some_and(|due| due <= now_ms)).count()
            as u64
    }
}

/// `None`: a part can't be read. The restore itself reports why.
async fn count_in_archive(archived: &Archived, schedules: &[Log], now_ms: u64) -> Option<u64> {
    let archive = &archived.archive;
    let mut latest: Vec<Latest> = schedules.iter().map(|_| Latest::default()).collect();
    for pass in parts::passes(schedules, |_| true) {
        let point = &archived.points[&pass.round?];
        let mut blocks = match pass.kind {
            Kind::StoredRows => archive.stored_rows(point, pass.spans()),
            Kind::RowRecords => archive.records_as_rows(point, pass.spans()),
            Kind::Records => archive.batches(point, pass.spans()),
        };
        while let Some(block) = blocks.next().await {
            let block = block.ok()?;
            let latest = &mut latest[pass.members[&*block.log].log];
            block.rows.iter().for_each(|row| latest.add_row(row));
            block.batches.iter().try_for_each(|batch| latest.add_batch(batch))?;
        }
    }
    Some(latest.iter().map(|latest| latest.due_by(now_ms)).sum())
}

/// Returns how many scheduled records will be delivered at once, and adds a note about them. For a
/// schedule that is salvaged, begun or damaged, all of its records count.
pub(super) async fn overdue(
    logs: &[Log],
    archived: Option<&Archived>,
    notes: &mut Vec<String>,
) -> u64 {
    let waiting = |logs: &[Log]| logs.iter().filter_map(|log| Some(log.info.table?.keys)).sum();
    let delivers =
        |log: &&Log| log.stage != Stage::Finished && log.info.schedule_target().is_some();
    let schedules = logs.iter().filter(delivers).cloned();
    let (readable, others): (Vec<Log>, Vec<Log>) =
        schedules.partition(|log| log.stage == Stage::New && !log.salvaged);
    let counted = match archived {
        Some(archived) => count_in_archive(archived, &readable, units::now_ms()).await,
        None => None,
    };
    let estimated: u64 = waiting(&others) + counted.map_or_else(|| waiting(&readable), |_| 0);
    let overdue = counted.unwrap_or(0) + estimated;
    if overdue > 0 {
        notes.push(format!(
            "overdue scheduled records: {}{}. They are appended as soon as the restore is finished, \
             even if the original has delivered them since",
            if estimated > 0 { "up to " } else { "" },
            units::grouped(overdue)
        ));
    }
    overdue
}
