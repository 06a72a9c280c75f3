//! `GET /v1/logs/NAME/tail`: server-sent events (<https://html.spec.whatwg.org>, section 9.2).
//!
//! The id of an event says where to continue after it. When the connection breaks, a browser sends the
//! last id back, so it gets every record once. An id also names the log's incarnation: a log that was
//! deleted and created again is not continued.

use std::{str::FromStr, time::Duration};

use axum::{
    body::{Body, Bytes},
    http::{HeaderValue, header},
    response::Response,
};
use quorate_client::{
    Bookmark, Client, Consistency, Position, ReadHeader, Tail, TailEvent, Tailer,
};
use quorate_kit::output::json_text;
use serde_json::json;
use tokio::sync::watch;

use super::{
    call::{Call, newest, number},
    json,
    names::{INCARNATION, LAST_EVENT_ID, POSITION},
    operations::{Input, Operation},
    problem::Problem,
    read::{self, Start},
};

pub const OPERATIONS: &[Operation] =
    &[Operation::new("GET", "/v1/logs/{name}/tail", |i| Box::pin(tail(i)))
        .per_partition(&[
            "partition",
            "from",
            "last",
            "since",
            "on_trimmed",
            "compacted",
            "max_staleness",
            "bookmark",
        ])
        .headers(&[LAST_EVENT_ID, POSITION, INCARNATION])];

/// A quiet log sends a state this often. Proxies close connections that are silent for a minute.
pub const STATE_EVERY: Duration = Duration::from_secs(5);

/// Where to continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventId {
    pub next_offset: u64,
    pub incarnation: u64,
}

impl From<Bookmark> for EventId {
    fn from(Bookmark { incarnation, next_offset }: Bookmark) -> Self {
        Self { next_offset, incarnation }
    }
}

impl From<EventId> for Bookmark {
    fn from(EventId { next_offset, incarnation }: EventId) -> Self {
        Self { incarnation, next_offset }
    }
}

impl std::fmt::Display for EventId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}@{}", self.next_offset, self.incarnation)
    }
}

impl FromStr for EventId {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (next_offset, incarnation) =
            text.split_once('@').ok_or("it is not the id of an event of a tail")?;
        Ok(Self { next_offset: number(next_offset)?, incarnation: number(incarnation)? })
    }
}

/// Sends each record as an event, until the caller goes or `stopping` becomes true.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn tail(Input { client, call, stopping, .. }: Input<'_>) -> Result<Response, Problem> {
    let stopping = stopping.subscribe();
    let resumed = call.header(LAST_EVENT_ID, EventId::from_str)?;
    let tailer = match open(client, call, resumed).await {
        Ok(tailer) => tailer,
        Err(problem) => return refusal(problem, resumed.is_some()),
    };
    let stream = futures::stream::unfold(Some((tailer, stopping)), step);
    Ok(events(Body::from_stream(stream)))
}

/// The answer if a stream can't be opened.
///
/// # Errors
/// `problem`, unless a browser should try again.
pub fn refusal(problem: Problem, resumed: bool) -> Result<Response, Problem> {
    // A browser stops retrying after any status but 200. After the end of a stream, it tries again.
    match resumed && problem.is_retryable() {
        true => Ok(events(Body::from(event("problem", None, &problem.text())))),
        false => Err(problem),
    }
}

async fn open(client: &Client, call: &Call, resumed: Option<EventId>) -> Result<Tailer, Problem> {
    let tail = read::tailing(client, call)?;
    let (mut start, on_trimmed) = (read::start(call)?, read::on_trimmed(call)?);
    let mut incarnation = call.incarnation()?;
    let mut consistency = call.consistency(Consistency::of_log())?;
    if let Some(id) = resumed {
        (start, incarnation) = (Some(Start::From(id.next_offset)), Some(id.incarnation));
    } else if let Some(Start::Since(ms)) = start {
        // Event ids need an offset before the first record.
        let newest = call.consistency(Consistency::linearizable())?;
        let read = read::reading(client, call)?.from_timestamp_ms(ms).max_records(1);
        let mut reader = read.consistency(newest).open().await?;
        let first = reader.next_batch().await?.map(|batch| batch.offsets().start);
        let header = reader.header();
        start = Some(Start::From(first.unwrap_or(header.next_offset)));
        incarnation = incarnation.or(Some(header.incarnation));
        consistency = consistency.at_least(reader.position());
    } else if start.is_none() {
        // New records are those after the end of the log, which a replica may not have heard of yet.
        let newest = call.consistency(Consistency::linearizable())?;
        let (log, header) = client.describe_log(&call.log, &newest).await?;
        start = Some(Start::From(log.next_offset));
        incarnation = incarnation.or(Some(log.incarnation));
        consistency = consistency.at_least(Position::from_bytes(header.position));
    }
    let wanted = |consistency: Consistency| -> Tail {
        // The caller decides how long to wait.
        let tail = tail.clone().header_interval(STATE_EVERY).resume_timeout(None);
        let tail = tail.consistency(consistency).on_trimmed(on_trimmed);
        let tail = match start {
            Some(Start::From(offset)) => tail.from_offset(offset),
            Some(Start::Last(count)) => tail.last(count),
            Some(Start::Since(_)) | None => unreachable!("these were turned into offsets"),
        };
        incarnation.into_iter().fold(tail, Tail::incarnation)
    };
    let error = match wanted(consistency.clone()).open().await {
        Ok(tailer) => return Ok(tailer),
        Err(error) => error,
    };
    let Some(newest) = newest(&consistency, call.bookmark()?, &error) else {
        return Err(error.into());
    };
    // Only the beginning has to be that new. The tail keeps its own level.
    let (_, header) = client.describe_log(&call.log, &newest).await?;
    let position = Position::from_bytes(header.position);
    Ok(wanted(consistency.at_least(position)).open().await?)
}

/// An answer whose body is events.
pub fn events(body: Body) -> Response {
    let mut answer = Response::new(body);
    let headers = answer.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    // nginx would otherwise collect events before it passes them on.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    answer
}

/// One event. `data` is one line.
pub fn event(name: &str, id: Option<EventId>, data: &str) -> String {
    // Records have the default name, so that a browser's `onmessage` gets them.
    let name = if name.is_empty() { String::new() } else { format!("event: {name}\n") };
    let id = id.map(|id| format!("id: {id}\n")).unwrap_or_default();
    format!("{name}{id}data: {data}\n\n")
}

/// The event for a header.
pub fn state(tailer: &Tailer, header: ReadHeader) -> String {
    // Also before the first record, so that a browser that loses the connection by then starts
    // again at the same offset. Records that the header counts may not have been sent yet.
    let next_offset = tailer.next_offset().unwrap_or(header.next_offset);
    let id = EventId { next_offset, incarnation: header.incarnation };
    let age = tailer.age().and_then(|age| u64::try_from(age.as_millis()).ok());
    let state = json!({
        "next_offset": next_offset,
        "end_offset": header.next_offset,
        "age_ms": age,
        "bookmark": tailer.bookmark().to_string(),
        "position": Position::from_bytes(header.position).to_string(),
    });
    event("state", Some(id), &json_text(&state, false))
}

type Going = (Tailer, watch::Receiver<bool>);

/// The next part of the stream; `None` at its end.
async fn step(
    going: Option<Going>,
) -> Option<(Result<Bytes, std::convert::Infallible>, Option<Going>)> {
    let (mut tailer, mut stopping) = going?;
    let incarnation = tailer.header().incarnation;
    let happened = tokio::select! {
        happened = tailer.next() => happened,
        // The sender lives as long as the gateway.
        _ = stopping.wait_for(|stopping| *stopping) => return None,
    };
    let written = match happened {
        Ok(TailEvent::Batch(batch)) => {
            let mut text = String::new();
            let written = json::each(&batch, u64::MAX, |offset, record| {
                let id = EventId { next_offset: offset + 1, incarnation };
                text += &event("", Some(id), record);
            });
            written.map(|()| text)
        }
        Ok(TailEvent::Header(header)) => Ok(state(&tailer, header)),
        Ok(TailEvent::Gap(gap)) => {
            let id = EventId { next_offset: gap.end, incarnation };
            let gap = json!({ "from_offset": gap.start, "to_offset": gap.end });
            Ok(event("gap", Some(id), &json_text(&gap, false)))
        }
        Ok(_) => Ok(String::new()),
        Err(error) => Err(error),
    };
    Some(match written {
        Ok(text) => (Ok(text.into()), Some((tailer, stopping))),
        // If the same request fails again, its status says so.
        Err(error) => (Ok(event("problem", None, &Problem::from(error).text()).into()), None),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_come_back() {
        let id = EventId { next_offset: 57, incarnation: 65_536 };
        assert_eq!(id.to_string(), "57@65536");
        assert_eq!("57@65536".parse(), Ok(id));
        for other in ["", "57", "@", "57@", "x@1", "57@65536@1"] {
            assert!(other.parse::<EventId>().is_err(), "{other}");
        }
    }
}
