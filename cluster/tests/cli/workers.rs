//! `quorate consume` with a command, as a service: sharing work, lost claims, outages, signals and timeouts.

use std::{fs, path::Path};

use crate::cluster::{Cluster, Guard, text};

/// A worker on the cursor `c` of the log `jobs`. Its script runs in the cluster's folder, with the value in `$1`.
fn worker(cluster: &Cluster, options: &str, script: &str) -> Guard {
    let line = format!("consume jobs --cursor c {options}");
    let words: Vec<_> =
        line.split_whitespace().chain(["--", "sh", "-c", script, "sh", "{}"]).collect();
    let stderr = fs::File::options().create(true).append(true).open(cluster.path("said")).unwrap();
    Guard(cluster.command(&words).current_dir(cluster.path("")).stderr(stderr).spawn().unwrap())
}

fn with_jobs(count: usize) -> Cluster {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "jobs"]);
    append(&cluster, 0..count);
    cluster
}

fn append(cluster: &Cluster, jobs: std::ops::Range<usize>) {
    let lines: String = jobs.map(|job| format!("{job}\n")).collect();
    assert!(
        lines.is_empty()
            || cluster.quorate_with(&["append", "jobs"], lines.as_bytes()).status.success()
    );
}

fn lines(cluster: &Cluster, file: &str) -> Vec<String> {
    fs::read_to_string(cluster.path(file)).unwrap_or_default().lines().map(str::to_owned).collect()
}

fn wait_for_lines(cluster: &Cluster, file: &str, count: usize) {
    cluster.wait(&format!("{count} lines in {file}"), |c| lines(c, file).len() >= count);
}

fn wait_until_said(cluster: &Cluster, words: &str) {
    cluster.wait(words, |c| lines(c, "said").iter().any(|line| line.contains(words)));
}

fn is_running(pid: &str) -> bool {
    let stat = fs::read_to_string(Path::new("/proc").join(pid).join("stat"));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

fn cursor(cluster: &Cluster) -> serde_json::Value {
    cluster.json(&["cursor", "show", "jobs", "c"])
}

/// Notes its value, and runs until the file `go` exists or the cluster's folder is gone.
const HELD: &str = r#"echo "$1" >>began; while [ -e began ] && [ ! -e go ]; do sleep .02; done"#;

#[test]
fn workers_claim_only_what_they_can_start() {
    let cluster = with_jobs(12);
    let _single = [worker(&cluster, "--shared", HELD), worker(&cluster, "--shared", HELD)];
    wait_for_lines(&cluster, "began", 2);
    let _triple = worker(&cluster, "--shared --concurrency 3", HELD);
    wait_for_lines(&cluster, "began", 5);
    let mut began = lines(&cluster, "began");
    began.sort();
    assert_eq!(began, ["0", "1", "2", "3", "4"]);
    fs::write(cluster.path("go"), "").unwrap();
    cluster.wait("all jobs are done", |c| cursor(c)["offset"] == 12);
    assert_eq!(lines(&cluster, "began").len(), 12);
    let ordered = ["consume", "jobs", "--cursor", "o", "--concurrency", "2", "--", "true"];
    assert!(cluster.fails(&ordered, 2).contains("needs --shared"));
}

#[test]
fn jobs_that_turn_out_slow_are_released_without_counting_as_attempts() {
    let cluster = with_jobs(30);
    let script = r#"echo "$1 $QUORATE_RECORD_DELIVERIES" >>ran; [ "$1" != 2 ] || sleep 1.2"#;
    let mut worker = worker(&cluster, "--shared --limit 30", script);
    assert!(worker.0.wait().unwrap().success());
    assert_eq!(lines(&cluster, "ran"), (0..30).map(|job| format!("{job} 1")).collect::<Vec<_>>());
}

#[test]
fn no_command_starts_after_the_claim_is_lost() {
    let cluster = with_jobs(30);
    let _worker = worker(&cluster, "", HELD);
    wait_for_lines(&cluster, "began", 1);
    cluster.ok(&["cursor", "move", "jobs", "c", "--to", "end"]);
    append(&cluster, 30..31);
    fs::write(cluster.path("go"), "").unwrap();
    wait_for_lines(&cluster, "began", 2);
    assert_eq!(lines(&cluster, "began"), ["0", "30"]);
}

#[test]
fn a_deleted_cursor_ends_its_worker_and_stays_deleted() {
    let cluster = with_jobs(2);
    let mut worker = worker(&cluster, "--shared", r#"echo "$1" >>ran"#);
    wait_until_said(&cluster, "created the new cursor c");
    cluster.wait("both are done", |c| cursor(c)["offset"] == 2);
    cluster.ok(&["cursor", "delete", "jobs", "c"]);
    append(&cluster, 2..3);
    assert_eq!(worker.0.wait().unwrap().code(), Some(1));
    wait_until_said(&cluster, "it was deleted");
    assert_eq!(lines(&cluster, "ran"), ["0", "1"]);
}

#[test]
fn workers_wait_out_an_outage_that_is_longer_than_their_timeout() {
    for options in ["--timeout 2s --lease 1s", "--timeout 2s --lease 1s --shared"] {
        let mut cluster = with_jobs(2);
        let mut worker = worker(&cluster, &format!("{options} --limit 3"), HELD);
        wait_for_lines(&cluster, "began", 1);
        cluster.kill_node(1);
        fs::write(cluster.path("go"), "").unwrap();
        wait_until_said(&cluster, "the cluster is unavailable");
        cluster.start_node(1);
        append(&cluster, 2..3);
        assert!(worker.0.wait().unwrap().success(), "{:?}", lines(&cluster, "said"));
        assert_eq!(lines(&cluster, "began"), ["0", "1", "2"]);
        wait_until_said(&cluster, "available again");
    }
}

#[test]
fn after_sigterm_the_running_command_finishes_and_no_other_starts() {
    let cluster = with_jobs(3);
    let mut worker = worker(&cluster, "--grace 5m", HELD);
    wait_for_lines(&cluster, "began", 1);
    worker.interrupt(libc::SIGTERM);
    wait_until_said(&cluster, "stopping");
    fs::write(cluster.path("go"), "").unwrap();
    assert_eq!(worker.0.wait().unwrap().code(), Some(130));
    let cursor = cursor(&cluster);
    assert_eq!((&cursor["offset"], &cursor["claims"]), (&1.into(), &serde_json::json!([])));
    assert_eq!(lines(&cluster, "began"), ["0"]);
}

#[test]
fn after_the_grace_period_the_whole_process_group_ends_and_the_attempt_does_not_count() {
    let cluster = with_jobs(1);
    let deaf_child = r#"sh -c 'trap "" TERM; echo $$ >child; exec sleep 300' & wait"#;
    let mut first = worker(&cluster, "--shared --grace 100ms", deaf_child);
    wait_for_lines(&cluster, "child", 1);
    first.interrupt(libc::SIGTERM);
    assert_eq!(first.0.wait().unwrap().code(), Some(130));
    cluster.wait("the child is gone", |c| !is_running(&lines(c, "child")[0]));
    assert_eq!(cursor(&cluster)["claims"], serde_json::json!([]));
    let mut next = worker(&cluster, "--shared --limit 1", "echo $QUORATE_RECORD_DELIVERIES >count");
    assert!(next.0.wait().unwrap().success());
    assert_eq!(lines(&cluster, "count"), ["1"]);
}

#[test]
fn a_command_that_hangs_is_stopped_and_its_record_fails() {
    let cluster = with_jobs(2);
    cluster.ok(&["log", "create", "dead"]);
    let options = "--limit 1 --command-timeout 2s --dead-letter dead --attempts 1";
    let mut worker =
        worker(&cluster, options, r#"[ "$1" = 1 ] || { sleep 300 & echo $! >child; wait; }"#);
    assert!(worker.0.wait().unwrap().success());
    wait_until_said(&cluster, "offset 0: sh timed out after");
    assert!(!is_running(&lines(&cluster, "child")[0]));
    assert_eq!(cluster.ok(&["read", "dead"]), "0\n");
}

#[test]
fn a_command_learns_about_its_record_and_can_call_a_secured_cluster() {
    let cluster = Cluster::secured();
    cluster.ok(&["log", "create", "bills"]);
    let records = br#"{"key":"k","value":"a"} {"value":"b"} {"key":"k","deleted":true} {"key_hex":"00ff","value":"d"}"#;
    let appended =
        cluster.quorate_with(&["append", "jobs", "--create", "--format", "json"], records);
    assert!(appended.status.success(), "{appended:?}");
    let script = format!(
        "echo $QUORATE_RECORD_LOG $QUORATE_RECORD_OFFSET ${{QUORATE_RECORD_KEY-none}} $QUORATE_RECORD_DELETED \
         $QUORATE_RECORD_KEY_HEX | '{}' append bills || kill $PPID; [ $1 != a ] || echo $QUORATE_KEY >released; true",
        env!("CARGO_BIN_EXE_quorate")
    );
    assert!(
        worker(&cluster, "--limit 4", &script).0.wait().unwrap().success(),
        "{:?}",
        lines(&cluster, "said")
    );
    assert_eq!(
        cluster.ok(&["read", "bills"]),
        "jobs 0 k 0\njobs 1 none 0\njobs 2 k 1\njobs 3 none 0 00ff\n"
    );
    assert_eq!(lines(&cluster, "released"), ["k"]);
}

#[test]
fn a_value_inside_a_shell_script_is_refused_before_anything_is_claimed() {
    let cluster = with_jobs(1);
    let refused =
        cluster.quorate(&["consume", "jobs", "--cursor", "c", "--", "sh", "-c", "echo {}"]);
    assert_eq!(refused.status.code(), Some(2));
    assert!(text(&refused.stderr).contains(r#"sh -c 'echo "$1"' sh {}"#), "{refused:?}");
    assert_eq!(cluster.ok(&["cursor", "list", "jobs"]), "jobs has no cursors\n");
}

#[test]
fn a_command_does_not_outlive_a_worker_that_is_killed() {
    let cluster = with_jobs(1);
    let worker = worker(&cluster, "", "sleep 300 & echo $! >child; wait");
    wait_for_lines(&cluster, "child", 1);
    // The worker lists the command for its watchdog just after it has started it.
    cursor(&cluster);
    drop(worker);
    cluster.wait("the child is gone", |c| !is_running(&lines(c, "child")[0]));
}

#[test]
fn a_last_attempt_runs_alone() {
    let cluster = with_jobs(3);
    cluster.ok(&["log", "create", "dead"]);
    let options =
        "--shared --concurrency 3 --dead-letter dead --attempts 2 --retry-after 1ms --limit 3";
    let script =
        r#"[ $QUORATE_RECORD_DELIVERIES = 2 ] || exit 1; echo in >>ran; sleep .2; echo out >>ran"#;
    assert!(worker(&cluster, options, script).0.wait().unwrap().success());
    assert_eq!(lines(&cluster, "ran"), ["in", "out"].repeat(3));
}
