//! The server as a process: its log lines, its exit after a panic or a second signal, its allocator,
//! and whether a supervisor restarts it. Tests that need a process of their own start this binary
//! again with only themselves selected. An environment variable tells that child what to do.

use std::{
    io::{BufRead, BufReader, Read},
    net::TcpListener,
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use quorate_local::{Ports, program};
use quorate_raft_node::{
    observe::{
        exit::ExitCode,
        logging::{self, Format},
        panic,
    },
    runtime,
    shutdown::{Phases, Signals},
};
use rustix::{
    fs::{Mode, OFlags, open},
    process::{Pid, Signal, kill_process},
    pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt},
};

const PART: &str = "QUORATE_TEST_PART";

/// What this child has to do; `None` in the parent.
fn part() -> Option<String> {
    std::env::var(PART).ok()
}

fn child(test: &str, part: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", &format!("process::{test}"), "--nocapture", "--test-threads=1"])
        .env(PART, part)
        .env_remove(logging::ENVIRONMENT)
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    command
}

fn finish(mut child: Child) -> (ExitStatus, String) {
    let mut said = String::new();
    child.stderr.take().unwrap().read_to_string(&mut said).unwrap();
    (child.wait().unwrap(), said)
}

fn event_loop() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

/// A task that panics. By itself the event loop would continue without it.
fn panic_in_a_task() {
    panic::abort_on_panic();
    event_loop().block_on(async {
        let task = runtime::spawn(async { panic!("index {} is gone", 7) });
        drop(task.await);
        std::process::exit(0);
    });
}

#[test]
fn a_panic_in_a_task_is_logged_and_aborts_the_process() {
    if let Some(how) = part() {
        match how.as_str() {
            "text" => logging::start(Format::Text, "info").unwrap(),
            "json" => logging::start(Format::Json, "info").unwrap(),
            "off" => logging::start(Format::Text, "off").unwrap(),
            _ => {}
        }
        return panic_in_a_task();
    }
    let this = "a_panic_in_a_task_is_logged_and_aborts_the_process";
    for how in ["text", "json", "off", "not started"] {
        let (status, said) = finish(child(this, how).spawn().unwrap());
        assert_eq!(status.signal(), Some(libc::SIGABRT), "{how}: {status} {said}");
        for part in ["aborting: index 7 is gone", "tests/process.rs:", "tokio-rt-worker"] {
            assert!(said.contains(part), "{how}: no '{part}' in {said}");
        }
        if how == "json" {
            let line: serde_json::Value = serde_json::from_str(said.trim()).unwrap();
            assert_eq!(line["level"], "ERROR");
            assert_eq!(line["message"], "panic, aborting: index 7 is gone");
        }
    }
}

#[test]
fn the_environment_overrides_the_setting_of_what_is_logged() {
    let this = "the_environment_overrides_the_setting_of_what_is_logged";
    if let Some(setting) = part() {
        if let Err(error) = logging::start(Format::Text, &setting) {
            eprintln!("{error}");
            std::process::exit(78);
        }
        tracing::debug!("ours, debug");
        tracing::info!("ours, info");
        tracing::debug!(target: "openraft::engine", "theirs, debug");
        tracing::info!(target: "openraft::engine", "theirs, info");
        tracing::warn!(target: "openraft::engine", "theirs, warn");
        quorate_logging::flush();
        std::process::exit(0);
    }
    let cases: [(&str, Option<&str>, &[&str]); 5] = [
        ("info", None, &["ours, info", "theirs, warn"]),
        ("info", Some(""), &["ours, info", "theirs, warn"]),
        ("info", Some("debug"), &["ours, debug", "ours, info", "theirs, warn"]),
        ("debug", Some("warn,openraft=info"), &["theirs, info", "theirs, warn"]),
        ("info", Some("verbose"), &["QUORATE_LOG: 'verbose' is not a level"]),
    ];
    for (setting, environment, wanted) in cases {
        let mut command = child(this, setting);
        environment.map(|value| command.env(logging::ENVIRONMENT, value));
        let (_, said) = finish(command.spawn().unwrap());
        let lines: Vec<&str> = said.lines().collect();
        assert_eq!(lines.len(), wanted.len(), "{setting} {environment:?}: {said}");
        for (line, wanted) in lines.iter().zip(wanted) {
            assert!(line.contains(wanted), "{setting} {environment:?}: {said}");
        }
    }
}

#[test]
fn a_line_that_repeats_itself_is_written_once_and_counted() {
    let this = "a_line_that_repeats_itself_is_written_once_and_counted";
    if let Some(format) = part() {
        logging::start(format.parse().unwrap(), "info").unwrap();
        for call in 0..10_001 {
            let caller = if call < 10_000 { "a stranger" } else { "another one" };
            tracing::warn!(target: "h2::server", caller, "nonsense");
        }
        quorate_logging::flush();
        std::process::exit(0);
    }
    let (_, text) = finish(child(this, "text").spawn().unwrap());
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), 2, "{text}");
    assert!(lines[0].ends_with("nonsense caller=\"a stranger\""), "{text}");
    assert!(lines[1].ends_with("nonsense caller=\"another one\" left_out=9999"), "{text}");
    let (_, json) = finish(child(this, "json").spawn().unwrap());
    let lines: Vec<serde_json::Value> =
        json.lines().map(|line| serde_json::from_str(line).expect("an object a line")).collect();
    assert_eq!((lines.len(), &lines[1]["left_out"]), (2, &serde_json::json!(9999)), "{json}");
}

#[test]
fn a_closed_stderr_does_not_take_the_node_down() {
    let this = "a_closed_stderr_does_not_take_the_node_down";
    if part().is_some() {
        logging::start(Format::Text, "info").unwrap();
        panic::abort_on_panic();
        // The parent closes stderr, then stdin.
        let mut line = String::new();
        std::io::stdin().read_line(&mut line).unwrap();
        for _ in 0..10 {
            tracing::info!("nobody hears this");
        }
        quorate_logging::flush();
        std::process::exit(33);
    }
    let mut child = child(this, "log").stdin(Stdio::piped()).spawn().unwrap();
    drop(child.stderr.take());
    drop(child.stdin.take());
    assert_eq!(child.wait().unwrap().code(), Some(33));
}

#[test]
fn a_stderr_that_nobody_reads_blocks_neither_logging_nor_a_panic() {
    let this = "a_stderr_that_nobody_reads_blocks_neither_logging_nor_a_panic";
    if part().is_some() {
        logging::start(Format::Text, "debug").unwrap();
        while quorate_logging::dropped_lines() == 0 {
            tracing::debug!("{:1000}", "nobody reads this");
        }
        return panic_in_a_task();
    }
    let mut child = child(this, "log").spawn().unwrap();
    assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGABRT));
}

/// Reports that it is ready, waits for a signal, then blocks the event loop.
fn hang_in_shutdown() {
    event_loop().block_on(async {
        let mut signals = Signals::listen().unwrap();
        eprintln!("ready");
        let name = signals.first().await.unwrap();
        eprintln!("{name}");
        Phases::new()
            .then("hang", Duration::from_millis(1), || async {
                // Far longer than the parent needs, but not forever, so that a failing test ends.
                thread::sleep(Duration::from_secs(20));
            })
            .run()
            .await;
    });
}

/// Any other SIGHUP asks for new certificates (`service/tls.rs`).
#[test]
fn a_node_ends_with_its_terminal() {
    if part().is_some() {
        return event_loop().block_on(async {
            let mut signals = Signals::listen().unwrap();
            println!("ready");
            let name = signals.first().await.unwrap();
            std::process::exit(if name == "SIGHUP" { 3 } else { 4 });
        });
    }
    // Closed on exec, or the child would keep its own terminal open.
    let person = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
    grantpt(&person).unwrap();
    unlockpt(&person).unwrap();
    let name = ptsname(&person, Vec::new()).unwrap();
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let program = open(name.as_c_str(), flags, Mode::empty()).unwrap();
    let mut command = child("a_node_ends_with_its_terminal", "wait");
    let mut child = command.stdout(Stdio::piped()).stderr(program).spawn().unwrap();
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert!(lines.map_while(Result::ok).any(|line| line.ends_with("ready")), "it has ended");
    drop(person);
    kill_process(Pid::from_child(&child), Signal::HUP).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(3));
}

#[test]
fn a_second_signal_ends_a_shutdown_that_hangs() {
    if part().is_some() {
        return hang_in_shutdown();
    }
    let this = "a_second_signal_ends_a_shutdown_that_hangs";
    for (first, second, name) in [
        (Signal::TERM, Signal::TERM, "SIGTERM"),
        (Signal::INT, Signal::TERM, "SIGINT"),
        (Signal::TERM, Signal::INT, "SIGTERM"),
    ] {
        let mut child = child(this, "hang").spawn().unwrap();
        let pid = Pid::from_child(&child);
        let send = |signal| kill_process(pid, signal).unwrap();
        let mut said = BufReader::new(child.stderr.take().unwrap());
        let mut wait_for = |wanted: &str| {
            let mut line = String::new();
            while line.trim() != wanted {
                line.clear();
                assert_ne!(said.read_line(&mut line).unwrap(), 0, "ended before '{wanted}'");
            }
        };
        wait_for("ready");
        send(first);
        wait_for(name);
        send(second);
        wait_for("stopped at once by a second signal; nothing acknowledged is lost");
        assert_eq!(child.wait().unwrap().code(), Some(70));
    }
}

/// The last line of a process that exits with an error gives the cause.
#[test]
fn the_last_line_gives_the_cause() {
    let this = "the_last_line_gives_the_cause";
    const REST: usize = 1_000;
    if part().is_some() {
        logging::start(Format::Text, "info").unwrap();
        let (begun, others) = std::sync::mpsc::channel();
        let threads: Vec<_> = (0..4)
            .map(|thread| {
                let begun = begun.clone();
                thread::spawn(move || {
                    for line in 0..REST {
                        tracing::warn!("the end as {thread} sees it, {line}");
                        if line == REST / 10 {
                            begun.send(()).unwrap();
                        }
                    }
                })
            })
            .collect();
        others.iter().take(threads.len()).for_each(drop);
        logging::silence_other_threads();
        tracing::error!("why it ended");
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        quorate_logging::flush();
        std::process::exit(74);
    }
    let (status, said) = finish(child(this, "end").spawn().unwrap());
    assert_eq!(status.code(), Some(74), "{said}");
    assert!(said.lines().count() > REST / 10, "the other threads logged before that");
    assert!(said.lines().last().unwrap().contains("why it ended"), "{said}");
}

/// The allocator prints its statistics at the end of the program. They show that it is there, with
/// the settings in `allocator.rs`.
#[test]
fn the_allocator_has_the_settings_of_the_node() {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-node"))
        .arg("--version")
        .env("MALLOC_CONF", "stats_print:true")
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8_lossy(&output.stderr);
    for setting in ["opt.oversize_threshold: 0\n", "opt.dirty_decay_ms: 2000 "] {
        assert!(said.contains(setting), "no {setting:?} in:\n{said}");
    }
}

#[test]
fn the_systemd_unit_restarts_only_where_a_restart_helps() {
    let unit = include_str!("../../deploy/systemd/quorate-node@.service");
    let setting = |name: &str| -> Vec<&str> {
        unit.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix('=')).collect()
    };
    assert_eq!(setting("Restart"), ["on-failure"]);
    let stays: Vec<String> = ExitCode::ALL
        .iter()
        .filter(|code| **code != ExitCode::Ok && !code.start_again())
        .map(|code| code.code().to_string())
        .collect();
    assert_eq!(setting("RestartPreventExitStatus"), [stays.join(" ")]);
    // systemd.service(5): the exit codes above are those of the main process. A failing
    // ExecStartPre would be repeated without end.
    assert_eq!(setting("ExecStartPre"), [""; 0]);
    assert_eq!(
        setting("StartLimitIntervalSec"),
        ["0"],
        "systemd would give up on a node that only has to wait"
    );
}

/// A node that is its own cluster, in `dir`, with `peer` as its port for peers.
fn node(dir: &Path, peer: u16) -> Child {
    let client = Ports::reserve(2).unwrap().keep();
    let http = client + 1;
    let settings = [
        "cluster_id=4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10".to_owned(),
        "node_id=7".to_owned(),
        format!("data_dir={}", dir.join("data").display()),
        format!("listen.client=127.0.0.1:{client}"),
        format!("listen.peer=127.0.0.1:{peer}"),
        format!("listen.http=127.0.0.1:{http}"),
        format!("nodes=[{{id = 7, client = \"127.0.0.1:{client}\", peer = \"127.0.0.1:{peer}\"}}]"),
        "log.segment_mb=16".to_owned(),
    ];
    let mut command = program::command(env!("CARGO_BIN_EXE_quorate-node"));
    command.args(settings.iter().flat_map(|setting| ["--set", setting]));
    command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap()
}

/// If its port does not become free, the node logs its identity and what it waits for, and asks to
/// be started again. It has not touched its data by then.
#[test]
fn a_node_without_its_port_gives_the_reason_and_asks_to_be_started_again() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let owner = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = owner.local_addr().unwrap().port();
    let (status, said) = finish(node(dir.path(), port));
    let lines: Vec<&str> = said.lines().collect();
    let [who, waits, .., why] = lines[..] else { panic!("{said}") };
    for part in [
        concat!("version=\"", env!("CARGO_PKG_VERSION"), "\""),
        "node=7",
        "cluster=4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10",
        &format!("peer=127.0.0.1:{port}"),
        "client=127.0.0.1:",
        "http=127.0.0.1:",
        &format!("data_dir={}", dir.path().join("data").display()),
    ] {
        assert!(who.contains(part), "no {part:?} in {who}");
    }
    let waited = format!("for listen.peer = 127.0.0.1:{port}: Address already in use");
    assert!(waits.contains(&waited), "{waits}");
    assert!(why.contains("start this node again"), "{why}");
    assert_eq!(status.code(), Some(ExitCode::NotYet.code().into()), "{said}");
    assert!(!dir.path().join("data").exists(), "it has created its data without its address");
}

#[test]
fn the_version_names_the_profile() {
    let node = Path::new(env!("CARGO_BIN_EXE_quorate-node"));
    let profile = node.parent().unwrap().file_name().unwrap().to_str().unwrap();
    let output = Command::new(node).arg("--version").output().unwrap();
    let want = format!("quorate-node {} (profile {profile})\n", env!("CARGO_PKG_VERSION"));
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.starts_with(&want), "{printed}");
}
