//! The machine's other users can read neither records nor tokens, whatever the umask.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::Path,
};

use crate::cluster::Cluster;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}

fn open_to_everybody(folder: &Path) {
    fs::set_permissions(folder, Permissions::from_mode(0o755)).expect("it exists");
}

/// Runs a script in the cluster's directory, with the usual umask.
#[track_caller]
fn run(cluster: &Cluster, script: &str) {
    cluster.paste_ok(&format!("cd {:?}; umask 022; {script}", cluster.path("")));
}

#[test]
fn new_and_existing_files_with_records_or_tokens_are_private() {
    let mut cluster = Cluster::of(1);
    let stage_and_archive = "echo paid | quorate append orders --outbox till
        quorate archive run --archive backup --once";
    run(&cluster, &format!("quorate log create orders; {stage_and_archive}"));
    run(
        &cluster,
        "quorate access add billing --allow read:orders
        quorate access token billing > token
        quorate read orders > export
        quorate completions bash > completions",
    );
    assert_eq!(mode(&cluster.path("token")), 0o600);
    assert_eq!(mode(&cluster.path("export")), 0o600);
    assert_eq!(mode(&cluster.path("completions")), 0o644, "this is no secret");
    let folders = [cluster.data_of(1), cluster.path("till"), cluster.path("backup")];
    for folder in &folders {
        assert_eq!(mode(folder) & 0o007, 0, "{folder:?}");
        open_to_everybody(folder);
    }

    cluster.restart_with(1, "");
    run(&cluster, stage_and_archive);
    // Nodes may read an archive through its group.
    assert_eq!(folders.map(|folder| mode(&folder)), [0o700, 0o700, 0o750]);
}
