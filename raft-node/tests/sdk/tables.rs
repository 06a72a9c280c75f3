//! The SDK's tables against real nodes.

use std::time::{Duration, Instant};

use futures::future::join_all;
use quorate_client::{
    Client, Consistency, Effect, Endpoint, ErrorKind, Record, TailEvent,
    table::{Expect, FollowEvent, Follower, KeyFilter, Row, Table, TableLimits, TableOptions},
};

use super::{Cluster, client};

#[path = "../../../client/examples/table.rs"]
#[allow(dead_code, reason = "a test calls `run`, not `main`")]
mod example;

async fn create(client: &Client, name: &str) -> Table {
    let options = TableOptions { if_absent: true, ..TableOptions::default() };
    client.create_table(name, &options).await.expect("a table");
    client.table(name)
}

/// `key=value`, or `-key` for a deletion.
fn texts(rows: &[Row]) -> Vec<String> {
    let text = |row: &Row| match row.deleted {
        true => format!("-{}", row.key.escape_ascii()),
        false => format!("{}={}", row.key.escape_ascii(), row.value.escape_ascii()),
    };
    rows.iter().map(text).collect()
}

/// The next events other than headers.
async fn expect(follower: &mut Follower, expected: &[&str]) {
    let mut events = Vec::new();
    while events.len() < expected.len() {
        events.push(match follower.next().await.expect("the follower continues") {
            FollowEvent::Put(row) => texts(&[row]).remove(0),
            FollowEvent::Deleted { key, .. } => format!("-{}", key.escape_ascii()),
            FollowEvent::Synced(_) => "synced".to_owned(),
            FollowEvent::Rescan => "rescan".to_owned(),
            _ => continue,
        });
    }
    assert_eq!(events, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_are_written_read_and_scanned() {
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    let table = create(&client, "{shop}/users").await;
    let newest = Consistency::linearizable();
    let write = table.write().put("b", "1").put("ab", "2").put("gone", "3");
    let record = Record::new("4").with_key("a").with_header("by", "test");
    write.put_record(record).commit().await.expect("a write");
    table.delete_if("gone", Expect::Offset(2)).await.expect("a deletion");

    let row = table.get("a", &newest).await.expect("a get").row.expect("a row");
    assert_eq!((row.offset, row.headers), (3, vec![("by".to_owned(), "test".into())]));
    let found = table.get_many(["b", "gone", "a"], &newest).await.expect("a get");
    assert_eq!(texts(&found.rows), ["b=1", "a=4"]);
    assert!(found.age().is_some());

    let scans: [(_, &[&str]); 6] = [
        (table.scan(), &["a=4", "ab=2", "b=1"]),
        (table.scan().prefix("a"), &["a=4", "ab=2"]),
        (table.scan().from_key("aa").to_key("b"), &["ab=2"]),
        (table.scan().max_rows(1), &["a=4"]),
        (table.scan().from_offset(1).max_bytes(8), &["ab=2", "a=4"]),
        (table.scan().from_offset(1), &["ab=2", "a=4", "-gone"]),
    ];
    for (scan, expected) in scans {
        let scanner = scan.open().await.expect("a scan");
        assert_eq!(scanner.header().next_offset, 5);
        assert_eq!(texts(&scanner.collect().await.expect("rows")), expected);
    }

    // Two tables change together, or not at all.
    let mails = create(&client, "{shop}/mails").await;
    let both = |offset| {
        vec![mails.write().put("m", "b"), table.write().if_offset("b", offset).put("b", "5")]
    };
    let error = client.write_tables(both(1)).await.expect_err("another offset");
    assert_eq!(error.kind(), ErrorKind::KeyMismatch);
    assert_eq!((error.key(), error.key_offset()), (Some(&"b".into()), Some(0)));
    assert_eq!(mails.get("m", &newest).await.expect("a get").row, None);
    let appended = client.write_tables(both(0)).await.expect("the right offset");
    assert_eq!((appended[0].first_offset, appended[1].first_offset), (0, 5));

    // A session finds its write on every replica.
    for n in 0..3 {
        let session = client.session();
        let put = session.table(table.name()).put("s", n.to_string()).await.expect("a put");
        let replica = client.pinned_to(&Endpoint::new(&cluster.url(n)).expect("an address"));
        let there = replica.resume_session(&session.token()).table(table.name());
        let found = there.get("s", &Consistency::eventual()).await.expect("a get");
        assert_eq!(found.row.map(|row| row.offset), Some(put.first_offset));
    }

    for _ in 0..2 {
        example::run(&client).await.expect("the example");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_requests_are_refused_without_effect() {
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    let table = create(&client, "t").await;
    client.create_log("plain", true).await.expect("a log");
    let (plain, newest) = (client.table("plain"), Consistency::linearizable());
    let refusals = [
        plain.put("k", "v").await.err(),
        plain.get("k", &newest).await.err(),
        plain.scan().open().await.err(),
        table.put(vec![b'k'; 4097], "v").await.err(),
        table.write().if_absent("k").commit().await.err(),
        table.get_many(vec!["k"; 1001], &newest).await.err(),
        client.append("t", ["no key"]).await.err(),
    ];
    for (n, error) in refusals.into_iter().enumerate() {
        let found = error.map(|error| (error.kind(), error.effect()));
        assert_eq!(found, Some((ErrorKind::Invalid, Effect::None)), "request {n}");
    }
    let error = table.clone().incarnation(u64::MAX).put("k", "v").await.expect_err("another one");
    assert_eq!(error.kind(), ErrorKind::LogRecreated);

    // In a full table, only the appends that make it grow fail.
    table.put("k", "v").await.expect("a put");
    let limits = TableLimits { max_bytes: Some(1), ..TableLimits::default() };
    client.set_table_limits("t", &limits, None).await.expect("new limits");
    let keys = ["k", "new", "k", "k", "new", "k"];
    let appends = keys.map(|key| client.append("t", [Record::new("w").with_key(key)]));
    for (key, result) in keys.into_iter().zip(join_all(appends).await) {
        let expected = (key == "new").then_some(ErrorKind::TableFull);
        assert_eq!(result.err().map(|error| error.kind()), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_compare_and_set_succeeds_once_while_the_leader_dies() {
    const CALLERS: u64 = 16;
    const ROUNDS: u64 = 20;
    let mut cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    let table = create(&client, "t").await;
    // Each caller is the only writer of its key, so no condition can fail.
    let callers = join_all((0..CALLERS).map(async |caller| {
        let mut expect = Expect::Absent;
        for round in 0..ROUNDS {
            let put = table.put_if(caller.to_string(), round.to_string(), expect).await;
            expect = Expect::Offset(put.expect("a put").first_offset);
        }
    }));
    let killer = async {
        let mut tailer = client.tail("t").from_offset(0).open().await.expect("a tail");
        while tailer.next_offset() < Some(CALLERS) {
            tailer.next().await.expect("the tail continues");
        }
        let leader = cluster.leader().await;
        cluster.kill(leader);
    };
    futures::join!(callers, killer);
    let found = table.get("0", &Consistency::linearizable()).await.expect("a get");
    assert_eq!(found.header.next_offset, CALLERS * ROUNDS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tails_followers_and_caches_see_the_changes_of_their_keys() {
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    let table = create(&client, "t").await;
    let write = table.write().put("a1", "1").put("a2", "2").put("a3", "3").put("b", "4");
    write.commit().await.expect("a write");

    let tail = client.tail("t").from_offset(0).filter(KeyFilter::key("a2"));
    let mut tailer = tail.open().await.expect("a tail");
    let mut rows = Vec::new();
    while tailer.next_offset() < Some(4) {
        if let TailEvent::Rows(more) = tailer.next().await.expect("the tail continues") {
            rows.extend(more);
        }
    }
    assert_eq!(texts(&rows), ["a2=2"]);

    let mut ends = client.tail("t").from_offset(1).offsets_only().open().await.expect("a tail");
    assert!(matches!(ends.next().await, Ok(TailEvent::Header(_))));
    assert!(matches!(ends.next().await, Ok(TailEvent::Advanced(4))));
    let both = client.tail("t").offsets_only().filter(KeyFilter::key("a2")).open().await;
    assert_eq!(both.err().map(|error| error.kind()), Some(ErrorKind::Invalid));

    let mut follower = table.follow("a").open().await.expect("a follower");
    expect(&mut follower, &["a1=1", "a2=2", "a3=3", "synced"]).await;
    // The follower opens its tail only when it is asked for the next event.
    let write = table.write().put("a1", "5").delete("a2").commit().await.expect("a write");
    client.trim_log("t", write.next_offset, None).await.expect("a trim");
    expect(&mut follower, &["rescan", "a1=5", "-a2", "synced"]).await;
    table.write().put("b", "6").delete("a3").commit().await.expect("a write");
    expect(&mut follower, &["-a3"]).await;

    let session = client.session();
    let table = session.table("t");
    table.get("b", &Consistency::linearizable()).await.expect("a get");
    let cache = table.cached().await.expect("a cache");
    table.put("b", "7").await.expect("a put");
    let recent = Consistency::bounded(Duration::from_secs(60));
    let began = Instant::now();
    loop {
        let found = cache.get("b", &recent).await.expect("a get");
        assert_eq!(found.row.expect("a row").value, "7", "the session's own write");
        if found.local {
            break;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "the cache does not catch up");
    }
    assert_eq!(cache.len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_lock_leaves_a_cache_and_guards_no_write() {
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    let locks = create(&client, "{shop}/locks").await;
    let data = create(&client, "{shop}/data").await;
    let guarded =
        || client.write_tables(vec![locks.write().if_present("k"), data.write().put("a", "1")]);
    locks.put("k", "me").await.expect("a put");
    let cache = locks.cached().await.expect("a cache");
    guarded().await.expect("the lock is held");
    locks.put_with_ttl("k", "me", Duration::from_millis(1)).await.expect("a put");
    let is_gone = async || match cache.get("k", &Consistency::eventual()).await {
        Ok(found) if found.row.is_none() => Ok(()),
        other => Err(format!("{other:?}")),
    };
    quorate_local::until(Duration::from_secs(60), is_gone).await.expect("it expires");
    assert_eq!(guarded().await.unwrap_err().kind(), ErrorKind::KeyMismatch);
}
