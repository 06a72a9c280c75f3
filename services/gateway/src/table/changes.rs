//! `GET /v1/logs/NAME/changes`: server-sent events with all rows, and then with each change.
//!
//! The stream is a scan between the events `reset` and `synced`, and then a tail. If the tail's next records
//! were trimmed, another scan follows. Finding the differences is left to the caller, because the gateway
//! would have to remember every key for every stream.
//!
//! A `state` follows the last row of a write, and never comes between two rows of one. So a caller
//! that applies rows at each `state` shows only whole writes.

use std::{convert::Infallible, fmt, str::FromStr, time::Duration};

use axum::{
    body::{Body, Bytes},
    response::Response,
};
use futures::{StreamExt as _, stream};
use quorate_client::{
    Bookmark, Client, Consistency, Error, ErrorKind, ReadHeader, TailEvent, Tailer,
    table::{KeyFilter, Row, Scanner, Table},
};
use quorate_kit::{
    output::{json_text, units},
    views,
};
use serde_json::json;

use crate::{
    json,
    names::{INCARNATION, LAST_EVENT_ID, POSITION},
    operations::{Input, Operation},
    problem::Problem,
    tail::{self, EventId, STATE_EVERY, event, events},
};

pub const OPERATIONS: &[Operation] =
    &[Operation::new("GET", "/v1/logs/{name}/changes", |i| Box::pin(changes(i)))
        .per_partition(&["partition", "prefix", "state_interval", "max_staleness", "bookmark"])
        .headers(&[LAST_EVENT_ID, POSITION, INCARNATION])];

const MIN_STATE_INTERVAL: Duration = Duration::from_millis(100);

/// Where to continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place {
    id: EventId,
    /// The scan of this state is not complete, so another one has to follow.
    scanning: bool,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.scanning { "scan:" } else { "" }, self.id)
    }
}

impl FromStr for Place {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let rest = text.strip_prefix("scan:");
        Ok(Self { id: rest.unwrap_or(text).parse()?, scanning: rest.is_some() })
    }
}

/// What the request asks for.
struct Wanted {
    client: Client,
    table: Table,
    prefix: Bytes,
    consistency: Consistency,
    state_interval: Duration,
}

enum Phase {
    /// Open a scan that includes this bookmark.
    Scan(Option<Bookmark>),
    Scanning(Box<Scanner>),
    /// Open a tail from here.
    Tail(Bookmark),
    /// The tail, and the offset at which it was opened.
    Tailing(Box<Tailer>, u64),
}

fn state_interval(text: &str) -> Result<Duration, String> {
    let (interval, allowed) = (units::parse_duration(text)?, MIN_STATE_INTERVAL..=STATE_EVERY);
    let why = || format!("it must be from {MIN_STATE_INTERVAL:?} to {STATE_EVERY:?}");
    allowed.contains(&interval).then_some(interval).ok_or_else(why)
}

/// Sends events until the caller goes or `stopping` becomes true.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn changes(Input { client, call, stopping, .. }: Input<'_>) -> Result<Response, Problem> {
    let mut stopping = stopping.subscribe();
    let wanted = Wanted {
        client: client.clone(),
        table: super::named(client, call)?,
        prefix: call.bytes("prefix")?.unwrap_or_default(),
        consistency: call.consistency(Consistency::of_log())?,
        state_interval: call.query("state_interval", state_interval)?.unwrap_or(STATE_EVERY),
    };
    let resumed = call.header(LAST_EVENT_ID, Place::from_str)?;
    let phase = match resumed {
        None => Phase::Scan(call.bookmark()?),
        Some(Place { id, scanning: true }) => Phase::Scan(Some(id.into())),
        Some(Place { id, scanning: false }) => Phase::Tail(id.into()),
    };
    let (first, phase) = match wanted.step(phase).await {
        Ok(opened) => opened,
        Err(error) => return tail::refusal(error.into(), resumed.is_some()),
    };
    let rest = stream::unfold(Some((wanted, phase)), |going| async move {
        let (wanted, phase) = going?;
        Some(match wanted.step(phase).await {
            Ok((text, phase)) => (text, Some((wanted, phase))),
            Err(error) => (event("problem", None, &Problem::from(error).text()), None),
        })
    });
    // The sender lives as long as the gateway.
    let stopped = async move { stopping.wait_for(|stopping| *stopping).await.is_ok() };
    let all = stream::iter([first]).chain(rest).take_until(stopped);
    Ok(events(Body::from_stream(all.map(Ok::<String, Infallible>))))
}

impl Wanted {
    /// The next events, perhaps none, and what follows them.
    async fn step(&self, phase: Phase) -> Result<(String, Phase), Error> {
        let scan_again = |error: Error, from: Bookmark| match error.kind() {
            ErrorKind::Trimmed => Ok((String::new(), Phase::Scan(Some(from)))),
            _ => Err(error),
        };
        match phase {
            Phase::Scan(at_least) => {
                let scanner = self.scan(at_least).await?;
                let place = Place { id: scanner.bookmark().into(), scanning: true };
                let text = format!("event: reset\nid: {place}\ndata: {{}}\n\n");
                Ok((text, Phase::Scanning(Box::new(scanner))))
            }
            Phase::Scanning(mut scanner) => Ok(match scanner.next_rows().await? {
                Some(rows) => (row_events(&rows, None), Phase::Scanning(scanner)),
                None => {
                    let at = scanner.bookmark();
                    (synced(at, self.lowest_level(at).await?), Phase::Tail(at))
                }
            }),
            Phase::Tail(from) => match self.tail(from).await {
                Ok(tailer) => {
                    Ok((String::new(), Phase::Tailing(Box::new(tailer), from.next_offset)))
                }
                Err(error) => scan_again(error, from),
            },
            Phase::Tailing(mut tailer, start) => {
                let text = match tailer.next().await {
                    Ok(TailEvent::Rows(rows)) => {
                        let next_offset = tailer.bookmark().next_offset;
                        let header = ReadHeader { next_offset, ..tailer.header().clone() };
                        row_events(&rows, Some(header.incarnation)) + &tail::state(&tailer, header)
                    }
                    // The caller may have resumed within a write, whose other rows come next.
                    Ok(TailEvent::Header(header))
                        if tailer.next_offset() == Some(start) && header.next_offset > start =>
                    {
                        String::new()
                    }
                    Ok(TailEvent::Header(header)) => tail::state(&tailer, header),
                    Ok(_) => String::new(),
                    Err(error) => return scan_again(error, tailer.bookmark()),
                };
                Ok((text, Phase::Tailing(tailer, start)))
            }
        }
    }

    async fn scan(&self, at_least: Option<Bookmark>) -> Result<Scanner, Error> {
        let consistency =
            at_least.into_iter().fold(self.consistency.clone(), Consistency::bookmark);
        let open = |consistency| {
            self.table.scan().prefix(self.prefix.clone()).consistency(consistency).open()
        };
        super::read(consistency, at_least, open).await
    }

    /// The lowest level that the operator allows, which also binds the caller's cache.
    async fn lowest_level(&self, at: Bookmark) -> Result<Option<String>, Error> {
        let eventual = Consistency::eventual().bookmark(at);
        let (_, header) = self.client.describe_log(self.table.name(), &eventual).await?;
        Ok(header.given.as_ref().map(views::log::level))
    }

    async fn tail(&self, from: Bookmark) -> Result<Tailer, Error> {
        let tail =
            self.client.tail(self.table.name()).filter(KeyFilter::prefix(self.prefix.clone()));
        // The caller decides how long to wait.
        let tail = tail.header_interval(self.state_interval).resume_timeout(None);
        let tail = tail.from_offset(from.next_offset).incarnation(from.incarnation);
        tail.consistency(self.consistency.clone().bookmark(from)).open().await
    }
}

/// Only the rows of a tail, which come with their `incarnation`, are places to continue.
fn row_events(rows: &[Row], incarnation: Option<u64>) -> String {
    let one = |row: &Row| {
        let id =
            incarnation.map(|incarnation| EventId { next_offset: row.offset + 1, incarnation });
        event("", id, &json::row(row))
    };
    rows.iter().map(one).collect()
}

pub(super) fn synced(at: Bookmark, lowest_level: Option<String>) -> String {
    let mut data = json!({ "next_offset": at.next_offset, "bookmark": at.to_string() });
    if let Some(level) = lowest_level {
        data["lowest_level"] = level.into();
    }
    event("synced", Some(at.into()), &json_text(&data, false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_come_back() {
        for (text, scanning) in [("57@65536", false), ("scan:57@65536", true)] {
            let place = Place { id: EventId { next_offset: 57, incarnation: 65_536 }, scanning };
            assert_eq!((place.to_string().as_str(), text.parse()), (text, Ok(place)));
        }
        assert!("scan:".parse::<Place>().is_err());
    }
}
