//! `GET /v1/logs/NAME/records`.

use std::time::Duration;

use axum::response::Response;
use quorate_client::{
    Client, Consistency, ErrorKind, OnTrimmed, Position, Read, ReadHeader, TailEvent,
};
use quorate_kit::output::{moment, units};
use quorate_units::moment::PLAUSIBLE_FROM_MS;
use tokio::time::{Instant, timeout_at};

use super::{
    answers,
    call::{Call, newest, number, positive},
    json,
    names::{INCARNATION, POSITION},
    operations::{Input, Operation},
    problem::Problem,
};

pub const OPERATIONS: &[Operation] =
    &[Operation::new("GET", "/v1/logs/{name}/records", |i| Box::pin(read(i)))
        .per_partition(&[
            "partition",
            "from",
            "last",
            "since",
            "on_trimmed",
            "compacted",
            "limit",
            "wait",
            "max_staleness",
            "bookmark",
        ])
        .headers(&[POSITION, INCARNATION])];

/// Records of an answer, unless the caller wants fewer or more.
pub const DEFAULT_LIMIT: u64 = 1000;

/// An answer ends with the batch that takes it over this size, whatever the limit.
pub const MAX_BYTES: u64 = 4 << 20;

/// The longest time to wait for a record.
pub const MAX_WAIT: Duration = Duration::from_secs(300);

/// An answer in the making.
struct Page {
    records: Vec<u8>,
    left: u64,
    next_offset: u64,
    header: ReadHeader,
    age_ms: Option<u64>,
}

/// Sends the records that there are, or waits for the next one.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn read(Input { client, call, stopping, .. }: Input<'_>) -> Result<Response, Problem> {
    let mut stopping = stopping.subscribe();
    let limit = call.query("limit", positive)?.unwrap_or(DEFAULT_LIMIT);
    let wait = call.query("wait", units::parse_duration_or_zero)?.unwrap_or_default();
    if wait > MAX_WAIT {
        let message = format!("the parameter wait is longer than {} s", MAX_WAIT.as_secs());
        return Err(Problem::invalid(message));
    }
    let deadline = Instant::now() + wait;
    let is_compacted = call.compacted()?;
    let mut page = first(client, call, limit).await?;
    if page.left == limit && !wait.is_zero() {
        tokio::select! {
            waited = wait_for_more(client, call, &mut page, deadline) => waited?,
            // The sender lives as long as the gateway.
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    }
    page.records.push(b']');
    page.records.push(b'\n');
    let is_compacted = is_compacted.unwrap_or(page.header.compacts);
    if let Some(rows_from) = page.header.rows_from.filter(|_| is_compacted) {
        page.header.start_offset = page.header.start_offset.min(rows_from);
    }
    let mut answer = answers::json_bytes(page.records);
    answers::state(&mut answer, &page.header, page.age_ms);
    answers::next_offset(&mut answer, page.next_offset);
    Ok(answer)
}

/// Where a request wants to start.
#[derive(Clone, Copy)]
pub enum Start {
    /// At this offset.
    From(u64),
    /// With this many of the last records.
    Last(u64),
    /// At the first record of this Unix time in milliseconds, or later.
    Since(u64),
}

/// # Errors
/// The request names more than one start.
pub fn start(call: &Call) -> Result<Option<Start>, Problem> {
    let (from, last) = (call.query("from", number)?, call.query("last", number)?);
    only_start([
        from.map(Start::From),
        last.map(Start::Last),
        call.query("since", since)?.map(Start::Since),
    ])
}

/// The one that is given of the parameters `from`, `last` and `since`.
///
/// # Errors
/// Several are.
pub fn only_start<T>(all: [Option<T>; 3]) -> Result<Option<T>, Problem> {
    let mut given = all.into_iter().flatten();
    match (given.next(), given.next()) {
        (start, None) => Ok(start),
        _ => Err(Problem::invalid("the parameters from, last and since can't be combined")),
    }
}

/// The [`time`] at which a read starts.
pub fn since(text: &str) -> Result<u64, String> {
    time(text, Some(moment::Start::Read))
}

/// Unix milliseconds, a time with its zone, or an age. The gateway's own zone means nothing to a caller.
/// `start` is what starts at the time, if anything.
pub fn time(text: &str, start: Option<moment::Start>) -> Result<u64, String> {
    match number(text) {
        Ok(1..PLAUSIBLE_FROM_MS) if start.is_some() => Err(format!(
            "as Unix milliseconds it is before 1973; write @{text} for Unix seconds, or an age such as 10m"
        )),
        // A program has computed it, as from a record's timestamp, which this clock may not have reached.
        Ok(ms) => Ok(ms),
        Err(_) => {
            // An unescaped + of an offset arrives as a space.
            let with_plus = text.rsplit_once(' ').map(|(time, offset)| format!("{time}+{offset}"));
            let is_time = |text: &str| moment::parse_with_zone(text, None).is_ok();
            let repaired = with_plus.filter(|repaired| !is_time(text) && is_time(repaired));
            Ok(moment::parse_with_zone(repaired.as_deref().unwrap_or(text), start)?.ms)
        }
    }
}

/// What to do about records that were trimmed before they could be sent.
///
/// # Errors
/// The parameter has an unknown value.
pub fn on_trimmed(call: &Call) -> Result<OnTrimmed, Problem> {
    let parse = |text: &str| match text {
        "fail" => Ok(OnTrimmed::Fail),
        "skip" => Ok(OnTrimmed::Skip),
        _ => Err("it must be fail or skip"),
    };
    Ok(call.query("on_trimmed", parse)?.unwrap_or(OnTrimmed::Fail))
}

/// A read of the request's log.
///
/// # Errors
/// The parameter `compacted` has an unknown value.
pub fn reading(client: &Client, call: &Call) -> Result<Read, Problem> {
    let read = client.read(&call.log);
    Ok(match call.compacted()? {
        Some(true) => read.compacted(),
        Some(false) => read.uncompacted(),
        None => read,
    })
}

/// A tail of the request's log.
///
/// # Errors
/// The same as [`reading`].
pub fn tailing(client: &Client, call: &Call) -> Result<quorate_client::Tail, Problem> {
    let tail = client.tail(&call.log);
    Ok(match call.compacted()? {
        Some(true) => tail.compacted(),
        Some(false) => tail.uncompacted(),
        None => tail,
    })
}

async fn first(client: &Client, call: &Call, limit: u64) -> Result<Page, Problem> {
    let (mut start, skips) = (start(call)?, on_trimmed(call)? == OnTrimmed::Skip);
    let (incarnation, bookmark) = (call.incarnation()?, call.bookmark()?);
    let mut consistency = call.consistency(Consistency::of_log())?;
    let mut reader = loop {
        let read = reading(client, call)?.consistency(consistency.clone());
        let read = read.max_records(limit).max_bytes(MAX_BYTES);
        let read = match start {
            Some(Start::From(offset)) => read.from_offset(offset),
            Some(Start::Last(count)) => read.last(count),
            Some(Start::Since(ms)) => read.from_timestamp_ms(ms),
            None => read,
        };
        match incarnation.into_iter().fold(read, Read::incarnation).open().await {
            Ok(reader) => break reader,
            // Another replica may have trimmed less, so the offset is named.
            Err(error) if skips && error.kind() == ErrorKind::Trimmed => {
                start = Some(Start::From(error.start_offset().ok_or(error)?));
            }
            Err(error) => consistency = newest(&consistency, bookmark, &error).ok_or(error)?,
        }
    };
    let header = reader.header().clone();
    let mut page = Page {
        records: vec![b'['],
        left: limit,
        next_offset: header.next_offset,
        age_ms: header.age_ms,
        header,
    };
    loop {
        match reader.next_batch().await {
            Ok(Some(batch)) => page.add(&batch)?,
            Ok(None) => return Ok(page),
            // The page ends at a gap in the archive. The request for the next one reports or skips it.
            Err(error) if error.kind() == ErrorKind::Trimmed && page.left < limit => {
                return Ok(page);
            }
            Err(error) => return Err(error.into()),
        }
    }
}

impl Page {
    fn add(&mut self, batch: &quorate_client::ReadBatch) -> Result<(), Problem> {
        let Self { records, left, next_offset, .. } = self;
        Ok(json::each(batch, *left, |offset, text| {
            if records.len() > 1 {
                records.extend_from_slice(b",\n");
            }
            records.extend_from_slice(text.as_bytes());
            *left -= 1;
            *next_offset = offset + 1;
        })?)
    }
}

/// Adds the first records that arrive before the deadline.
async fn wait_for_more(
    client: &Client,
    call: &Call,
    page: &mut Page,
    deadline: Instant,
) -> Result<(), Problem> {
    let position = Position::from_bytes(page.header.position.clone());
    let tail = tailing(client, call)?.from_offset(page.next_offset);
    let tail = tail.incarnation(page.header.incarnation).on_trimmed(on_trimmed(call)?);
    let tail = tail.consistency(Consistency::eventual().at_least(position));
    let waited = timeout_at(deadline, async {
        let mut tailer = tail.open().await?;
        loop {
            if let TailEvent::Batch(batch) = tailer.next().await? {
                return Ok::<_, Problem>((batch, tailer));
            }
        }
    });
    let Ok(waited) = waited.await else { return Ok(()) };
    let (batch, tailer) = waited?;
    page.add(&batch)?;
    page.header = tailer.header().clone();
    // The header may be older than the records.
    page.header.next_offset = page.header.next_offset.max(batch.offsets().end);
    page.age_ms = tailer.age().and_then(|age| age.as_millis().try_into().ok());
    Ok(())
}
