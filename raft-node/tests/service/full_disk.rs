//! Full disks: no node exits, nothing acknowledged is lost, and appends resume automatically.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate_local::until;
use quorate_proto::{
    admin::v1::{
        BatchDigestsRequest, TriggerSnapshotRequest, admin_service_client::AdminServiceClient,
    },
    v1::{
        AppendPart, AppendRequest, CreateLogRequest, DeleteLogRequest, Effect, ErrorKind, Level,
        Record, TrimLogRequest,
    },
};
use quorate_raft_node::{disk::volume, runtime};
use quorate_state_machine::level::FormatLevel;
use tonic::transport::Endpoint;

use super::{
    alarms, all, append,
    cluster::{Cluster, TIMEOUT},
    create, read, refused, stalled_readers,
};
use crate::service::append_if;

/// Small files, so that a small disk holds them.
const SETTINGS: &str = "[disk]\nreserve_mb = 32\n[log]\nsegment_mb = 16\nretain_mb = 16\n\
                        [state]\nmemtable_mb = 4\n";

const HIGHEST: u32 = FormatLevel::HIGHEST.0;

const DISK_MB: u64 = 320;

/// A file system in memory, which is unmounted when this is dropped.
struct SmallDisk(PathBuf);

impl SmallDisk {
    /// `None`: this is not root.
    fn at(dir: &Path) -> Option<Self> {
        fs::create_dir_all(dir).expect("a directory");
        let size = format!("size={DISK_MB}m");
        let mount =
            Command::new("mount").args(["-t", "tmpfs", "-o", &size, "none"]).arg(dir).output();
        match mount {
            Ok(done) if done.status.success() => Some(Self(dir.to_owned())),
            other => {
                quorate_local::skip(
                    "mount",
                    format!("full disks need the right to mount: {other:?}"),
                );
                None
            }
        }
    }

    fn filler(&self) -> PathBuf {
        self.0.join("somebody-elses-file")
    }

    /// Takes up everything.
    fn fill(&self) {
        let file = fs::File::create(self.filler()).expect("a file");
        let megabyte = vec![1; 1 << 20];
        while std::io::Write::write_all(&mut &file, &megabyte).is_ok() {}
    }

    /// Waits for the node's reserve and spares, and then leaves a little less than the reserve.
    async fn fill_nearly(&self) {
        let has_settled = async || {
            // A compaction that is under way would free space afterwards.
            let free = volume::free_bytes(&self.0).ok();
            runtime::sleep(Duration::from_millis(500)).await;
            let is_ready = free == volume::free_bytes(&self.0).ok()
                && fs::metadata(self.0.join("reserve")).is_ok_and(|f| f.len() >= 32 << 20)
                && files(&self.0.join("log"), "spare") >= 2;
            is_ready.then_some(()).ok_or("the node is still writing")
        };
        until(TIMEOUT, has_settled).await.expect("a reserve and spares");
        let free = volume::free_bytes(&self.0).expect("a file system");
        let file = fs::File::create(self.filler()).expect("a file");
        volume::allocate(&file, free - (28 << 20)).expect("that much is free");
    }

    /// The same, and also takes what the node frees without a deletion.
    async fn keep_nearly_full(&self) {
        self.fill_nearly().await;
        for round in 0.. {
            // A full node takes a step each second.
            runtime::sleep(Duration::from_secs(4)).await;
            let free = volume::free_bytes(&self.0).expect("a file system");
            // A reserve that the node has released is left to it.
            let has_reserve = self.0.join("reserve").exists();
            let free = if has_reserve { free } else { free.saturating_sub(32 << 20) };
            if free < 30 << 20 {
                return;
            }
            let path = self.filler().with_extension(round.to_string());
            let file = fs::File::create(path).expect("a file");
            volume::allocate(&file, free - (28 << 20)).expect("that much is free");
        }
    }

    fn free_space(&self) {
        fs::remove_file(self.filler()).expect("it is there");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let usage = Command::new("du").args(["-am", "--threshold=1M"]).arg(&self.0).output();
            let usage = usage.map(|done| done.stdout).unwrap_or_default();
            eprintln!("MiB in use, of {DISK_MB}:\n{}", String::from_utf8_lossy(&usage));
        }
        // Also while a node that is about to exit uses it.
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

/// The number of files below `dir` that have this extension and the size of a segment.
fn files(dir: &Path, extension: &str) -> usize {
    // The node removes files and directories meanwhile.
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let counts = |path: &Path| {
        path.extension().is_some_and(|found| found == extension)
            && fs::metadata(path).is_ok_and(|file| file.len() == 16 << 20)
    };
    paths.map(|path| usize::from(counts(&path)) + files(&path, extension)).sum()
}

/// Three nodes on small disks.
async fn cluster() -> Option<(Cluster, Vec<SmallDisk>)> {
    let cluster = Cluster::on_disk(3);
    let disks: Option<Vec<_>> = (0..3).map(|n| SmallDisk::at(&cluster.data_dir(n))).collect();
    let disks = disks?;
    let cluster = cluster.started(SETTINGS).await;
    for n in 0..3 {
        cluster.wait_for(n, "has the highest level", |group| group.level == HIGHEST).await;
    }
    Some((cluster, disks))
}

/// Appends until it works. Returns how often it was refused for lack of space.
async fn append_until_taken(cluster: &Cluster, value: &str) -> usize {
    let mut refusals = 0;
    for _ in 0..600 {
        let leader = cluster.leader().await;
        match append_if(&mut cluster.logs(leader), "a", &[value], Default::default()).await {
            Ok(_) => return refusals,
            Err(status) => {
                let detail = super::cluster::detail(&status);
                refusals += usize::from(detail.kind() == ErrorKind::StorageFull);
                assert_eq!(detail.effect(), Effect::None, "{detail:?}");
            }
        }
        runtime::sleep(Duration::from_millis(50)).await;
    }
    panic!("not taken within 30 s");
}

/// Waits until appends are refused for lack of space. Returns the values that were taken meanwhile.
async fn append_until_full(cluster: &Cluster) -> usize {
    for taken in 0..600 {
        let leader = cluster.leader().await;
        let done = append_if(&mut cluster.logs(leader), "a", &["x"], Default::default()).await;
        if done.is_err() {
            let detail = refused(done, ErrorKind::StorageFull);
            assert_eq!(detail.effect(), Effect::None);
            assert!(detail.message.contains("Trim or delete logs"), "{}", detail.message);
            return taken;
        }
        runtime::sleep(Duration::from_millis(50)).await;
    }
    panic!("appends are still taken");
}

/// Waits until the status page has the alarm of a full disk, and a verdict that contains this text.
async fn page_says(cluster: &Cluster, verdict: &str) {
    alarms::until(cluster, 0, verdict, |page| {
        page["alarms"][0]["name"] == "disk_full"
            && page["verdict"]["text"].as_str().is_some_and(|text| text.contains(verdict))
    })
    .await;
}

async fn everything_is_there(cluster: &Cluster, records: usize) {
    for n in 0..3 {
        let (values, _) = read(&mut cluster.logs(n), all("a", Level::Linearizable))
            .await
            .unwrap_or_else(|status| panic!("node {n}: {status}"));
        assert_eq!(values.len(), records, "node {n}");
        assert!(cluster.is_running(n), "node {n} has ended: {}", cluster.log(n));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leaders_disk_is_full() {
    let Some((cluster, disks)) = cluster().await else { return };
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    append(&mut cluster.logs(leader), "a", &["first"]).await;
    disks[leader].fill();
    let taken = append_until_full(&cluster).await;
    page_says(&cluster, &format!("The disk of node {} is full, so appends fail.", leader + 1))
        .await;
    // Reads and trims go on.
    everything_is_there(&cluster, taken + 1).await;
    let trim =
        TrimLogRequest { name: "a".to_owned(), before_offset: 1, ..TrimLogRequest::default() };
    let trimmed =
        cluster.logs(cluster.leader().await).trim_log(trim).await.expect("a trim needs no space");
    assert_eq!(trimmed.into_inner().start_offset, 1);
    disks[leader].free_space();
    append_until_taken(&cluster, "last").await;
    everything_is_there(&cluster, taken + 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_follower_is_full_and_catches_up_later() {
    let Some((cluster, disks)) = cluster().await else { return };
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    let full = (leader + 1) % 3;
    disks[full].fill();
    page_says(&cluster, "Appends work.").await;
    for n in 0..50 {
        append(&mut cluster.logs(leader), "a", &[&n.to_string()]).await;
    }
    assert!(cluster.is_running(full), "{}", cluster.log(full));
    assert_eq!(cluster.leader().await, leader, "a full follower starts no elections");
    disks[full].free_space();
    everything_is_there(&cluster, 50).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_is_full() {
    let Some((cluster, disks)) = cluster().await else { return };
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    let full = [(leader + 1) % 3, (leader + 2) % 3];
    full.iter().for_each(|n| disks[*n].fill());
    let taken = append_until_full(&cluster).await;
    page_says(&cluster, " are full, so appends fail.").await;
    full.iter().for_each(|n| disks[*n].free_space());
    append_until_taken(&cluster, "last").await;
    everything_is_there(&cluster, taken + 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn elections_and_deletes_go_on_while_all_disks_are_full() {
    let Some((mut cluster, disks)) = cluster().await else { return };
    let old = cluster.leader().await;
    for log in ["a", "unwanted"] {
        create(&mut cluster.logs(old), log).await;
        append(&mut cluster.logs(old), log, &["first"]).await;
    }
    for (n, disk) in disks.iter().enumerate() {
        // Otherwise the filler could take the reserve too, as soon as the node releases it.
        cluster.pause(n);
        disk.fill();
        cluster.resume(n);
    }
    page_says(&cluster, "The disks of nodes 1, 2, 3 are full, so appends fail.").await;
    let old = cluster.leader().await;
    cluster.kill(old);
    let logs = &mut cluster.logs(cluster.leader().await);
    let delete =
        DeleteLogRequest { name: "unwanted".to_owned(), incarnation: None, single_log: false };
    logs.delete_log(delete).await.expect("a delete needs no space");
    for n in (0..3).filter(|n| *n != old) {
        let gone = read(&mut cluster.logs(n), all("unwanted", Level::Linearizable)).await;
        refused(gone, ErrorKind::LogNotFound);
    }
    assert_eq!(append_until_full(&cluster).await, 0);

    disks.iter().for_each(SmallDisk::free_space);
    cluster.run(old);
    cluster.wait_for(old, "is back", |group| group.leader.is_some() && group.logs == 1).await;
    append_until_taken(&cluster, "last").await;
    everything_is_there(&cluster, 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_starts_on_a_full_disk() {
    let cluster = Cluster::on_disk(1);
    let Some(disk) = SmallDisk::at(&cluster.data_dir(0)) else { return };
    let mut cluster = cluster.started(&SETTINGS.replace("memtable_mb = 4", "")).await;
    cluster.wait_for(0, "has the highest level", |group| group.level == HIGHEST).await;
    create(&mut cluster.logs(0), "a").await;
    append(&mut cluster.logs(0), "a", &["first"]).await;
    let has_reserve = || fs::metadata(disk.0.join("reserve")).is_ok_and(|f| f.len() >= 32 << 20);
    cluster.wait_for(0, "has set its reserve aside", |_| has_reserve()).await;
    cluster.stop(0).await;
    disk.fill();
    cluster.run(0);
    cluster.wait_for(0, "is back", |group| group.leader.is_some() && group.logs == 1).await;
    let (values, _) = read(&mut cluster.logs(0), all("a", Level::Eventual)).await.expect("a read");
    assert_eq!(values, ["first"]);
    disk.free_space();
    append_until_taken(&cluster, "last").await;
}

/// Appends about a MiB.
async fn append_megabyte(cluster: &Cluster, log: &str) -> Result<(), tonic::Status> {
    let (value, logs) = (quorate_local::noise(0, 128 << 10), cluster.logs(cluster.leader().await));
    let one = |_| async { append_if(&mut logs.clone(), log, &[&value], Default::default()).await };
    futures::future::try_join_all((0..8).map(one)).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_frees_a_full_disk_although_the_snapshot_has_its_files() {
    let cluster = Cluster::on_disk(1);
    let Some(_disk) = SmallDisk::at(&cluster.data_dir(0)) else { return };
    // The usual memtables would not fit into the reserve.
    let cluster = cluster.started(&SETTINGS.replace("memtable_mb = 4", "")).await;
    for log in ["a", "old"] {
        create(&mut cluster.logs(cluster.leader().await), log).await;
    }
    // Each file has batches of both logs.
    'filling: loop {
        for log in ["old", "old", "a"] {
            if append_megabyte(&cluster, log).await.is_err() {
                break 'filling;
            }
        }
        runtime::sleep(Duration::from_millis(50)).await;
    }
    append_until_full(&cluster).await;
    let delete = DeleteLogRequest { name: "old".to_owned(), incarnation: None, single_log: false };
    cluster.logs(0).delete_log(delete).await.expect("a delete needs no space");
    append_until_taken(&cluster, "last").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_without_space_is_postponed() {
    let cluster = Cluster::on_disk(1);
    let Some(disk) = SmallDisk::at(&cluster.data_dir(0)) else { return };
    let cluster = cluster.started(&SETTINGS.replace("reserve_mb = 32", "reserve_mb = 0")).await;
    cluster.wait_for(0, "has the highest level", |group| group.level == HIGHEST).await;
    create(&mut cluster.logs(cluster.leader().await), "a").await;
    disk.fill();
    let mut admin = cluster.admin(0);
    runtime::spawn(async move { admin.trigger_snapshot(TriggerSnapshotRequest::default()).await });
    cluster.wait_for(0, "postpones it", |_| cluster.log(0).contains("snapshot is postponed")).await;
    disk.free_space();
    cluster.wait_for(0, "builds it", |group| group.snapshot_index > 0).await;
}

/// Nodes that have the logs "a" and "old", and would keep all of their Raft logs. The first
/// `small` of them are on small disks.
async fn with_long_logs(nodes: usize, small: usize) -> Option<(Cluster, Vec<SmallDisk>)> {
    let cluster = Cluster::prepared(nodes);
    let disks: Option<Vec<_>> = (0..small).map(|n| SmallDisk::at(&cluster.data_dir(n))).collect();
    let disks = disks?;
    let cluster = cluster.started(&SETTINGS.replace("retain_mb = 16", "retain_mb = 512")).await;
    for n in 0..nodes {
        cluster.wait_for(n, "has the highest level", |group| group.level == HIGHEST).await;
    }
    for log in ["a", "old"] {
        create(&mut cluster.logs(cluster.leader().await), log).await;
    }
    Some((cluster, disks))
}

async fn append_to_old(cluster: &Cluster, megabytes: usize) {
    for _ in 0..megabytes {
        until(TIMEOUT, || append_megabyte(cluster, "old")).await.expect("there is space");
    }
}

async fn delete_old(cluster: &Cluster) {
    let delete = DeleteLogRequest { name: "old".to_owned(), incarnation: None, single_log: false };
    cluster.logs(cluster.leader().await).delete_log(delete).await.expect("it needs no space");
}

async fn has_logged(cluster: &Cluster, n: usize, text: &str) {
    cluster.wait_for(n, text, |_| cluster.log(n).contains(text)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_and_followers_free_deleted_records_that_are_still_in_the_raft_log() {
    let Some((cluster, disks)) = with_long_logs(3, 3).await else { return };
    append_to_old(&cluster, 40).await;
    for (n, disk) in disks.iter().enumerate() {
        disk.fill_nearly().await;
        has_logged(&cluster, n, "the disk is nearly full").await;
    }
    delete_old(&cluster).await;
    for n in 0..3 {
        has_logged(&cluster, n, "there is disk space again").await;
    }
    append_until_taken(&cluster, "last").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_state_frees_deleted_records_in_the_newest_segment() {
    let Some((cluster, _)) = with_long_logs(1, 0).await else { return };
    append_to_old(&cluster, 10).await;
    let segments = || files(&cluster.data_dir(0).join("groups"), "seg");
    assert!(segments() > 0);
    delete_old(&cluster).await;
    cluster.wait_for(0, "frees the segment", |_| segments() == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_reaches_a_follower_that_has_no_space_for_the_entries_before_it() {
    let Some((mut cluster, disks)) = with_long_logs(3, 1).await else { return };
    cluster.stop(0).await;
    append_to_old(&cluster, 1).await;
    cluster.run(0);
    // Appends resume only with half a reserve more than where they ended.
    append_to_old(&cluster, 48).await;
    let applied = cluster.applied(cluster.leader().await).await;
    cluster.wait_for(0, "has caught up", |group| group.applied_index >= applied).await;
    disks[0].fill_nearly().await;
    append_to_old(&cluster, 130).await;
    has_logged(&cluster, 0, "this replica is waiting for space").await;
    delete_old(&cluster).await;
    cluster.wait_for(0, "applies the deletion", |group| group.logs == 1).await;
    has_logged(&cluster, 0, "there is disk space again").await;
}

/// Sets keys to values of `bytes`, or deletes them.
fn change(log: &str, keys: impl Iterator<Item = usize>, bytes: Option<usize>) -> AppendRequest {
    let record = |key| Record {
        key: Some(format!("{key:06}").into()),
        value: vec![7; bytes.unwrap_or(0)].into(),
        deleted: bytes.is_none(),
        ..Record::default()
    };
    let part =
        AppendPart { log: log.into(), records: keys.map(record).collect(), ..Default::default() };
    AppendRequest { part: Some(part), ..Default::default() }
}

async fn deleting_rows_frees_a_full_disk(row_bytes: usize) {
    let Some((cluster, disks)) = with_long_logs(1, 1).await else { return };
    let logs = &mut cluster.logs(0);
    let table = Some(Default::default());
    let request = CreateLogRequest { name: "t".into(), table, ..Default::default() };
    logs.create_log(request).await.expect("a table");
    let per_batch = 1_000_000 / row_bytes;
    let batches = || (0..50).map(|n| n * per_batch..(n + 1) * per_batch);
    for keys in batches() {
        logs.append(change("t", keys, Some(row_bytes))).await.expect("there is space");
    }
    cluster.admin(0).trigger_snapshot(TriggerSnapshotRequest::default()).await.expect("a flush");
    disks[0].keep_nearly_full().await;
    append_until_full(&cluster).await;
    refused(logs.append(change("a", 0..1, None)).await, ErrorKind::StorageFull);
    for keys in batches() {
        let request = change("t", keys.filter(|key| key % 20 != 0), None);
        let delete = async || logs.clone().append(request.clone()).await;
        until(TIMEOUT, delete).await.expect("deletions pass");
    }
    append_until_taken(&cluster, "last").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_large_rows_frees_a_full_disk() {
    deleting_rows_frees_a_full_disk(100_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_small_rows_frees_a_full_disk() {
    deleting_rows_frees_a_full_disk(950).await;
}

const RECORDS: u64 = 200;

/// One node, whose disk is full of the log "a".
async fn full_of_records() -> Option<(Cluster, SmallDisk)> {
    let cluster = Cluster::on_disk(1);
    let disk = SmallDisk::at(&cluster.data_dir(0))?;
    let cluster = cluster.started(SETTINGS).await;
    cluster.wait_for(0, "has the highest level", |group| group.level == HIGHEST).await;
    let mut logs = cluster.logs(0);
    create(&mut logs, "a").await;
    let value = quorate_local::noise(0, 500_000);
    for _ in 0..RECORDS {
        append(&mut logs, "a", &[&value]).await;
    }
    disk.keep_nearly_full().await;
    append_until_full(&cluster).await;
    Some((cluster, disk))
}

async fn trim_frees_the_disk(cluster: &Cluster) {
    let trim =
        TrimLogRequest { name: "a".to_owned(), before_offset: RECORDS, ..Default::default() };
    cluster.logs(0).trim_log(trim).await.expect("a trim");
    append_until_taken(cluster, "last").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_read_of_deleted_records_does_not_keep_the_disk_full() {
    let Some((cluster, _disk)) = full_of_records().await else { return };
    let mut reader = cluster.logs(0);
    let mut stalled = reader.read(all("a", Level::Eventual)).await.expect("a read").into_inner();
    trim_frees_the_disk(&cluster).await;

    let mut received = 0;
    let end = loop {
        match stalled.message().await {
            Ok(Some(message)) => received += message.batches.len(),
            end => break end,
        }
    };
    let error = refused(end, ErrorKind::Unavailable);
    assert!(error.retryable && error.message.ends_with(&format!("offset {received}")), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_tail_does_not_keep_the_disk_full() {
    let Some((cluster, _disk)) = full_of_records().await else { return };
    let mut stalled = stalled_readers::tail(&cluster, 0).await.expect("a tail");
    trim_frees_the_disk(&cluster).await;
    let end = loop {
        match stalled.message().await {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    refused(end, ErrorKind::Trimmed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_stream_of_tails_does_not_keep_the_disk_full() {
    let Some((cluster, _disk)) = full_of_records().await else { return };
    let mut stalled = stalled_readers::shared_tails(&cluster, 0).await.expect("a stream");
    stalled.message().await.expect("the tails have begun");
    trim_frees_the_disk(&cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_comparison_of_replicas_does_not_keep_the_disk_full() {
    let Some((cluster, _disk)) = full_of_records().await else { return };
    let first = cluster.logs(0).read(all("a", Level::Eventual)).await.expect("a read");
    let header = first.into_inner().message().await.unwrap().unwrap().header.unwrap();
    let request = BatchDigestsRequest {
        incarnation: header.incarnation,
        to_offset: RECORDS,
        ..Default::default()
    };
    // Digests are small, so only a tiny window stalls them.
    let endpoint = Endpoint::from_shared(cluster.url(0)).unwrap().initial_stream_window_size(16);
    let mut admin = AdminServiceClient::new(endpoint.connect_lazy());
    let mut stalled = admin.batch_digests(request).await.expect("a stream").into_inner();
    trim_frees_the_disk(&cluster).await;
    let end = loop {
        match stalled.message().await {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    refused(end, ErrorKind::Unavailable);
}
