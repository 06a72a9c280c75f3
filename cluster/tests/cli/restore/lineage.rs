//! A restored log continues the history of its original.

use std::fs;

use super::{append, archive, document, ok, read, refused};
use crate::{advice::listed_commands, cluster::Cluster};

/// Makes the cluster's node read from this archive.
fn read_from(cluster: &mut Cluster, folder: &std::path::Path) {
    cluster.restart_with(1, &format!("[archive]\nurl = {folder:?}\n"));
    cluster.wait("the node is up", |c| c.quorate(&["log", "list"]).status.success());
}

/// Lets retention trim all but the last record of `l`.
fn expire(cluster: &Cluster) {
    let last = cluster.next_offset("l") - 1;
    ok(cluster, "log retention l --max-records 1");
    cluster.wait("expiry", |c| document(c, "log describe l")["start_offset"] == last);
    ok(cluster, "log retention l --none");
}

/// In round 2, the log `l` has "c", and "a b" are only in the archive. Round 3 adds "old old".
fn history(cluster: &Cluster) -> String {
    append(cluster, "l", "a b");
    append(cluster, "l", "c");
    ok(cluster, "log archive-reads l on");
    archive(cluster);
    expire(cluster);
    archive(cluster);
    append(cluster, "l", "old old");
    format!("{} --logs l", archive(cluster))
}

#[test]
fn history_continues_across_a_restore_but_not_past_the_fork() {
    let mut cluster = Cluster::of(1);
    let folder = cluster.path("archive");
    read_from(&mut cluster, &folder);
    let restore = history(&cluster);
    ok(&cluster, "log delete l --yes");
    archive(&cluster);
    refused(&cluster, &format!("{restore} --round 9"), &["--round can be from 1:1 to 1:4"]);
    ok(&cluster, &format!("{restore} --round 2"));
    assert_eq!([read(&cluster, "l"), read(&cluster, "l --from 0")], ["c", "a b c"]);

    append(&cluster, "l", "new");
    append(&cluster, "l", "last");
    archive(&cluster);
    expire(&cluster);
    archive(&cluster);
    ok(&cluster, &format!("{restore} --all-history --prefix all/"));
    ok(&cluster, &format!("{restore} --prefix r/"));
    for from in ["l --from 0", "l --from-timestamp 1h", "all/l", "r/l --from 0"] {
        assert_eq!(read(&cluster, from), "a b c new last", "{from}");
    }
    ok(&cluster, &format!("{} --logs r/l --all-history --prefix again/", archive(&cluster)));
    assert_eq!(read(&cluster, "again/r/l"), "a b c new last");
}

#[test]
fn a_new_cluster_serves_the_history_that_it_has_not_copied() {
    let mut old = Cluster::of(1);
    let mut new = Cluster::another(1);
    let folder = old.path("archive");
    let restore = history(&old);
    old.kill_node(1);
    let shown = ok(&new, &format!("{restore} --round 2"));
    assert_eq!(document(&new, "log describe l")["archive_reads"], false);
    read_from(&mut new, &folder);
    new.paste_ok(&listed_commands(&shown));
    assert_eq!(read(&new, "l --from 0"), "a b c");

    // No archive gets this record, and the original has another one at its offset.
    append(&new, "l", "unarchived");
    append(&new, "l", "new");
    expire(&new);
    refused(&new, "read l --from 3 --timeout 2s", &[]);

    append(&new, "l", "last");
    ok(&new, &format!("archive adopt {} --force", folder.display()));
    // It reports the gap, and so may exit with 1.
    new.quorate(&["archive", "run", "--once", "--to", folder.to_str().unwrap()]);
    expire(&new);
    assert_eq!(ok(&new, "tail l --from 0 --limit 5 --skip-trimmed"), "a\nb\nc\nnew\nlast\n");
}

#[test]
fn records_archived_under_another_name_need_the_permission_for_that_name() {
    let mut cluster = Cluster::secured_as("5b0c7c1e-3f7a-4d52-9a55-0d6f1c2b8e41", 1);
    let folder = cluster.path("archive");
    read_from(&mut cluster, &folder);
    ok(&cluster, &format!("{} --round 2 --prefix r/", history(&cluster)));
    ok(&cluster, "access add reader --allow read:r/*");
    let token = document(&cluster, "access token reader");
    fs::write(cluster.path("token"), token["token"].as_str().unwrap()).unwrap();
    let as_reader = format!("r/l --token-file {}", cluster.path("token").display());
    assert_eq!(read(&cluster, &as_reader), "c");
    refused(&cluster, &format!("read {as_reader} --from 0"), &["reader"]);
    ok(&cluster, "access add reader --allow read:l");
    assert_eq!(read(&cluster, &format!("{as_reader} --from 0")), "a b c");
}
