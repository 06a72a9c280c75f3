//! The SDK's tables on a topic's name. Of four partitions, Java's client sends the key `ada` to partition 1, and `abc`
//! and `gus` to 3.

use std::sync::{Arc, Mutex};

use quorate_client::{
    AppendOptions, Client, Consistency, Effect, ErrorKind, ErrorReason, NoticeKind, ProducerId,
    table::{Expect, Table},
};

use super::words;
use crate::{
    cluster::{Cluster, text},
    sites::block_on,
};

fn with_table() -> Cluster {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 4 --table"));
    cluster
}

async fn value(table: &Table, key: &'static str) -> Option<String> {
    let found = table.get(key, &Consistency::linearizable()).await.unwrap();
    found.row.map(|row| text(&row.value))
}

#[test]
fn a_key_is_found_and_changed_wherever_it_is() {
    let cluster = with_table();
    block_on(async {
        let client = cluster.client();
        let table = client.table("t");
        let put = table.put("abc", "new").await.unwrap();
        assert_eq!(value(&table.partition(3), "abc").await.unwrap(), "new");
        assert_eq!(value(&table.partition(0), "abc").await, None);
        let own = Consistency::eventual().bookmark(put.bookmark());
        assert!(table.get("abc", &own).await.unwrap().row.is_some());
        let pinned = table.clone().incarnation(put.incarnation);
        pinned.put_if("abc", "pinned", Expect::Offset(put.first_offset)).await.unwrap();
        assert_eq!(value(&pinned, "abc").await.unwrap(), "pinned");

        client.single_logs().table("t").put("ada", "misplaced").await.unwrap();
        let refusal = table.put_if("ada", "second", Expect::Absent).await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::KeyMismatch);
        table.partition(1).put("ada", "twice").await.unwrap();
        let both = table.write().put("ada", "both").commit_reported().await.unwrap();
        assert_eq!(both.logs, ["t", "t/1"]);
        table.delete("ada").await.unwrap();
        assert_eq!(value(&table, "ada").await, None);

        let session = client.session().table("t");
        session.put("gus", "mine").await.unwrap();
        assert!(session.get("gus", &Consistency::eventual()).await.unwrap().row.is_some());
        assert_eq!(table.delete_prefix("").await.unwrap().rows, 2);
    });
}

#[test]
fn what_one_partition_cannot_do_alone_is_refused_without_effect() {
    let cluster = with_table();
    block_on(async {
        let table = cluster.client().table("t");
        let at_start = AppendOptions { expected_offset: Some(0), ..AppendOptions::default() };
        for write in [
            table.write().put("abc", "1").put("ada", "2"),
            table.write().put("abc", "1").if_absent("ada"),
            table.write().put("abc", "1").options(at_start),
        ] {
            let refusal = write.commit().await.unwrap_err();
            assert_eq!(refusal.reason(), Some(&ErrorReason::Partitioned), "{refusal}");
            assert_eq!(refusal.effect(), Effect::None);
        }
        let id = ProducerId::random();
        for _ in 0..2 {
            let write = table.write().put("abc", "1").put("gus", "2").idempotency_key(id);
            assert_eq!(write.commit().await.unwrap().next_offset, 2);
        }
    });
    assert_eq!(cluster.ok(&words("topic read t")), "1\n2\n");
}

#[test]
fn an_offset_from_another_partition_does_not_match_by_chance() {
    let cluster = with_table();
    let ok = |line: &str| cluster.ok(&words(line));
    ok("put t abc read --partition 0");
    ok("delete-key t abc");
    ok("put t abc other --partition 3");
    assert!(cluster.fails(&words("put t abc stale --if-offset 0"), 1).contains("ambiguous"));
    ok("put t abc named --if-offset 0 --partition 3");
    // Partition 0 has only the key's deletion at this offset.
    ok("put t abc last --if-offset 1");
}

#[test]
fn an_offset_of_a_compacted_record_does_not_match_by_chance() {
    let cluster = with_table();
    let ok = |line: &str| cluster.ok(&words(line));
    let is_refused =
        || cluster.fails(&words("put t abc stale --if-offset 0"), 1).contains("ambiguous");
    ok("put t abc read --partition 0");
    ok("log trim t --partition 0 --before 1");
    ok("delete-key t abc");
    ok("put t abc other --partition 3");
    assert!(is_refused(), "while the deletion is in the log");
    ok("log trim t --partition 0 --before 2");
    assert!(is_refused(), "after the deletion was trimmed");
    ok("put t ada first");
    ok("put t ada second --if-offset 0");
}

#[test]
fn only_a_worker_of_one_log_warns_and_only_once() {
    let cluster = with_table();
    let notices = Arc::new(Mutex::new(Vec::new()));
    let given = notices.clone();
    block_on(async {
        let builder = Client::builder().endpoints(cluster.endpoints().split(','));
        let builder =
            builder.on_notice(move |notice| given.lock().unwrap().push(notice.kind.clone()));
        let client = builder.build().unwrap();
        client.table("t").put("abc", "1").await.unwrap();
        client.table("t").partition(0).scan().open().await.unwrap();
        client.topics().scan("t").open().await.unwrap();
        client.topics().read("t").open().await.unwrap().next_batch().await.unwrap();
        client.topics().tail("t").open().await.unwrap();
        let mut worker = client.consume_topic("t", "c").open().await.unwrap();
        worker.next().await.unwrap();
        worker.close().await.unwrap();
        assert_eq!(*notices.lock().unwrap(), []);

        for _ in 0..2 {
            client.consume("t", "other").open().await.unwrap().close().await.unwrap();
        }
    });
    assert_eq!(*notices.lock().unwrap(), [NoticeKind::OnePartition { partitions: 4 }]);
}
