//! A batch without an intact copy holds up the backup and the mirror of its own log only.

use super::*;
use crate::sites::TestTable;

const MARK: &str = "ROTTEN-RECORD";

const GIVE_UP: [&str; 10] =
    ["log", "give-up", "clicks", "--from", "3", "--before", "4", "--yes", "--timeout", "60s"];

/// Appends a batch to `clicks`, and damages it in the state and in the Raft log.
fn lose_a_batch(cluster: &mut Cluster) {
    let record = format!("{MARK}{}", quorate_local::noise(1, 3000));
    let output =
        cluster.quorate_with(&["append", "clicks", "--format", "whole"], record.as_bytes());
    assert!(output.status.success(), "{output:?}");
    append(cluster, "clicks", 2);
    damage_the_mark(cluster);
    append(cluster, "orders", 2);
}

/// Leaves RocksDB's table files intact, which have the small rows of tables.
fn damage_the_mark(cluster: &mut Cluster) {
    cluster.stop_node(1);
    for (path, mut bytes) in files(&cluster.data_of(1)) {
        if let Some(at) = bytes.windows(MARK.len()).position(|found| found == MARK.as_bytes())
            && path.extension().is_none_or(|end| end != "sst")
        {
            bytes[at] = b'?';
            fs::write(path, bytes).expect("writable");
        }
    }
    cluster.start_node(1);
}

#[track_caller]
fn assert_has_one_placeholder(cluster: &Cluster, log: &str) {
    let records = cluster.ok(&["read", log, "--format", "json"]);
    let are_lost: Vec<bool> = records.lines().map(|line| line.contains("quorate-lost")).collect();
    assert_eq!(are_lost, [false, false, false, true, false, false], "{records}");
}

#[test]
fn the_backup_of_other_logs_continues_and_the_hold_stays() {
    let mut cluster = Cluster::of(1);
    let folder = folder(&cluster);
    cluster.ok(&["log", "create", "clicks", "--max-age", "7d"]);
    append(&cluster, "clicks", 2);
    once(&cluster, &[]);
    append(&cluster, "clicks", 1);
    lose_a_batch(&mut cluster);
    let restore = |prefix| {
        cluster.ok(&["restore", "--archive", &folder, "--logs", "*", "--prefix", prefix, "--yes"])
    };

    let failure = cluster.fails(&["archive", "run", "--once", "--to", &folder], 1);
    assert!(failure.contains("can't archive log \"clicks\""), "{failure}");
    assert_eq!(cluster.json(&["cursor", "list", "clicks"])["cursors"][0]["offset"], 2);
    assert!(offline(&cluster, "status").1["attention"].to_string().contains("clicks"));
    restore("early/");
    assert_eq!(["early/clicks", "early/orders"].map(|log| cluster.next_offset(log)), [2, 2]);

    let mut archiver = Service::start(&cluster, &[]);
    archiver.wait(&cluster, "a round", |round| round["unreadable_logs"] == json!(["clicks"]));
    cluster.ok(&GIVE_UP);
    archiver.wait(&cluster, "a whole round", |round| round["missing_groups"] == json!([]));
    archiver.stop();
    assert_eq!(offline(&cluster, "verify").0, 0);
    restore("late/");
    assert_has_one_placeholder(&cluster, "late/clicks");
}

#[test]
fn the_mirror_of_other_logs_continues_and_proves_no_age() {
    let (mirror, mut source) = Site::pair();
    append(&source, "clicks", 3);
    lose_a_batch(&mut source.cluster);
    mirror.ok(&["mirror", "create", "dr", "--from", &source.profile, "--logs", "*"]);
    let _runner = mirror.run("dr", &source, &[]);
    let copied = |log| {
        text(&mirror.quorate(&["read", log, "--consistency", "eventual"]).stdout).lines().count()
    };
    let link = || mirror.json(&["mirror", "status", "dr"])["links"][0].take();
    mirror.wait("the problem", |_| link().to_string().contains("no intact copy of offset 3"));
    append(&source, "orders", 1);
    mirror.wait("the other records", |_| copied("orders") == 3);
    assert_eq!(copied("clicks"), 3);
    assert!(link()["age_ms"].is_null(), "{}", link());

    source.ok(&GIVE_UP);
    mirror.wait("a proven age", |_| link()["age_ms"].is_u64());
    assert_has_one_placeholder(&mirror, "clicks");
}

/// Writes one large batch of 12 small records, which marks the row `a` and deletes `b`.
fn write_marked_rows(table: &TestTable<'_>) {
    let row = |n| format!("c{n}={}", quorate_local::noise(n, 300).replace(' ', "_"));
    let rows: Vec<String> = (0..10).map(row).collect();
    table.write(&format!("a={MARK} b {}", rows.join(" ")));
}

#[test]
fn the_rows_of_a_table_repair_its_batch() {
    let mut cluster = Cluster::of(1);
    write_marked_rows(&TestTable(&cluster, "t").create());
    append(&cluster, "orders", 2);
    damage_the_mark(&mut cluster);
    cluster.wait("the repair", |_| text(&cluster.quorate(&["read", "t"]).stdout).contains(MARK));
}

#[test]
fn the_archive_and_the_mirror_of_a_table_get_the_rows_of_its_lost_batch() {
    let (mirror, mut source) = Site::pair();
    let folder = folder(&source);
    let table = TestTable(&source, "t").create();
    table.write("a=1 b=1");
    once(&source, &[]);
    write_marked_rows(&table);
    table.write("a=3");
    let rows = table.rows();
    damage_the_mark(&mut source.cluster);
    mirror.ok(&["mirror", "create", "dr", "--from", &source.profile, "--logs", "t"]);
    let _runner = mirror.run("dr", &source, &[]);
    let link = || mirror.json(&["mirror", "status", "dr"])["links"][0].take();
    mirror.wait("the problem", |_| link().to_string().contains("no intact copy of offset 2"));

    let command = "log give-up t --from 2 --before 14 --yes --timeout 60s --compact";
    let command: Vec<&str> = command.split(' ').collect();
    let refusal = source.quorate(&command[..command.len() - 1]);
    assert!(text(&refusal.stderr).contains("Add `--compact`"), "{refusal:?}");
    for _repeated in 0..2 {
        source.ok(&command);
    }
    assert_eq!(TestTable(&source, "t").rows(), rows);
    mirror.wait("a proven age", |_| link()["age_ms"].is_u64());
    assert_eq!(TestTable(&mirror, "t").rows(), rows);
    // It reports the gap, and so may exit with 1.
    source.quorate(&["archive", "run", "--once", "--to", &folder]);
    source.ok(&["archive", "accept-gap", &folder]);
    source.ok(&["restore", "--archive", &folder, "--logs", "t", "--prefix", "saved/", "--yes"]);
    assert_eq!(TestTable(&source, "saved/t").rows(), rows);
}
