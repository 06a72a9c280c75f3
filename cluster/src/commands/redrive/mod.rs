//! `quorate redrive`: sends dead letters back. Each append also advances a cursor of the dead-letter log, so no
//! record is sent twice.

mod restored;

use std::collections::BTreeMap;

use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, BatchBuilder, ClaimOptions, Client, Consistency,
    CursorMode, CursorPlace, DeadLetter, Error, ErrorKind, LogInfo, ProducerId, ReadRecord,
};
use quorate_kit::{
    exit::{Failure, interrupt},
    options::Global,
    output::{Output, progress::Progress, units},
    sdk, views,
};
use serde_json::json;

use super::consume::worker_name;
use crate::args::RedriveArgs;

const CURSOR: &str = "redrive";

/// Consecutive dead letters are sent together up to this size. With the largest record, that still fits a batch.
const STEP_BYTES: usize = 256 << 10;
const STEP_RECORDS: u32 = 1000;

/// Consecutive dead letters for one log.
struct Step {
    to: String,
    from_offset: u64,
    batch: BatchBuilder,
}

struct Redrive<'a> {
    args: &'a RedriveArgs,
    client: &'a Client,
    /// `None` in a dry run.
    claim: Option<Acknowledgement>,
    /// For each log: the producer, its next sequence, and how many records were sent.
    sent: BTreeMap<String, (ProducerId, u64, u64)>,
    /// For each log that a header has named, the log that gets its records.
    queues: BTreeMap<String, String>,
}

/// Sends the dead letters that the log has now, and that were not sent before.
///
/// # Errors
/// The cluster refuses it, or a record does not name its log.
pub async fn run(args: &RedriveArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let (from, claim) = begin(&client, args).await?;
    let mut redrive =
        Redrive { args, client: &client, claim, sent: BTreeMap::new(), queues: BTreeMap::new() };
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
    let sent: BTreeMap<_, _> =
        redrive.sent.iter().map(|(log, (.., records))| (log, *records)).collect();
    if ended.is_ok() || !sent.is_empty() {
        output.answer(&json!({ "sent": sent, "dry_run": args.dry_run }), || {
            let verb = if args.dry_run { "would send" } else { "sent" };
            let line = |(log, n): (_, &u64)| format!("{verb} {} to {log}\n", units::grouped(*n));
            match sent.is_empty() {
                true => format!("{} has no dead letters that were not sent back\n", args.log),
                false => sent.iter().map(line).collect(),
            }
        })?;
    }
    ended?;
    Ok(released?)
}

/// The first offset to send, and the claim on the cursor.
async fn begin(
    client: &Client,
    args: &RedriveArgs,
) -> Result<(u64, Option<Acknowledgement>), Failure> {
    if args.dry_run {
        let cursor = views::cursor::find(client, &args.log, CURSOR).await?;
        return Ok((cursor.map_or(0, |cursor| cursor.offset), None));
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
    Ok((claimed.next_offset, Some(claim)))
}

impl Redrive<'_> {
    async fn send_all(&mut self, from: u64, progress: &Progress) -> Result<(), Failure> {
        let (name, newest) = (&self.args.log, Consistency::linearizable());
        let (log, _) = self.client.describe_log(name, &newest).await?;
        let from = from.max(log.start_offset);
        // A record that fails again is appended past this end, so it is not sent round and round.
        let end = log.next_offset.min(from.saturating_add(self.args.limit.unwrap_or(u64::MAX)));
        if from >= end {
            return Ok(());
        }
        let read = self.client.read(name).from_offset(from).to_offset(end);
        let mut reader = read.incarnation(log.incarnation).consistency(newest).open().await?;
        let mut step: Option<Step> = None;
        while let Some(batch) = reader.next_batch().await? {
            for read in batch.detailed_records() {
                let (mut read, mut details) = read?;
                let to = self.queue(&log, &read).await;
                let ends = |step: &mut Step| {
                    to.as_ref() != Ok(&step.to)
                        || step.batch.len_bytes() > STEP_BYTES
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
                });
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
        let named = read.record.headers.iter().find(|(name, _)| name == header);
        let named = named.and_then(|(_, value)| std::str::from_utf8(value).ok());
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

    /// For a topic's partition in another group. An interruption repeats records, and loses none.
    async fn send_in_steps(&self, part: AppendPart, done: &Acknowledgement) -> Result<(), Error> {
        self.client.acknowledge(&Acknowledgement { done: Vec::new(), ..done.clone() }).await?;
        self.client.append_with(&part.log, part.batch, &part.options).await?;
        self.client.acknowledge(done).await.map(drop)
    }

    async fn send(&mut self, Step { to, from_offset, batch }: Step) -> Result<(), Failure> {
        let count = u64::from(batch.record_count());
        let known = self.sent.get(&to).copied();
        let (producer, sequence, records) = known.unwrap_or_else(|| (ProducerId::random(), 0, 0));
        if let Some(claim) = &self.claim {
            let options =
                AppendOptions { producer: Some((producer, sequence)), ..Default::default() };
            let part = AppendPart { log: to.clone(), batch: batch.build()?, options };
            let done = std::iter::once(from_offset..from_offset + count).collect();
            let ack = [Acknowledgement { done, ..claim.clone() }];
            let sent = match self.client.append_and_acknowledge(vec![part.clone()], &ack).await {
                Err(error) if error.kind() == ErrorKind::CrossGroup && self.args.to.is_none() => {
                    self.send_in_steps(part, &ack[0]).await
                }
                sent => sent.map(drop),
            };
            sent.map_err(|error| {
                Failure::from(error).at(format!("sending offset {from_offset} to {to}"))
            })?;
        }
        self.sent.insert(to, (producer, sequence + 1, records + count));
        Ok(())
    }
}
