//! Carries out a plan. No log is finished, and so writable, before all of them are complete.
//!
//! A table that begins past offset 0 is incomplete until it gets `Rows.complete`. `Rows.reset` is never
//! sent: repeating it would delete the rows of batches that the target then skips as known.

use std::{collections::HashMap, time::Instant};

use futures::{StreamExt, stream::BoxStream};
use prost::Message;
use quorate_archive::LogBatches;
use quorate_client::{Effect, ErrorKind};
use quorate_kit::{
    exit::Failure,
    output::{Output, progress::Progress, units},
};
use quorate_proto::{
    copy::v1 as copy,
    v1::{CleanupPolicy, Row, StoredBatch, TableLimits},
};

use super::{
    CONTINUE, UNFINISHED,
    archived::{self, Archived},
    packer::Packer,
    plan::{self, Log, Plan, Stage},
    point::explained,
    survivors::Supplier,
    target::Target,
};

/// What one run has written.
#[derive(Clone, Copy, Default)]
pub(super) struct Copied {
    pub records: u64,
    pub bytes: u64,
    pub seconds: f64,
}

struct Writer<'a> {
    packer: Packer<'a>,
    /// By original name, the unfinished logs and the offsets up to which they are packed.
    logs: HashMap<&'a str, (&'a Log, u64)>,
    progress: Progress,
    /// What earlier runs have written.
    earlier_bytes: u64,
    copied: Copied,
    rows: u64,
}

pub(super) async fn run(plan: &Plan, target: &Target, output: Output) -> Result<Copied, Failure> {
    let start = Instant::now();
    let (mut logs, mut earlier_bytes) = (HashMap::new(), 0);
    for log in &plan.logs {
        let (next_offset, bytes) = match log.stage {
            Stage::New => (Some(log.offsets.start), 0),
            Stage::Begun { next_offset, bytes } => (Some(next_offset), bytes),
            Stage::Finished => (None, log.bytes),
        };
        logs.extend(next_offset.map(|next_offset| (log.info.name.as_str(), (log, next_offset))));
        earlier_bytes += bytes;
    }
    let progress = Progress::bytes(output, Some(plan.bytes()));
    progress.skipped(earlier_bytes);
    let packer = Packer::new(&target.client, target.layout, plan.label);
    let mut writer =
        Writer { packer, logs, progress, earlier_bytes, copied: Copied::default(), rows: 0 };

    writer.begin(plan).await?;
    if let Some(archived) = &plan.archived {
        writer.copy_archived_rows(archived).await?;
        writer.copy_archived(archived).await?;
    }
    for group in &plan.survivors.groups {
        if let Some(supplier) = &group.supplier {
            writer.copy_salvaged(group.number, supplier).await?;
        }
    }
    writer.finish(plan).await?;
    let unfinished = plan.logs.iter().filter(|log| log.stage != Stage::Finished);
    writer.copied.bytes += unfinished.filter_map(|log| Some(log.info.table?.bytes)).sum::<u64>();
    Ok(Copied { seconds: start.elapsed().as_secs_f64(), ..writer.copied })
}

impl Writer<'_> {
    async fn begin(&mut self, plan: &Plan) -> Result<(), Failure> {
        let label = plan.label.to_string();
        for log in plan.logs.iter().filter(|log| log.stage == Stage::New) {
            let begin = copy::BeginCopy {
                label: label.clone(),
                start_offset: log.offsets.start,
                created_ms: log.info.created_ms,
                read_level: log.info.read_level,
                owner: log.owner.clone(),
                table: table_limits(log),
                attributes: log.info.attributes.clone(),
                trimmed_on_request: None,
            };
            let part =
                self.packer.reserve(&log.name, begin.encoded_len()).await.map_err(refused)?;
            part.begin = Some(begin);
        }
        self.packer.flush().await.map_err(refused)
    }

    /// All rows take effect before the first batch is sent, so a copy with a record has its rows.
    async fn copy_archived_rows(&mut self, archived: &Archived) -> Result<(), Failure> {
        let point = archived.point();
        let tables = self.logs.values().filter_map(|&(log, next_offset)| {
            let table = point.log(&log.info.name)?;
            let is_source = !log.salvaged && table.info.incarnation == log.info.incarnation;
            let is_due = log.needs_rows() && next_offset == log.offsets.start;
            (is_source && is_due).then_some((table, next_offset))
        });
        let blocks = archived.archive.rows(point, tables);
        self.copy_blocks(archived, blocks).await?;
        self.packer.flush().await.map_err(refused)
    }

    async fn copy_archived(&mut self, archived: &Archived) -> Result<(), Failure> {
        for (round, point) in &archived.points {
            let spans = self.logs.values().filter_map(|(log, next_offset)| {
                let offsets = log.spans.get(round)?;
                let rest = offsets.start.max(*next_offset)..offsets.end;
                (!rest.is_empty()).then(|| archived::span(log, rest))
            });
            let spans: Vec<_> = spans.collect();
            if spans.is_empty() {
                continue;
            }
            self.copy_blocks(archived, archived.archive.batches(point, spans)).await?;
        }
        Ok(())
    }

    async fn copy_blocks(
        &mut self,
        archived: &Archived,
        mut blocks: BoxStream<'static, quorate_archive::Result<LogBatches>>,
    ) -> Result<(), Failure> {
        while let Some(block) = blocks.next().await {
            let damaged = block.as_ref().is_err_and(|error| error.damage().is_some());
            match explained(&archived.archive, block).await {
                Ok(block) => self.add(&block.log, block.rows, block.batches).await?,
                Err(failure) if damaged => return Err(self.stop_at_damage(failure).await),
                Err(failure) => return Err(unfinished(failure)),
            }
        }
        Ok(())
    }

    /// Writes the records before the damage, which can then be read.
    async fn stop_at_damage(&mut self, failure: Failure) -> Failure {
        let advice = failure.advice.clone().unwrap_or_default();
        let mut failure = failure.advise(format!(
            "{advice}; {UNFINISHED}: repair the object and {CONTINUE}. For other options, use \
             another --prefix, or first run quorate log delete --if-unfinished LOG for each"
        ));
        if let Err(error) = self.packer.flush().await {
            failure.what += &format!("; in addition, the target has failed: {}", error.message());
        }
        failure
    }

    async fn copy_salvaged(&mut self, group: u32, supplier: &Supplier) -> Result<(), Failure> {
        let known =
            supplier.known.iter().filter_map(|all| match self.logs.get(all.name.as_str()) {
                Some(&(log, next_offset))
                    if log.salvaged
                        && log.info.group == group
                        && (next_offset < log.offsets.end || log.needs_rows()) =>
                {
                    // Nothing in the target shows how many rows an earlier run has written.
                    let lacks_rows = log.needs_rows();
                    let some =
                        copy::KnownLog { next_offset, fingerprint: 0, lacks_rows, ..all.clone() };
                    (next_offset > log.info.start_offset).then_some(some)
                }
                _ => Some(all.clone()),
            });
        let node = &supplier.node;
        let mut export = node.batches(group, known.collect()).await.map_err(unfinished)?;
        loop {
            let response = export.next().await.map_err(|e| unfinished(node.failure(e)))?;
            for change in response.changes {
                let rows = change.rows.unwrap_or_default().rows;
                self.add(&change.name, rows, change.batches).await?;
            }
            match response.end {
                None => {}
                Some(end) if end == supplier.end => return Ok(()),
                Some(_) => {
                    let changed = format!("node {} has changed since the plan was made", node.id);
                    return Err(plan::cannot_continue(Failure::refused(changed)));
                }
            }
        }
    }

    /// Packs the rows from before a log's copy, and the batches that continue it.
    async fn add(
        &mut self,
        original: &str,
        rows: Vec<Row>,
        batches: Vec<StoredBatch>,
    ) -> Result<(), Failure> {
        let Some((log, next_offset)) = self.logs.get_mut(original) else { return Ok(()) };
        let has_rows = !rows.is_empty();
        // A topic can have records without a key from before it was compacted.
        let has_key = |row: &Row| row.record.as_ref().is_some_and(|record| record.key.is_some());
        for row in rows.into_iter().filter(|row| row.offset < log.offsets.start && has_key(row)) {
            self.rows += 1;
            let part = self.packer.reserve(&log.name, row.encoded_len()).await;
            part.map_err(refused)?.rows.get_or_insert_default().rows.push(row);
        }
        for batch in batches {
            let end = batch.first_offset + u64::from(batch.count);
            if batch.first_offset > *next_offset {
                return Err(lacking(log, *next_offset));
            }
            if end > *next_offset {
                self.copied.records += end - *next_offset;
                self.copied.bytes += batch.batch.len() as u64;
                *next_offset = end;
                let part = self.packer.reserve(&log.name, batch.encoded_len()).await;
                part.map_err(refused)?.batches.push(batch);
            }
        }
        let bytes = self.earlier_bytes + self.copied.bytes;
        match has_rows {
            true => self.progress.moved(bytes, || format!("{} rows", units::grouped(self.rows))),
            false => self.progress.at(bytes, self.copied.records),
        }
        Ok(())
    }

    async fn finish(&mut self, plan: &Plan) -> Result<(), Failure> {
        if let Some((log, next)) = self.logs.values().find(|(log, next)| *next != log.offsets.end) {
            return Err(lacking(log, *next));
        }
        let logs = || plan.logs.iter().filter(|log| log.stage != Stage::Finished);
        for log in logs() {
            for cursor in &log.cursors {
                let part = self.packer.reserve(&log.name, cursor.encoded_len()).await;
                part.map_err(refused)?.cursors.push(cursor.clone());
            }
        }
        self.packer.flush().await.map_err(refused)?;
        for log in logs().filter(|log| log.needs_rows()) {
            let part = self.packer.reserve(&log.name, 0).await;
            part.map_err(refused)?.rows.get_or_insert_default().complete = true;
        }
        self.packer.flush().await.map_err(refused)?;
        for log in logs() {
            let finish = copy::FinishCopy {
                next_offset: log.offsets.end,
                epoch_floor: log.epoch_floor.max(log.info.writer_epoch.unwrap_or(0)),
                fenced: log.info.writer_epoch.is_some(),
                next_claim: log.next_claim,
                retention: log.info.retention.filter(|_| plan.resume_retention),
                lineage: Vec::new(),
            };
            let part = self.packer.reserve(&log.name, finish.encoded_len()).await;
            part.map_err(refused)?.finish = Some(finish);
        }
        self.packer.flush().await.map_err(refused)
    }
}

/// The limits of a table's copy. A topic whose policy deletes gets back all archived records, as a
/// log does. Under `compact`, the keys that an earlier policy has deleted would never expire again.
fn table_limits(log: &Log) -> Option<TableLimits> {
    let mut limits = log.info.table?.limits.unwrap_or_default();
    if let Some(cleanup) = &mut limits.cleanup {
        let revives = cleanup.policy() != CleanupPolicy::Compact;
        let highest = if revives { log.offsets.start } else { log.offsets.end };
        cleanup.first_offset = cleanup.first_offset.min(highest);
    }
    Some(limits)
}

/// The source doesn't continue where the copy ends, as when an older chain is deleted between two runs.
fn lacking(log: &Log, offset: u64) -> Failure {
    let name = &log.info.name;
    plan::cannot_continue(Failure::refused(format!("the source lacks offset {offset} of {name}")))
}

/// The target has failed.
fn refused(error: quorate_client::Error) -> Failure {
    if error.kind() == ErrorKind::CrossGroup {
        return unfinished(Failure::refused("a group of the target cluster has just been split"));
    }
    // Every request may be repeated, so an unknown effect needs no check.
    let unknown = error.effect() == Effect::Unknown;
    // Somebody has deleted or replaced one of the logs.
    let permanent = matches!(
        error.kind(),
        ErrorKind::Invalid
            | ErrorKind::LogExists
            | ErrorKind::LogNotFound
            | ErrorKind::LogRecreated
    );
    let failure = Failure::from(error).at("the target cluster");
    if permanent {
        return plan::cannot_continue(failure);
    }
    unfinished(Failure { advice: failure.advice.filter(|_| !unknown), ..failure })
}

fn unfinished(failure: Failure) -> Failure {
    let first = failure.advice.as_ref().map(|advice| format!("{advice}; ")).unwrap_or_default();
    failure.advise(format!("{first}{UNFINISHED}: {CONTINUE}"))
}
