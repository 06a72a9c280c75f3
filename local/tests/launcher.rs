//! `quorate-launcher`, with shells as its servers. The SDKs' suites run it with real nodes.

use std::{
    fs,
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdout, Command, Stdio},
    time::Duration,
};

use quorate_local::until;
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_quorate-launcher");

struct Launcher {
    child: Child,
    answers: BufReader<ChildStdout>,
    folder: TempDir,
}

impl Launcher {
    fn new(options: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let mut command = Command::new(PROGRAM);
        command.arg("/bin").arg(folder.path()).args(options);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("runs");
        let answers = BufReader::new(child.stdout.take().expect("a pipe"));
        Self { child, answers, folder }
    }

    fn send(&mut self, request: &str) {
        writeln!(self.child.stdin.as_mut().expect("a pipe"), "{request}").expect("it reads");
    }

    fn ask(&mut self, request: &str) -> String {
        self.send(request);
        let mut answer = String::new();
        self.answers.read_line(&mut answer).expect("an answer");
        answer.trim_end().to_owned()
    }

    fn file(&self, name: &str) -> String {
        fs::read_to_string(self.folder.path().join(name)).expect("the file exists")
    }

    fn with_server() -> Self {
        let mut launcher = Self::new(&["--nodes", "0"]);
        let add = "add\tserver\tsh\t-c\techo $$ >pid; echo listening; exec sleep 600";
        assert_eq!(launcher.ask(add), "ok");
        launcher
    }

    /// Returns the server's process id.
    fn start_server(&mut self) -> u32 {
        assert_eq!(self.ask("start\tserver"), "ok");
        assert_eq!(self.ask("ready\tserver"), "ok");
        self.file("pid").trim().parse().expect("a process id")
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        // This closes its input first.
        self.child.wait().expect("it exits");
    }
}

/// An orphan may remain as a zombie, which has no program.
fn runs(pid: u32) -> bool {
    fs::read_link(format!("/proc/{pid}/exe")).is_ok()
}

async fn expect_exit(pid: u32) {
    let exited = async || if runs(pid) { Err("it runs") } else { Ok(()) };
    until(Duration::from_secs(60), exited).await.expect("the server exits");
}

#[tokio::test]
async fn the_end_of_input_kills_the_servers_even_during_a_wait() {
    let mut launcher = Launcher::with_server();
    let server = launcher.start_server();
    launcher.send("wait\tserver");
    drop(launcher.child.stdin.take());
    expect_exit(server).await;
    assert!(launcher.child.wait().expect("it exits").success());
}

#[tokio::test]
async fn servers_die_with_the_launcher() {
    let mut launcher = Launcher::with_server();
    let server = launcher.start_server();
    launcher.child.kill().expect("it runs");
    expect_exit(server).await;
}

#[test]
fn a_server_is_started_again_only_after_its_exit() {
    let mut launcher = Launcher::with_server();
    let first = launcher.start_server();
    assert_eq!(launcher.start_server(), first);
    assert!(runs(first));
    assert_eq!(launcher.ask("signal\tserver\t9"), "ok");
    assert_eq!(launcher.ask("wait\tserver"), "ok");
    assert!(!runs(first));
    assert_ne!(launcher.start_server(), first);
}

#[test]
fn an_error_is_one_line_with_its_reason() {
    let mut launcher = Launcher::new(&[]);
    for (request, answer) in [
        ("add\tbad\tsh\t-c\techo one; echo two; exit 3", "ok"),
        ("start\tbad", "ok"),
        ("ready\tbad", "error\tready bad: it has exited (exit status: 3)\tone\ttwo"),
        ("add\tnode1\tsh", "error\tadd node1 sh: another server has this name"),
        ("start\tnode4", "error\tstart node4: no server has this name"),
        ("start", "error\tstart: there is no such request; see --help"),
    ] {
        assert_eq!(launcher.ask(request), answer);
    }
}

#[test]
fn proxied_nodes_advertise_other_ports() {
    let mut launcher = Launcher::new(&["--nodes", "2", "--base-port", "9100", "--proxied"]);
    assert_eq!(launcher.ask("endpoints"), "ok\t127.0.0.1:9100\t127.0.0.1:9101");
    let advertised = launcher.ask("advertised");
    let second = advertised.split('\t').nth(2).expect("two addresses");
    assert!(launcher.file("node2.toml").contains(&format!("advertise_client = \"{second}\"")));
}

#[test]
fn wrong_options_are_refused() {
    let folder = tempfile::tempdir().expect("a folder");
    for options in [&["--nodes", "10"][..], &["--base-port", "65535"], &["--set"], &["--other"]] {
        let ran = Command::new(PROGRAM).arg("/bin").arg(folder.path()).args(options).output();
        let ran = ran.expect("it runs");
        assert_eq!(ran.status.code(), Some(2), "{options:?}");
        assert!(String::from_utf8_lossy(&ran.stderr).contains(options[0]), "{ran:?}");
    }
}
