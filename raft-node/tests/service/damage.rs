//! Damaged data is found and repaired without an operator, and never spreads to another replica.

mod deleted;
mod dropping;
mod large;
mod lost;
mod read_errors;
mod readers;
mod rows;
mod starts;
mod unopened;

use std::{
    fs::{self, File},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use quorate_local::until;
use quorate_proto::{
    admin::v1::{
        BatchDigestsRequest, GiveUpRecordsRequest, StatusRequest, StatusResponse,
        TriggerSnapshotRequest,
    },
    v1::{ErrorKind, Level},
};
use quorate_state_machine::level::FormatLevel;

use super::{
    alarms, all,
    cluster::{Cluster, TIMEOUT},
    create, read, refused,
    splits::sdk,
};

const SCRUB: &str = "[scrub]\ninterval_s = 1\nmb_per_s = 100\n";
const NO_SCRUB: &str = "[scrub]\nmb_per_s = 0\n";
const SHORT_LOG: &str = "[log]\nsegment_mb = 16\nretain_mb = 1\ncache_mb = 1\n";

const LOG: &str = "orders";
const RECORDS: u64 = 40;

/// The kind of file in which a state stores batches of a certain size.
#[derive(Clone, Copy)]
struct Kind {
    extension: &'static str,
    record_bytes: usize,
}

const SEGMENT: Kind = Kind { extension: "seg", record_bytes: 30_000 };
const BLOB: Kind = Kind { extension: "blob", record_bytes: 3_000 };
const TABLE: Kind = Kind { extension: "sst", record_bytes: 700 };

fn marker(offset: u64) -> String {
    format!("record-{offset:06}")
}

/// The files with this extension in `dir` and below it, without snapshots.
fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    // A running node may just have removed the directory.
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() && !path.ends_with("snapshots") {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|end| end == extension) {
            found.push(path);
        }
    }
    found
}

/// Changes the first byte of `text` in each of these files that has it. Returns whether any has.
fn damage_text(files: &[PathBuf], text: &str) -> bool {
    let mut is_found = false;
    for path in files {
        // A running node may just have removed the file.
        let bytes = fs::read(path).unwrap_or_default();
        if let Some(at) = memchr::memmem::find(&bytes, text.as_bytes())
            && let Ok(file) = File::options().write(true).open(path)
        {
            file.write_all_at(b"?", at as u64).expect("a write");
            is_found = true;
        }
    }
    is_found
}

/// Three nodes with one log, which has one record in each batch.
struct Scene {
    cluster: Cluster,
    kind: Kind,
    incarnation: u64,
    records: u64,
}

impl Scene {
    async fn start(kind: Kind, settings: &str) -> Self {
        let cluster = Cluster::start(3, &format!("reads.cache_mb = 1\n{settings}")).await;
        cluster.leader().await;
        let incarnation = sdk(&cluster).create_log(LOG, true).await.expect("a log").log.incarnation;
        for n in 0..3 {
            cluster.wait_for(n, "has its level", |now| now.level >= FormatLevel::FLOOR.0).await;
        }
        Self { cluster, kind, incarnation, records: 0 }
    }

    /// The same with records, which all nodes have in their files and not in their memory.
    async fn filled(kind: Kind, settings: &str) -> Self {
        let mut scene = Self::start(kind, settings).await;
        scene.append(RECORDS).await;
        scene.settle(0..3).await;
        scene
    }

    /// The same with records that no Raft log has.
    async fn without_raft_logs(kind: Kind) -> Self {
        let scene = Self::filled(kind, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
        for n in 0..3 {
            scene.purged(n).await;
        }
        scene
    }

    fn value(&self, offset: u64) -> String {
        marker(offset) + &quorate_local::noise(offset, self.kind.record_bytes)
    }

    async fn append(&mut self, count: u64) {
        let client = sdk(&self.cluster);
        for _ in 0..count {
            client.append(LOG, [self.value(self.records)]).await.expect("an append");
            self.records += 1;
        }
    }

    /// Pushes the records out of the caches, and has these nodes flush them.
    async fn settle(&self, nodes: Range<usize>) {
        let client = sdk(&self.cluster);
        client.create_log("filler", true).await.expect("a log");
        for _ in 0..24 {
            client.append("filler", [quorate_local::noise(0, 100_000)]).await.expect("an append");
        }
        for n in nodes {
            self.serves(n).await;
            let request = TriggerSnapshotRequest { group: 0 };
            self.cluster.admin(n).trigger_snapshot(request).await.expect("a snapshot");
        }
    }

    /// Waits until a node's Raft log has lost the records.
    async fn purged(&self, n: usize) {
        self.cluster.wait_for(n, "purges its log", |now| now.purged_index > RECORDS).await;
    }

    fn state_files(&self, n: usize, extension: &str) -> Vec<PathBuf> {
        files(&self.cluster.data_dir(n).join("groups"), extension)
    }

    fn damage(&self, n: usize, offset: u64) {
        // A large batch is a blob if it was applied before the node's own log had it.
        let mut files = self.state_files(n, self.kind.extension);
        files.extend(self.state_files(n, BLOB.extension));
        assert!(damage_text(&files, &marker(offset)), "node {} stores record {offset}", n + 1);
    }

    /// Calls `damage` for each node while all are down, so that no cache or Raft log has a copy.
    async fn damage_all(&mut self, settings: &str, damage: impl Fn(&Self, usize)) {
        for n in 0..3 {
            self.purged(n).await;
        }
        for n in 0..3 {
            self.cluster.kill(n);
            damage(self, n);
            self.cluster.write_config(n, &format!("{settings}{SHORT_LOG}"));
        }
        (0..3).for_each(|n| self.cluster.run(n));
        self.cluster.leader().await;
    }

    /// Waits until a node's alarm advises giving records up, and returns their offsets.
    async fn advised_loss(&self, n: usize) -> Range<u64> {
        let offsets = |advice: &str| {
            let (from, before) = advice.split('`').next()?.split_once(" --before ")?;
            Some(from.parse().ok()?..before.parse().ok()?)
        };
        let look = async || {
            let status = self.cluster.admin(n).status(StatusRequest {}).await;
            let alarms = format!("{:?}", status.map(|status| status.into_inner().alarms));
            let advice = alarms.split_once(" log give-up LOG --from ");
            assert!(advice.is_none_or(|(first, _)| first.contains("a mirror")), "{alarms}");
            advice.and_then(|(_, rest)| offsets(rest)).ok_or(alarms)
        };
        until(TIMEOUT, look).await.expect("advice")
    }

    /// Gives up the first batch of `offsets`, and returns the offset after it.
    async fn give_up(&self, offsets: Range<u64>, lost_nodes: &[u64]) -> Result<u64, tonic::Status> {
        let request = GiveUpRecordsRequest {
            log: LOG.to_owned(),
            incarnation: None,
            from_offset: offsets.start,
            to_offset: offsets.end,
            lost_nodes: lost_nodes.to_vec(),
            compact: false,
        };
        let answer = self.cluster.admin(self.cluster.leader().await).give_up_records(request).await;
        Ok(answer?.into_inner().next_offset)
    }

    fn damage_raft_log(&self, n: usize, offset: u64) {
        let files = files(&self.cluster.data_dir(n).join("log"), "seg");
        assert!(damage_text(&files, &marker(offset)), "node {} logs record {offset}", n + 1);
    }

    fn assert_complete(&self, values: &[String]) {
        assert_eq!(values.len() as u64, self.records);
        for (offset, value) in (0..).zip(values) {
            assert!(*value == self.value(offset), "record {offset} has changed");
        }
    }

    async fn serves(&self, n: usize) {
        let ask = async || read(&mut self.cluster.logs(n), all(LOG, Level::Linearizable)).await;
        self.assert_complete(&until(TIMEOUT, ask).await.expect("a read").0);
    }

    /// Checks a node's own copy. A read would get around damage.
    async fn assert_whole(&self, n: usize) {
        let request = BatchDigestsRequest {
            incarnation: self.incarnation,
            to_offset: self.records,
            ..BatchDigestsRequest::default()
        };
        let stream = self.cluster.admin(n).batch_digests(request).await;
        let mut stream = stream.expect("the node answers").into_inner();
        let mut intact = 0;
        while let Some(page) = stream.message().await.expect("its batches can be read") {
            intact += page.batches.iter().filter(|b| b.computed_crc32c == b.stored_crc32c).count();
        }
        assert_eq!(intact as u64, self.records, "intact batches on node {}", n + 1);
    }

    async fn wait(&self, n: usize, what: &str, wanted: impl Fn(&StatusResponse) -> bool) {
        let look = async || match self.cluster.admin(n).status(StatusRequest {}).await {
            Ok(status) if wanted(status.get_ref()) => Ok(()),
            other => Err(format!("{:?}", other.map(|status| status.into_inner().scrub))),
        };
        if let Err(error) = until(TIMEOUT, look).await {
            panic!("node {} {what}: {error}\n{}", n + 1, self.cluster.process(n).last_lines(20));
        }
    }

    /// Waits until a node has repaired something whose description has this text, and all else.
    async fn repaired(&self, n: usize, text: &str) {
        let is_done = |status: &StatusResponse| {
            let reports = || status.scrub.iter().flat_map(|scrub| &scrub.damage);
            reports().any(|report| report.what.contains(text))
                && reports().all(|report| report.repaired_ms.is_some())
        };
        self.wait(n, "repairs its damage", is_done).await;
    }

    async fn alarm(&self, n: usize, name: &str) {
        self.wait(n, name, |status| status.alarms.iter().any(|alarm| alarm.name == name)).await;
    }

    /// Stops node 3, and has the others go on without it. Returns their leader.
    async fn leave_one_behind(&mut self) -> usize {
        self.cluster.stop(2).await;
        self.append(RECORDS).await;
        self.settle(0..2).await;
        self.cluster.leader().await
    }
}

async fn three_damaged_replicas_end_up_whole(kind: Kind) {
    let mut scene = Scene::filled(kind, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    scene.damage_all(SCRUB, |scene, n| scene.damage(n, 10 * (n as u64 + 1))).await;
    for n in 0..3 {
        scene.repaired(n, "group 0").await;
        scene.assert_whole(n).await;
    }
    scene.append(1).await;
    // The repairs are durable, and no cache hides anything.
    (0..3).for_each(|n| scene.cluster.kill(n));
    (0..3).for_each(|n| scene.cluster.run(n));
    for n in 0..3 {
        scene.serves(n).await;
        scene.assert_whole(n).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_replicas_with_damaged_segments_end_up_whole() {
    three_damaged_replicas_end_up_whole(SEGMENT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_replicas_with_damaged_blob_files_end_up_whole() {
    three_damaged_replicas_end_up_whole(BLOB).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_replicas_with_damaged_table_files_end_up_whole() {
    three_damaged_replicas_end_up_whole(TABLE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_sees_no_error_and_the_operator_sees_the_repair() {
    let scene = Scene::filled(SEGMENT, NO_SCRUB).await;
    scene.damage(0, 7);
    let first_try = read(&mut scene.cluster.logs(0), all(LOG, Level::Eventual)).await;
    scene.assert_complete(&first_try.expect("no error").0);
    scene.repaired(0, "offset 7 ").await;
    scene.assert_whole(0).await;
    scene.alarm(0, "damage_repaired").await;
    assert_eq!(scene.cluster.metric(0, "quorate_damage_repaired_total").await, 1.0);
    alarms::until(&scene.cluster, 1, "shows the repair", |page| {
        let outcome = page["nodes"][0]["scrub"]["damage"][0]["outcome"].as_str();
        outcome.is_some_and(|outcome| outcome.contains("copied from node"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_waits_under_an_alarm_for_the_last_intact_copy() {
    let mut scene = Scene::without_raft_logs(BLOB).await;
    scene.cluster.stop(2).await;
    (0..2).for_each(|n| scene.damage(n, 7));
    refused(read(&mut scene.cluster.logs(0), all(LOG, Level::Eventual)).await, ErrorKind::Corrupt);
    scene.alarm(0, "data_damaged").await;
    let names_the_node = async || {
        let refusal = scene.give_up(7..8, &[]).await.expect_err("node 3 has a copy");
        refusal.message().contains("--lost-node 3").then_some(()).ok_or(refusal)
    };
    until(TIMEOUT, names_the_node).await.expect("a reason");
    refused(scene.give_up(8..9, &[3]).await, ErrorKind::Conflict);
    scene.cluster.run(2);
    for n in 0..2 {
        scene.repaired(n, "offset 7 ").await;
        scene.assert_whole(n).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_snapshot_is_never_installed() {
    let mut scene = Scene::start(SEGMENT, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    let leader = scene.leave_one_behind().await;
    for n in 0..2 {
        scene.purged(n).await;
        // Whichever node sends, it has damage.
        scene.damage(n, 7 + n as u64);
    }
    let applied = scene.cluster.applied(leader).await;
    scene.cluster.run(2);
    scene.cluster.wait_for(2, "catches up", |now| now.applied_index >= applied).await;
    scene.assert_whole(2).await;
    // Only the sender has a repair to report.
    let is_quiet = |now: &StatusResponse| now.alarms.iter().all(|a| !a.name.contains("damage"));
    scene.wait(2, "has no alarm about damage", is_quiet).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sender_that_stays_damaged_gives_way() {
    let mut scene = Scene::start(TABLE, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    scene.cluster.stop(2).await;
    let client = sdk(&scene.cluster);
    client.create_table("settings", &Default::default()).await.expect("a table");
    for row in 0..RECORDS {
        let value = format!("row-{row:06}{}", quorate_local::noise(row, TABLE.record_bytes));
        let write = client.table("settings").write().put(format!("{row:06}"), value);
        write.commit().await.expect("a row");
    }
    scene.append(1).await;
    scene.settle(0..2).await;
    for n in 0..2 {
        scene.purged(n).await;
    }
    // A running node would repair the block from its cache.
    for n in 0..2 {
        scene.cluster.kill(n);
        // Both the row and its batch have this text.
        while damage_text(&scene.state_files(n, "sst"), "row-000020") {}
    }
    (0..2).for_each(|n| scene.cluster.run(n));
    let leader = scene.cluster.leader().await;
    scene.cluster.run(2);
    let other = (1 - leader) as u64 + 1;
    let names_other = |status: &StatusResponse| {
        status.alarms.iter().any(|alarm| alarm.name == "data_damaged" && alarm.node_id == other)
    };
    scene.wait(2, "tries the other sender", names_other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_damaged_entry_neither_sends_it_nor_exits() {
    let settings = format!("{NO_SCRUB}[log]\nsegment_mb = 16\ncache_mb = 1\n");
    let mut scene = Scene::start(BLOB, &settings).await;
    scene.leave_one_behind().await;
    (0..2).for_each(|n| scene.damage_raft_log(n, 7));
    scene.cluster.run(2);
    scene.serves(2).await;
    scene.assert_whole(2).await;
    assert!((0..2).all(|n| scene.cluster.is_running(n)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_damage_replaces_the_state_while_appends_continue() {
    let mut scene = Scene::filled(TABLE, &format!("{SCRUB}{SHORT_LOG}")).await;
    let leader = scene.cluster.leader().await;
    scene.purged(leader).await;
    let append_until_repaired = async || {
        // A compaction may replace the file before the scrub has read it.
        if scene.cluster.metric(leader, "quorate_damage_found_total").await == 0.0 {
            damage_text(&scene.state_files(leader, "sst"), LOG);
        }
        scene.append(5).await;
        let repairs = scene.cluster.metric(leader, "quorate_damage_repaired_total").await;
        (repairs > 0.0).then_some(()).ok_or("nothing is repaired")
    };
    until(TIMEOUT, append_until_repaired).await.expect("a repair");
    scene.repaired(leader, "group 0").await;
    scene.append(1).await;
    scene.serves(leader).await;
    scene.assert_whole(leader).await;
    let digest = async |n| scene.cluster.status(n).await.expect("a status").digest;
    let agree = async || {
        (digest(leader).await == digest((leader + 1) % 3).await).then_some(()).ok_or("they differ")
    };
    until(TIMEOUT, agree).await.expect("equal digests");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_cannot_be_opened_is_replaced_at_the_start() {
    let mut scene = Scene::filled(BLOB, &format!("{NO_SCRUB}{SHORT_LOG}")).await;
    scene.purged(0).await;
    scene.cluster.stop(0).await;
    scene.append(3).await;
    for table in scene.state_files(0, "sst") {
        fs::write(table, "not a table").expect("a write");
    }
    scene.cluster.run(0);
    scene.repaired(0, "the state of group 0").await;
    scene.append(1).await;
    scene.serves(0).await;
    scene.assert_whole(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_node_rebuilds_its_state_from_its_raft_log() {
    let mut scene = Scene::filled(TABLE, NO_SCRUB).await;
    (0..3).for_each(|n| scene.cluster.kill(n));
    scene.damage(0, 20);
    scene.cluster.write_config(0, SCRUB);
    scene.cluster.run(0);
    scene.repaired(0, "group 0").await;
    scene.assert_whole(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_start_with_damaged_entries_in_their_raft_logs() {
    let mut scene = Scene::filled(SEGMENT, NO_SCRUB).await;
    scene.append(5).await;
    // Node 1 has a damaged entry that its state lacks. The others have flushed theirs.
    scene.serves(0).await;
    scene.cluster.stop(1).await;
    scene.append(1).await;
    scene.cluster.kill(0);
    scene.cluster.stop(2).await;
    for (n, offset) in [(0, RECORDS + 1), (1, 10), (2, 20)] {
        scene.damage_raft_log(n, offset);
    }
    (1..3).for_each(|n| scene.cluster.run(n));
    scene.serves(1).await;
    scene.cluster.run(0);
    for n in 0..3 {
        scene.serves(n).await;
        scene.repaired(n, "the Raft log").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrub_frees_a_segment_that_would_prevent_the_next_start() {
    let mut scene = Scene::filled(BLOB, SCRUB).await;
    let segment = files(&scene.cluster.data_dir(0).join("log"), "seg").remove(0);
    let file = File::options().write(true).open(&segment).expect("the segment");
    // These blocks have the first votes.
    file.write_all_at(&[0; 8192], 4096).expect("a write");
    scene.repaired(0, "the Raft log").await;
    let is_gone = async || (!segment.exists()).then_some(()).ok_or("it exists");
    until(TIMEOUT, is_gone).await.expect("the segment is removed");
    scene.cluster.kill(0);
    scene.cluster.run(0);
    scene.serves(0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pass_completes_on_a_node_that_restarts_often() {
    // The state and the Raft log have more than 5 MiB together, and no process checks half of that.
    const CHECKED_PER_START: f64 = 1.5e6;
    let mut scene = Scene::filled(BLOB, NO_SCRUB).await;
    scene.cluster.write_config(0, "[scrub]\ninterval_s = 1\nmb_per_s = 1\n");
    for _ in 0..20 {
        scene.cluster.kill(0);
        scene.cluster.run(0);
        scene.serves(0).await;
        let has_checked = async || {
            let bytes = scene.cluster.metric(0, "quorate_scrub_checked_bytes_total").await;
            (bytes >= CHECKED_PER_START).then_some(()).ok_or(bytes)
        };
        until(TIMEOUT, has_checked).await.expect("the scrub runs");
        if scene.cluster.metric(0, "quorate_scrub_last_pass_timestamp_seconds").await > 0.0 {
            return;
        }
    }
    panic!("no pass was completed");
}
