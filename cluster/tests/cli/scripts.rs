//! The scripts that start and stop a cluster.

use std::{
    net::TcpStream,
    path::{Path, PathBuf},
    process::Output,
};

use quorate_local::{Ports, program, scratch};

use crate::cluster::text;

struct Scripts {
    dir: tempfile::TempDir,
    ports: Ports,
}

impl Scripts {
    fn run(&self, script: &str, args: &[&Path]) -> Output {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(script);
        let mut command = program::command("bash");
        command.arg(path).args(args);
        command
            .env("QUORATE_BIN_DIR", program::dir().expect("a folder"))
            .env("QUORATE_RUN_DIR", self.run_dir());
        command.env("QUORATE_BASE_PORT", self.ports.first().to_string());
        // The command line's profile for another cluster, as a user may have exported it.
        command.env("QUORATE_PROFILE", "/no/such/profile.toml");
        command.output().expect("bash runs")
    }

    fn run_dir(&self) -> PathBuf {
        self.dir.path().join("run")
    }

    /// How many nodes run.
    fn running(&self) -> usize {
        let pids =
            (1..=3).map(|n| std::fs::read_to_string(self.run_dir().join(format!("node{n}.pid"))));
        let alive = |pid: &String| Path::new("/proc").join(pid.trim()).exists();
        pids.filter_map(Result::ok).filter(alive).count()
    }
}

impl Drop for Scripts {
    fn drop(&mut self) {
        // A failed test may have left nodes running.
        self.run("down.sh", &[Path::new("--wipe")]);
    }
}

#[test]
fn quickstart_and_down() {
    program::node().expect("the server");
    let dir = tempfile::tempdir_in(scratch::in_memory_or(env!("CARGO_TARGET_TMPDIR")))
        .expect("a directory");
    let scripts = Scripts { dir, ports: Ports::reserve(203).expect("free ports") };
    let file = scripts.dir.path().join("a file");
    std::fs::write(&file, (0..3000).map(|i| format!("line {i}\r\n")).collect::<String>() + "end")
        .unwrap();
    let output = scripts.run("quickstart.sh", &[&file]);
    let message = text(&output.stdout);
    assert!(output.status.success(), "{message}\n{}", text(&output.stderr));
    for part in [
        "a file (3001 lines, ",
        ", the leader, after ",
        "is the new leader, ",
        "all 3001 lines are in the log, each once",
        "node 1 has exactly the content of the file",
        "node 2 has exactly the content of the file",
        "node 3 has exactly the content of the file",
        "have the same digest",
        "is cut off, and refuses a linearizable read",
        "but neither committed nor acknowledged it",
        "and the writer continued there",
        "proves an age of at most ",
        "refuses the same read",
        "answers an eventual read, and says that it may be ",
        "with epoch 1, is refused",
        "each has exactly the acknowledged records",
        "Everything was correct.",
    ] {
        assert!(message.contains(part), "no {part:?} in {message}");
    }
    assert!(text(&output.stderr).is_empty(), "{}", text(&output.stderr));
    assert_eq!(scripts.running(), 3, "the cluster keeps running");
    for peer_port in (100..103).map(|above| scripts.ports.first() + above) {
        assert!(TcpStream::connect(("127.0.0.1", peer_port)).is_ok());
        assert!(TcpStream::connect(("127.0.0.1", peer_port + 50)).is_err(), "behind the relay");
    }

    let down = scripts.run("down.sh", &[]);
    assert!(text(&down.stdout).contains("stopped 3 of 3 nodes"), "{down:?}");
    assert_eq!(scripts.running(), 0);
    assert!(scripts.run_dir().join("node1").exists(), "the data remains");
    let again = scripts.run("down.sh", &[]);
    assert!(again.status.success(), "{again:?}");
    scripts.run("down.sh", &[Path::new("--wipe")]);
    assert!(!scripts.run_dir().exists(), "everything is deleted");
    assert_eq!(scripts.run("down.sh", &[Path::new("--nonsense")]).status.code(), Some(2));
    let missing = scripts.run("quickstart.sh", &[Path::new("/no/such/file")]);
    assert_eq!(missing.status.code(), Some(1));
}

#[test]
fn quickstart_with_two_sites() {
    program::node().expect("the server");
    let dir = tempfile::tempdir_in(scratch::in_memory_or(env!("CARGO_TARGET_TMPDIR")))
        .expect("a directory");
    let scripts = Scripts { dir, ports: Ports::reserve(261).expect("free ports") };
    let output = scripts.run("quickstart.sh", &[Path::new("--sites")]);
    let (message, errors) = (text(&output.stdout), text(&output.stderr));
    assert!(output.status.success() && errors.is_empty(), "{message}\n{errors}");
    assert!(message.contains("exactly the 25 records that us lacks"), "{message}");
    assert!(message.contains("Everything was correct."), "{message}");
}

#[test]
fn the_licence_in_the_manifest_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    assert_eq!(env!("CARGO_PKG_LICENSE"), "Apache-2.0");
    let text = std::fs::read_to_string(root.join("LICENSE")).expect("the licence's text");
    assert!(text.contains("Apache License") && text.contains("Version 2.0, January 2004"));
}
