//! Restores of tables whose records were trimmed.

use std::fs;

use super::{archive, document, ok, read, refused, resume::next_object, survivors::salvage};
use crate::{cluster::Cluster, sites::TestTable};

/// Archives a round, and returns the command that restores it.
fn point(cluster: &Cluster) -> String {
    let restore = archive(cluster);
    let plan = document(cluster, &format!("{restore} --dry-run --prefix x"));
    format!("{restore} --at {}", plan["plan"]["archive"]["completed_ms"])
}

#[test]
fn a_table_returns_with_the_rows_of_each_point() {
    let (old, new) = (Cluster::another(2), Cluster::another(3));
    let table = TestTable(&old, "t").create();
    table.write("a=1 b=1 c=1 d=1");
    table.write("e=1 f=1");
    table.trim(5);
    let first = (point(&old), table.rows());
    table.write("a=2 b g=1");
    archive(&old);
    table.write("c h=1");
    table.trim(9);
    let second = (point(&old), table.rows());
    table.write("d i=1");
    table.trim(13);
    // It reports the gap, and so may exit with 1.
    old.quorate(&["archive", "run", "--once", "--to", old.path("archive").to_str().unwrap()]);
    ok(&old, &format!("archive accept-gap {}", old.path("archive").display()));
    let after_gap = (point(&old), table.rows());
    ok(&old, &format!("archive verify {}", old.path("archive").display()));

    for (n, (restore, rows)) in [first, second, after_gap].into_iter().enumerate() {
        for (prefix, option) in [(format!("{n}/"), ""), (format!("all{n}/"), " --all-history")] {
            let plan = document(&new, &format!("{restore} --prefix {prefix}{option}"));
            let log = &plan["plan"]["logs"][0];
            assert!(log["table"] == true && log["lacks_rows"] == false, "{log}");
            assert_eq!(TestTable(&new, &format!("{prefix}t")).rows(), rows, "{prefix}");
        }
    }
    assert_eq!(TestTable(&new, "1/t").words(), "a=2 d=1 e=1 f=1 g=1 h=1");
    let newest = TestTable(&new, "2/t");
    assert_eq!(newest.info(), table.info());
    newest.write("a j=1");
    assert_eq!(newest.words(), "e=1 f=1 g=1 h=1 i=1 j=1");
}

#[test]
fn a_restore_that_stops_among_the_rows_or_the_records_continues() {
    let cluster = Cluster::of(1);
    let table = TestTable(&cluster, "t").create();
    table.write("a=1 b=1");
    table.trim(2);
    let restore = format!("{} --prefix r/ --no-precheck", archive(&cluster));
    let objects = ["a c=1", "d=1", "b=2"].map(|words| {
        table.write(words);
        next_object(&cluster)
    });
    table.trim(4);
    archive(&cluster);

    let copy = TestTable(&cluster, "r/t");
    for object in [&objects[0], &objects[2]] {
        let content = fs::read(object).unwrap();
        fs::remove_file(object).unwrap();
        refused(&cluster, &restore, &["is damaged", "affects t"]);
        assert_eq!(copy.info()["incomplete"], true);
        fs::write(object, content).unwrap();
    }
    assert_eq!(document(&cluster, &restore)["plan"]["resumed"], true);
    assert_eq!(copy.rows(), table.rows());
    assert_eq!(read(&cluster, "r/t"), read(&cluster, "t"));
}

#[test]
fn a_table_that_may_lack_rows_is_restored_only_on_request() {
    let cluster = Cluster::of(1);
    let old = TestTable(&cluster, "old").create();
    old.write("a=1");
    old.trim(1);
    archive(&cluster);
    let new = TestTable(&cluster, "new").create();
    new.write("a=1");
    new.write("b=1");
    new.trim(1);
    old.write("b=1");
    let at = document(&cluster, "log describe old")["last_timestamp_ms"].clone();
    let folder = cluster.path("archive").display().to_string();
    cluster.quorate(&["archive", "run", "--once", "--to", &folder]);

    let restore = format!("restore --yes --from {folder} --at {at} --prefix r/");
    let refusal = cluster.fails(&restore.split(' ').collect::<Vec<_>>(), 1);
    assert!(refusal.contains("table new may lack rows at this point; nothing was"), "{refusal}");
    let shown = ok(&cluster, &format!("{restore} --skip-damaged"));
    assert!(shown.contains("may lack rows"), "{shown}");
    assert_eq!(TestTable(&cluster, "r/new").words(), "b=1");
    assert_eq!(TestTable(&cluster, "r/old").words(), "a=1 b=1");
}

#[test]
fn a_survivor_supplies_the_rows() {
    let (mut old, new) = (Cluster::of(1), Cluster::another(2));
    let rows = [("some", 4), ("none", 5)].map(|(name, before)| {
        let table = TestTable(&old, name).create();
        table.write("a=1 b=1 c=1");
        table.write("b d=1");
        table.trim(before);
        (name, table.rows())
    });
    old.kill_node(1);
    let (_process, survivor) = salvage(&old, 1);
    ok(&new, &format!("restore --yes --force --survivors {survivor}"));
    for (name, rows) in rows {
        assert_eq!(TestTable(&new, name).rows(), rows, "{name}");
    }
}

#[test]
fn times_to_live_return_with_rows_and_with_records() {
    let cluster = Cluster::of(1);
    for line in [
        "log create t --table --default-ttl 1h",
        "put t a 1 --ttl 2h",
        "put t b 1",
        "put t c 1 --ttl never",
        "log trim t --before 2",
    ] {
        ok(&cluster, line);
    }
    document(&cluster, &format!("{} --prefix r/", archive(&cluster)));
    let copy = TestTable(&cluster, "r/t");
    assert_eq!(copy.info()["expiry_off"], true);
    ok(&cluster, "log table-limits r/t --expiry on");
    assert_eq!(copy.info(), TestTable(&cluster, "t").info());
    assert_eq!(document(&cluster, "scan r/t --prefix a"), document(&cluster, "scan t --prefix a"));
    ok(&cluster, "log table-limits r/t --default-ttl 1ms --yes");
    cluster.wait("the deletion", |_| copy.info()["keys"] == 2);
    assert_eq!(copy.words(), "a=1 c=1");
}
