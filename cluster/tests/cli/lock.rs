//! `quorate lock`: one command at a time, rising tokens, exit codes, signals and lost leases.

use std::{fs, io::Write as _, os::unix::process::CommandExt as _, path::Path, process::Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::{
    cluster::{Cluster, Guard, text},
    passing_time::{HOUR, Time},
    sites::Site,
    terminal::terminal,
};

/// Runs until the file `began` is deleted.
const HOLD: &str = "echo $PPID >began; while [ -e began ]; do sleep .05; done";

/// The same, but it ignores SIGTERM, and has an orphan in another session. Both lock `busy`.
const STUBBORN: &str = "trap '' TERM; exec 9>busy; flock 9; \
    (env -i setsid sh -c 'while [ -e busy ]; do sleep .05; done' &); \
    echo $PPID >began; while [ -e began ]; do sleep .05; done";

/// Starts a script in the cluster's folder, and waits until it has written to `began`.
fn holder(cluster: &Cluster, lease: &str, script: &str) -> Guard {
    fs::write(cluster.path("began"), "").unwrap();
    let words = ["lock", "job", "--lease", lease, "--worker", "ada", "--", "sh", "-c", script];
    let mut command = cluster.command(&words);
    command.current_dir(cluster.path("")).stderr(Stdio::inherit());
    let holder = Guard(command.spawn().unwrap());
    cluster.wait("the command", |c| !read(c, "began").is_empty());
    holder
}

fn read(cluster: &Cluster, file: &str) -> String {
    fs::read_to_string(cluster.path(file)).unwrap_or_default()
}

fn signal(holder: &Guard, signal: Signal) {
    kill_process(Pid::from_child(&holder.0), signal).unwrap();
}

fn exit_code(cluster: &Cluster, holder: &mut Guard) -> Option<i32> {
    cluster.wait("the holder's exit", |_| holder.0.try_wait().unwrap().is_some());
    holder.0.wait().unwrap().code()
}

/// Takes the lock, and fails if a process of [`STUBBORN`] is alive at that moment.
#[track_caller]
fn take_over(cluster: &Cluster) {
    let busy = cluster.path("busy");
    let busy = busy.to_str().unwrap();
    cluster.ok(&["lock", "job", "--wait", "60s", "--", "flock", "--nonblock", busy, "true"]);
}

fn token(cluster: &Cluster) -> u64 {
    let words = ["lock", "job", "--wait", "0", "--", "printenv", "QUORATE_LOCK_TOKEN"];
    cluster.ok(&words).trim().parse().unwrap()
}

#[test]
fn commands_take_turns_with_rising_tokens() {
    let cluster = Cluster::of(1);
    let script = "mkdir inside && echo $QUORATE_LOCK_TOKEN >>tokens && sleep .1 && rmdir inside";
    let mut command = cluster.command(&["lock", "job", "--", "sh", "-c", script]);
    command.current_dir(cluster.path(""));
    let contenders: Vec<_> = (0..5).map(|_| Guard(command.spawn().unwrap())).collect();
    for mut contender in contenders {
        assert_eq!(exit_code(&cluster, &mut contender), Some(0));
    }
    let tokens: Vec<u64> = read(&cluster, "tokens").lines().map(|t| t.parse().unwrap()).collect();
    assert!(tokens.len() == 5 && tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

#[test]
fn tokens_rise_through_restores_and_deletions() {
    let cluster = Cluster::of(1);
    let archive = cluster.path("archive");
    let archive = archive.to_str().unwrap();
    let mut tokens = vec![token(&cluster)];
    cluster.ok(&["archive", "run", "--to", archive, "--once"]);
    tokens.push(token(&cluster));
    // This cluster has never heard of the lock.
    tokens.push(token(&Cluster::another(1)));
    for is_last in [false, true] {
        let restored = Cluster::another(2);
        restored.ok(&["restore", "--from", archive, "--yes"]);
        tokens.extend([token(&restored), token(&restored)]);
        if is_last {
            restored.ok(&["log", "delete", "_locks/job", "--yes"]);
            tokens.push(token(&restored));
        }
    }
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
}

fn has_lock(cluster: &Cluster) -> bool {
    cluster.ok(&["log", "list", "_locks/"]).contains("_locks/job")
}

#[test]
fn an_idle_lock_is_deleted_and_its_tokens_rise_in_a_restore_that_lacks_it() {
    let mut cluster = Cluster::of(1);
    let time = Time::of(&mut cluster);
    let archive = cluster.path("archive").display().to_string();
    let archive_once = || cluster.ok(&["archive", "run", "--to", &archive, "--once"]);
    cluster.ok(&["log", "create", "orders"]);
    let first = token(&cluster);
    archive_once();
    assert!(!cluster.ok(&["cursor", "list", "_locks/job"]).contains("_archive"));
    time.skip(HOUR);
    cluster.wait("the deletion", |cluster| !has_lock(cluster));
    archive_once();
    assert!(token(&cluster) > first);

    let mut restored = Cluster::another(2);
    restored.restart_in(time.variables());
    let shown = restored.ok(&["restore", "--from", &archive, "--yes"]);
    assert!(!shown.contains("_locks") && !has_lock(&restored), "{shown}");
    assert!(token(&restored) > first);
}

#[test]
fn a_mirror_follows_the_deletion_of_a_lock_but_does_not_copy_its_default_retention() {
    let (mut eu, us) = Site::pair();
    let time = Time::of(&mut eu.cluster);
    token(&eu);
    let _runner = us.mirror("dr", &eu, "_locks/*");
    us.wait("the copy", has_lock);
    let retention =
        |site: &Site| site.json(&["log", "list", "_locks/"])["logs"][0]["retention"].take();
    assert!(retention(&eu).is_object());
    assert!(retention(&us).is_null(), "a site of 0.9.0 would delete the lock while it is held");
    time.skip(HOUR);
    us.wait("the deletion of the copy", |us| !has_lock(us));
}

#[test]
fn a_refusal_names_all_permissions_of_a_lock() {
    let cluster = Cluster::secured_as("0d5e0c41-7b1a-4f6e-8c39-5a2b7e91d4c3", 1);
    cluster.ok(&["access", "add", "job", "--allow", "read:orders"]);
    let file = cluster.path("job.token").display().to_string();
    cluster.ok(&["access", "token", "job", "--save", &file]);
    let words = ["--token-file", &file, "lock", "nightly", "--", "true"];
    let refusal = cluster.fails(&words, 1);
    let rule = "create,read,fence:_locks/nightly";
    assert!(refusal.contains(rule) && !refusal.contains("view"), "{refusal}");
    cluster.ok(&["access", "add", "job", "--allow", rule]);
    cluster.ok(&words);

    cluster.ok(&["access", "add", "job", "--allow", "read,fence:_locks/deleted"]);
    cluster.ok(&["--token-file", &file, "lock", "deleted", "--", "true"]);
}

#[test]
fn the_command_has_the_streams_and_sets_the_exit_code() {
    let cluster = Cluster::of(1);
    let echoed = cluster.quorate_with(&["lock", "job", "--", "cat"], b"input");
    assert_eq!([text(&echoed.stdout), text(&echoed.stderr)], ["input", ""]);
    for (command, code) in [
        (&["sh", "-c", "exit 42"][..], 42),
        (&["sh", "-c", "kill -9 $$"], 137),
        (&["/no/such/program"], 127),
        (&["/dev/null"], 126),
    ] {
        cluster.fails(&[&["lock", "job", "--wait", "0", "--"], command].concat(), code);
    }
    cluster.fails(&["lock", "job"], 2);
    cluster.fails(&["lock", "job", "--lease", "5ms", "--", "true"], 2);
}

#[test]
fn signals_reach_the_command_which_keeps_the_lock() {
    let cluster = Cluster::of(1);
    let traps = "for s in INT TERM QUIT USR1; do trap \"echo $s >>got\" $s; done";
    let mut holder = holder(&cluster, "1m", &format!("{traps}; {HOLD}; exit 9"));
    for (count, sent) in (1..).zip([Signal::INT, Signal::TERM, Signal::QUIT, Signal::USR1]) {
        signal(&holder, sent);
        cluster.wait("the signal", |c| read(c, "got").lines().count() == count);
    }
    assert_eq!(read(&cluster, "got"), "INT\nTERM\nQUIT\nUSR1\n");
    let busy = cluster.fails(&["lock", "job", "--wait", "0", "--output", "json", "--", "true"], 75);
    assert!(busy.contains("LOCK_BUSY") && busy.contains("ada"), "{busy}");
    fs::remove_file(cluster.path("began")).unwrap();
    assert_eq!(exit_code(&cluster, &mut holder), Some(9));
}

#[test]
fn the_command_reads_the_terminal_and_gets_ctrl_c_once() {
    let cluster = Cluster::of(1);
    let (mut person, program) = terminal();
    let script = format!("read l; trap 'echo $l >>got' INT; trap 'rm began' USR1; {HOLD}; true");
    let mut command = cluster.command(&["lock", "job", "--", "sh", "-c", &script]);
    command.current_dir(cluster.path("")).stdin(program.try_clone().unwrap());
    // SAFETY: both are system calls, which are allowed between fork and exec.
    unsafe {
        command.pre_exec(move || {
            rustix::process::setsid()?;
            Ok(rustix::process::ioctl_tiocsctty(&program)?)
        });
    }
    let mut holder = Guard(command.spawn().unwrap());
    person.write_all(b"typed\n").unwrap();
    cluster.wait("the command", |c| !read(c, "began").is_empty());
    person.write_all(b"\x03").unwrap();
    cluster.wait("the signal", |c| !read(c, "got").is_empty());
    signal(&holder, Signal::USR1);
    assert_eq!(exit_code(&cluster, &mut holder), Some(0));
    assert_eq!(read(&cluster, "got"), "typed\n");
}

#[test]
fn a_holder_keeps_its_lock_past_its_lease_while_the_old_leader_is_silent() {
    let mut cluster = Cluster::start();
    let mut holder = holder(&cluster, "15s", STUBBORN);
    let leader = cluster.leader();
    cluster.pause_node(leader);
    cluster.fails(&["lock", "job", "--wait", "16s", "--timeout", "60s", "--", "true"], 75);
    cluster.kill_node(leader);
    fs::remove_file(cluster.path("began")).unwrap();
    take_over(&cluster);
    assert_eq!(exit_code(&cluster, &mut holder), Some(0));
}

#[test]
fn no_process_outlives_the_lock_of_a_killed_holder() {
    let cluster = Cluster::of(1);
    let holder = holder(&cluster, "6s", STUBBORN);
    signal(&holder, Signal::KILL);
    take_over(&cluster);
}

#[test]
fn no_process_outlives_the_lock_of_a_suspended_holder() {
    let cluster = Cluster::of(1);
    let mut holder = holder(&cluster, "10s", STUBBORN);
    signal(&holder, Signal::STOP);
    take_over(&cluster);
    signal(&holder, Signal::CONT);
    assert_eq!(exit_code(&cluster, &mut holder), Some(76));
}

#[test]
fn no_process_outlives_a_killed_guard() {
    let cluster = Cluster::of(1);
    let mut holder = holder(&cluster, "30s", STUBBORN);
    let guard = Pid::from_raw(read(&cluster, "began").trim().parse().unwrap()).unwrap();
    kill_process(guard, Signal::KILL).unwrap();
    take_over(&cluster);
    assert_eq!(exit_code(&cluster, &mut holder), Some(3));
}

/// A restore and a failover drop claims in the same way.
#[test]
fn the_next_holder_waits_for_one_whose_claim_was_dropped() {
    let cluster = Cluster::of(1);
    let mut holder = holder(&cluster, "6s", STUBBORN);
    cluster.ok(&["cursor", "move", "_locks/job", "lock", "--to", "oldest"]);
    take_over(&cluster);
    assert_eq!(exit_code(&cluster, &mut holder), Some(76));
}

#[test]
fn the_command_is_stopped_when_the_cluster_is_silent() {
    let cluster = Cluster::of(1);
    let mut holder = holder(&cluster, "6s", HOLD);
    cluster.pause_node(1);
    assert_eq!(exit_code(&cluster, &mut holder), Some(76));
}

#[test]
fn the_examples_in_the_manual_are_those_of_the_conformance_tests() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = fs::read_to_string(root.join("docs/applications/locks.md")).unwrap();
    for (language, file) in [
        ("rust,ignore", "client/examples/conformance/lock.rs"),
        ("python", "client/conformance/python/lock.py"),
        ("go", "client/conformance/go/lock.go"),
        ("js", "client/conformance/typescript/lock.mjs"),
    ] {
        let from_example = page.split_once(&format!("```{language}\n")).expect("an example").1;
        let example = from_example.split_once("```").expect("its end").0;
        assert!(fs::read_to_string(root.join(file)).unwrap().ends_with(example), "{file}");
    }
}

#[test]
fn a_command_that_takes_its_own_lock_again_fails_at_once() {
    let cluster = Cluster::of(1);
    let lock = |name| [env!("CARGO_BIN_EXE_quorate"), "lock", name, "--"];
    let words = [&lock("job")[1..], &lock("other"), &lock("job"), &["true"]].concat();
    let nested = cluster.quorate(&words);
    assert_eq!(nested.status.code(), Some(75), "{nested:?}");
    assert_eq!(text(&nested.stderr).matches("locks are not reentrant").count(), 1, "{nested:?}");
}
