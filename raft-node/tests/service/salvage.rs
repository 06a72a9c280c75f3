//! `quorate-node salvage` serves everything that a stopped node has, says what is uncertain, and changes nothing.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use quorate_client::{Client, copy};
use quorate_local::{Process, program, ready, until};
use quorate_proto::{
    admin::v1::{StatusRequest, admin_service_client::AdminServiceClient},
    route::{AUDIT_LOG, group_of},
    v1::{AppendRequest, DescribeCursorsRequest, Effect, ErrorKind, Level, TailRequest},
};
use quorate_raft_node::clock::{Clock, SystemClock};
use quorate_state_machine::level::FormatLevel;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tonic::{Request, transport::Channel};

use super::{
    Logs, all, append, append_if,
    cluster::{Cluster, TIMEOUT},
    create, part, read, refused,
};

/// A running `quorate-node salvage`.
pub struct Salvage {
    process: Process,
    pub report: Value,
}

fn command(config: &Path, flags: &[&str]) -> Command {
    let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
    command.args(["salvage", "--output", "json", "--config"]).arg(config).args(flags);
    command
}

/// The exit code and the message of a run that is refused.
fn fails(config: &Path, flags: &[&str]) -> (Option<i32>, String) {
    let output = command(config, flags).output().expect("it runs");
    (output.status.code(), String::from_utf8(output.stderr).expect("text"))
}

const ANY_PORT: [&str; 2] = ["--listen", "127.0.0.1:0"];

impl Salvage {
    pub async fn start(config: &Path, flags: &[&str]) -> Self {
        let mut process = Process::new(config.with_extension("salvage.log"));
        process.start(command(config, &[flags, &ANY_PORT].concat())).expect("it starts");
        let report = async || {
            let output = process.output().expect("its output");
            output.lines().find_map(|line| serde_json::from_str(line).ok()).ok_or("no report")
        };
        let report = ready(std::slice::from_ref(&process), TIMEOUT, report).await;
        Self { report: report.expect("it serves"), process }
    }

    pub fn endpoint(&self) -> &str {
        self.report["endpoint"].as_str().expect("an endpoint")
    }

    pub fn profile(&self) -> PathBuf {
        self.report["profile"].as_str().expect("a path").into()
    }

    pub fn channel(&self) -> Channel {
        Channel::from_shared(self.endpoint().to_owned()).expect("a URL").connect_lazy()
    }

    /// With the profile's token and authority, if it has them.
    pub fn client(&self) -> Client {
        let file = |name| Some(self.profile().with_file_name(name)).filter(|file| file.exists());
        let mut builder = Client::builder().endpoints([self.endpoint()]);
        if let Some(ca) = file("ca.pem") {
            builder = builder.ca_file(ca);
        }
        if let Some(token) = file("token") {
            builder = builder.token_file(token);
        }
        builder.build().expect("a client")
    }

    pub async fn values(&self, log: &str) -> quorate_client::Result<Vec<String>> {
        let records = self.client().read(log).open().await?.collect().await?;
        let text = |value: &[u8]| String::from_utf8(value.to_vec()).expect("text");
        Ok(records.iter().map(|record| text(&record.record.value)).collect())
    }

    /// Exports a group. Returns the number of its records too, without those of the audit log.
    pub async fn export(&self, group: u32) -> quorate_client::Result<(copy::Opened, u32)> {
        let open = copy::Open { group, patterns: vec!["*".to_owned()], ..Default::default() };
        let mut export = self.client().export(open, Vec::new()).await?;
        export.request(copy::Cut::default());
        let mut records = 0;
        loop {
            let response = export.next().await?;
            let changes = response.changes.iter().filter(|change| change.name != AUDIT_LOG);
            let batches = changes.flat_map(|change| &change.batches);
            records += batches.map(|batch| batch.count).sum::<u32>();
            if response.end.is_some() {
                return Ok((export.opened().clone(), records));
            }
        }
    }

    pub async fn stop(mut self) {
        let status = self.process.stop(TIMEOUT).await.expect("it runs");
        assert!(status.success(), "{status}: {}", self.process.last_lines(5));
    }
}

/// Everything below `dir`: the hash and the modification time of each file, and nothing for a directory.
fn tree(dir: &Path) -> BTreeMap<PathBuf, Option<([u8; 32], i64, i64)>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        let file = fs::metadata(&path).expect("it exists");
        let content = file.is_file().then(|| {
            let hash = Sha256::digest(fs::read(&path).expect("readable")).into();
            (hash, file.mtime(), file.mtime_nsec())
        });
        if file.is_dir() {
            found.extend(tree(&path));
        }
        found.insert(path, content);
    }
    found
}

fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    tree(dir).into_keys().filter(|path| path.extension().is_some_and(|e| e == extension)).collect()
}

const SMALL: &str = "[log]\nsegment_mb = 16\nretain_mb = 16\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_whole_log_is_served_and_its_uncommitted_end_is_named() {
    let mut cluster = Cluster::on_disk(3).started(SMALL).await;
    let leader = cluster.leader().await;
    cluster.wait_for(leader, "shares segments", |group| group.level >= FormatLevel::FLOOR.0).await;
    let mut logs = cluster.logs(leader);
    create(&mut logs, "orders").await;
    let large = |seed| quorate_local::noise(seed, 100_000);
    let mut expected = vec![large(1)];
    append(&mut logs, "orders", &[&expected[0]]).await;
    // After a shutdown, the flushed states point into segments. What follows is only in the Raft logs.
    for n in 0..3 {
        let batch = read(&mut cluster.logs(n), all("orders", Level::Linearizable)).await;
        assert!(batch.expect("a read").0 == expected);
    }
    for n in (0..3).filter(|n| *n != leader).chain([leader]) {
        cluster.stop(n).await;
    }
    (0..3).for_each(|n| cluster.run(n));
    let survivor = cluster.leader().await;
    let mut logs = cluster.logs(survivor);
    let began_ms = SystemClock.wall_ms();
    expected.extend([large(2), "acknowledged".to_owned(), "in doubt".to_owned()]);
    for value in &expected[1..3] {
        append(&mut logs, "orders", &[value]).await;
    }
    (0..3).filter(|n| *n != survivor).for_each(|n| cluster.kill(n));
    let lost_ms = SystemClock.wall_ms();
    let part = Some(part("orders", &["in doubt"], Default::default()));
    let mut request = Request::new(AppendRequest { part, ..Default::default() });
    request.set_timeout(Duration::from_secs(1));
    logs.append(request).await.expect_err("there is no quorum");
    cluster.kill(survivor);

    let (data, before) = (cluster.data_dir(survivor), tree(&cluster.data_dir(survivor)));
    assert!(!files(&data.join("groups"), "seg").is_empty(), "the state shares a segment");
    let salvage = Salvage::start(&cluster.config(survivor), &[]).await;
    assert!(salvage.values("orders").await.expect("a read") == expected);
    let (opened, records) = salvage.export(0).await.expect("an export");
    let salvaged = opened.salvaged.expect("the node is salvaged");
    assert_eq!((opened.node_id, records), (survivor as u64 + 1, 4));
    assert_eq!(salvaged.voters, [copy::Voters { ids: vec![1, 2, 3] }]);
    assert_eq!(salvaged.unconfirmed, [copy::Unconfirmed { log: "orders".into(), from_offset: 3 }]);
    // The time of a file may be a tick of the kernel's clock early.
    assert!((began_ms - 20..=lost_ms).contains(&salvaged.committed_ms), "{salvaged:?}");
    let named = &salvage.report["groups"][0]["unconfirmed"];
    assert_eq!(named, &json!([{"log": "orders", "from_offset": 3}]));
    salvage.stop().await;
    assert_eq!(tree(&data), before);

    (0..3).for_each(|n| cluster.run(n));
    cluster.wait_for(survivor, "is a member again", |group| group.age_ms.is_some()).await;
    let again =
        async || read(&mut cluster.logs(survivor), all("orders", Level::Linearizable)).await;
    assert!(until(TIMEOUT, again).await.expect("a read").0[..3] == expected[..3]);
}

/// A single voter, which would lead at once if it could campaign. Returns the name of a log in each of its two groups.
async fn lone_node() -> (Cluster, [String; 2]) {
    let cluster = Cluster::on_disk(1).started(&format!("groups = 2\n{SMALL}")).await;
    let in_group = |group| (0..).map(|n| format!("log{n}")).find(|log| group_of(log, 2) == group);
    let names = [0, 1].map(|group| in_group(group).expect("a name"));
    for name in &names {
        create(&mut cluster.logs(0), name).await;
        append(&mut cluster.logs(0), name, &[name]).await;
    }
    (cluster, names)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_eventual_reads_of_a_stopped_node_are_served() {
    let (mut cluster, [log, _]) = lone_node().await;
    let (config, data) = (cluster.config(0), cluster.data_dir(0));
    let (code, why) = fails(&config, &ANY_PORT);
    assert!(code == Some(75) && why.contains("is this node running"), "{code:?}: {why}");
    cluster.kill(0);
    let before = tree(&data);
    let client_port = cluster.addresses(0).1;
    for (flags, expected) in [
        (["--listen", &client_port], "for a member"),
        (["--scratch-dir", "/nowhere"], "can't create a scratch directory in /nowhere"),
        (["--set", "data_dir=/nowhere"], "is not the data directory of a node"),
        (["--set", "groups=3"], "belongs to groups 2"),
    ] {
        let (code, why) = fails(&config, &flags);
        assert!(code == Some(78) && why.contains(expected), "{flags:?}: {code:?}: {why}");
    }

    let mut salvage = Salvage::start(&config, &[]).await;
    cluster.run(0);
    assert_eq!(cluster.ended(0).await.0, Some(75), "the directory is locked");
    let mut logs = Logs::new(salvage.channel());
    for level in [Level::Unspecified, Level::Eventual] {
        let (values, first) = read(&mut logs, all(&log, level)).await.expect("a read");
        let header = first.header.expect("a header");
        assert_eq!((values, header.age_ms, header.leader), (vec![log.clone()], None, None));
        assert_eq!(header.given.expect("a level").level(), Level::Eventual);
    }
    let (client, of_log) = (salvage.client(), quorate_client::Consistency::of_log());
    assert_eq!(client.describe_log(&log, &of_log).await.expect("a log").0.next_offset, 1);
    assert_eq!(client.list_logs("", 0, None, &of_log).await.expect("a list").logs.len(), 2);
    let cursors = DescribeCursorsRequest { log: log.clone(), ..Default::default() };
    assert!(logs.describe_cursors(cursors).await.expect("a list").into_inner().cursors.is_empty());
    let unsupported = ErrorKind::Unsupported;
    let mut admin = AdminServiceClient::new(salvage.channel());
    for refusal in [
        refused(read(&mut logs, all(&log, Level::Linearizable)).await, unsupported),
        refused(append_if(&mut logs, &log, &["more"], Default::default()).await, unsupported),
        refused(logs.tail(TailRequest { log, ..Default::default() }).await, unsupported),
        refused(admin.status(StatusRequest {}).await, unsupported),
    ] {
        assert_eq!((refusal.retryable, refusal.effect()), (false, Effect::None), "{refusal:?}");
        assert!(refusal.message.contains("quorate-node salvage"), "{refusal:?}");
    }

    salvage.process.kill().expect("it runs");
    assert!(salvage.profile().exists(), "a crash leaves the scratch directory");
    Salvage::start(&config, &[]).await.stop().await;
    assert_eq!(tree(&data), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_is_named_and_the_rest_is_served() {
    let (mut cluster, names) = lone_node().await;
    cluster.stop(0).await;
    let (config, data) = (cluster.config(0), cluster.data_dir(0));
    let ruin = |dir: &str, extension| {
        let files = files(&data.join(dir), extension);
        assert!(!files.is_empty(), "{dir} has no .{extension}");
        files.iter().for_each(|file| fs::write(file, "ruined").expect("writable"));
    };
    let elsewhere = tempfile::tempdir().expect("a directory");
    let flags = ["--scratch-dir", elsewhere.path().to_str().expect("UTF-8")];

    ruin("groups/0", "sst");
    let salvage = Salvage::start(&config, &flags).await;
    assert!(salvage.profile().starts_with(elsewhere.path().canonicalize().expect("it exists")));
    assert_eq!(salvage.report["damaged"][0]["group"], 0, "{}", salvage.report);
    assert_eq!(salvage.values(&names[1]).await.expect("an intact group"), names[1..]);
    let errors = [salvage.values(&names[0]).await.err(), salvage.export(0).await.err()];
    for error in errors.map(|error| error.expect("a damaged group")) {
        assert_eq!(error.kind(), quorate_client::ErrorKind::Corrupt, "{error}");
        assert!(error.to_string().contains("group 0 of this salvaged node"), "{error}");
    }
    // Group 0 has the principals, so nothing proves that the cluster was open to everyone.
    let anonymous = read(&mut Logs::new(salvage.channel()), all(&names[1], Level::Eventual)).await;
    refused(anonymous, ErrorKind::NotAuthenticated);
    salvage.stop().await;

    ruin("log", "seg");
    let salvage = Salvage::start(&config, &flags).await;
    let warning = salvage.report["warnings"][0].as_str().expect("a warning");
    assert!(warning.contains("the Raft log can't be read"), "{warning}");
    assert_eq!(salvage.export(1).await.expect("the flushed state").1, 1);
    salvage.stop().await;

    ruin("groups/1", "sst");
    let (code, why) = fails(&config, &flags);
    assert!(code == Some(74) && why.contains("nothing can be salvaged"), "{code:?}: {why}");
    assert!(tree(elsewhere.path()).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_without_its_newest_segment_is_served_with_a_warning() {
    let (mut cluster, [log, _]) = lone_node().await;
    cluster.stop(0).await;
    cluster.run(0);
    cluster.leader().await;
    append(&mut cluster.logs(0), &log, &["in the newest segment"]).await;
    cluster.kill(0);
    let newest = files(&cluster.data_dir(0).join("log"), "seg").pop().expect("a segment");
    fs::remove_file(newest).expect("it exists");

    let salvage = Salvage::start(&cluster.config(0), &[]).await;
    let warning = salvage.report["warnings"][0].as_str().expect("a warning");
    assert!(warning.contains("may lack their last records"), "{warning}");
    assert_eq!(salvage.values(&log).await.expect("a read"), [log]);
    salvage.stop().await;
}
