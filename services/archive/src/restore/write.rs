//! Carries out a plan. No log is finished, and so writable, before all of them are complete.
//!
//! A table that begins past offset 0 is incomplete until it gets `Rows.complete`. `Rows.reset` is never
//! sent: repeating it would delete the rows of batches that the target then skips as known.

use std::{collections::HashMap, time::Instant};

use futures::StreamExt;
use prost::Message;
use quorate_client::{Effect, ErrorKind};
use quorate_kit::{
    exit::Failure,
    output::{Output, progress::Progress, units},
    target::{self, Destructive},
};
use quorate_proto::{
    copy::v1 as copy,
    lineage,
    route::AUDIT_LOG,
    v1::{CleanupPolicy, Row, StoredBatch, TableLimits},
};

use super::{
    CONTINUE, UNFINISHED,
    archived::Archived,
    expiry,
    packer::Packer,
    parts::{self, Kind, Pass},
    placeholders,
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
    /// Rows that are past their time to live.
    pub overdue_rows: u64,
}

/// Why a run has ended early.
pub(super) struct Stopped {
    pub failure: Failure,
    /// The archive lacks something that the plan has counted on.
    pub is_damage: bool,
    /// A group of the target was split since the plan was made.
    pub is_split: bool,
}

struct Writer<'a> {
    packer: Packer<'a>,
    target: &'a Target,
    output: Output,
    /// By original name, the unfinished logs and the offsets up to which they are packed.
    logs: HashMap<&'a str, (&'a Log, u64)>,
    progress: Progress,
    /// What earlier runs have written.
    earlier_bytes: u64,
    copied: Copied,
    rows: u64,
    /// By original name, the time of the last batch. Placeholders repeat it.
    last_ms: HashMap<&'a str, u64>,
    has_met_damage: bool,
}

pub(super) async fn run(plan: &Plan, target: &Target, output: Output) -> Result<Copied, Stopped> {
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
    let last_ms = plan.logs.iter().map(|log| {
        let written = target.logs.get(&log.name).map_or(0, |copy| copy.last_timestamp_ms);
        (log.info.name.as_str(), written.max(1))
    });
    let mut writer = Writer {
        packer,
        target,
        output,
        logs,
        progress,
        earlier_bytes,
        copied: Copied::default(),
        rows: 0,
        last_ms: last_ms.collect(),
        has_met_damage: false,
    };
    if let Err(failure) = writer.write(plan).await {
        let is_split = writer.packer.has_met_split;
        return Err(Stopped { failure, is_damage: writer.has_met_damage, is_split });
    }
    let unfinished = plan.logs.iter().filter(|log| log.stage != Stage::Finished);
    writer.copied.bytes += unfinished.filter_map(|log| Some(log.info.table?.bytes)).sum::<u64>();
    Ok(Copied { seconds: start.elapsed().as_secs_f64(), ..writer.copied })
}

impl Writer<'_> {
    async fn write(&mut self, plan: &Plan) -> Result<(), Failure> {
        self.begin(plan).await?;
        if let Some(archived) = &plan.archived {
            for pass in parts::passes(&plan.logs, |part| part.kind != Kind::Records) {
                self.copy_pass(archived, &plan.logs, &pass).await?;
            }
            // A run that continues this one relies on a copy with a record having all its rows.
            self.packer.flush().await.map_err(refused)?;
            for pass in parts::passes(&plan.logs, |part| part.kind == Kind::Records) {
                self.copy_pass(archived, &plan.logs, &pass).await?;
            }
        }
        for group in &plan.survivors.groups {
            if let Some(supplier) = &group.supplier {
                self.copy_salvaged(group.number, supplier).await?;
            }
        }
        self.finish(plan).await
    }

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
                trimmed_on_request: Some(log.trimmed_on_request.min(log.offsets.start)),
                replaces_empty: log.replaces,
            };
            let part =
                self.packer.reserve(&log.name, begin.encoded_len()).await.map_err(not_begun)?;
            part.begin = Some(begin);
        }
        self.packer.flush().await.map_err(not_begun)
    }

    async fn add_placeholders(&mut self, logs: &[Log], pass: &Pass) -> Result<(), Failure> {
        for member in pass.members.values() {
            let info = &logs[member.log].info;
            let time_ms = self.last_ms[info.name.as_str()];
            let next_offset = self.logs[info.name.as_str()].1;
            let offsets = member.span.from_offset.max(next_offset)..member.span.to_offset;
            for batch in placeholders::batches(offsets, time_ms, info.table.is_some()) {
                self.add(&info.name, Vec::new(), vec![batch]).await?;
            }
        }
        Ok(())
    }

    async fn copy_pass(
        &mut self,
        archived: &Archived,
        logs: &[Log],
        pass: &Pass,
    ) -> Result<(), Failure> {
        let archive = &archived.archive;
        let mut blocks = match (pass.round.map(|round| &archived.points[&round]), pass.kind) {
            (Some(point), Kind::StoredRows) => archive.stored_rows(point, pass.spans()),
            (Some(point), Kind::RowRecords) => archive.records_as_rows(point, pass.spans()),
            (Some(point), Kind::Records) => archive.batches(point, pass.spans()),
            (None, Kind::Records) => return self.add_placeholders(logs, pass).await,
            (None, _) => return Ok(()),
        };
        while let Some(block) = blocks.next().await {
            if let Err(quorate_archive::Error::NoSuchRound { chain, .. }) = &block {
                let what = format!("chain {chain} was deleted, as an archiver's --keep does");
                return Err(plan::cannot_continue(Failure::refused(what)));
            }
            let damaged = block.as_ref().is_err_and(|error| error.damage().is_some());
            match explained(&archived.archive, block).await {
                Ok(block) => {
                    let log = &logs[pass.members[&*block.log].log];
                    self.add(&log.info.name, block.rows, block.batches).await?;
                }
                Err(failure) if damaged => return Err(self.stop_at_damage(failure).await),
                Err(failure) => return Err(unfinished(failure)),
            }
        }
        Ok(())
    }

    /// Writes the records before the damage, which can then be read.
    async fn stop_at_damage(&mut self, failure: Failure) -> Failure {
        self.has_met_damage = true;
        let advice = failure.advice.clone().unwrap_or_default();
        let mut failure = failure.advise(format!(
            "{advice}; {UNFINISHED}: repair the object and {CONTINUE}. For other options, use \
             another --prefix, or first run {} for each",
            target::command(Destructive::LogDelete, "--if-unfinished LOG")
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
        if let Some((batch, last_ms)) = batches.last().zip(self.last_ms.get_mut(original)) {
            *last_ms = batch.timestamp_ms;
        }
        for batch in batches {
            let end = batch.first_offset + u64::from(batch.count);
            if batch.first_offset > *next_offset {
                self.has_met_damage = true;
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
            self.has_met_damage = true;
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
        self.copied.overdue_rows = expiry::settle(plan, &self.target.client, self.output).await?;
        let living = super::topics::living_epochs(plan, &self.target.client).await?;
        for log in logs() {
            let of_topic = super::topics::id_of(&log.info).and_then(|id| living.get(id)).copied();
            let writer_epoch = log.info.writer_epoch.max(of_topic);
            let finish = copy::FinishCopy {
                next_offset: log.offsets.end,
                epoch_floor: log.epoch_floor.max(writer_epoch.unwrap_or(0)),
                // No writer has the epoch, so nothing is appended to the evidence.
                fenced: writer_epoch.is_some() || log.info.name == AUDIT_LOG,
                next_claim: log.next_claim,
                retention: log.info.retention.filter(|_| plan.resume_retention),
                lineage: lineage::after_fork(log.info.line(), log.offsets.end, log.highest_fork),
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

/// The next plan replaces a topic that a client has created meanwhile, or says how to empty it.
fn not_begun(error: quorate_client::Error) -> Failure {
    if error.kind() != ErrorKind::LogExists {
        return refused(error);
    }
    let what = format!("a client has used a name since the plan was made: {}", error.message());
    unfinished(Failure::refused(what))
}

/// The target has failed.
fn refused(error: quorate_client::Error) -> Failure {
    if error.kind() == ErrorKind::CrossGroup {
        return unfinished(Failure::refused("a group of the target cluster has just been split"));
    }
    // Every request may be repeated, so an unknown effect needs no check.
    let unknown = error.effect() == Effect::Unknown;
    // Somebody has deleted or replaced one of the logs, or a link covers its name.
    let permanent = matches!(
        error.kind(),
        ErrorKind::Invalid
            | ErrorKind::LogExists
            | ErrorKind::LogNotFound
            | ErrorKind::LogRecreated
            | ErrorKind::ReadOnly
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
