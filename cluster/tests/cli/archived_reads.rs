//! Reads and tails of expired records, from an archive in a folder.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

use quorate_archive::{Archive, Store, StoreOptions};
use quorate_client::{Client, Endpoint, Error, ErrorKind, Reader, TailEvent};
use quorate_local::metrics::Metrics;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, TIMEOUT, text};

/// Records in each batch.
const BATCH: u64 = 5;

/// Of a large record. Half of `MANY` are more than the buffers between a node and a reader hold.
const LARGE: usize = 100_000;
const MANY: u64 = 600;

/// A cluster with the log `l`, in which each record is its offset.
pub struct Archived {
    pub cluster: Cluster,
    folder: String,
    client: Client,
    runtime: Runtime,
}

impl Archived {
    /// One node that reads from an archive, which does not exist yet.
    pub fn start() -> Self {
        let mut this = Self::on(Cluster::of(1));
        this.set_url(1);
        this
    }

    fn on(cluster: Cluster) -> Self {
        cluster.ok(&["log", "create", "l"]);
        cluster.ok(&["log", "archive-reads", "l", "on"]);
        let runtime = Runtime::new().expect("a runtime");
        let mut client = Client::builder().endpoints(cluster.endpoints().split(','));
        if cluster.path("certs").exists() {
            cluster.ok(&["access", "add", "reader", "--allow", "append,read:l"]);
            let token = cluster.json(&["access", "token", "reader", "--valid", "1h"]);
            fs::write(cluster.path("token"), token["token"].as_str().expect("a token")).unwrap();
            client = client.ca_file(cluster.path("certs/ca.pem")).token_file(cluster.path("token"));
        }
        let client = runtime.block_on(async { client.build() }).expect("good settings");
        let folder = cluster.path("archive").to_str().expect("UTF-8").to_owned();
        Self { cluster, folder, client, runtime }
    }

    fn set_url(&mut self, node: usize) {
        self.cluster.restart_with(node, &format!("[archive]\nurl = {:?}\n", self.folder));
        // Until it has applied its Raft log again, the node does not know the token.
        let scheme = if self.cluster.path("certs").exists() { "https" } else { "http" };
        let node = Endpoint::new(&format!("{scheme}://{}", self.cluster.address(node))).unwrap();
        let read = || self.wait(self.client.read("l").at(&node).open());
        self.cluster.wait("the node serves reads", |_| read().is_ok());
    }

    /// Appends records of at least `bytes`.
    pub fn append(&self, offsets: Range<u64>, bytes: usize) {
        for first in offsets.step_by(BATCH as usize) {
            let records = (first..first + BATCH).map(|n| n.to_string() + &" ".repeat(bytes));
            self.wait(self.client.append("l", records)).expect("an append");
        }
    }

    /// Archives what the log has now, and leaves no cursor that would hold later records.
    pub fn archive(&self) {
        self.cluster.ok(&["archive", "run", "--to", &self.folder, "--once"]);
        self.cluster.ok(&["archive", "forget", &self.folder]);
    }

    /// Lets retention trim the records before `offset`.
    pub fn expire(&self, offset: u64) {
        let kept = (self.cluster.next_offset("l") - offset).to_string();
        self.cluster.ok(&["log", "retention", "l", "--max-records", &kept]);
        self.cluster
            .wait("expiry", |c| c.json(&["log", "describe", "l"])["start_offset"] == offset);
        self.cluster.ok(&["log", "retention", "l", "--none"]);
    }

    /// The archive has the records 0 to 9 and 20 to 29. The node has 30 to 34.
    pub fn with_a_gap() -> Self {
        let log = Self::start();
        log.append(0..10, 0);
        log.archive();
        log.append(10..35, 0);
        log.expire(20);
        log.archive();
        log.expire(30);
        log
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> T {
        self.runtime.block_on(async { tokio::time::timeout(TIMEOUT, work).await.expect("in time") })
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.cluster.ok(&line.split(' ').collect::<Vec<_>>())
    }

    fn open(&self, from: u64) -> Reader {
        self.wait(self.client.read("l").from_offset(from).open()).expect("a read")
    }

    /// Why the first node refuses a read and a tail.
    fn refusal(&self, from: u64) -> Error {
        let client = self.client.pinned_to(&Endpoint::new(&self.cluster.address(1)).unwrap());
        let read = self.wait(client.read("l").from_offset(from).open()).err().expect("a refusal");
        let tail = self.wait(client.tail("l").from_offset(from).open()).err().expect("a refusal");
        assert_eq!(
            (read.kind(), read.start_offset()),
            (tail.kind(), tail.start_offset()),
            "{tail}"
        );
        read
    }

    /// Runs a command while a read waits for its reader. Returns where the read then ends, and why.
    #[track_caller]
    fn ends(&self, from: u64, line: &str, kind: ErrorKind) -> (u64, Error) {
        let reader = self.open(from);
        self.run(line);
        // Whatever the answer, the node has applied the command by then.
        let _ = self.wait(self.client.read("l").max_records(1).open());
        let (next, error) = self.rest(reader, from);
        let error = error.expect("an error");
        assert_eq!(error.kind(), kind, "{error}");
        (next, error)
    }

    /// Where a read from `next` ends, and why. It must return every record once.
    fn rest(&self, mut reader: Reader, mut next: u64) -> (u64, Option<Error>) {
        loop {
            match self.wait(reader.next_batch()) {
                Ok(Some(batch)) => {
                    for record in batch.records() {
                        assert_eq!(
                            text(&record.unwrap().record.value).trim_end(),
                            next.to_string()
                        );
                        next += 1;
                    }
                }
                end => return (next, end.err()),
            }
        }
    }
}

fn lines(offsets: impl IntoIterator<Item = u64>) -> String {
    offsets.into_iter().map(|n| format!("{n}\n")).collect()
}

#[test]
fn reads_and_tails_continue_from_the_archive_into_the_log() {
    let log = Archived::start();
    log.append(0..30, 0);
    log.archive();
    log.append(30..40, 0);
    log.expire(30);
    let table = [
        ("read l --from 0", 0..40),
        ("read l --from 7 --to 33", 7..33),
        ("read l --from 12 --limit 1", 12..13),
        ("read l --from-timestamp 1h", 0..40),
        ("tail l --from 3 --limit 35", 3..38),
        ("tail l --from-timestamp 1h --limit 40", 0..40),
        ("read l", 30..40),
        ("read l --last 15", 30..40),
    ];
    for (line, offsets) in table {
        assert_eq!(log.run(line), lines(offsets), "{line}");
    }

    let all = log.wait(log.open(0).collect()).unwrap();
    for time in all.iter().step_by(BATCH as usize).map(|record| record.timestamp_ms) {
        let read = log.wait(log.client.read("l").from_timestamp_ms(time).open()).unwrap();
        let first = all.iter().find(|record| record.timestamp_ms >= time).unwrap();
        assert_eq!(log.wait(read.collect()).unwrap()[0].offset, first.offset);
    }
    let metrics = log.wait(Metrics::of(&log.cluster.http_address(1))).unwrap();
    assert!(metrics.get("quorate_read_batches_total{source=\"archive\"}") >= 6.0);
    assert_eq!(metrics.sum("quorate_read_missed_records_total"), 0.0);

    assert_eq!(log.cluster.json(&["log", "archive-reads", "l", "off"])["archive_reads"], false);
    assert_eq!(log.refusal(0).start_offset(), Some(30));
    assert_eq!(log.run("read l --from-timestamp 1h"), lines(30..40));
}

#[test]
fn gaps_and_trims_name_the_next_offset_that_can_be_read() {
    let log = Archived::with_a_gap();
    let (next, error) = log.rest(log.open(0), 0);
    assert_eq!((next, error.and_then(|error| error.start_offset())), (10, Some(20)));
    assert_eq!(log.run("tail l --from 0 --limit 25 --skip-trimmed"), lines((0..10).chain(20..35)));
    for (trim, readable) in [(3, 3), (12, 20), (27, 27), (32, 32)] {
        log.run(&format!("log trim l --before {trim}"));
        let error = log.refusal(trim - 1);
        assert_eq!((error.kind(), error.start_offset()), (ErrorKind::Trimmed, Some(readable)));
        for from in [format!("--from {readable}"), "--from-timestamp 1h".to_owned()] {
            assert_eq!(log.run(&format!("read l --limit 1 {from}")), lines([readable]));
        }
    }

    // The archive has these offsets only of the deleted log.
    log.run("log delete l --yes");
    log.run("log create l");
    log.run("log archive-reads l on");
    log.append(0..10, 0);
    log.expire(5);
    assert_eq!(log.refusal(0).start_offset(), Some(5));
}

#[test]
fn a_slow_read_outlasts_retention_but_not_its_log() {
    let log = Archived::start();
    log.append(0..MANY, LARGE);
    log.archive();
    let mut tailer = log.wait(log.client.tail("l").from_offset(0).open()).unwrap();
    log.expire(BATCH);
    let reader = log.open(0);
    log.expire(MANY - BATCH);
    log.append(MANY..MANY + BATCH, 0);
    assert!(matches!(log.rest(reader, 0), (MANY, None)));
    let mut next = 0;
    while next < MANY + BATCH {
        if let TailEvent::Batch(batch) = log.wait(tailer.next()).unwrap() {
            assert_eq!(batch.offsets().start, next);
            next = batch.offsets().end;
        }
    }
    log.ends(0, "log delete l --yes", ErrorKind::LogNotFound);
}

#[test]
fn a_read_ends_when_its_records_may_not_be_served_any_more() {
    let mut log = Archived::on(Cluster::secured());
    log.set_url(1);
    log.append(0..MANY, LARGE);
    log.archive();
    log.expire(MANY - BATCH);
    let node = Endpoint::new(&format!("https://{}", log.cluster.address(1))).unwrap();
    log.client = log.client.pinned_to(&node);
    log.ends(0, "log archive-reads l off", ErrorKind::Trimmed);
    log.run("log archive-reads l on");
    let (next, error) =
        log.ends(0, &format!("log trim l --before {}", MANY / 2), ErrorKind::Trimmed);
    assert!(next < MANY / 2 && error.start_offset() == Some(MANY / 2), "{next}: {error}");
    log.ends(MANY / 2, "access revoke reader", ErrorKind::NotAuthenticated);
}

/// The files below a folder.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn a_failing_archive_is_never_reported_as_trimmed() {
    let mut log = Archived::on(Cluster::of(1));
    log.append(0..10, 0);
    log.archive();
    log.expire(5);
    let refused = |log: &Archived, kind, part: &str| {
        let error = log.refusal(0);
        assert!(error.kind() == kind && error.message().contains(part), "{part}: {error}");
        assert!(error.archive_failure().is_some() && !error.no_leader(), "{error}");
    };
    refused(&log, ErrorKind::Unavailable, "has no archive.url");

    let (folder, away) = (PathBuf::from(&log.folder), log.cluster.path("away"));
    fs::rename(&folder, &away).unwrap();
    log.set_url(1);
    log.append(10..15, 0);
    assert_eq!(log.run("read l"), lines(5..15));
    refused(&log, ErrorKind::Unavailable, &log.folder);

    let store = Store::new(&log.folder, &StoreOptions::default()).unwrap();
    log.wait(Archive::open_or_create(store, &[7; 16], 1, &["*".to_owned()])).unwrap();
    refused(&log, ErrorKind::Unavailable, "another cluster");
    fs::remove_dir_all(&folder).unwrap();
    fs::rename(&away, &folder).unwrap();

    let is_data = |file: &PathBuf| file.parent().is_some_and(|parent| parent.ends_with("data"));
    let data = files(&folder).into_iter().find(is_data).expect("a data object");
    let good = fs::read(&data).unwrap();
    fs::write(&data, good.iter().map(|byte| !byte).collect::<Vec<_>>()).unwrap();
    refused(&log, ErrorKind::Corrupt, "damaged");
    let message = log.cluster.fails(&["read", "l", "--from", "0", "--timeout", "1s"], 1);
    assert!(message.contains("quorate archive verify") && !message.contains("--deep"), "{message}");
    fs::write(&data, good).unwrap();
    assert_eq!(log.run("read l --from 0"), lines(0..15));
}

#[test]
fn a_worker_gets_the_records_that_expire_after_its_claim_but_no_older_ones() {
    let log = Archived::start();
    log.append(0..20, 0);
    log.archive();
    log.expire(5);
    let consume = log.client.consume("l", "c").shared().lease(TIMEOUT).max_records(5);
    let mut consumer = log.wait(consume.open()).unwrap();
    log.expire(10);
    for first in [5, 10] {
        let delivery = log.wait(consumer.next()).unwrap();
        assert_eq!(delivery.batch.offsets(), first..first + BATCH);
        consumer.done(&delivery);
    }
    assert_eq!(consumer.missed(), None);
    log.wait(consumer.close()).unwrap();
}

#[test]
fn damaged_batches_are_repaired_from_the_archive() {
    repair_from_the_archive(0);
}

#[test]
fn damaged_packed_batches_are_repaired_from_the_archive() {
    repair_from_the_archive(20_000);
}

/// Each record has so many spaces, and then random bytes, which packing leaves as they are.
fn repair_from_the_archive(spaces: usize) {
    let mut log = Archived::start();
    // The first three batches are blobs, and the others stay in a segment.
    let sizes = [[1_000; 15], [10_000; 15]].concat();
    let noise: Vec<Vec<u8>> =
        sizes.into_iter().map(|bytes| (0..bytes).map(|_| rand::random::<u8>()).collect()).collect();
    for batch in noise.chunks(BATCH as usize) {
        let records = batch.iter().map(|noise| [vec![b' '; spaces], noise.clone()].concat());
        log.wait(log.client.append("l", records)).expect("an append");
    }
    log.archive();
    let records = log.cluster.ok_bytes(&["read", "l"]);
    log.cluster.stop_node(1);
    for entry in fs::read_dir(log.cluster.path("node1/groups/0/state-1")).expect("the state") {
        let path = entry.expect("an entry").path();
        let mut bytes = fs::read(&path).expect("a file");
        let record = match path.extension().and_then(|extension| extension.to_str()) {
            Some("blob") => &noise[7][500..516],
            Some("seg") => &noise[22][500..516],
            _ => continue,
        };
        if let Some(at) = memchr::memmem::find(&bytes, record) {
            bytes[at] ^= 1;
            fs::write(&path, bytes).expect("a write");
        }
    }
    log.cluster.start_node(1);
    log.cluster.wait("the node is up", |c| c.quorate(&["log", "describe", "l"]).status.success());
    assert!(
        log.cluster.ok_bytes(&["read", "l"]) == records,
        "the reader gets the records from the archive"
    );
    log.cluster.wait("a repair", |c| c.quorate(&["verify", "--deep"]).status.success());
    log.cluster.wait("its alarm", |c| {
        text(&c.quorate(&["status"]).stdout).contains("copied from the archive")
    });
    fs::remove_dir_all(&log.folder).expect("the archive");
    assert!(log.cluster.ok_bytes(&["read", "l"]) == records, "the node has the records again");
}
