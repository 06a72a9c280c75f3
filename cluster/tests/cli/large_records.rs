//! Records of up to 10 MiB in tables, dead letters, outboxes and copies. The conformance scenarios cover each way in.
//!
//! Values are compared with `assert!`, because `assert_eq!` would print them.

use quorate_client::{Consistency, ErrorKind, MAX_RECORD_BYTES};
use quorate_local::noise;

use crate::{
    cluster::{Cluster, text},
    sites::{Site, block_on},
};

/// Waits until all groups have the newest format level.
pub fn await_level(cluster: &Cluster) {
    cluster.wait("the newest format level", |cluster| {
        let node = &cluster.json(&["status"])["nodes"][0];
        let groups = node["groups"].as_array().expect("a list");
        groups.iter().all(|group| group["level"] == node["supported_level"])
    });
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command, which must succeed with this input.
#[track_caller]
fn feed(cluster: &Cluster, line: &str, input: &str) {
    let output = cluster.quorate_with(&words(line), input.as_bytes());
    assert!(output.status.success(), "{line}: {}", text(&output.stderr));
}

/// The largest record between two small ones.
fn three_lines() -> String {
    format!("first\n{}\nlast\n", noise(1, MAX_RECORD_BYTES))
}

/// Creates the log `big/log` with [`three_lines`], and the table `big/table`, whose largest row `k` has no record
/// any more. Returns that row's value.
fn fill(cluster: &Cluster) -> String {
    await_level(cluster);
    feed(cluster, "append big/log --create", &three_lines());
    let value = noise(2, MAX_RECORD_BYTES - 1);
    cluster.ok(&words("log create big/table --table"));
    cluster.ok(&words("put big/table before small"));
    feed(cluster, "put big/table k", &value);
    cluster.ok(&words("log trim big/table --before 2"));
    value
}

fn has_copies(cluster: &Cluster, value: &str) -> bool {
    let prints = |line, expected: &str| cluster.quorate(&words(line)).stdout == expected.as_bytes();
    prints("get big/table k --format raw", value) && prints("read big/log", &three_lines())
}

#[test]
fn a_table_and_its_cache_have_the_largest_row() {
    let cluster = Cluster::of(1);
    await_level(&cluster);
    cluster.ok(&words("log create t --table"));
    let value = noise(1, MAX_RECORD_BYTES - 1);
    block_on(async {
        let table = cluster.client().table("t");
        let newest = Consistency::linearizable();
        let followed = table.cached().await.unwrap();
        table.put("k", value.clone()).await.unwrap();
        let loaded = table.cached().await.unwrap();
        for found in [
            table.get("k", &newest).await,
            followed.get("k", &newest).await,
            loaded.get("k", &newest).await,
        ] {
            assert!(found.unwrap().row.unwrap().value == value);
        }
        let refusal = table.put("kk", value.clone()).await.unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::Invalid);
        assert_eq!(refusal.limit(), Some(("MAX_RECORD_BYTES", MAX_RECORD_BYTES as u64)));
    });
}

/// Appends the lines to `jobs`, and moves each to the log `dead`. Returns how many headers each dead letter has.
fn fail_all(cluster: &Cluster, lines: &str) -> Vec<usize> {
    cluster.ok(&words("log create dead"));
    feed(cluster, "append jobs --create", lines);
    let consume = "consume jobs --cursor c --dead-letter dead --attempts 1 -- false";
    let _worker = crate::cluster::Guard(cluster.command(&words(consume)).spawn().unwrap());
    let count = lines.lines().count() as u64;
    cluster.wait("the dead letters", |cluster| cluster.next_offset("dead") == count);
    let headers = |line| {
        let record: serde_json::Value = serde_json::from_str(line).unwrap();
        record["headers"].as_array().map_or(0, Vec::len)
    };
    cluster.ok(&words("read dead --format json")).lines().map(headers).collect()
}

#[test]
fn a_large_dead_letter_gets_the_headers_that_fit_and_is_sent_back() {
    let cluster = Cluster::of(1);
    await_level(&cluster);
    let lines = format!("{}{}\n", three_lines(), noise(2, 5 << 20));
    assert_eq!(fail_all(&cluster, &lines), [5, 0, 5, 5]);
    cluster.ok(&words("log create again"));
    cluster.ok(&words("redrive dead --to again"));
    assert!(cluster.ok(&words("read again")) == lines);
}

#[test]
fn an_outbox_keeps_the_largest_record_until_its_log_accepts_it() {
    let cluster = Cluster::of(1);
    await_level(&cluster);
    let folder = cluster.path("outbox");
    let lines = three_lines();
    block_on(async {
        let client = cluster.client();
        let outbox = client.outbox(&folder, "l").open().await.unwrap();
        for line in lines.lines() {
            outbox.stage([line.to_owned()]).await.unwrap();
        }
        outbox.close().await;
        client.create_log("l", false).await.unwrap();
        client.outbox(&folder, "l").open().await.unwrap().flush().await.unwrap();
    });
    assert!(cluster.ok(&words("read l")) == lines);
}

#[test]
fn a_mirror_and_a_restore_copy_the_largest_record_and_row() {
    let (source, mirror) = Site::pair();
    let value = fill(&source);
    await_level(&mirror);
    let _runner = mirror.mirror("dr", &source, "big/*");
    mirror.wait("the copies", |mirror| has_copies(mirror, &value));

    let archive = source.path("archive").display().to_string();
    source.ok(&["archive", "run", "--once", "--to", &archive]);
    source.ok(&["archive", "verify", &archive]);
    let target = Cluster::another(3);
    await_level(&target);
    target.ok(&["restore", "--yes", "--from", &archive]);
    assert!(has_copies(&target, &value));
}
