//! The measurements of `quorate-bench` work, and remove their nodes and logs at the end.
//!
//! No other module may use that program, because the short tier doesn't build it.

use std::process::Command;

use quorate_local::program;
use serde_json::Value;

use crate::cluster::{Cluster, text};

/// `quorate-bench` with JSON output, and without the profile of the user who runs the tests.
fn quorate_bench(args: &[&str]) -> Command {
    let path = program::sibling("quorate-bench", "cargo build --profile quick -p quorate-bench");
    let mut command = program::command(path.expect("the program"));
    command.args(args).args(["--output", "json"]).env("QUORATE_PROFILE", "/dev/null");
    command
}

/// Runs a measurement, which must succeed, and returns its report.
#[track_caller]
fn report_of(command: &mut Command) -> Value {
    let output = command.output().expect("quorate-bench runs");
    assert!(output.status.success(), "{command:?}: {}", text(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("a report")
}

/// Puts a load on a running cluster.
#[track_caller]
fn load_on(cluster: &Cluster, args: &[&str]) -> Value {
    report_of(quorate_bench(args).env("QUORATE_ENDPOINTS", cluster.endpoints()))
}

/// Runs a measurement that starts its own nodes.
fn bench(words: &str) -> Value {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let mut command = quorate_bench(&words.split(' ').collect::<Vec<_>>());
    let report = report_of(command.args(["--set", "log.segment_mb=16", "--data"]).arg(dir.path()));
    let left: Vec<_> = std::fs::read_dir(dir.path()).expect("the directory").collect();
    assert!(left.is_empty(), "not removed: {left:?}");
    for field in ["profile", "node_profile"] {
        assert_eq!(report[field], quorate_proto::BUILD_PROFILE, "{report}");
    }
    report
}

#[test]
fn appends_continue_after_the_leader_is_killed() {
    let report = bench("failover --kills 1");
    let gaps = report["gaps_ms"].as_array().expect("a list");
    assert_eq!(gaps.len(), 1, "{report}");
    // If the machine pauses at the wrong moment, the killed node may win a later election.
    let leaders = &report["leaders"][0];
    let another = leaders[0] != leaders[1];
    assert!(another || gaps[0].as_f64() > Some(300.0), "no leader was killed: {report}");
    assert!(report["sent"].as_u64() > Some(5), "{report}");
}

#[test]
fn a_failover_is_measured_with_tls_and_groups_and_another_program() {
    let sdk = env!("CARGO_BIN_EXE_quorate");
    let report = bench(&format!("failover --kills 1 --steady 200ms --groups 2 --tls --sdk {sdk}"));
    assert!(report["gaps_ms"][0].as_f64() > Some(0.0), "{report}");
    assert!(report["failed"].as_u64() < report["sent"].as_u64(), "{report}");
    assert!(
        report["settings"].as_str().is_some_and(|all| all.ends_with("groups=2 TLS")),
        "{report}"
    );
}

#[test]
fn overload_is_reported() {
    let report = bench(
        "overload --duration 1s --peak-duration 1s --size 128B --connections 4 \
         --set limits.inflight_appends=8",
    );
    let count = |name: &str| report[name].as_u64().expect("a number");
    assert!(count("acknowledged") > 0, "{report}");
    assert_eq!((count("refused_with_effect"), count("refused_without_hint")), (0, 0), "{report}");
    assert!(report["peak_records_per_s"].as_f64() > Some(0.0), "{report}");
    assert_eq!(report["memory"].as_array().map(Vec::len), Some(3), "{report}");
}

#[test]
fn an_open_cluster_is_compared_with_secured_ones() {
    let report = bench("security --rounds 1 --duration 300ms --clients 4");
    let rows = report["rows"].as_array().expect("a list");
    let clusters: Vec<&str> = rows.iter().filter_map(|row| row["cluster"].as_str()).collect();
    assert_eq!(clusters, ["open", "principals", "tls"], "{report}");
    assert_eq!(rows[0]["ratio"]["median"], 1.0, "{report}");
    assert!(rows.iter().all(|row| row["ratio"]["median"].as_f64() > Some(0.0)), "{report}");
}

#[test]
fn limits_and_cursors_are_compared_with_plain_logs() {
    let report = bench("upkeep --many 20 --starts 2 --rounds 1 --duration 300ms --clients 4");
    assert_eq!(report["rounds"], 2, "{report}");
    let rows = report["rows"].as_array().expect("a list");
    let clusters: Vec<&str> = rows.iter().filter_map(|row| row["cluster"].as_str()).collect();
    assert_eq!(clusters, ["plain", "limits", "cursors"], "{report}");
    assert!(rows.iter().all(|row| row["p99_ratio"]["median"].as_f64() > Some(0.0)), "{report}");
}

#[test]
fn workers_go_through_a_log_together() {
    let report = bench("workers --workers 4 --records 5000 --rounds 1");
    assert_eq!((&report["workers"], &report["records"]), (&4.into(), &5000.into()), "{report}");
    for rate in ["tail_per_s", "workers_per_s"] {
        assert!(report[rate]["median"].as_f64() > Some(0.0), "{report}");
    }
}

#[test]
fn each_pair_of_levels_is_measured() {
    let report = bench("copies --pairs 3");
    let rows = report["rows"].as_array().expect("a list");
    assert_eq!(rows.len(), 9, "{report}");
    assert!(rows.iter().all(|row| row["read_us"]["p50"].as_f64() > Some(0.0)), "{report}");
}

#[test]
fn a_log_is_archived_read_from_the_archive_and_restored() {
    let report = bench("archive --size 20MiB --rounds 1 --rate 1 --duration 1s --every 1s");
    for figure in ["mb_per_s", "worst_exposure_s", "peak_mib"] {
        assert!(report["paced"][figure].as_f64() > Some(0.0), "{figure}: {report}");
    }
    let stored = report["paced"]["stored_share"].as_f64().expect("a number");
    assert!((0.3..1.5).contains(&stored), "random values hardly compress: {report}");
    let logs = report["logs"].as_array().expect("a list");
    let sizes: Vec<u64> = logs.iter().filter_map(|log| log["bytes"].as_u64()).collect();
    assert_eq!(sizes, [2 << 20, 20 << 20], "{report}");
    for figure in ["restore_ratio", "restore_peak_mib", "first_record_ms", "read_mb_per_s"] {
        assert!(logs.iter().all(|log| log[figure]["median"].as_f64() > Some(0.0)), "{report}");
    }
}

#[test]
fn a_mirror_is_measured_through_the_delay() {
    let report = bench("mirror --size 16MiB --rate 200 --duration 2s --logs 20 --idle-logs 50");
    assert!(report["age"]["min_ms"].as_u64() >= Some(100), "{report}");
    for n in 0..2 {
        assert!(report["catch_up"][n]["ratio"].as_f64() > Some(0.0), "{report}");
        assert!(report["failover"]["pause_s"][n].as_f64() > Some(0.05), "{report}");
    }
    for entries in ["source_entries", "target_entries"] {
        assert_eq!(report["idle"][entries], 0, "{report}");
    }
}

#[test]
fn gets_and_compare_and_sets_on_a_table_are_measured() {
    let report = bench("table --keys 300 --clients 4 --count 50 --warm-up 0s");
    for load in ["get", "compare_and_set"] {
        assert!(report["quorate"][load]["requests_per_s"].as_f64() > Some(0.0), "{report}");
    }
}

#[test]
fn splits_growth_and_idle_groups_are_measured() {
    let report = bench("scale split --bytes 4MiB");
    assert!(report["failed_appends"] == 0.0 && report["split_ms"].as_f64() > Some(0.0), "{report}");
    let report = bench("scale grow --bytes 4MiB");
    assert!(
        report["failed_appends"] == 0.0 && report["moved_replicas"].as_f64() >= Some(48.0),
        "{report}"
    );
    let report = bench("scale idle --groups 2 --duration 1s");
    assert!(report["highest_memory_mb"].as_f64() > Some(1.0), "{report}");
}

#[test]
fn loads_are_measured() {
    let cluster = Cluster::start();
    let quick = ["--count", "50", "--clients", "4", "--warm-up", "0", "--size", "100B"];
    for (name, more) in [
        ("append", &["--mode", "sdk"][..]),
        ("append", &["--mode", "unary", "--batch", "3"]),
        ("append", &["--mode", "stream", "--in-flight", "8", "--logs", "2"]),
        ("read", &["--records", "200", "--batch", "5", "--stored-batch", "7"]),
        ("read", &["--records", "200", "--consistency", "eventual"]),
        ("read", &["--records", "200", "--consistency", "bounded:5s"]),
    ] {
        let report = load_on(&cluster, &[&[name], &quick[..], more].concat());
        assert_eq!(report["requests"], 50, "{name} {more:?}: {report}");
        assert_eq!(report["failures"], 0, "{name} {more:?}: {report}");
        let batch = report["settings"]["batch"].as_u64().unwrap();
        assert_eq!(report["records"], 50 * batch, "{name} {more:?}: {report}");
    }
    let listed = cluster.json(&["log", "list"]);
    assert_eq!(listed["logs"].as_array().unwrap().len(), 0, "the logs are deleted");
}

/// A connection survives any number of short reads. A reader that stops before the end of its answer
/// resets an HTTP/2 stream, and too many resets close the connection.
#[test]
fn many_short_reads() {
    let cluster = Cluster::start();
    let at = cluster.address(2);
    let load = ["--clients", "64", "--connections", "1", "--count", "20000", "--warm-up", "0"];
    let read = ["--records", "500", "--consistency", "eventual", "--node", &at];
    let report = load_on(&cluster, &[&["read"], &load[..], &read].concat());
    assert_eq!((&report["requests"], &report["failures"]), (&20_000.into(), &0.into()), "{report}");
}

/// Without other systems.
#[test]
fn a_comparison() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let (out, data) = (dir.path().join("out"), dir.path().join("data"));
    let mut command =
        quorate_bench(&["compare", "--rounds", "1", "--duration", "2s", "--warm-up", "0"]);
    command.args(["--only", "batches,replicas", "--out"]).arg(&out);
    command.arg("--data").arg(&data).arg("--node").arg(program::node().expect("the server"));
    let document = report_of(&mut command);
    let written = std::fs::read_to_string(out.join("compare.json")).unwrap();
    assert_eq!(serde_json::from_str::<Value>(&written).unwrap(), document);
    assert_eq!(document["systems"].as_array().unwrap().len(), 1);
    let rows = document["rows"].as_array().unwrap();
    // Batches of two sizes, and replicas.
    assert_eq!(rows.len(), 3, "{rows:?}");
    for entry in rows.iter().flat_map(|row| row["entries"].as_array().unwrap()) {
        assert!(entry["trouble"].is_null(), "{entry}");
        assert!(entry["summary"]["records_per_s"]["median"].as_f64().unwrap() > 0.0, "{entry}");
        // The servers were watched during the run.
        assert!(entry["runs"][0]["server_cpu_us_per_record"].is_number(), "{entry}");
    }
    let page = std::fs::read_to_string(out.join("compare.md")).unwrap();
    assert!(page.contains("| Quorate, 64 records a request |"), "{page}");
    assert!(std::fs::read_to_string(out.join("compare.svg")).unwrap().ends_with("</svg>\n"));
    assert_eq!(std::fs::read_dir(&data).unwrap().count(), 0, "the servers' data is removed");
}

#[test]
fn an_invalid_command_line_fails_as_in_quorate() {
    let output = quorate_bench(&["append", "--clients", "0"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    let failure: Value = serde_json::from_slice(&output.stderr).expect("an error as JSON");
    assert!(failure["error"].to_string().contains("--clients"), "{failure}");
}
