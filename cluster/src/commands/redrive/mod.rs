//! `quorate redrive`: sends dead letters back. Each append also advances a cursor of the dead-letter log, so no
//! record is sent twice.

mod destination;
mod restored;
mod steps;

use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, BatchBuilder, ClaimOptions, Client, Consistency,
    CursorMode, CursorPlace, DeadLetter, ErrorKind, LogInfo, MAX_SMALL_RECORD_BYTES, ReadRecord,
};
use quorate_kit::{
    exit::{Failure, interrupt},
    options::Global,
    output::{Output, progress::Progress, units},
    sdk, views,
};
use serde_json::json;

use self::{destination::Destination, steps::Intent};
use super::consume::worker_name;
use crate::args::RedriveArgs;

const CURSOR: &str = "redrive";

/// Consecutive dead letters are sent together up to this size. With one more small record, that still fits a batch.
const STEP_BYTES: usize = 256 << 10;
const STEP_RECORDS: u32 = 1000;

/// Consecutive dead letters for one log.
struct Step {
    to: String,
    from_offset: u64,
    batch: BatchBuilder,
    /// See [`Destination::failed_at`].
    failed_at: BTreeSet<Option<String>>,
}

struct Redrive<'a> {
    args: &'a RedriveArgs,
    client: &'a Client,
    /// `None` in a dry run.
    claim: Option<Acknowledgement>,
    /// The append at which an earlier run was interrupted. It is the first step of this one.
    interrupted: Option<Intent>,
    /// By the name of the log.
    destinations: BTreeMap<String, Destination>,
    /// For each log that a header has named, the log that gets its records.
    queues: BTreeMap<String, String>,
}

/// Sends the dead letters that the log has now, and that were not sent before.
///
/// # Errors
/// The cluster refuses it, a record does not name its log, or it would change a table.
pub async fn run(args: &RedriveArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let Beginning { from, claim, interrupted } = begin(&client, args).await?;
    let mut redrive = Redrive {
        args,
        client: &client,
        claim,
        interrupted,
        destinations: BTreeMap::new(),
        queues: BTreeMap::new(),
    };
    let progress = Progress::counting(output, "dead letters");
    let ended = tokio::select! {
        ended = redrive.send_all(from, &progress) => ended,
        interrupted = interrupt() => Err(interrupted),
    };
    progress.done();
    let released = match redrive.claim {
        Some(claim) => {
            client.acknowledge(&Acknowledgement { release: true, ..claim }).await.map(drop)
        }
        None => Ok(()),
    };
    let mut destinations = redrive.destinations;
    destinations.retain(|_, destination| destination.sent_records > 0);
    if ended.is_ok() || !destinations.is_empty() {
        report(&destinations, args, output)?;
    }
    ended?;
    Ok(released?)
}

fn report(
    destinations: &BTreeMap<String, Destination>,
    args: &RedriveArgs,
    output: Output,
) -> Result<(), Failure> {
    let mut sent = BTreeMap::new();
    let mut other_cursors = BTreeMap::new();
    for (log, destination) in destinations {
        sent.insert(log, destination.sent_records);
        other_cursors.insert(log, destination.other_cursors());
        if let Some(warning) = destination.warning(log) {
            output.note(&warning);
        }
    }
    let document = json!({ "sent": sent, "other_cursors": other_cursors, "dry_run": args.dry_run });
    output.answer(&document, || {
        let verb = if args.dry_run { "would send" } else { "sent" };
        let line = |(log, n): (_, &u64)| format!("{verb} {} to {log}\n", units::grouped(*n));
        match sent.is_empty() {
            true => format!("{} has no dead letters that were not sent back\n", args.log),
            false => sent.iter().map(line).collect(),
        }
    })
}

/// The value of a header, if it is text.
fn header_text<'a>(read: &'a ReadRecord, header: &str) -> Option<&'a str> {
    let (_, value) = read.record.headers.iter().find(|(name, _)| name == header)?;
    std::str::from_utf8(value).ok()
}

struct Beginning {
    /// The first offset to send.
    from: u64,
    claim: Option<Acknowledgement>,
    interrupted: Option<Intent>,
}

async fn begin(client: &Client, args: &RedriveArgs) -> Result<Beginning, Failure> {
    if args.dry_run {
        let cursor = views::cursor::find(client, &args.log, CURSOR).await?;
        let from = cursor.map_or(0, |cursor| cursor.offset);
        return Ok(Beginning { from, claim: None, interrupted: None });
    }
    let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
    let options = ClaimOptions { worker: worker_name(), create, ..ClaimOptions::default() };
    let claimed = client.claim(&args.log, CURSOR, &options).await?;
    let Some(claim) = claimed.claim else {
        let holder = claimed.holder.unwrap_or_default();
        let wait = units::duration(claimed.retry_after.unwrap_or(options.lease));
        return Err(Failure::refused(format!(
            "{holder:?} is already sending these dead letters back"
        ))
        .advise(format!("if it has died, try again in {wait}")));
    };
    let claim = Acknowledgement {
        log: args.log.clone(),
        cursor: CURSOR.to_owned(),
        claim,
        incarnation: Some(claimed.incarnation),
        lease: Some(options.lease),
        ..Acknowledgement::default()
    };
    let interrupted = Intent::of_state(&claimed.state).filter(|_| args.to.is_none());
    Ok(Beginning { from: claimed.next_offset, claim: Some(claim), interrupted })
}

impl Redrive<'_> {
    async fn send_all(&mut self, from: u64, progress: &Progress) -> Result<(), Failure> {
        let (name, newest) = (&self.args.log, Consistency::linearizable());
        let (log, _) = self.client.describe_log(name, &newest).await?;
        let from = from.max(log.start_offset);
        // A record that fails again is appended past this end, so it is not sent round and round.
        let end = log.next_offset.min(from.saturating_add(self.args.limit.unwrap_or(u64::MAX)));
        self.interrupted.take_if(|intent| intent.offsets.start != from);
        let interrupted_end = self.interrupted.as_ref().map(|intent| intent.offsets.end);
        let end = end.max(interrupted_end.unwrap_or(0));
        if from >= end {
            return Ok(());
        }
        let read = self.client.read(name).uncompacted().from_offset(from).to_offset(end);
        let mut reader = read.incarnation(log.incarnation).consistency(newest).open().await?;
        let mut step: Option<Step> = None;
        while let Some(batch) = reader.next_batch().await? {
            for read in batch.detailed_records() {
                let (mut read, mut details) = read?;
                let to = self.queue(&log, &read).await;
                let ends = |step: &mut Step| {
                    to.as_ref() != Ok(&step.to)
                        || interrupted_end == Some(read.offset)
                        || step.batch.len_bytes() > STEP_BYTES
                        || read.record.size_bytes() > MAX_SMALL_RECORD_BYTES
                        || step.batch.record_count() == STEP_RECORDS
                };
                if let Some(step) = step.take_if(ends) {
                    self.send(step).await?;
                    progress.reached(read.offset - from, end - from);
                }
                let (to, from_offset) = (to?, read.offset);
                let step = step.get_or_insert_with(|| Step {
                    to,
                    from_offset,
                    batch: BatchBuilder::new(),
                    failed_at: BTreeSet::new(),
                });
                let [_, _, cursor_header, ..] = DeadLetter::HEADERS;
                step.failed_at.insert(header_text(&read, cursor_header).map(str::to_owned));
                details.remove_headers(&mut read.record, &DeadLetter::HEADERS);
                step.batch.push_detailed(read.record, &details)?;
            }
        }
        match step {
            Some(step) => self.send(step).await,
            None => Ok(()),
        }
    }

    /// The log that gets this record of the log `dead`.
    async fn queue(&mut self, dead: &LogInfo, read: &ReadRecord) -> Result<String, Failure> {
        let named = self.target(read)?;
        if self.args.to.is_some() {
            return Ok(named);
        }
        if let Some(queue) = self.queues.get(&named) {
            return Ok(queue.clone());
        }
        let queue = restored::queue(self.client, dead, &named).await?;
        self.queues.insert(named, queue.clone());
        Ok(queue)
    }

    fn target(&self, read: &ReadRecord) -> Result<String, Failure> {
        let [header, ..] = DeadLetter::HEADERS;
        let named = header_text(read, header);
        let named = named.filter(|name| name.bytes().all(|byte| byte.is_ascii_graphic()));
        match self.args.to.as_deref().or(named) {
            Some(to) if to == self.args.log => {
                Err(Failure::refused(format!("dead letters can't be sent to {to}, which has them")))
            }
            Some(to) => Ok(to.to_owned()),
            None => Err(Failure::refused(format!(
                "the record at offset {} does not name its log in the header {header}",
                read.offset
            ))
            .advise("name the log with --to LOG; add --limit 1 to send only this record there")),
        }
    }

    async fn send(&mut self, step: Step) -> Result<(), Failure> {
        let Step { to, from_offset, batch, failed_at } = step;
        let located =
            |failure: Failure| failure.at(format!("sending offset {from_offset} to {to}"));
        let destination = match self.destinations.entry(to.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(Destination::open(self.client, &to, self.args).await.map_err(located)?)
            }
        };
        let count = u64::from(batch.record_count());
        let offsets = from_offset..from_offset + count;
        if let Some(claim) = &self.claim {
            let client = self.client;
            let producer = (destination.producer, destination.next_sequence);
            let options = AppendOptions {
                producer: Some(producer),
                incarnation: destination.incarnation,
                ..Default::default()
            };
            let part = AppendPart { log: to.clone(), batch: batch.build()?, options };
            let is_same = |intent: &Intent| intent.offsets == offsets && intent.to == to;
            let repeated = match self.interrupted.take().filter(is_same) {
                Some(intent) => intent.repeat(client, part.clone(), claim).await,
                None => Ok(false),
            };
            if !repeated.map_err(|error| located(error.into()))? {
                let done = std::iter::once(offsets.clone()).collect();
                let ack = [Acknowledgement { done, ..claim.clone() }];
                let sent = match client.append_and_acknowledge(vec![part.clone()], &ack).await {
                    Err(error)
                        if error.kind() == ErrorKind::CrossGroup && self.args.to.is_none() =>
                    {
                        let intent = Intent { offsets, to: to.clone(), producer };
                        intent.carry_out(client, part, claim).await
                    }
                    sent => sent.map(drop),
                };
                sent.map_err(|error| located(error.into()))?;
                destination.next_sequence += 1;
            }
        }
        destination.sent_records += count;
        destination.failed_at.extend(failed_at);
        Ok(())
    }
}
