//! An archive never stops protecting without saying so.

use std::{fs, path::PathBuf, process::Stdio};

use quorate_client::copy::{Cut, KnownLog, Open};

use super::{Service, append, folder, is_held};
use crate::{
    access::with_token,
    advice::{command_in, quoted_command},
    cluster::{Cluster, Guard, program, text},
    sites::block_on,
};

fn holds(cluster: &Cluster, log: &str) -> usize {
    cluster.ok(&["cursor", "list", log]).lines().filter(|line| line.contains("_archive.")).count()
}

/// Adds a principal with one rule, and returns the file with its token.
fn principal(cluster: &Cluster, name: &str, rule: &str) -> PathBuf {
    cluster.ok(&["access", "add", name, "--allow", rule]);
    let issued = cluster.json(&["access", "token", name, "--valid", "1h"]);
    let file = cluster.path(name);
    fs::write(&file, issued["token"].as_str().expect("a token")).expect("a file");
    file
}

/// The kinds of shortfalls that `quorate status` shows, sorted.
fn shortfalls(cluster: &Cluster) -> Vec<String> {
    let status = cluster.json(&["status"]);
    let archives = status["protection"].as_array().into_iter().flatten();
    let all = archives.flat_map(|archive| archive["shortfalls"].as_array().expect("a list"));
    let mut kinds: Vec<String> =
        all.map(|shortfall| shortfall["kind"].as_str().expect("a kind").to_owned()).collect();
    kinds.sort();
    kinds
}

#[test]
fn no_second_archive_begins_below_an_empty_mount_point() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l", "--max-records", "2"]);
    let mount_point = cluster.path("mnt");
    let disk = cluster.path("disk");
    let archive = mount_point.join("prod").display().to_string();
    let nightly = ["archive", "run", "--once", "--alarm-after", "25h", "--to", &archive];
    cluster.ok(&nightly);

    fs::rename(&mount_point, &disk).unwrap();
    fs::create_dir(&mount_point).unwrap();
    let refusal = cluster.fails(&nightly, 1);
    assert!(refusal.contains("mount the disk"), "{refusal}");
    assert_eq!(fs::read_dir(&mount_point).unwrap().count(), 0);
    assert_eq!(holds(&cluster, "l"), 1);

    // The disk is lost.
    cluster.paste_ok(quoted_command(&refusal));
    cluster.ok(&nightly);
    assert_eq!(holds(&cluster, "l"), 1);

    // Two disks take turns.
    fs::rename(&mount_point, cluster.path("second-disk")).unwrap();
    cluster.fails(&nightly, 1);
    cluster.ok(&[&nightly[..], &["--new-archive"]].concat());
    assert_eq!(holds(&cluster, "l"), 2);
}

#[test]
fn a_running_archiver_writes_nothing_until_its_disk_is_back() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", 1);
    let mut service = Service::start(&cluster, &[]);
    service.wait(&cluster, "the first round", |round| round["round"] == 1);
    // Unlike an unmounting, a renaming can interrupt a write. The first verification is the last one.
    cluster.wait("the verification", |c| super::offline(c, "status").1["restorable"] == true);

    let disk = cluster.path("disk");
    fs::rename(folder(&cluster), &disk).unwrap();
    append(&cluster, "l", 3);
    cluster.wait("the shortfall", |c| shortfalls(c) == ["unmounted"]);
    assert!(!cluster.path("backup").exists());
    assert!(service.warnings().contains("not mounted"), "{}", service.warnings());

    fs::rename(&disk, folder(&cluster)).unwrap();
    service.wait(&cluster, "the records", |round| round["records"] == 3 && round["chain"] == 1);
    cluster.wait("the protection", |c| shortfalls(c).is_empty());
}

#[test]
fn a_script_may_move_its_archive_away_and_is_told_about_the_holds() {
    let cluster = Cluster::of(1);
    let nightly = ["archive", "run", "--once", "--alarm-after", "25h", "--to", &folder(&cluster)];
    cluster.ok(&nightly);
    fs::rename(folder(&cluster), cluster.path("yesterday")).unwrap();
    let again = cluster.quorate(&nightly);
    assert!(
        again.status.success() && text(&again.stderr).contains("If it is retired"),
        "{again:?}"
    );
}

#[test]
fn status_shows_what_an_archiver_may_not_do_until_it_may() {
    let cluster = Cluster::secured();
    cluster.ok(&["log", "create", "shop/l", "--max-records", "2"]);
    let token = principal(&cluster, "shop", "read:shop/*");
    let args = ["archive", "run", "--every", "50ms", "--logs", "shop/*", "--to", &folder(&cluster)];
    let mut command = program(cluster.endpoints(), &args);
    command.env("QUORATE_CA", cluster.path("certs/ca.pem")).env("QUORATE_TOKEN_FILE", token);
    let _archiver = Guard(command.stdout(Stdio::null()).spawn().unwrap());
    cluster.wait("the shortfalls", |c| shortfalls(c) == ["no_alarms", "no_holds", "no_principals"]);

    cluster.ok(&["access", "add", "shop", "--allow", "configure:shop/*"]);
    cluster.wait("holds and alarms", |c| shortfalls(c) == ["no_principals"]);
    assert!(is_held(&cluster, "shop/l"));
}

#[test]
fn a_tenant_is_advised_to_archive_its_own_logs() {
    let cluster = Cluster::secured();
    append(&cluster, "shop/l", 1);
    let token = principal(&cluster, "shop", "read,configure:shop/*");
    let run = ["archive", "run", "--once", "--no-principals", "--to", &folder(&cluster)];
    let refusal = text(&with_token(&cluster, &token, &run).stderr);
    assert!(!refusal.contains("access add"), "{refusal}");
    assert_eq!(command_in(&refusal, "--logs '", "\n"), "--logs 'shop/*'");
    let advised = with_token(&cluster, &token, &[&run[..], &["--logs", "shop/*"]].concat());
    assert!(advised.status.success() && !text(&advised.stderr).contains("warning"), "{advised:?}");
}

#[test]
fn a_node_leaves_out_resumed_rows_only_while_it_has_their_changes() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "t", "--table"]);
    for key in ["a", "b", "c", "d"] {
        cluster.ok(&["put", "t", key, "1"]);
    }
    cluster.ok(&["log", "trim", "t", "--before", "4"]);
    let incarnation = cluster.json(&["log", "describe", "t"])["incarnation"].as_u64().unwrap();
    let exported_rows = |incarnation, changed_from| -> Vec<u64> {
        let known = KnownLog {
            name: "t".to_owned(),
            incarnation,
            lacks_rows: true,
            rows_copied: 2,
            rows_changed_from: Some(changed_from),
            ..KnownLog::default()
        };
        let open = Open { patterns: vec!["t".to_owned()], ..Open::default() };
        let changes = block_on(async {
            let client = cluster.client();
            let mut export = client.export(open, vec![known]).await.unwrap();
            export.request(Cut { without_batches: false });
            export.next().await.unwrap().changes
        });
        let pages = changes.into_iter().filter_map(|change| change.rows);
        pages.flat_map(|page| page.rows).map(|row| row.offset).collect()
    };
    assert_eq!(exported_rows(incarnation, 4), [2, 3]);
    assert_eq!(exported_rows(incarnation, 3), [0, 1, 2, 3], "a change was trimmed");
    assert_eq!(exported_rows(incarnation + 1, 4), [0, 1, 2, 3], "the table was created again");
}
