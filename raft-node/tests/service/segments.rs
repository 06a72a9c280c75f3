//! Large batches stay in the segments of the Raft log, which the states of all groups share (docs/adr/0023).

use std::{
    collections::BTreeMap,
    fs::{self, Metadata},
    io,
    ops::Range,
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use quorate_client::Client;
use quorate_local::until;
use quorate_proto::{
    admin::v1::{
        DigestAtRequest, GroupStatus, MarkDigestRequest, StatusRequest, TriggerSnapshotRequest,
    },
    v1::{CreateLogRequest, DeleteLogRequest, DescribeLogRequest, Level},
};
use quorate_state_machine::level::FormatLevel;

use super::{
    all, append,
    cluster::{Cluster, TIMEOUT},
    read,
};

const SETTINGS: &str = "groups = 2\n[log]\nsegment_mb = 16\nretain_mb = 16\n";

const MIB: u64 = 1 << 20;
const SEGMENT_BYTES: u64 = 16 * MIB;
const BATCH_BYTES: u64 = MIB / 4;

const HIGHEST: u32 = FormatLevel::HIGHEST.0;

/// A large value that differs for each log and offset.
fn value(log: &str, offset: u64) -> String {
    format!("{log:>8}{offset:>8}") + &quorate_local::noise(offset, BATCH_BYTES as usize - 16)
}

async fn status(cluster: &Cluster, n: usize, group: u32) -> GroupStatus {
    let status = cluster.admin(n).status(StatusRequest {}).await.expect("it answers").into_inner();
    status.groups.into_iter().find(|status| status.group == group).expect("the group")
}

/// A cluster at the highest level, and the name of a log in each of its two groups.
async fn start(nodes: usize) -> (Cluster, Vec<String>) {
    let cluster = Cluster::on_disk(nodes).started(SETTINGS).await;
    let leader = cluster.leader().await;
    let mut logs = BTreeMap::new();
    for name in (0..16).map(|n| format!("log-{n}")) {
        let request = CreateLogRequest { name: name.clone(), ..CreateLogRequest::default() };
        let created = cluster.logs(leader).create_log(request).await.expect("a new log");
        logs.insert(created.into_inner().log.expect("its info").group, name);
    }
    assert_eq!(logs.len(), 2, "each group has a log");
    for n in 0..nodes {
        cluster.wait_for(n, "is up", |_| true).await;
        for group in 0..2 {
            let raised = async || {
                let level = status(&cluster, n, group).await.level;
                (level == HIGHEST).then_some(()).ok_or(level)
            };
            until(TIMEOUT, raised).await.expect("the highest level");
        }
    }
    (cluster, logs.into_values().collect())
}

/// Appends to the logs in turns, so that they share each segment. Then the nodes `up` build snapshots, which flushes.
async fn fill(cluster: &Cluster, up: &[usize], logs: &[String], offsets: Range<u64>) {
    let endpoints = up.iter().map(|n| cluster.addresses(*n).1);
    let client = Client::builder().endpoints(endpoints).build().expect("a client");
    for offset in offsets.clone() {
        for log in logs {
            client.append(log.as_str(), [value(log, offset)]).await.expect("an append");
        }
    }
    for n in up.iter().copied() {
        serves(cluster, n, logs, offsets.end).await;
        for group in 0..2 {
            let request = TriggerSnapshotRequest { group };
            cluster.admin(n).trigger_snapshot(request).await.expect("a snapshot");
        }
    }
}

/// Waits until a node answers, and checks that each log has exactly the first `count` values.
async fn serves(cluster: &Cluster, n: usize, logs: &[String], count: u64) {
    for log in logs {
        let ask = async || read(&mut cluster.logs(n), all(log, Level::Linearizable)).await;
        let (values, _) = until(TIMEOUT, ask).await.expect("a read");
        assert_eq!(values.len() as u64, count, "{log} on node {}", n + 1);
        for (offset, found) in (0..count).zip(values) {
            assert!(found == value(log, offset), "offset {offset} of {log} on node {}", n + 1);
        }
    }
}

/// The files below `dir` whose names end with `suffix`. Fails if one is removed meanwhile.
fn files(dir: &Path, suffix: &str) -> io::Result<Vec<Metadata>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            found.extend(files(&entry.path(), suffix)?);
        } else if entry.file_name().to_string_lossy().ends_with(suffix) {
            found.push(entry.metadata()?);
        }
    }
    Ok(found)
}

/// Such files in the current state of a group.
async fn in_state(cluster: &Cluster, n: usize, group: u32, suffix: &str) -> Vec<Metadata> {
    let dir = cluster.data_dir(n).join(format!("groups/{group}"));
    let list = async || -> io::Result<Vec<Metadata>> {
        files(&dir.join(fs::read_to_string(dir.join("CURRENT"))?.trim_end()), suffix)
    };
    until(TIMEOUT, list).await.expect("a state")
}

/// The disk space of these files, without holes, further hard links, and blocks reserved past their ends.
fn disk_bytes(files: &[Metadata]) -> u64 {
    let sizes = files.iter().map(|file| (file.ino(), file.len().min(file.blocks() * 512)));
    sizes.collect::<BTreeMap<_, _>>().into_values().sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_batches_are_written_once_and_survive_a_restart() {
    const COUNT: u64 = 16;
    let (mut cluster, logs) = start(3).await;
    fill(&cluster, &[0, 1, 2], &logs, 0..COUNT).await;
    for group in 0..2 {
        let mut copied = 0;
        for n in 0..3 {
            let segments = in_state(&cluster, n, group, ".seg").await;
            assert!(!segments.is_empty(), "group {group} on node {} has no segment", n + 1);
            copied += disk_bytes(&in_state(&cluster, n, group, ".blob").await);
        }
        // A replica whose disk lags copies a batch, but the two that committed it never have to.
        assert!(copied < 3 * COUNT * BATCH_BYTES / 2, "group {group} has copied {copied} bytes");
    }

    // These are not flushed, so the restart applies them again.
    let endpoints = (0..3).map(|n| cluster.addresses(n).1);
    let client = Client::builder().endpoints(endpoints).build().expect("a client");
    for log in &logs {
        client.append(log.as_str(), [value(log, COUNT)]).await.expect("an append");
    }
    (0..3).for_each(|n| cluster.kill(n));
    (0..3).for_each(|n| cluster.run(n));
    for n in 0..3 {
        serves(&cluster, n, &logs, COUNT + 1).await;
    }
}

/// Appends while the third node is down, until the nodes `up` have purged the entries that it needs.
async fn leave_behind(cluster: &Cluster, up: [usize; 2], logs: &[String], offsets: Range<u64>) {
    let mut ends = [0; 2];
    for n in up {
        for (group, end) in (0..2).zip(&mut ends) {
            *end = status(cluster, n, group).await.last_log_index.max(*end);
        }
    }
    fill(cluster, &up, logs, offsets).await;
    for n in up {
        for (group, end) in (0..2).zip(ends) {
            let purged = async || {
                let index = status(cluster, n, group).await.purged_index;
                (index > end).then_some(()).ok_or(index)
            };
            until(TIMEOUT, purged).await.expect("a purge");
        }
    }
}

/// A node allocates its own segments in full, so one with holes came with a snapshot.
async fn has_sparse_segments(cluster: &Cluster, n: usize) {
    for group in 0..2 {
        let segments = in_state(cluster, n, group, ".seg").await;
        let sizes: Vec<_> = segments.iter().map(|file| (file.blocks() * 512, file.len())).collect();
        assert!(
            sizes.iter().any(|(allocated, length)| *allocated < length * 3 / 4),
            "group {group} on node {}: allocated bytes and lengths are {sizes:?}",
            n + 1
        );
    }
}

async fn digests_agree(cluster: &Cluster, group: u32) {
    let mark = async || {
        for n in 0..3 {
            if let Ok(marked) = cluster.admin(n).mark_digest(MarkDigestRequest { group }).await {
                return Ok(marked.into_inner().log_index);
            }
        }
        Err("no node leads")
    };
    let log_index = until(TIMEOUT, mark).await.expect("a marker");
    let mut digests = Vec::new();
    for n in 0..3 {
        let digest = cluster.admin(n).digest_at(DigestAtRequest { group, log_index }).await;
        digests.push(digest.expect("a digest").into_inner().digest);
    }
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_can_be_requested_while_an_earlier_one_is_built() {
    let (cluster, logs) = start(1).await;
    let cluster = &cluster;
    let snapshot = || async move {
        cluster.admin(0).trigger_snapshot(TriggerSnapshotRequest { group: 0 }).await
    };
    for round in 0..16 {
        // The number of appends varies when the second request arrives during the first build.
        append(&mut cluster.logs(0), &logs[0], &[&value(&logs[0], round)]).await;
        let later = async {
            for _ in 0..=round % 8 {
                append(&mut cluster.logs(0), &logs[0], &["meanwhile"]).await;
            }
            (cluster.applied(0).await, snapshot().await)
        };
        let (earlier, (applied, later)) = tokio::join!(snapshot(), later);
        earlier.expect("a snapshot");
        assert!(later.expect("another snapshot").into_inner().snapshot_index >= applied);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_log_frees_its_part_of_shared_segments() {
    const COUNT: u64 = 96;
    const LOG_BYTES: u64 = COUNT * BATCH_BYTES;
    let (mut cluster, logs) = start(1).await;
    fill(&cluster, &[0], &logs, 0..COUNT).await;
    let groups = cluster.data_dir(0).join("groups");
    let used = async |suffix: &str| {
        disk_bytes(&until(TIMEOUT, async || files(&groups, suffix)).await.expect("the files"))
    };
    let before = used(".seg").await;
    assert!(before >= 2 * LOG_BYTES, "segments have only {before} bytes");

    let delete = DeleteLogRequest { name: logs[0].clone(), incarnation: None, single_log: false };
    cluster.logs(0).delete_log(delete).await.expect("a delete");
    // What stays is the other log, and the segment that the Raft log is writing.
    let freed = async || {
        let bytes = used("").await;
        (bytes < LOG_BYTES + SEGMENT_BYTES + 4 * MIB).then_some(()).ok_or(bytes)
    };
    until(TIMEOUT, freed).await.expect("the space comes back");
    serves(&cluster, 0, &logs[1..], COUNT).await;
    cluster.kill(0);
    cluster.run(0);
    serves(&cluster, 0, &logs[1..], COUNT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_read_keeps_only_what_it_needs() {
    const COUNT: u64 = 96;
    let (cluster, logs) = start(1).await;
    let group = async |name: &str| {
        let request = DescribeLogRequest { name: name.to_owned(), ..Default::default() };
        let described = cluster.logs(0).describe_log(request).await.expect("a log");
        described.into_inner().log.expect("its info").group
    };
    let mut neighbour = None;
    for name in (0..16).map(|n| format!("log-{n}")).filter(|name| *name != logs[0]) {
        if group(&name).await == 0 {
            neighbour = Some(name);
        }
    }
    let logs = [neighbour.expect("another log of group 0"), logs[0].clone()];
    for log in logs.chunks(1) {
        fill(&cluster, &[0], log, 0..COUNT).await;
    }
    let request = all(&logs[1], Level::Linearizable);
    let mut stalled = cluster.logs(0).read(request).await.expect("a read").into_inner();
    let delete = async |name: &String| {
        let request = DeleteLogRequest { name: name.clone(), incarnation: None, single_log: false };
        cluster.logs(0).delete_log(request).await.expect("a delete");
    };

    let before = disk_bytes(&in_state(&cluster, 0, 0, ".seg").await);
    delete(&logs[0]).await;
    let freed = async || {
        let bytes = disk_bytes(&in_state(&cluster, 0, 0, ".seg").await);
        (bytes + SEGMENT_BYTES <= before).then_some(()).ok_or(bytes)
    };
    until(2 * TIMEOUT, freed).await.expect("the space comes back");

    delete(&logs[1]).await;
    let mut values = Vec::new();
    while let Some(message) = stalled.message().await.expect("the read continues") {
        values.extend(message.batches.iter().flat_map(super::visible));
    }
    assert!(values.into_iter().eq((0..COUNT).map(|offset| value(&logs[1], offset))));
}

mod long_running {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn snapshots_carry_only_their_own_part_of_a_segment() {
        // Together, the two logs get one and a half times the retention.
        const COUNT: u64 = 48;
        let (mut cluster, logs) = start(3).await;
        let first = cluster.leader().await;
        let (second, third) = ((first + 1) % 3, (first + 2) % 3);

        cluster.kill(second);
        leave_behind(&cluster, [first, third], &logs, 0..COUNT).await;
        cluster.run(second);
        serves(&cluster, second, &logs, COUNT).await;
        has_sparse_segments(&cluster, second).await;

        cluster.kill(third);
        leave_behind(&cluster, [first, second], &logs, COUNT..2 * COUNT).await;
        // The only source of a snapshot is a node that has received one.
        cluster.kill(first);
        cluster.run(third);
        serves(&cluster, third, &logs, 2 * COUNT).await;
        has_sparse_segments(&cluster, third).await;

        cluster.run(first);
        serves(&cluster, first, &logs, 2 * COUNT).await;
        for group in 0..2 {
            digests_agree(&cluster, group).await;
        }
    }
}
