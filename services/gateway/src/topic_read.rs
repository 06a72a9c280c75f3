//! `GET /v1/topics/NAME/records` and `/tail`: the records of all partitions, including those that
//! compaction has kept.

use std::{convert::Infallible, fmt, str::FromStr};

use axum::{body::Body, response::Response};
use futures::{StreamExt as _, stream};
use quorate_client::{
    Bookmark, Client, Consistency, TailEvent,
    topic::{PartitionBatch, PartitionEvent, TopicRead, TopicTailer},
};
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use super::{
    answers,
    call::{Call, number, positive},
    json,
    names::LAST_EVENT_ID,
    operations::{Input, Operation},
    problem::Problem,
    read::{self, DEFAULT_LIMIT, MAX_BYTES},
    tail::{self, EventId, STATE_EVERY},
};

pub const OPERATIONS: &[Operation] = &[
    Operation::new("GET", "/v1/topics/{name}/records", |i| Box::pin(read_page(i))).query(&[
        "from",
        "last",
        "since",
        "page",
        "limit",
        "max_staleness",
    ]),
    Operation::new("GET", "/v1/topics/{name}/tail", |i| Box::pin(follow(i)))
        .query(&["from", "last", "since", "on_trimmed", "max_staleness"])
        .headers(&[LAST_EVENT_ID]),
];

/// The places come back in the head of a request, percent-encoded, and that has 32 KiB.
const MAX_PLACES_BYTES: usize = 20_000;

/// Where each partition continues: the ids of their tails, with commas in between.
#[derive(Debug, PartialEq, Eq)]
struct Places(Vec<Bookmark>);

impl Places {
    /// The text of these places, unless no request could bring it back.
    fn token(bookmarks: &[Bookmark]) -> Result<String, Problem> {
        let text = Self(bookmarks.to_vec()).to_string();
        if text.len() <= MAX_PLACES_BYTES {
            return Ok(text);
        }
        let message = format!(
            "the offsets of {} partitions take more than the {MAX_PLACES_BYTES} bytes that a \
             request can bring back",
            bookmarks.len()
        );
        Err(Problem::invalid(message).advise("read each partition's log, with compacted=true"))
    }
}

impl fmt::Display for Places {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids = self.0.iter().map(|bookmark| EventId::from(*bookmark).to_string());
        f.write_str(&ids.collect::<Vec<_>>().join(","))
    }
}

impl FromStr for Places {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let ids = text.split_terminator(',').map(|id| id.parse::<EventId>().map(Bookmark::from));
        let bookmarks = ids.collect::<Result<_, _>>();
        bookmarks.map(Self).map_err(|_| "it is not from a read or a tail of a topic")
    }
}

/// Where the partitions start.
enum Start {
    Oldest,
    /// With this many of the last records of each.
    Last(u64),
    /// At this Unix time in milliseconds.
    Since(u64),
    Resumed(Places),
}

impl Start {
    /// A request that resumes may repeat the parameters of the first one.
    fn of(call: &Call, resumed: Option<Places>) -> Result<Option<Self>, Problem> {
        let named = |text: &str| match text {
            "oldest" => Ok(Self::Oldest),
            "end" => Ok(Self::Last(0)),
            _ => Err("it must be oldest or end, because an offset belongs to one partition"),
        };
        let first = read::only_start([
            call.query("from", named)?,
            call.query("last", number)?.map(Self::Last),
            call.query("since", read::since)?.map(Self::Since),
        ])?;
        Ok(resumed.map(Self::Resumed).or(first))
    }

    fn read(self, client: &Client, topic: &str) -> TopicRead {
        let read = client.topics().read(topic);
        match self {
            Self::Oldest => read,
            Self::Last(count) => read.last(count),
            Self::Since(ms) => read.from_timestamp_ms(ms),
            Self::Resumed(places) => read.from_bookmarks(places.0),
        }
    }
}

/// Sends a page of records, one partition after the other.
///
/// # Errors
/// The request is malformed, or a partition can't be read.
async fn read_page(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let limit = call.query("limit", positive)?.unwrap_or(DEFAULT_LIMIT);
    let start = Start::of(call, call.query("page", Places::from_str)?)?.unwrap_or(Start::Oldest);
    let read = start.read(client, &call.log).max_records(limit);
    let read = read.consistency(call.consistency(Consistency::of_log())?);
    let mut reader = read.open().await?;
    let mut records = Vec::new();
    let mut bytes = 0;
    while bytes < MAX_BYTES {
        let next = reader.next_batch().await?;
        let Some(PartitionBatch { partition, batch, .. }) = next else { break };
        json::each(&batch, u64::MAX, |_, record| {
            bytes += record.len() as u64;
            records.push(json::in_partition(partition, record));
        })?;
    }
    let at_end = bytes < MAX_BYTES && (records.len() as u64) < limit;
    let next_page = Places::token(reader.bookmarks())?;
    let records = records.join(",\n");
    let text =
        format!("{{\"records\":[{records}],\"next_page\":\"{next_page}\",\"at_end\":{at_end}}}\n");
    Ok(answers::json_bytes(text.into()))
}

/// Sends each batch as one event, because an id for each record would repeat all partitions' offsets.
///
/// # Errors
/// The request is malformed, or a partition can't be read.
async fn follow(Input { client, call, stopping, .. }: Input<'_>) -> Result<Response, Problem> {
    let mut stopping = stopping.subscribe();
    let resumed = call.header(LAST_EVENT_ID, Places::from_str)?;
    let is_resumed = resumed.is_some();
    let wanted = client.topics().tail(&call.log).on_trimmed(read::on_trimmed(call)?);
    let wanted = wanted.consistency(call.consistency(Consistency::of_log())?);
    let start = Start::of(call, resumed)?.unwrap_or(Start::Last(0));
    let newest = call.consistency(Consistency::linearizable())?;
    let opened = async {
        let bookmarks = match start {
            Start::Oldest => Vec::new(),
            Start::Resumed(places) => places.0,
            // The replica that the tail follows may not have heard of the newest records yet.
            start => {
                let read = start.read(client, &call.log).consistency(newest);
                read.open().await?.bookmarks().to_vec()
            }
        };
        wanted.from_bookmarks(bookmarks).open().await
    };
    let tailer = match opened.await {
        Ok(tailer) => tailer,
        Err(error) => return tail::refusal(error.into(), is_resumed),
    };
    let first = state(&tailer)?;
    let rest = stream::unfold(Some(tailer), |tailer| async move {
        let mut tailer = tailer?;
        Some(match next_event(&mut tailer).await {
            Ok(text) => (text, Some(tailer)),
            Err(problem) => (tail::event("problem", None, &problem.text()), None),
        })
    });
    // The sender lives as long as the gateway.
    let stopped = async move { stopping.wait_for(|stopping| *stopping).await.is_ok() };
    let all = stream::iter([first]).chain(rest).take_until(stopped);
    Ok(tail::events(Body::from_stream(all.map(Ok::<String, Infallible>))))
}

/// The next records or gap, or a state if there is none for a while.
async fn next_event(tailer: &mut TopicTailer) -> Result<String, Problem> {
    let deadline = Instant::now() + STATE_EVERY;
    while let Ok(next) = timeout_at(deadline, tailer.next()).await {
        let PartitionEvent { partition, event, .. } = next?;
        match event {
            TailEvent::Batch(batch) => {
                let mut records = Vec::new();
                json::each(&batch, u64::MAX, |_, record| records.push(record.to_owned()))?;
                let records = records.join(",");
                let data = format!("{{\"partition\":{partition},\"records\":[{records}]}}");
                return placed("", tailer, &data);
            }
            TailEvent::Gap(gap) => {
                let data = json!({ "partition": partition, "from_offset": gap.start, "to_offset": gap.end });
                return placed("gap", tailer, &data.to_string());
            }
            _ => {}
        }
    }
    state(tailer)
}

fn state(tailer: &TopicTailer) -> Result<String, Problem> {
    placed("state", tailer, &json!({ "partitions": tailer.partitions() }).to_string())
}

/// An event whose id continues after it.
fn placed(name: &str, tailer: &TopicTailer, data: &str) -> Result<String, Problem> {
    let id = Places::token(tailer.bookmarks())?;
    Ok(format!("id: {id}\n{}", tail::event(name, None, data)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn places_of_partitions_come_back(pairs: Vec<(u64, u64)>) {
            let bookmark = |(incarnation, next_offset)| Bookmark { incarnation, next_offset };
            let places = Places(pairs.into_iter().map(bookmark).collect());
            prop_assert_eq!(places.to_string().parse::<Places>(), Ok(places));
        }
    }

    #[test]
    fn places_that_no_request_could_bring_back_are_refused() {
        let bookmark = Bookmark { incarnation: 65_536, next_offset: 1_000_000 };
        assert!(Places::token(&[bookmark; 1000]).is_ok());
        assert!(Places::token(&vec![bookmark; 2000]).is_err());
    }
}
