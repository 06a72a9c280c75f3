//! `POST …/claims` and `POST …/dead-letters`: a claim together with its records.
//!
//! The gateway keeps no state between requests. A worker that repeats its `attempt` gets the same claim from the
//! cluster, with the records that it has not acknowledged.

use std::{ops::Range, time::Duration};

use axum::response::Response;
use quorate_client::{
    Acknowledgement, ClaimNotes, ClaimOptions, Claimed, Client, Consistency, DeadLetter, ErrorKind,
    Handed, Missed, OnTrimmed, ProducerId, ReadBatch, TailEvent,
};
use quorate_kit::output::units;
use quorate_proto::v1 as wire;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};
use tokio::time::{self, Instant};

use super::{
    answers,
    body::{self, CursorTarget, Incarnation, Mode},
    call::Call,
    json,
    operations::{Input, Operation},
    problem::Problem,
    read::{DEFAULT_LIMIT, MAX_BYTES, MAX_WAIT},
};

pub const OPERATIONS: &[Operation] = &[
    Operation::new("POST", "/v1/logs/{name}/cursors/{cursor}/claims", |i| Box::pin(claim(i))),
    Operation::new("POST", "/v1/logs/{name}/cursors/{cursor}/dead-letters", |i| {
        Box::pin(move_dead_letter(i))
    }),
];

/// The longest pause between two claims of a request that waits. Other workers may give records back at any time.
const CLAIM_AGAIN: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Request {
    pub attempt: Option<String>,
    #[serde(default)]
    pub worker: String,
    pub lease_ms: Option<u64>,
    pub max_records: Option<u32>,
    #[serde(default)]
    pub wait_ms: u64,
    pub create: Option<Create>,
    pub dead_letter: Option<DeadLetters>,
    /// An ordered cursor also delivers the records that compaction has kept.
    #[serde(default)]
    pub compacted: bool,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Create {
    mode: Mode,
    start: CursorTarget,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeadLetters {
    log: String,
    attempts: u32,
    check: Option<bool>,
    /// Records are moved in steps, as the workers of a topic do.
    #[serde(default)]
    pub any_group: bool,
}

impl DeadLetters {
    /// Checks that the log can take dead letters, unless the request says not to.
    pub async fn check(&self, client: &Client, call: &Call) -> quorate_client::Result<()> {
        match (self.check, self.any_group) {
            (Some(false), _) => Ok(()),
            (_, true) => client.check_dead_letter_log_in_any_group(&call.log, &self.log).await,
            (_, false) => client.check_dead_letter_log(&call.log, &call.cursor, &self.log).await,
        }
    }
}

impl Request {
    /// Claims once, without reading the records.
    pub async fn send(
        &self,
        client: &Client,
        log: &str,
        cursor: &str,
        options: &ClaimOptions,
    ) -> quorate_client::Result<(Claimed, ClaimNotes)> {
        if self.compacted {
            return client.claim_compacted(log, cursor, options).await;
        }
        // A limit tells the cluster that the log and its dead letters must stay in one group.
        let in_group = self.dead_letter.as_ref().filter(|dead| !dead.any_group);
        let attempts = in_group.map_or(0, |dead| dead.attempts);
        client.claim_with_notes(log, cursor, options, attempts).await
    }

    pub fn options(&self) -> Result<ClaimOptions, Problem> {
        let attempts = self.dead_letter.as_ref().map(|dead| dead.attempts.into());
        let records = self.max_records.map(u64::from);
        for (name, value) in
            [("lease_ms", self.lease_ms), ("max_records", records), ("attempts", attempts)]
        {
            if value == Some(0) {
                return Err(Problem::invalid(format!("{name} must be at least 1")));
            }
        }
        if Duration::from_millis(self.wait_ms) > MAX_WAIT {
            return Err(Problem::invalid(format!(
                "wait_ms is over the limit of {}",
                MAX_WAIT.as_millis()
            )));
        }
        if self.compacted && self.dead_letter.as_ref().is_some_and(|dead| !dead.any_group) {
            return Err(Problem::invalid("with compacted, dead_letter needs any_group"));
        }
        let default = ClaimOptions::default();
        // An attempt has the form of a producer's id.
        let attempt = self.attempt.as_deref().map(str::parse::<ProducerId>).transpose();
        let attempt =
            attempt.map_err(|_| Problem::invalid("attempt must be 32 hexadecimal digits"))?;
        Ok(ClaimOptions {
            attempt: attempt.map_or(default.attempt, |id| id.0),
            worker: self.worker.clone(),
            lease: self.lease_ms.map_or(default.lease, Duration::from_millis),
            max_records: self.max_records.unwrap_or(1),
            create: self.create.map(|create| (create.mode.into(), create.start.0)),
        })
    }
}

/// The answer, apart from what the cluster has said about the claim.
#[derive(Default)]
pub struct Found {
    records: Vec<Box<RawValue>>,
    bytes: u64,
    dead_letters: Vec<DeadLetter>,
    /// Records of an ordered cursor that were trimmed after they were claimed.
    trimmed: Option<Missed>,
    /// The offset of the first record that was read.
    first_offset: Option<u64>,
}

/// Claims records and reads them, or waits for some.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn claim(
    Input { client, call, upload, stopping, .. }: Input<'_>,
) -> Result<Response, Problem> {
    let mut stopping = stopping.subscribe();
    let request: Request = body::read(upload, "a claim").await?;
    let (mut options, Call { log, cursor, .. }) = (request.options()?, call);
    let deadline = Instant::now() + Duration::from_millis(request.wait_ms);
    if let Some(dead) = &request.dead_letter {
        dead.check(client, call).await?;
    }
    let mut waited_at = None;
    loop {
        let (claimed, notes) = request.send(client, log, cursor, &options).await?;
        // A cursor that is deleted during the wait must not come back.
        options.create = None;
        let found = fetch(client, log, cursor, &request, &claimed).await?;
        if found.has_news() || Instant::now() >= deadline {
            return Ok(answer(&options, &claimed, notes, &found));
        }
        // The pause also keeps a claim without records within its lease.
        let pause = claimed.retry_after.unwrap_or(options.lease / 3);
        let until =
            deadline.min(Instant::now() + pause.clamp(Duration::from_millis(5), CLAIM_AGAIN));
        let next =
            found.trimmed.as_ref().map_or(claimed.next_offset, |trimmed| trimmed.offsets.end);
        let woken = async {
            // A record that did not help last time belongs to the worker that has this ordered cursor.
            if waited_at == Some(next) || record_at(client, log, next, &claimed).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            woken = time::timeout_at(until, woken) => waited_at = woken.ok().map(|()| next),
            // The sender lives as long as the gateway.
            _ = stopping.wait_for(|stopping| *stopping) => return Ok(answer(&options, &claimed, notes, &found)),
        }
    }
}

/// Returns when the log has a record at `offset`. If this fails, so does the next claim, or it finds the record.
async fn record_at(
    client: &Client,
    log: &str,
    offset: u64,
    after: &Claimed,
) -> quorate_client::Result<()> {
    let tail = client
        .single_logs()
        .tail(log)
        .uncompacted()
        .from_offset(offset)
        .on_trimmed(OnTrimmed::Skip);
    let mut tailer =
        tail.incarnation(after.incarnation).consistency(at_least(after)).open().await?;
    while !matches!(tailer.next().await?, TailEvent::Batch(_)) {}
    Ok(())
}

fn at_least(claimed: &Claimed) -> Consistency {
    Consistency::eventual().at_least(claimed.position.clone())
}

/// Reads a page of the claimed records, and moves those that have used up their attempts.
pub async fn fetch(
    client: &Client,
    log: &str,
    cursor: &str,
    request: &Request,
    claimed: &Claimed,
) -> Result<Found, Problem> {
    let mut found = Found::default();
    let Some(claim) = claimed.claim else { return Ok(found) };
    let ack = renewal(log, cursor, claim, claimed.incarnation);
    for handed in &claimed.handed {
        let is_last =
            |dead: &DeadLetters| handed.deliveries > 1 && handed.deliveries == dead.attempts;
        let page = match (handed.to_offset, request.dead_letter.as_ref().is_some_and(is_last)) {
            (Some(end), _) => end - handed.from_offset,
            // A record is alone in its last attempt, so that it can't fail because of another one.
            (None, true) => 1,
            (None, false) => request.max_records.map_or(DEFAULT_LIMIT, u64::from),
        };
        let (mut from, end) = (handed.from_offset, handed.to_offset.unwrap_or(u64::MAX));
        while from < end && found.bytes < MAX_BYTES {
            let read =
                client.single_logs().read(log).from_offset(from).max_records(page.min(end - from));
            let read = read.max_bytes(MAX_BYTES - found.bytes).incarnation(claimed.incarnation);
            let read = if request.compacted { read.compacted() } else { read.uncompacted() };
            match read.consistency(at_least(claimed)).open().await {
                Ok(mut reader) => {
                    while let Some(batch) = reader.next_batch().await? {
                        found.add(client, request, (&ack, handed), &batch).await?;
                    }
                    break;
                }
                Err(error) => {
                    let start = error.start_offset().filter(|_| error.kind() == ErrorKind::Trimmed);
                    let gone = from..start.filter(|start| *start > from).ok_or(error)?.min(end);
                    from = gone.end;
                    found.skip(client, (&ack, handed), gone).await?;
                }
            }
        }
    }
    Ok(found)
}

pub fn renewal(log: &str, cursor: &str, claim: u64, incarnation: u64) -> Acknowledgement {
    Acknowledgement {
        log: log.to_owned(),
        cursor: cursor.to_owned(),
        claim,
        incarnation: Some(incarnation),
        ..Acknowledgement::default()
    }
}

impl Found {
    pub fn has_news(&self) -> bool {
        !self.records.is_empty() || !self.dead_letters.is_empty()
    }

    async fn add(
        &mut self,
        client: &Client,
        request: &Request,
        (ack, handed): (&Acknowledgement, &Handed),
        batch: &ReadBatch,
    ) -> Result<(), Problem> {
        // An ordered cursor counts only for its first record, which may come after a compacted gap.
        let first = *self.first_offset.get_or_insert(batch.offsets().start);
        let may_skip = request.compacted && self.trimmed.is_none();
        let counted = if may_skip { first } else { handed.from_offset };
        let counts = |offset| handed.to_offset.is_some() || offset == counted;
        let deliveries = |offset| if counts(offset) { handed.deliveries } else { 1 };
        let dead =
            |offset| request.dead_letter.as_ref().filter(|dead| deliveries(offset) > dead.attempts);
        for offset in batch.offsets() {
            let Some(dead) = dead(offset) else { break };
            let letter = DeadLetter::unacknowledged(offset, &dead.log, deliveries(offset));
            match dead.any_group {
                true => client.move_dead_letter_in_steps(ack, batch, &letter).await?,
                false => client.move_dead_letter(ack, batch, &letter).await?,
            }
            self.dead_letters.push(letter);
        }
        Ok(json::each(batch, u64::MAX, |offset, record| {
            if dead(offset).is_none() {
                let fields = record.strip_suffix('}').expect("a record is an object");
                let record = format!("{fields},\"deliveries\":{}}}", deliveries(offset));
                self.bytes += record.len() as u64;
                self.records.push(RawValue::from_string(record).expect("it is JSON"));
            }
        })?)
    }

    /// For claimed records that were trimmed.
    async fn skip(
        &mut self,
        client: &Client,
        (ack, handed): (&Acknowledgement, &Handed),
        gone: Range<u64>,
    ) -> Result<(), Problem> {
        if handed.to_offset.is_some() {
            // The next claim reports them as missed.
            client.acknowledge(&Acknowledgement { back: vec![gone], ..ack.clone() }).await?;
        } else {
            let offsets = handed.from_offset..gone.end;
            self.trimmed = Some(Missed { records: offsets.end - offsets.start, offsets });
        }
        Ok(())
    }
}

fn dead_letter(letter: &DeadLetter) -> Value {
    json!({ "offset": letter.offset, "log": letter.log, "attempts": letter.attempts, "error": letter.error })
}

fn answer(options: &ClaimOptions, claimed: &Claimed, notes: ClaimNotes, found: &Found) -> Response {
    let mut answer = answers::json(&document(options, claimed, notes, found));
    answers::omissions(&mut answer, notes.partitions, notes.skips_compacted);
    answer
}

/// A claim with its records.
pub fn document<'a>(
    options: &ClaimOptions,
    claimed: &Claimed,
    notes: ClaimNotes,
    found: &'a Found,
) -> impl Serialize + use<'a> {
    #[derive(Serialize)]
    struct Answer<'a> {
        #[serde(flatten)]
        claim: Value,
        records: &'a [Box<RawValue>],
    }
    let handed = claimed.handed.iter().map(|span| {
        json!({ "from_offset": span.from_offset, "to_offset": span.to_offset, "deliveries": span.deliveries })
    });
    let missed = claimed.missed.iter().chain(&found.trimmed).cloned().reduce(Missed::and);
    let mode = |first: &Handed| if first.to_offset.is_some() { "shared" } else { "ordered" };
    let mut claim = json!({
        "claim": claimed.claim,
        "attempt": units::hex(&options.attempt),
        "mode": claimed.handed.first().map(mode),
        "incarnation": claimed.incarnation.to_string(),
        "handed": handed.collect::<Value>(),
        "holder": claimed.holder,
        "retry_after_ms": claimed.retry_after.map(|time| time.as_millis() as u64),
        "next_offset": claimed.next_offset,
        "full": notes.is_full,
        "takes_untried": true,
        "missed": missed.map(|Missed { offsets, records }| {
            json!({ "from_offset": offsets.start, "to_offset": offsets.end, "records": records })
        }),
        "dead_letters": found.dead_letters.iter().map(dead_letter).collect::<Value>(),
    });
    match json::shown(&claimed.state) {
        (Some(""), _) => {}
        (Some(text), _) => claim["state"] = text.into(),
        (None, base64) => claim["state_base64"] = base64.into(),
    }
    Answer { claim, records: &found.records }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Move {
    claim: u64,
    incarnation: Option<Incarnation>,
    offset: u64,
    log: String,
    attempts: u32,
    #[serde(default)]
    error: String,
    #[serde(default)]
    any_group: bool,
}

/// Moves a claimed record to a dead-letter log.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn move_dead_letter(
    Input { client, call, upload, .. }: Input<'_>,
) -> Result<Response, Problem> {
    let Move { claim, incarnation, offset, log, attempts, error, any_group } =
        body::read(upload, "a dead letter").await?;
    if log == call.log {
        return Err(Problem::invalid("a record can't be moved to the log that it comes from"));
    }
    let read = client.single_logs().read(&call.log).from_offset(offset).max_records(1).compacted();
    let read =
        incarnation.into_iter().fold(read, |read, incarnation| read.incarnation(incarnation.0));
    let mut reader = read.consistency(Consistency::linearizable()).open().await?;
    let batch = reader.next_batch().await?.filter(|batch| batch.offsets().contains(&offset));
    let batch = batch.ok_or_else(|| match offset < reader.header().next_offset {
        true => Problem::of(wire::ErrorKind::Trimmed, format!("record {offset} was compacted")),
        false => Problem::invalid(format!("there is no record at offset {offset} yet")),
    })?;
    let letter = DeadLetter { offset, log, attempts, error };
    let claim = renewal(&call.log, &call.cursor, claim, reader.header().incarnation);
    match any_group {
        true => client.move_dead_letter_in_steps(&claim, &batch, &letter).await?,
        false => client.move_dead_letter(&claim, &batch, &letter).await?,
    }
    Ok(answers::json(&dead_letter(&letter)))
}
