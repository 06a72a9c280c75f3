//! Restores from archives with a damaged or missing object.

use std::{fs, path::Path};

use serde_json::json;

use super::{
    append, archive, document, names, ok, read, refused,
    resume::{next_object, objects},
    words,
};
use crate::{archived_reads::files, cluster::Cluster, sites::TestTable};

/// Runs `check` with a flipped bit in the object, and then without the object. Each time it gets a
/// new prefix.
fn while_damaged(object: &Path, attempts: &mut u32, check: impl Fn(&str)) {
    let good = fs::read(object).unwrap();
    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    fs::write(object, flipped).unwrap();
    check(&format!("flipped{attempts}/"));
    fs::remove_file(object).unwrap();
    check(&format!("removed{attempts}/"));
    fs::write(object, good).unwrap();
    *attempts += 1;
}

fn verify(cluster: &Cluster) -> Option<i32> {
    let line = format!("archive verify {}", cluster.path("archive").display());
    cluster.quorate(&words(&line)).status.code()
}

/// Makes the archiver begin another chain, by hiding an object from a verification.
fn next_chain(cluster: &Cluster) {
    let object = objects(cluster).remove(0);
    fs::rename(&object, cluster.path("aside")).unwrap();
    assert_eq!(verify(cluster), Some(4));
    fs::rename(cluster.path("aside"), &object).unwrap();
    archive(cluster);
    assert!(cluster.path("archive/000002/data").exists());
}

#[test]
fn whichever_object_is_damaged_everything_else_returns() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", "a");
    let restore = archive(&cluster);
    let mut data = objects(&cluster);
    for record in ["b", "c"] {
        append(&cluster, "l", record);
        data.push(next_object(&cluster));
    }
    let without = ["\nb\nc\n", "a\n\nc\n", "a\nb\n\n"];
    let check = |prefix: &str, lost: Option<usize>| {
        let mut restore = format!("{restore} --prefix {prefix}");
        if lost.is_some() {
            refused(&cluster, &restore, &["nothing was written", "--skip-damaged"]);
            assert!(!names(&cluster).contains(&format!("{prefix}l")));
            restore += " --skip-damaged";
        }
        let named = lost.map(|at| json!([{"from_offset": at, "to_offset": at + 1}]));
        assert_eq!(document(&cluster, &restore)["plan"]["logs"][0]["lost"], json!(named));
        let records = ok(&cluster, &format!("read {prefix}l"));
        assert_eq!(records, lost.map_or("a\nb\nc\n", |at| without[at]));
    };
    let mut attempts = 0;
    for object in files(&cluster.path("archive")) {
        let lost = data.iter().position(|data| *data == object);
        while_damaged(&object, &mut attempts, |prefix| check(prefix, lost));
    }

    // Release 0.8.0 wrote no copies.
    fs::remove_dir_all(cluster.path("archive/000001/copies")).unwrap();
    fs::remove_file(cluster.path("archive/marks/archive.json")).unwrap();
    for (object, lost) in [
        ("archive/archive.json", None),
        ("archive/000001/rounds/000000000001", Some(0)),
        ("archive/000001/rounds/000000000002", Some(1)),
    ] {
        while_damaged(&cluster.path(object), &mut attempts, |prefix| check(prefix, lost));
    }
    fs::write(cluster.path("archive/000001/rounds/000000000003"), "rotten").unwrap();
    refused(&cluster, &format!("{restore} --prefix last/"), &["--skip-damaged"]);
    let done = document(&cluster, &format!("{restore} --prefix last/ --skip-damaged"));
    assert_eq!(done["plan"]["lost_rounds"][0]["round"], 3);
    assert_eq!(read(&cluster, "last/l"), "a b");
}

#[test]
fn at_can_skip_a_damaged_next_round() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", "a");
    let restore = archive(&cluster);
    append(&cluster, "l", "b");
    let at = document(&cluster, "log describe l")["last_timestamp_ms"].clone();
    append(&cluster, "l", "c");
    while_damaged(&next_object(&cluster), &mut 0, |prefix| {
        let restore = format!("{restore} --at {at} --prefix {prefix}");
        refused(&cluster, &restore, &["--round 1:1"]);
        let shown = ok(&cluster, &format!("{restore} --skip-damaged"));
        assert!(shown.contains("the restore ends with this round"), "{shown}");
        assert_eq!(read(&cluster, &format!("{prefix}l")), "a");
    });
}

#[test]
fn a_table_with_a_hole_says_which_rows_are_doubtful() {
    let cluster = Cluster::of(1);
    let table = TestTable(&cluster, "t").create();
    table.write("a=1 b=1");
    let restore = archive(&cluster);
    table.write("a");
    let object = next_object(&cluster);
    table.write("b=2");
    let mut attempts = 0;
    // The hole is first among the copy's records, and then before them.
    for before in [1, 4] {
        table.trim(before);
        archive(&cluster);
        while_damaged(&object, &mut attempts, |prefix| {
            let restore = format!("{restore} --prefix {prefix}");
            refused(&cluster, &restore, &["affects t", "nothing was written"]);
            let shown = ok(&cluster, &format!("{restore} --skip-damaged"));
            assert!(shown.contains("t: ") && shown.contains("before offset 3 may be"), "{shown}");
            assert_eq!(TestTable(&cluster, &format!("{prefix}t")).words(), "a=1 b=2");
        });
    }
}

#[test]
fn another_chain_supplies_damaged_records_and_rows() {
    let cluster = Cluster::of(1);
    let table = TestTable(&cluster, "t").create();
    table.write("a=1 b=1");
    table.write("a c=1");
    table.write("d=1");
    append(&cluster, "l", "a b");
    let restore = archive(&cluster);
    table.trim(4);
    next_chain(&cluster);
    append(&cluster, "l", "c");
    let object = files(&cluster.path("archive/000002/data")).remove(0);
    archive(&cluster);
    let mut attempts = 0;
    for option in ["", " --no-precheck", " --all-history"] {
        while_damaged(&object, &mut attempts, |prefix| {
            ok(&cluster, &format!("{restore} --prefix {prefix}{option}"));
            assert_eq!(read(&cluster, &format!("{prefix}l")), "a b c");
            assert_eq!(TestTable(&cluster, &format!("{prefix}t")).rows(), table.rows());
        });
    }
    let mark = cluster.path("archive/marks/000001.damaged");
    assert!(mark.exists());
    assert_eq!(verify(&cluster), Some(0));
    assert!(!mark.exists());
}

#[test]
fn keep_spares_the_chain_of_an_unfinished_restore() {
    let cluster = Cluster::of(1);
    let other = Cluster::another(1);
    append(&cluster, "l", "a");
    let restore = format!("{} --round 1:1 --prefix r/ --no-precheck", archive(&cluster));
    ok(&cluster, "log trim l --before 1");
    append(&cluster, "l", "b");
    next_chain(&cluster);
    let object = objects(&cluster).remove(0);
    let interrupt = |target: &Cluster| {
        fs::rename(&object, cluster.path("aside")).unwrap();
        refused(target, &restore, &["unfinished"]);
        fs::rename(cluster.path("aside"), &object).unwrap();
    };
    let expire = format!("archive run --once --keep 1s --to {}", cluster.path("archive").display());
    let until_spared = || {
        cluster.wait("the archiver spares the chain", |cluster| {
            let said = cluster.quorate(&words(&expire)).stderr;
            assert!(object.exists());
            String::from_utf8_lossy(&said).contains("Keeping chain 1")
        });
    };
    interrupt(&other);
    until_spared();
    ok(&other, &restore);
    assert_eq!(read(&other, "r/l"), "a");

    // With read-only keys there is no pin.
    interrupt(&cluster);
    let mut pins = files(&cluster.path("archive/marks"));
    pins.retain(|mark| mark.to_string_lossy().contains(".restoring-"));
    assert_eq!(pins.len(), 1, "the finished restore has removed its pins");
    fs::remove_file(&pins[0]).unwrap();
    until_spared();
    ok(&cluster, &restore);
    ok(&cluster, &expire);
    assert!(!object.exists());
}

#[test]
fn a_restore_without_a_pin_is_not_told_to_continue_once_its_chain_is_deleted() {
    let cluster = Cluster::of(1);
    let other = Cluster::another(1);
    append(&cluster, "l", "a");
    let restore = format!("{} --round 1:1 --no-precheck --no-pin", archive(&cluster));
    next_chain(&cluster);
    fs::remove_file(objects(&cluster).remove(0)).unwrap();
    // The second chain would supply the records.
    fs::rename(cluster.path("archive/000002"), cluster.path("aside")).unwrap();
    refused(&other, &restore, &["unfinished"]);
    fs::rename(cluster.path("aside"), cluster.path("archive/000002")).unwrap();
    let expire = format!("archive run --once --keep 1s --to {}", cluster.path("archive").display());
    cluster.wait("the chain's deletion", |cluster| {
        ok(cluster, &expire);
        !cluster.path("archive/000001/rounds").exists()
    });
    refused(&other, &restore, &["can't be continued", "another --prefix", "the source lacks"]);
}
