//! Mirrors of tables whose records were trimmed.

use std::fs;

use quorate_client::{
    Client, Consistency, ErrorKind,
    copy::{Change, CopyRequest, Cut, LinkKey, LogUpdate, MirrorLogs, Open, StartRun},
    table::{Row, TableLimits, TableOptions},
};
use serde_json::{Value, json};

use super::{Site, block_on};
use crate::{
    advice::listed_commands,
    cluster::{Cluster, TIMEOUT, text},
};

/// A table of a cluster that is not secured.
pub struct TestTable<'a>(pub &'a Cluster, pub &'a str);

impl TestTable<'_> {
    pub const MAX_BYTES: u64 = 1 << 30;

    fn with<T>(
        &self,
        call: impl AsyncFnOnce(Client) -> quorate_client::Result<T>,
    ) -> quorate_client::Result<T> {
        let builder = Client::builder().endpoints([self.0.address(1)]).request_timeout(TIMEOUT);
        block_on(async { call(builder.build()?).await })
    }

    pub fn create(self) -> Self {
        let limits = TableLimits { max_bytes: Some(Self::MAX_BYTES), ..TableLimits::default() };
        let options = TableOptions { limits, ..TableOptions::default() };
        self.with(async |client| client.create_table(self.1, &options).await).unwrap();
        self
    }

    /// Appends one batch. A word is `key=value`, or a key to delete.
    pub fn write(&self, words: &str) {
        let written = self.with(async |client| {
            let mut write = client.table(self.1).write();
            for word in words.split(' ') {
                write = match word.split_once('=') {
                    Some((key, value)) => write.put(key.to_owned(), value.to_owned()),
                    None => write.delete(word.to_owned()),
                };
            }
            write.commit().await
        });
        written.unwrap();
    }

    pub fn trim(&self, before: u64) {
        self.with(async |client| client.trim_log(self.1, before, None).await).unwrap();
    }

    /// At a mirror, it waits for a proof.
    pub fn rows(&self) -> Vec<Row> {
        let scanned = self.with(async |client| {
            let scan = client.table(self.1).scan().consistency(Consistency::linearizable());
            scan.open().await?.collect().await
        });
        scanned.unwrap()
    }

    /// The rows, as for [`Self::write`].
    pub fn words(&self) -> String {
        let word = |row: &Row| format!("{}={}", text(&row.key), text(&row.value));
        self.rows().iter().map(word).collect::<Vec<_>>().join(" ")
    }

    /// The local view of `TableInfo`. Null if there is no such table.
    pub fn info(&self) -> Value {
        let args = ["log", "describe", self.1, "--consistency", "eventual", "--output", "json"];
        let described = serde_json::from_slice::<Value>(&self.0.quorate(&args).stdout);
        described.unwrap_or_default()["table"].take()
    }
}

#[track_caller]
fn assert_follows(copy: &Site, source: &TestTable<'_>) {
    let (wanted, copied) = (source.info(), TestTable(copy, source.1));
    copy.wait("the table is copied", |_| copied.info() == wanted);
    assert!(copied.rows() == source.rows(), "the rows differ");
}

/// Does what a runner would that is killed after the first piece of table `t`.
fn copy_first_piece(source: &Site, copy: &Site) {
    block_on(async {
        let (source, copy) = (source.client(), copy.client());
        let link = quorate_mirror::status(&copy).await.unwrap().links.remove(0);
        let key = LinkKey { name: link.name, id: link.id, patterns: link.patterns, splits: 0 };
        let started = copy.change_link(0, &key, Change::StartRun(StartRun {})).await.unwrap();
        let group = quorate_proto::route::group_of("t", 2);
        let open = Open { group, patterns: key.patterns, ..Open::default() };
        let mut export = source.export(open, Vec::new()).await.unwrap();
        export.request(Cut { without_batches: true });
        let first = export.next().await.unwrap().changes.remove(0);
        let logs = vec![LogUpdate {
            name: first.name,
            state: first.state,
            partial: true,
            ..LogUpdate::default()
        }];
        let (link, run) = (key.name, started.link.unwrap().run);
        let mirror =
            MirrorLogs { link, run, lane: group, sequence: 1, epoch_floor: 0, logs, history: None };
        let mut copier = copy.copier();
        copier.send(CopyRequest { logs: Vec::new(), mirror: Some(mirror) }).await.unwrap();
        copier.flush().await.unwrap();
    });
}

#[test]
fn a_trimmed_table_passes_along_a_chain_also_after_the_runner_has_missed_records() {
    let ((eu, us), asia) = (Site::pair(), Site::with_groups(3));
    let table = TestTable(&eu, "t").create();
    table.write("a=1 b=1 c=1");
    table.write("b d=1 e=1");
    table.trim(4);
    let (mut first, _second) = (us.mirror("dr", &eu, "t"), asia.mirror("far", &us, "t"));
    assert_follows(&asia, &table);
    table.write("a=2");
    assert_eq!(TestTable(&asia, "t").words(), "a=2 c=1 d=1 e=1");

    first.stop();
    table.write("c d=2 f=1");
    table.trim(10);
    table.write("g=1");
    let _first = us.run("dr", &eu, &[]);
    assert_follows(&us, &table);
    assert_follows(&asia, &table);
    assert_eq!(TestTable(&asia, "t").words(), "a=2 d=2 e=1 f=1 g=1");
}

#[test]
fn an_incomplete_table_outlives_its_link_only_on_request() {
    let (eu, us) = Site::pair();
    let table = TestTable(&eu, "t").create();
    table.write("a=1 b=1");
    table.trim(2);
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "t"]);
    copy_first_piece(&eu, &us);
    let keep = ["mirror", "delete", "dr", "--from", &eu.profile, "--keep-copies"];
    let refusal = us.fails(&keep, 1);
    assert!(
        refusal.contains("the copy of \"t\"") && refusal.contains("--skip-checks"),
        "{refusal}"
    );
    assert_eq!(eu.json(&["mirror", "status"])["links"][0]["name"], "dr");
    let deleted = us.json(&[&keep[..], &["--skip-checks"]].concat());
    assert_eq!(deleted["unfinished_logs"], json!(["t"]));
}

#[test]
fn an_incomplete_table_is_named_by_a_promotion_and_completed_by_a_switch() {
    let (eu, us) = Site::pair();
    let table = TestTable(&eu, "t").create();
    // More than a runner holds.
    (0..10).for_each(|key| table.write(&format!("{key}={}", "x".repeat(900 << 10))));
    table.trim(10);
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "t"]);
    copy_first_piece(&eu, &us);
    let copy = TestTable(&us, "t");
    assert_eq!(copy.info()["incomplete"], true);
    let preview = text(&us.quorate(&["mirror", "promote", "dr"]).stdout);
    assert!(preview.contains("Incomplete tables: 1"), "{preview}");
    let logs = us.json(&["mirror", "promote", "dr"])["logs"].take();
    assert_eq!(logs, json!([{"log": "t", "next_offset": 10, "partial": true, "incomplete": true}]));
    let archive = us.path("archive").display().to_string();
    us.ok(&["archive", "run", "--once", "--to", &archive]);
    let drilled = us.quorate(&["drill", "archive", &archive]);
    assert_eq!(drilled.status.code(), Some(4), "{drilled:?}");
    assert!(text(&drilled.stdout).contains("table t may lack rows"), "{drilled:?}");

    let rows = table.rows();
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    assert!(copy.rows() == rows, "the rows differ");
    assert_eq!(copy.info()["max_bytes"], TestTable::MAX_BYTES);
    copy.write("3 new=1");
    let refused = table.with(async |client| client.table("t").put("old", "1").await);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ReadOnly);
    let _runner = eu.run("dr", &us, &[]);
    assert_follows(&eu, &copy);
}

#[test]
fn a_rejoin_saves_lost_rows_whose_records_were_trimmed() {
    let (eu, us) = Site::pair();
    let table = TestTable(&eu, "t").create();
    table.write("a=1 b=1");
    let mut runner = us.mirror("dr", &eu, "*");
    assert_follows(&us, &table);
    runner.stop();
    table.write("c=1 c=2 b d=1");
    table.trim(5);
    let unknown = TestTable(&eu, "unknown").create();
    unknown.write("x=1");
    unknown.trim(1);
    us.ok(&["mirror", "promote", "dr", "--force"]);

    let (rejoin, dir) = (["mirror", "rejoin", "dr", "--from", &eu.profile], us.path("lost"));
    assert!(us.fails(&rejoin, 1).contains("--save-lost"));
    let shown = us.ok(&[&rejoin[..], &["--save-lost", dir.to_str().unwrap()]].concat());
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
    let copy = TestTable(&us, "t");
    let _runner = eu.run("dr", &us, &[]);
    assert_follows(&eu, &copy);
    assert_eq!(table.words(), "a=1 b=1");

    us.paste_ok(&listed_commands(&shown));
    assert_eq!([copy.words(), TestTable(&us, "unknown").words()], ["a=1 c=2 d=1", "x=1"]);
}

#[test]
fn the_commands_of_a_rejoin_undo_no_change_from_after_the_promotion() {
    let (eu, us) = Site::pair();
    let old = TestTable(&eu, "t").create();
    old.write("set=1 deleted=1 late=1 kept=1 gone=1");
    let mut runner = us.mirror("dr", &eu, "t");
    assert_follows(&us, &old);
    runner.stop();
    old.write("set=2 deleted=2 late=2 kept gone new=1 new=2");
    us.ok(&["mirror", "promote", "dr", "--force"]);
    let new = TestTable(&us, "t");
    new.write("set=3 deleted kept=3");
    let dir = us.path("it's lost").display().to_string();
    let report = us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--save-lost", &dir]);
    let commands = listed_commands(&report);
    new.write("late=3");

    let shown = us.paste_ok(&commands);
    assert_eq!(new.words(), "kept=3 late=3 new=2 set=3");
    assert!(shown.ends_with("\"set\"\n  \"deleted\"\n  \"late\"\n  \"kept\"\n"), "{shown}");

    let end = us.next_offset("t");
    new.trim(end);
    us.paste_ok(&commands);
    assert_eq!(us.next_offset("t"), end, "a trim hides no deletion, and nothing is repeated");

    us.ok(&["log", "delete", "t", "--yes"]);
    let recreated = new.create();
    recreated.write("set=4 a a a a a");
    assert_eq!(us.paste(&commands).status.code(), Some(1));
    assert_eq!(recreated.words(), "set=4");
}

#[test]
fn a_mirror_gets_expiry_from_its_source_until_a_switch() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "t", "--table", "--default-ttl", "1h"]);
    eu.ok(&["put", "t", "kept", "1", "--ttl", "2h"]);
    let table = TestTable(&eu, "t");
    table.write("a=1");
    table.trim(2);
    let mut runner = us.mirror("dr", &eu, "t");
    eu.ok(&["put", "t", "brief", "1", "--ttl", "1s"]);
    eu.wait("expiry", |site| site.next_offset("t") == 4);
    assert_follows(&us, &table);
    let info = table.info();
    runner.stop();
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    let copy = TestTable(&us, "t");
    assert_eq!(copy.info(), info);
    us.ok(&["log", "table-limits", "t", "--default-ttl", "1ms", "--yes"]);
    us.wait("the deletion at the new source", |_| copy.info()["keys"] == 1);
    assert_eq!(copy.words(), "kept=1");
}
