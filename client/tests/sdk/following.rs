//! Scans, followers and caches, against a node whose every message is written by the test.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::StreamExt;
use quorate_client::{
    Answers, Bookmark, Client, Consistency, Endpoint, Error, ErrorKind, Position,
    table::{Cache, FollowEvent, Follower, Table},
};
use quorate_proto::v1::{self as wire, ReadResponse, ScanTableResponse, read_from::From};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::sdk::state::detail;

type Sender = mpsc::UnboundedSender<Result<ReadResponse, Error>>;

/// Answers calls with what was queued, in order.
#[derive(Default)]
struct Script {
    scans: Mutex<VecDeque<Vec<Result<ScanTableResponse, Error>>>>,
    /// With the offset at which each must start.
    tails: Mutex<VecDeque<(u64, Answers<ReadResponse>)>>,
    /// Where the table ends for a get.
    end: Mutex<u64>,
}

crate::sdk::fake::transport!(Script {
    call GetKeys => get_keys;
    stream ScanTable => scan_table;
    stream Tail => tail;
});

impl Script {
    async fn scan_table(
        &self,
        _: &Endpoint,
        _: wire::ScanTableRequest,
        _: Duration,
    ) -> Result<Answers<ScanTableResponse>, Error> {
        let scan = self.scans.lock().unwrap().pop_front().expect("a scan is expected");
        Ok(futures::stream::iter(scan).boxed())
    }

    async fn tail(
        &self,
        _: &Endpoint,
        request: wire::TailRequest,
        _: Duration,
    ) -> Result<Answers<ReadResponse>, Error> {
        let (from, tail) = self.tails.lock().unwrap().pop_front().expect("a tail is expected");
        assert_eq!(request.from.unwrap().from, Some(From::Offset(from)));
        Ok(tail)
    }

    async fn get_keys(
        &self,
        _: &Endpoint,
        _: wire::GetKeysRequest,
        _: Duration,
    ) -> Result<wire::GetKeysResponse, Error> {
        let header = header(*self.end.lock().unwrap());
        Ok(wire::GetKeysResponse { header, ..Default::default() })
    }
}

impl Script {
    fn start() -> (Arc<Self>, Table) {
        let script = Arc::new(Self::default());
        let client = Client::builder().endpoints(["127.0.0.1:1"]).transport(script.clone());
        (script, client.build().unwrap().table("t"))
    }

    /// A scan of the state that ends at `end`.
    fn scan(&self, end: u64, rows: &[(&'static str, u64)], then: Option<Error>) {
        let rows = rows.iter().map(|(key, offset)| row(key, *offset, false)).collect();
        let first = Ok(ScanTableResponse { header: header(end), rows, ..Default::default() });
        self.scans.lock().unwrap().push_back([first].into_iter().chain(then.map(Err)).collect());
    }

    /// A tail that starts with the header `first`.
    fn tail_from(&self, from: u64, first: Option<wire::ReadHeader>) -> Sender {
        let (sender, receiver) = mpsc::unbounded_channel();
        send(&sender, first, Vec::new(), from);
        let tail = UnboundedReceiverStream::new(receiver).boxed();
        self.tails.lock().unwrap().push_back((from, tail));
        sender
    }
}

fn header(end: u64) -> Option<wire::ReadHeader> {
    Some(wire::ReadHeader {
        position: end.to_string().into(),
        applied_index: end,
        next_offset: end,
        incarnation: 1,
        age_ms: Some(0),
        ..Default::default()
    })
}

fn row(key: &'static str, offset: u64, deleted: bool) -> wire::Row {
    let record = wire::Record { key: Some(key.into()), deleted, ..Default::default() };
    wire::Row { record: Some(record), offset, ..Default::default() }
}

fn send(tail: &Sender, header: Option<wire::ReadHeader>, rows: Vec<wire::Row>, to: u64) {
    let message = ReadResponse { header, rows, filtered_to: Some(to), ..Default::default() };
    tail.send(Ok(message)).unwrap();
}

fn refusal(kind: wire::ErrorKind) -> Error {
    Error::from_detail(detail(kind))
}

/// The next events other than headers.
async fn expect(follower: &mut Follower, expected: &[&str]) {
    let mut events = Vec::new();
    while events.len() < expected.len() {
        events.push(match follower.next().await.unwrap() {
            FollowEvent::Put(row) => format!("{}@{}", row.key.escape_ascii(), row.offset),
            FollowEvent::Deleted { key, offset } => format!("-{} {offset:?}", key.escape_ascii()),
            FollowEvent::Synced(header) => format!("synced {}", header.next_offset),
            FollowEvent::Rescan => "rescan".to_owned(),
            _ => continue,
        });
    }
    assert_eq!(events, expected);
}

/// Lets the cache's task run. The clock is paused, so it moves only when all tasks wait.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// The offset of the row of "a" if the cache answers from memory.
async fn local(cache: &Cache, consistency: &Consistency) -> Option<u64> {
    let found = cache.get("a", consistency).await.unwrap();
    found.local.then(|| found.row.unwrap().offset)
}

#[tokio::test(start_paused = true)]
async fn a_scan_that_breaks_is_not_resumed() {
    let (script, table) = Script::start();
    script.scan(5, &[("a", 1)], Some(refusal(wire::ErrorKind::ShuttingDown)));
    let mut scanner = table.scan().open().await.unwrap();
    assert_eq!(scanner.next().await.unwrap().unwrap().key, "a");
    for _ in 0..2 {
        assert_eq!(scanner.next().await.unwrap_err().kind(), ErrorKind::ShuttingDown);
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_gets_only_the_differences_after_a_broken_scan_or_a_trim() {
    let (script, table) = Script::start();
    script.scan(5, &[("a", 1), ("b", 2)], Some(refusal(wire::ErrorKind::Unavailable)));
    script.scan(7, &[("a", 1), ("c", 3), ("d", 4)], None);
    let tail = script.tail_from(7, header(7));
    let mut follower = table.follow("").open().await.unwrap();
    expect(&mut follower, &["a@1", "b@2", "rescan", "c@3", "d@4", "-b None"]).await;
    assert_eq!((follower.next_offset(), follower.age()), (None, None));
    expect(&mut follower, &["synced 7"]).await;

    let changes = vec![row("never", 7, true), row("c", 8, true), row("e", 9, false)];
    send(&tail, None, changes, 12);
    expect(&mut follower, &["-c Some(8)", "e@9"]).await;
    assert_eq!(follower.next_offset(), Some(12));

    // A tail that breaks continues where the filter had got to.
    send(&tail, header(15), Vec::new(), 15);
    tail.send(Err(refusal(wire::ErrorKind::ShuttingDown))).unwrap();
    let tail = script.tail_from(15, header(15));
    tail.send(Err(refusal(wire::ErrorKind::Trimmed))).unwrap();
    // The first replica that is asked is behind the follower.
    script.scan(7, &[("a", 1), ("c", 3), ("d", 4)], None);
    script.scan(30, &[("a", 1), ("d", 20), ("f", 21)], None);
    expect(&mut follower, &["rescan", "d@20", "f@21", "-e None", "synced 30"]).await;

    script.tail_from(30, header(30)).send(Err(refusal(wire::ErrorKind::LogNotFound))).unwrap();
    assert!(matches!(follower.next().await, Ok(FollowEvent::Header(_))));
    for _ in 0..2 {
        assert_eq!(follower.next().await.unwrap_err().kind(), ErrorKind::LogNotFound);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cache_answers_only_what_it_can_prove() {
    const HOUR: Duration = Duration::from_secs(3600);
    let (script, table) = Script::start();
    script.scan(5, &[("a", 1)], None);
    let tail = script.tail_from(5, header(5));
    let cache = table.cached_prefix("a").await.unwrap();
    let (any, recent) = (Consistency::eventual(), Consistency::bounded(HOUR));
    assert_eq!((local(&cache, &any).await, local(&cache, &recent).await), (Some(1), Some(1)));
    assert_eq!(local(&cache, &Consistency::linearizable()).await, None);
    assert_eq!(local(&cache, &Consistency::of_log()).await, None);
    assert!(!cache.get("b", &any).await.unwrap().local, "it does not hold this key");

    // Somebody has written up to 8.
    *script.end.lock().unwrap() = 8;
    let bookmark = any.clone().bookmark(Bookmark { incarnation: 1, next_offset: 8 });
    let position = any.clone().at_least(Position::from_bytes("opaque".into()));
    // A header counts only when its rows are there, and later rows wait for their header.
    send(&tail, header(8), vec![row("a", 5, false)], 6);
    settle().await;
    assert_eq!(local(&cache, &any).await, Some(1));
    for _ in 0..2 {
        assert_eq!((local(&cache, &bookmark).await, local(&cache, &position).await), (None, None));
    }
    send(&tail, None, vec![row("a", 7, false), row("a", 8, false)], 9);
    settle().await;
    assert_eq!(
        (local(&cache, &bookmark).await, local(&cache, &position).await),
        (Some(7), Some(7))
    );

    // The replica is cut off.
    for age_ms in [Some(2 * 3_600_000), None] {
        send(&tail, header(9).map(|header| wire::ReadHeader { age_ms, ..header }), Vec::new(), 9);
        settle().await;
        assert_eq!((local(&cache, &any).await, local(&cache, &recent).await), (Some(8), None));
    }

    tail.send(Err(refusal(wire::ErrorKind::NotAllowed))).unwrap();
    settle().await;
    assert_eq!(cache.failure().map(|error| error.kind()), Some(ErrorKind::NotAllowed));
    assert_eq!((local(&cache, &any).await, cache.len()), (None, 0));
}

#[tokio::test(start_paused = true)]
async fn a_cache_obeys_the_lowest_level_of_the_cluster_and_stops_when_it_is_dropped() {
    let (script, table) = Script::start();
    script.scan(5, &[("a", 1)], None);
    let level = wire::Level::Linearizable.into();
    let given = Some(wire::ReadLevel { level, max_staleness_ms: None });
    let tail = script.tail_from(5, header(5).map(|header| wire::ReadHeader { given, ..header }));
    let cache = table.cached().await.unwrap();
    assert_eq!(local(&cache, &Consistency::eventual()).await, None);
    drop(cache);
    settle().await;
    assert!(tail.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_cache_asks_the_cluster_about_a_row_that_may_have_expired() {
    // The row is dated 1970.
    for (own_ttl_ms, default_ttl_ms, expected) in [
        (None, None, Some(6)),
        (None, Some(1), None),
        (Some(1), None, None),
        (Some(0), Some(1), Some(6)),
        (Some(u64::MAX), Some(1), Some(6)),
    ] {
        let (script, table) = Script::start();
        script.scan(5, &[], None);
        let tail = script.tail_from(5, header(5));
        let cache = table.cached().await.unwrap();
        let mut written = row("a", 6, false);
        written.record.as_mut().unwrap().ttl_ms = own_ttl_ms;
        let after = header(7).map(|header| wire::ReadHeader { default_ttl_ms, ..header });
        send(&tail, after, vec![written], 7);
        settle().await;
        let found = local(&cache, &Consistency::eventual()).await;
        assert_eq!(found, expected, "{own_ttl_ms:?} {default_ttl_ms:?}");
    }
}
