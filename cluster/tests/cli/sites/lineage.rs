//! Copies that follow a fork: the old site, the mirrors below it, and a second mirror.

use std::{fs, path::Path};

use quorate_client::{
    AppendOptions, Consistency, LogInfo, ProducerId,
    copy::{Cut, KnownLog, LinkKey, LogChange, Open, WrittenKeys},
};
use serde_json::json;

use super::{Site, TestTable, block_on};

/// Appends each word as a batch.
pub fn put(site: &Site, log: &str, words: &str) {
    for word in words.split(' ') {
        let output = site.quorate_with(&["append", log, "--create"], word.as_bytes());
        assert!(output.status.success(), "{output:?}");
    }
}

/// What the site itself has of a log.
pub fn words(site: &Site, log: &str) -> String {
    let output = site.quorate(&["read", log, "--consistency", "eventual"]);
    String::from_utf8_lossy(&output.stdout).trim().replace('\n', " ")
}

#[track_caller]
pub fn await_words(site: &Site, log: &str, expected: &str) {
    site.wait(expected, |_| words(site, log) == expected);
}

/// Runs `rejoin` or `follow` with `--save-lost`, and returns the saved values, sorted.
pub fn saving(site: &Site, command: &str, link: &str, other: &Site) -> String {
    let dir = site.path("lost");
    fs::create_dir(&dir).unwrap();
    site.ok(&[
        "mirror",
        command,
        link,
        "--from",
        &other.profile,
        "--save-lost",
        dir.to_str().unwrap(),
    ]);
    let values = saved_in(&dir);
    fs::remove_dir_all(dir).unwrap();
    values
}

/// The values in a folder of lost records, sorted.
pub fn saved_in(dir: &Path) -> String {
    let mut values = Vec::new();
    for file in fs::read_dir(dir).unwrap() {
        for line in fs::read_to_string(file.unwrap().path()).unwrap().lines() {
            let record: serde_json::Value = serde_json::from_str(line).unwrap();
            values.extend(record["value"].as_str().map(str::to_owned));
        }
    }
    values.sort();
    values.join(" ")
}

fn info(site: &Site, log: &str) -> LogInfo {
    block_on(async { site.client().describe_log(log, &Consistency::eventual()).await }).unwrap().0
}

/// It changes when a copy is dropped and made anew.
fn stored_as(site: &Site, log: &str) -> u64 {
    let log = info(site, log);
    if log.local_incarnation == 0 { log.incarnation } else { log.local_incarnation }
}

fn promote(site: &Site, link: &str) {
    site.ok(&["mirror", "promote", link, "--force"]);
}

#[test]
fn a_rejoin_cuts_the_old_site_and_its_mirror_after_any_number_of_promotions() {
    let [eu, us, asia] = [2, 1, 3].map(Site::with_groups);
    put(&eu, "l", "a b");
    let mut runner = us.mirror("dr", &eu, "l");
    let mut far = asia.mirror("far", &eu, "l");
    runner.stop();
    put(&eu, "l", "lost");
    await_words(&asia, "l", "a b lost");
    asia.ok(&["cursor", "move", "l", "own", "--to", "3"]);
    far.stop();
    let stored = [&eu, &us, &asia].map(|site| stored_as(site, "l"));

    let mut expected = "a b".to_owned();
    for (new, old) in [(&us, &eu), (&eu, &us), (&us, &eu)] {
        promote(new, "dr");
        put(new, "l", "new");
        assert_eq!(saving(new, "rejoin", "dr", old), "lost");
        assert!(
            !new.quorate(&["mirror", "status", "dr"]).status.success(),
            "nothing is copied yet"
        );
        let mut runner = old.run("dr", new, &[]);
        expected += " new";
        await_words(old, "l", &expected);
        new.wait("a clean status", |_| new.quorate(&["mirror", "status", "dr"]).status.success());
        runner.stop();
        put(new, "l", "lost");
    }
    let _far = asia.run("far", &eu, &[]);
    await_words(&asia, "l", &expected);
    assert_eq!([&eu, &us, &asia].map(|site| stored_as(site, "l")), stored);
    let lineage = info(&asia, "l").lineage;
    assert_eq!(lineage.iter().map(|old| old.next_offset).collect::<Vec<_>>(), [2, 3, 4]);
    assert_eq!(
        us.json(&["log", "describe", "l"])["lineage"][2]["fork_number"],
        json!(lineage[2].fork_number)
    );
    // Listing cursors needs a proof from the writing site.
    let _runner = eu.run("dr", &us, &[]);
    asia.wait("a proof", |_| asia.quorate(&["cursor", "list", "l"]).status.success());
    assert!(asia.ok(&["cursor", "list", "l"]).contains("own"));
}

#[test]
fn a_rejoin_brings_back_the_rows_and_records_that_only_the_old_site_had_removed() {
    let (eu, us) = Site::pair();
    // Each table has the offsets to which the old and the new site trim it.
    let trims = [(0, 0), (3, 0), (7, 1), (0, 2), (0, 6), (7, 6)];
    let names: Vec<_> = trims.iter().map(|(old, new)| format!("t/{old}-{new}")).collect();
    for name in &names {
        let table = TestTable(&eu, name).create();
        table.write("a=1 b=1");
        table.write("c=1 d=1");
    }
    us.mirror("dr", &eu, "t/*").stop();
    promote(&us, "dr");
    let stored: Vec<_> = names.iter().map(|name| stored_as(&eu, name)).collect();
    for (name, (old, new)) in names.iter().zip(trims) {
        TestTable(&eu, name).write("a=lost b e=lost");
        TestTable(&eu, name).trim(old);
        TestTable(&us, name).write("c f=2");
        TestTable(&us, name).trim(new);
    }
    saving(&us, "rejoin", "dr", &eu);
    eu.ok(&["mirror", "switch", "dr", "--from", &us.profile]);
    for (name, stored) in names.iter().zip(stored) {
        assert_eq!(TestTable(&eu, name).words(), "a=1 b=1 d=1 f=2", "{name}");
        assert_eq!(words(&eu, name), words(&us, name), "{name}");
        assert_eq!(info(&eu, name).stored_bytes, info(&us, name).stored_bytes, "{name}");
        assert_eq!(stored_as(&eu, name), stored, "{name}");
    }
}

/// What a site with one group exports to a mirror.
fn exported(site: &Site, known: KnownLog) -> Vec<LogChange> {
    block_on(async {
        let client = site.client();
        let link = client.list_links(true).await.unwrap().links.remove(0);
        let key =
            LinkKey { name: link.name, id: link.id, patterns: link.patterns.clone(), splits: 0 };
        let open = Open {
            patterns: link.patterns,
            link: Some(key),
            link_term: link.term,
            follows_forks: true,
            ..Open::default()
        };
        let mut export = client.export(open, vec![known]).await.unwrap();
        export.request(Cut { without_batches: false });
        export.next().await.unwrap().changes
    })
}

fn exported_rows(site: &Site, known: KnownLog) -> Vec<u64> {
    let rows = exported(site, known).into_iter().filter_map(|change| change.rows);
    rows.flat_map(|rows| rows.rows).map(|row| row.offset).collect()
}

#[test]
fn a_mirror_gets_only_the_trimmed_keys_that_it_lacks() {
    let (us, eu) = Site::pair();
    eu.ok(&["log", "create", "l"]);
    let append = |site: &Site, key: u8| {
        let options =
            AppendOptions { producer: Some((ProducerId([key; 16]), 0)), ..Default::default() };
        block_on(async { site.client().append_with("l", ["x"], &options).await.unwrap() })
    };
    (0..4).for_each(|key| drop(append(&eu, key)));
    eu.ok(&["log", "trim", "l", "--before", "3"]);
    us.mirror("dr", &eu, "l").stop();
    let incarnation = info(&eu, "l").incarnation;
    let keys = |next_offset, producers_until| -> Vec<u8> {
        let name = "l".to_owned();
        let known =
            KnownLog { name, incarnation, next_offset, producers_until, ..KnownLog::default() };
        let producers = exported(&eu, known).into_iter().flat_map(|change| change.producers);
        producers.map(|producer| producer.id[0]).collect()
    };
    assert_eq!([keys(4, 4), keys(2, 2), keys(4, 0)], [vec![], vec![2], vec![0, 1, 2]]);
    promote(&us, "dr");
    assert!((0..4).all(|key| append(&us, key).deduplicated));
}

#[test]
fn a_table_gets_only_the_rows_that_it_lacks() {
    let (eu, us) = Site::pair();
    let table = TestTable(&eu, "t").create();
    table.write("a=1 b=1 c=1 d=1");
    table.trim(4);
    us.mirror("dr", &eu, "t").stop();
    promote(&us, "dr");
    saving(&us, "rejoin", "dr", &eu);
    let incarnation = info(&eu, "t").incarnation;
    let known = |next_offset| KnownLog {
        name: "t".to_owned(),
        incarnation,
        next_offset,
        ..KnownLog::default()
    };
    let keys = Some(WrittenKeys { from_offset: 4, keys: vec!["b".into(), "new".into()] });
    assert_eq!(exported_rows(&us, KnownLog { keys, ..known(6) }), [1], "after a cut");
    assert_eq!(exported_rows(&us, known(3)), [3], "after a skip");
    let interrupted = KnownLog { lacks_rows: true, rows_copied: 2, ..known(4) };
    assert_eq!(exported_rows(&us, interrupted), [2, 3]);
}

#[test]
fn a_second_mirror_follows_the_promoted_one_once_its_surplus_is_saved() {
    let [mut eu, us, asia] = [2, 1, 3].map(Site::with_groups);
    put(&eu, "l", "a b");
    us.mirror("dr", &eu, "*").stop();
    put(&eu, "l", "surplus");
    put(&eu, "only", "whole");
    asia.mirror("far", &eu, "*").stop();
    eu.cluster.kill_node(1);
    let follow = ["mirror", "follow", "far", "--from", &us.profile];
    assert!(asia.fails(&follow, 1).contains("or promote it"));
    promote(&us, "dr");
    put(&us, "l", "x y");
    assert!(asia.fails(&follow, 1).contains("--save-lost"));

    let stored = stored_as(&asia, "l");
    assert_eq!(saving(&asia, "follow", "far", &us), "surplus whole");
    assert!(asia.ok(&follow).contains("already"));
    let _runner = asia.run("far", &us, &[]);
    await_words(&asia, "l", "a b x y");
    await_words(&asia, "only", "");
    assert_eq!(stored_as(&asia, "l"), stored);
}

#[test]
fn the_end_of_a_chain_is_promoted_only_when_its_source_is_the_writer() {
    let [eu, us, asia] = [2, 1, 3].map(Site::with_groups);
    put(&eu, "l", "a");
    let _first = us.mirror("dr", &eu, "l");
    asia.mirror("far", &us, "l").stop();
    assert!(asia.fails(&["mirror", "promote", "far", "--force"], 1).contains("is a mirror too"));

    asia.ok(&["mirror", "follow", "far", "--from", &eu.profile]);
    put(&eu, "l", "b");
    let mut runner = asia.run("far", &eu, &[]);
    await_words(&asia, "l", "a b");
    runner.stop();
    promote(&asia, "far");
    assert_eq!(saving(&asia, "rejoin", "far", &eu), "");
    assert_eq!(info(&eu, "l").mirror, "far");
}

#[test]
fn an_old_site_that_returns_after_its_link_was_deleted_is_fenced_and_can_rejoin() {
    let (eu, us) = Site::pair();
    put(&eu, "l", "a");
    us.mirror("dr", &eu, "l").stop();
    put(&eu, "l", "lost");
    promote(&us, "dr");
    us.ok(&["mirror", "delete", "dr"]);
    us.fails(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--dry-run"], 1);
    assert_eq!(us.json(&["mirror", "status"])["links"], json!([]));

    let _runner = eu.run("dr", &us, &[]);
    eu.wait("a fence", |_| info(&eu, "l").mirror == "dr");
    let dir = us.path("saved");
    let abandoned = dir.join(".0123456789abcdef.part");
    fs::create_dir(&dir).unwrap();
    fs::write(&abandoned, "").unwrap();
    let rejoin =
        ["mirror", "rejoin", "dr", "--from", &eu.profile, "--save-lost", dir.to_str().unwrap()];
    assert_eq!(us.json(&rejoin)["lost_records"], 1);
    assert!(!abandoned.exists());
    await_words(&eu, "l", "a");
}
