//! `quorate archive` with real nodes and a folder. [`stores`] has the failures of S3.

mod continuity;
mod coverage;
mod lost_batch;
mod protection;
mod stores;

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde_json::{Value, json};

use crate::{
    advice::{command_in, quoted_command},
    cluster::{Cluster, Guard, program, text},
    sites::{Site, block_on},
};

fn folder(cluster: &Cluster) -> String {
    cluster.path("backup").to_str().expect("UTF-8").to_owned()
}

/// Appends a batch for each record.
fn append(cluster: &Cluster, log: &str, records: usize) {
    let args = ["append", log, "--create", "--batch-records", "1"];
    let output = cluster.quorate_with(&args, "record\n".repeat(records).as_bytes());
    assert!(output.status.success(), "{output:?}");
}

/// Runs the archiver once. Returns its last round, and its stderr.
#[track_caller]
fn once(cluster: &Cluster, options: &[&str]) -> (Value, String) {
    let args = ["archive", "run", "--once", "--output", "json", "--to", &folder(cluster)];
    let output = cluster.quorate(&[&args, options].concat());
    assert!(output.status.success(), "{output:?}");
    let last = text(&output.stdout).lines().last().map(serde_json::from_str);
    (last.expect("a round").expect("JSON"), text(&output.stderr))
}

/// Runs a subcommand without a cluster or a usable profile. Returns its exit code and its document.
#[track_caller]
fn offline(cluster: &Cluster, subcommand: &str) -> (i32, Value) {
    let mut command = program("", &["archive", subcommand, &folder(cluster), "--output", "json"]);
    let output = command.env("QUORATE_PROFILE", cluster.path("absent")).output().expect("it runs");
    let document = serde_json::from_slice(&output.stdout);
    (output.status.code().expect("it exits"), document.unwrap_or_else(|_| panic!("{output:?}")))
}

fn has_alarm(cluster: &Cluster, name: &str) -> bool {
    let status = cluster.json(&["status"]);
    status["alarms"].as_array().expect("a list").iter().any(|alarm| alarm["name"] == name)
}

fn start_offset(cluster: &Cluster, log: &str) -> u64 {
    cluster.json(&["log", "describe", log])["start_offset"].as_u64().expect("a number")
}

fn is_held(cluster: &Cluster, log: &str) -> bool {
    cluster.ok(&["cursor", "list", log]).contains("_archive.")
}

/// All files below a folder, with their content.
fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("a file").path());
    let content = |path: PathBuf| match path.is_dir() {
        true => files(&path),
        false => BTreeMap::from([(path.clone(), fs::read(path).expect("readable"))]),
    };
    paths.flat_map(content).collect()
}

/// Flips a bit in the only data object of chain 1, and returns the object's name.
fn damage(cluster: &Cluster) -> String {
    let (path, mut bytes) = files(&cluster.path("backup/000001/data")).pop_first().expect("data");
    bytes[3] ^= 1;
    fs::write(&path, bytes).expect("writable");
    format!("000001/data/{}", path.file_name().expect("a name").display())
}

/// Replaces a cluster of one node with an empty one, whose configuration is changed by `edit`.
fn recreate(cluster: &mut Cluster, edit: impl FnOnce(String) -> String) {
    cluster.kill_node(1);
    fs::remove_dir_all(cluster.path("node1")).expect("removable");
    let config = cluster.path("node1.toml");
    fs::write(&config, edit(fs::read_to_string(&config).expect("readable"))).expect("writable");
    cluster.start_node(1);
    cluster.wait("the new cluster", |c| c.quorate(&["status"]).status.success());
}

/// A running archiver.
struct Service {
    child: Guard,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Service {
    fn start(cluster: &Cluster, options: &[&str]) -> Self {
        let (stdout, stderr) = (cluster.path("archiver.out"), cluster.path("archiver.err"));
        let mut command =
            cluster.command(&[&["archive", "run", "--output", "json"], options].concat());
        command.env("QUORATE_ARCHIVE_TO", folder(cluster)).env("QUORATE_ARCHIVE_EVERY", "50ms");
        command.env("QUORATE_ARCHIVE_KEEP", "").env("QUORATE_ARCHIVE_SINGLE_WRITER", "false");
        command.stdout(File::create(&stdout).expect("a file"));
        command.stderr(File::create(&stderr).expect("a file"));
        Self { child: Guard(command.spawn().expect("it runs")), stdout, stderr }
    }

    fn warnings(&self) -> String {
        fs::read_to_string(&self.stderr).expect("readable")
    }

    /// Waits for a round that meets the condition.
    #[track_caller]
    fn wait(&mut self, cluster: &Cluster, what: &str, holds: impl Fn(&Value) -> bool) {
        cluster.wait(what, |_| {
            let exit = self.child.0.try_wait().expect("a child");
            assert_eq!(exit, None, "{}", self.warnings());
            let lines = fs::read_to_string(&self.stdout).expect("readable");
            lines.lines().filter_map(|line| serde_json::from_str(line).ok()).any(|r| holds(&r))
        });
    }

    /// Sends SIGTERM, and returns stderr.
    fn stop(mut self) -> String {
        let pid = rustix::process::Pid::from_child(&self.child.0);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("it runs");
        assert_eq!(self.child.0.wait().expect("it ends").code(), Some(0), "{}", self.warnings());
        self.warnings()
    }
}

#[test]
fn the_first_backup_is_one_command_and_the_next_is_incremental() {
    let mut cluster = Cluster::of(1);
    recreate(&mut cluster, |config| format!("groups = 3\n{config}"));
    ["a", "b", "c", "d"].iter().for_each(|log| append(&cluster, log, 5));
    let mut first = cluster.command(&["archive", "run", "--to", "./backup", "--once"]);
    let first = first.current_dir(cluster.path("")).output().unwrap();
    assert!(first.status.success(), "{first:?}");
    assert!(text(&first.stdout).starts_with("Stored 20 records ("), "{first:?}");
    assert!(text(&first.stderr).starts_with("Read back and verified"), "{first:?}");

    append(&cluster, "b", 2);
    let (second, warnings) = once(&cluster, &[]);
    assert_eq!([&second["round"], &second["records"], &second["logs"]], [2, 2, 4], "{second}");
    assert_eq!(warnings, "");
    let (idle, _) = once(&cluster, &[]);
    assert!(idle["stored"] == false && idle["round"] == 2, "{idle}");

    cluster.kill_node(1);
    let (code, status) = offline(&cluster, "status");
    assert_eq!((code, &status["logs"]), (0, &json!(4)), "{status}");
    assert_eq!(status["complete_until_ms"], idle["complete_until_ms"]);
    assert_eq!(offline(&cluster, "verify").0, 0);
    let late = cluster.quorate(&["archive", "status", &folder(&cluster), "--alarm-after", "1ms"]);
    assert_eq!(late.status.code(), Some(1));
    assert!(text(&late.stdout).contains("is more than 1.00 ms behind"), "{late:?}");
}

#[test]
fn a_wrong_folder_other_patterns_and_another_cluster_are_refused_without_a_change() {
    let mut cluster = Cluster::of(1);
    let (to, wrong) = (folder(&cluster), cluster.path("photos"));
    fs::create_dir(&wrong).unwrap();
    fs::write(wrong.join("cat.jpg"), "").unwrap();
    let refusal = |cluster: &Cluster, to: &str, options: &[&str]| {
        let before = files(Path::new(to));
        let message = cluster.fails(&[&["archive", "run", "--to", to], options].concat(), 1);
        assert_eq!(files(Path::new(to)), before);
        message
    };
    assert!(refusal(&cluster, wrong.to_str().unwrap(), &[]).contains("cat.jpg"));
    assert!(cluster.fails(&["archive", "status", &to], 1).contains("is not an archive"));
    cluster.fails(&["archive", "run", "--to", &to, "--logs", "a*b"], 1);
    assert!(!Path::new(&to).exists());

    append(&cluster, "l", 20);
    once(&cluster, &[]);
    assert!(refusal(&cluster, &to, &["--logs", "l"]).contains("Use the same patterns"));
    recreate(&mut cluster, |config| config);
    assert!(refusal(&cluster, &to, &[]).contains("another cluster with the same id"));
    // Nor does it help that the new cluster has more entries than the old one.
    append(&cluster, "l", 1);
    (0..25).for_each(|_| _ = cluster.ok(&["fence", "l"]));
    assert!(refusal(&cluster, &to, &["--once"]).contains("another cluster with the same id"));
    recreate(&mut cluster, |config| config.replace("4c5d9f0e", "00000000"));
    assert!(refusal(&cluster, &to, &[]).contains("but this is cluster 00000000"));
}

#[test]
fn holds_keep_records_and_a_gap_is_named_beyond_them() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l", "--max-records", "2"]);
    let first = cluster.quorate(&["archive", "run", "--to", &folder(&cluster), "--once"]);
    assert!(
        text(&first.stderr).contains(&format!("{} _archive.", cluster.printed("archive forget"))),
        "{first:?}"
    );
    append(&cluster, "l", 10);
    let (round, _) = once(&cluster, &[]);
    assert_eq!([&round["records"], &round["new_gaps"]], [10, 0]);
    cluster.wait("archived records are trimmed", |c| start_offset(c, "l") == 8);

    once(&cluster, &["--hold-bytes", "1B"]);
    append(&cluster, "l", 10);
    cluster.wait("the hold is exceeded", |c| start_offset(c, "l") == 18);
    let (_, warnings) = once(&cluster, &[]);
    assert!(warnings.contains("l: offsets 10 to 17, trimmed by retention"), "{warnings}");
    let (code, status) = offline(&cluster, "status");
    assert_eq!(code, 1);
    assert_eq!([&status["gaps"][0]["from_offset"], &status["gaps"][0]["to_offset"]], [10, 18]);
    cluster.wait("the alarm", |c| has_alarm(c, "archive_gap"));

    let service = Service::start(&cluster, &[]);
    let accept = command_in(status["attention"][0].as_str().unwrap(), "quorate archive", "\n");
    let accepted = cluster.paste_ok(&format!("QUORATE_PROFILE=/absent {accept} --output json"));
    assert_eq!(serde_json::from_str::<Value>(&accepted).unwrap()["accepted"][0]["log"], "l");
    assert_eq!(offline(&cluster, "status").0, 0);
    cluster.wait("the alarm ends", |c| !has_alarm(c, "archive_gap"));
    assert_eq!(service.stop(), "");

    cluster.paste_ok(command_in(&text(&first.stderr), "quorate archive forget", "\n"));
    assert!(!is_held(&cluster, "l"));
    assert_eq!(cluster.ok(&["read", "l"]), "record\nrecord\n");
    assert_eq!(offline(&cluster, "verify").0, 0);
}

#[test]
fn a_new_archive_suggests_forgetting_only_those_that_it_can_replace() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "team/l", "--max-records", "2"]);
    once(&cluster, &["--alarm-after", "1ms"]);
    let suggests = |name: &str, logs: &str| {
        let store = format!("{}-{name}", folder(&cluster));
        let run = cluster.quorate(&["archive", "run", "--to", &store, "--once", "--logs", logs]);
        assert!(run.status.success(), "{run:?}");
        text(&run.stderr).contains("If it is retired")
    };
    assert!(!suggests("part", "team/*"));
    assert!(suggests("whole", "*"));
}

#[test]
fn forget_removes_holds_and_alarms_even_without_the_store() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l", "--max-records", "2"]);
    append(&cluster, "plain", 1);
    once(&cluster, &["--alarm-after", "1ms"]);
    cluster.wait("the alarm", |c| has_alarm(c, "archive_behind"));
    let forgotten = cluster.json(&["archive", "forget", &folder(&cluster)]);
    assert_eq!(forgotten["holds_removed"], 1);
    cluster.wait("the alarm ends", |c| !has_alarm(c, "archive_behind"));
    assert_eq!(offline(&cluster, "verify").0, 0);

    once(&cluster, &[]);
    assert!(is_held(&cluster, "l") && !is_held(&cluster, "plain"));
    once(&cluster, &["--hold-bytes", "0"]);
    assert!(!is_held(&cluster, "l"));
    once(&cluster, &["--alarm-after", "1ms"]);
    append(&cluster, "l", 2);
    fs::remove_dir_all(folder(&cluster)).unwrap();
    assert!(cluster.fails(&["archive", "forget", &folder(&cluster)], 1).contains("archive's name"));
    let mut alarms = String::new();
    cluster.wait("the alarm over HTTP", |c| {
        alarms = block_on(quorate_local::metrics::get(&c.http_address(1), "/alarms")).unwrap().1;
        alarms.contains("is retired")
    });
    let printed = format!("`{} NAME`", cluster.printed("archive forget"));
    let forget = quoted_command(command_in(&alarms, "is retired", "\n"));
    let status = text(&cluster.quorate(&["status"]).stdout);
    Cluster::another(1).paste_ok(&forget.replace("NAME", forgotten["name"].as_str().unwrap()));
    assert!(!is_held(&cluster, "l"));
    assert_eq!(cluster.ok(&["read", "l"]), "record\nrecord\n");
    assert!(status.contains(&printed), "the caller's options replace the address: {status}");
}

#[test]
fn the_service_outlasts_failures_of_the_store_and_the_cluster() {
    let mut cluster = Cluster::of(1);
    append(&cluster, "a", 1);
    let mut service = Service::start(&cluster, &["--alarm-after", "1s"]);
    service.wait(&cluster, "the first round", |round| round["round"] == 1);

    let (backup, file) = (cluster.path("backup"), cluster.path("file"));
    fs::write(&file, "").unwrap();
    let exchange = || renameat_with(CWD, &backup, CWD, &file, RenameFlags::EXCHANGE).unwrap();
    exchange();
    cluster.ok(&["log", "create", "l", "--max-records", "2"]);
    cluster.wait("a hold without the store", |c| is_held(c, "l"));
    append(&cluster, "l", 10);
    cluster.wait("the alarm", |c| has_alarm(c, "archive_behind"));
    assert_eq!(start_offset(&cluster, "l"), 0);
    assert_eq!(service.warnings().matches("can't store a round").count(), 1);
    exchange();
    service.wait(&cluster, "the held records", |round| round["records"] == 10);
    cluster.wait("the alarm ends", |c| !has_alarm(c, "archive_behind"));
    cluster.wait("the hold moves", |c| start_offset(c, "l") == 8);

    cluster.kill_node(1);
    cluster.start_node(1);
    cluster.ok(&["log", "retention", "l", "--none"]);
    cluster.wait("the hold is removed", |c| !is_held(c, "l"));
    append(&cluster, "b", 1);
    service.wait(&cluster, "a round after the restart", |round| round["logs"] == 3);
    service.stop();
    let (code, status) = offline(&cluster, "status");
    assert_eq!((code, status["chains"].as_array().map(Vec::len)), (0, Some(1)), "{status}");
}

#[test]
fn chains_rotate_and_the_period_to_keep_stays_restorable() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", 3);
    let mut service = Service::start(&cluster, &["--keep", "300ms"]);
    service.wait(&cluster, "a third full copy", |r| r["chain"] == 3 && r["records"] == 3);
    cluster.wait("the first chain is deleted", |c| !c.path("backup/000001").exists());
    service.stop();
    let (code, status) = offline(&cluster, "status");
    let from_ms = status["chains"][0]["from_ms"].as_u64().unwrap();
    assert!(code == 0 && from_ms + 300 <= quorate_kit::output::units::now_ms(), "{status}");

    // Without --keep, nothing is deleted.
    once(&cluster, &[]);
    assert_eq!(offline(&cluster, "status").1["chains"][0]["chain"], status["chains"][0]["chain"]);
    let (round, _) = once(&cluster, &["--keep", "1ms"]);
    assert_eq!([&round["round"], &round["records"]], [1, 3]);
    assert_eq!(offline(&cluster, "status").1["chains"].as_array().map(Vec::len), Some(2));
}

#[test]
fn verify_names_damage_and_the_next_run_makes_a_new_copy() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", 3);
    once(&cluster, &[]);
    let object = damage(&cluster);
    let (code, report) = offline(&cluster, "verify");
    let (found, span) = (&report["damage"][0], &report["damage"][0]["logs"][0]);
    assert!(code == 4 && found["object"] == object && span["log"] == "l", "{report}");
    assert_eq!([&span["from_offset"], &span["to_offset"]], [0, 3]);
    let (code, status) = offline(&cluster, "status");
    assert!(code == 1 && status["exposure_ms"].is_null(), "{status}");

    let hint = text(&cluster.quorate(&["archive", "verify", &folder(&cluster)]).stdout);
    assert!(hint.contains(status["cluster_id"].as_str().unwrap()), "{hint}");
    let run = quoted_command(&hint);
    assert_eq!(run, quoted_command(status["attention"][0].as_str().unwrap()));
    let cluster = Site::of(cluster, "");
    let run = run.replacen("FILE", &cluster.profile, 1) + " --once --output json";
    let output = Cluster::another(1).paste(&run);
    assert!(output.status.success() && text(&output.stderr).contains(&object), "{output:?}");
    let round: Value = serde_json::from_str(text(&output.stdout).lines().last().unwrap()).unwrap();
    assert_eq!([&round["chain"], &round["records"]], [2, 3]);
    let (code, status) = offline(&cluster, "status");
    assert!(code == 0 && status["chains"][0]["damaged"] == true, "{status}");
}

#[test]
fn the_service_finds_damage_and_begins_a_new_chain() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", 3);
    once(&cluster, &["--no-verify"]);
    let object = damage(&cluster);
    let mut service = Service::start(&cluster, &[]);
    service.wait(&cluster, "a new full copy", |r| r["chain"] == 2 && r["records"] == 3);
    assert_eq!(service.stop().matches(&object).count(), 1);
}

#[test]
fn a_run_that_may_only_read_archives_the_logs_and_fails_for_its_holds() {
    let cluster = Cluster::secured();
    cluster.ok(&["log", "create", "l", "--max-records", "2"]);
    let run = |principal: &str, rule: &str| {
        cluster.ok(&["access", "add", principal, "--allow", rule]);
        let issued = cluster.json(&["access", "token", principal, "--valid", "1h"]);
        fs::write(cluster.path("token"), issued["token"].as_str().unwrap()).unwrap();
        let args = ["archive", "run", "--once", "--to", &folder(&cluster)];
        let mut command = program(cluster.endpoints(), &args);
        command.env("QUORATE_CA", cluster.path("certs/ca.pem"));
        let output = command.env("QUORATE_TOKEN_FILE", cluster.path("token")).output().unwrap();
        (output.status.code(), text(&output.stderr))
    };
    let (code, message) = run("partial", "read:l");
    assert!(code == Some(1) && !cluster.path("backup").exists(), "{message}");
    let (code, message) = run("reader", "read:*");
    assert!(code == Some(1) && message.contains("add --hold-bytes 0"), "{message}");
    assert_eq!(offline(&cluster, "verify").0, 0);
    for step in ["can't hold records", "can't report"] {
        assert_eq!(message.matches(step).count(), 1, "{message}");
    }
    let (code, message) = run("archiver", "read,configure:*");
    assert!(code == Some(0) && !message.contains("warning"), "{message}");
    assert!(is_held(&cluster, "l"));
    let (code, status) = offline(&cluster, "status");
    assert!(
        code == 0 && status["principals"].as_u64() > Some(3) && status["has_tokens"] == false,
        "{status}"
    );
    // The tokens are all that has changed.
    let (round, warnings) = once(&cluster, &["--tokens"]);
    assert!(round["stored"] == true && warnings.is_empty(), "{round} {warnings}");
    assert_eq!(offline(&cluster, "status").1["has_tokens"], true);
}
