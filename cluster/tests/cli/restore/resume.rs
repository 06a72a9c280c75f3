//! Restores that stop half way.

use std::{
    fs,
    io::{BufRead, BufReader, Read, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    path::PathBuf,
    process::Command,
};

use super::{append, archive, document, ok, read, refused, words};
use crate::cluster::{Cluster, Guard, text};

/// The data objects of the cluster's archive.
pub(super) fn objects(cluster: &Cluster) -> Vec<PathBuf> {
    let folder = fs::read_dir(cluster.path("archive/000001/data")).expect("a folder");
    folder.map(|entry| entry.expect("an entry").path()).collect()
}

/// Archives a round, and returns the one data object that it has added.
pub(super) fn next_object(cluster: &Cluster) -> PathBuf {
    let before = objects(cluster);
    archive(cluster);
    let mut added = objects(cluster).into_iter().filter(|object| !before.contains(object));
    added.next().expect("a new object")
}

#[test]
fn an_interrupted_restore_is_read_only_and_continues_at_the_same_point() {
    let cluster = Cluster::of(1);
    // More than is fetched at once.
    let records: Vec<String> = (0..700).map(|n| format!("{n:010000}")).collect();
    append(&cluster, "big", &records.join(" "));
    append(&cluster, "small", "a");
    let restore = format!("{} --at now --prefix r/ --no-precheck", archive(&cluster));
    append(&cluster, "big", "last");
    // Reading a pipe without a writer never ends.
    let object = next_object(&cluster);
    let content = fs::read(&object).unwrap();
    fs::remove_file(&object).unwrap();
    assert!(Command::new("mkfifo").arg(&object).status().unwrap().success());

    let killed = Guard(cluster.command(&words(&restore)).spawn().unwrap());
    cluster.wait("some records are restored", |c| {
        c.quorate(&["read", "r/big", "--limit", "1"]).stdout.len() > 1
    });
    drop(killed);
    let error = cluster.quorate_with(&["append", "r/small", "--output", "json"], b"x\n");
    assert!(text(&error.stderr).contains("READ_ONLY"), "{error:?}");
    let other = format!("{restore} --all-history");
    let refusal = refused(&cluster, &other, &["different restore of r/big, r/small"]);
    let abandon = crate::advice::quoted_command(&refusal);

    let mut interrupted = Guard(cluster.command(&words(&restore)).spawn().unwrap());
    let mut plan = BufReader::new(interrupted.0.stdout.take().unwrap()).lines();
    assert!(plan.any(|line| line.unwrap().contains("continues at")));
    interrupted.interrupt(libc::SIGINT);
    let mut message = String::new();
    interrupted.0.stderr.take().unwrap().read_to_string(&mut message).unwrap();
    assert!(message.contains("run the same command again"), "{message}");
    assert_eq!(interrupted.0.wait().unwrap().code(), Some(130));

    fs::remove_file(&object).unwrap();
    fs::write(&object, content).unwrap();
    append(&cluster, "small", "later");
    archive(&cluster);
    let done = document(&cluster, &restore);
    assert_eq!(done["plan"]["resumed"], true);
    assert!(done["result"]["records"].as_u64().unwrap() < 700, "{}", done["result"]);
    assert!(text(&cluster.paste(abandon).stderr).contains("r/big is not being restored"));
    assert!(read(&cluster, "r/big") == read(&cluster, "big"));
    append(&cluster, "r/small", "b");
    assert_eq!(read(&cluster, "r/small"), "a b");

    let incarnation = || document(&cluster, "log describe r/small")["incarnation"].clone();
    let first = incarnation();
    ok(&cluster, "log delete r/small --yes");
    ok(&cluster, &format!("{restore} --logs small"));
    assert_ne!(incarnation(), first);
    assert_eq!(read(&cluster, "r/small"), "a later");
}

#[test]
fn a_restore_continues_when_a_group_of_the_target_is_split() {
    let cluster = Cluster::of(1);
    let logs = ["a", "b", "c", "d", "e", "f", "g", "h"];
    logs.iter().for_each(|log| append(&cluster, log, log));
    let restore = format!("{} --prefix r/", archive(&cluster));
    // With a full stdout, the restore waits between making its plan and carrying it out.
    let (mut reader, mut stdout) = UnixStream::pair().unwrap();
    stdout.set_nonblocking(true).unwrap();
    while stdout.write(&[b' '; 1024]).is_ok() {}
    stdout.set_nonblocking(false).unwrap();
    let child = cluster.command(&words(&restore)).stdout(OwnedFd::from(stdout)).spawn();
    let mut child = Guard(child.unwrap());
    cluster.wait("the plan's pin", |c| {
        let mut marks = fs::read_dir(c.path("archive/marks")).unwrap();
        marks.any(|mark| mark.unwrap().file_name().to_string_lossy().contains(".restoring-"))
    });
    ok(&cluster, "group split --until 2");

    std::io::copy(&mut reader, &mut std::io::sink()).unwrap();
    let mut notes = String::new();
    child.0.stderr.take().unwrap().read_to_string(&mut notes).unwrap();
    assert!(child.0.wait().unwrap().success() && notes.contains("was split"), "{notes}");
    for log in logs {
        assert_eq!(read(&cluster, &format!("r/{log}")), log);
    }
}

#[test]
fn damage_stops_a_restore_and_the_error_names_the_last_good_round() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", "a b");
    let restore = archive(&cluster);
    append(&cluster, "l", "c d e");
    let object = next_object(&cluster);
    let mut content = fs::read(&object).unwrap();
    content[0] ^= 1;
    fs::write(&object, content).unwrap();
    ok(&cluster, "log delete l --yes");

    let parts = ["is damaged", "affects l (offsets 2 to 4)", "last good round is 1", "read-only"];
    let message = refused(&cluster, &format!("{restore} --no-precheck"), &parts);
    let round = message.split_once("--round ").and_then(|(_, rest)| rest.split(' ').next());
    let other = refused(&cluster, &format!("{restore} --all-history"), &["is unfinished"]);
    cluster.paste_ok(crate::advice::quoted_command(&other));
    ok(&cluster, &format!("{restore} --round {}", round.expect(&message)));
    assert_eq!(read(&cluster, "l"), "a b");
}
