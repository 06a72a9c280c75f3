//! A service whose store or cluster hangs says which one it is.

use super::{
    bucket::{self, Bucket},
    credentials::archive_to,
    monitored::{Monitored, replace},
};
use crate::{cluster::Cluster, sites::Site};

#[test]
fn an_archiver_tells_a_hanging_store_from_a_hanging_cluster() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    let bucket = Bucket::start("KEY");
    let file = cluster.path("keys");
    replace(&file, &bucket::keys("KEY"));
    let command = archive_to(&cluster, &bucket, &file, &["--every", "100ms", "--timeout", "2s"]);
    let archiver = Monitored::start(&cluster, "archiver", command);
    let progress = || archiver.common("last_progress_timestamp_seconds", "");
    let at_start = archiver.common("start_timestamp_seconds", "");
    archiver.wait(&cluster, "progress while it is idle", || progress() > at_start + 0.5);
    assert!(archiver.metric("quorate_archiver_rounds_total") >= 1.0);

    bucket.set_hanging(true);
    assert!(cluster.quorate_with(&["append", "l"], b"a\n").status.success());
    archiver.wait_for_problem(&cluster, "store_unreachable");
    let exposure = || archiver.metric("quorate_archiver_exposure_seconds");
    archiver.wait(&cluster, "a growing exposure", || exposure() > 2.0);
    bucket.set_hanging(false);
    archiver.wait_until_well(&cluster);
    archiver.wait(&cluster, "stored bytes", || {
        archiver.metric("quorate_archiver_stored_bytes_total") > 0.0
    });

    cluster.pause_node(1);
    archiver.wait_for_problem(&cluster, "cluster_unreachable");
    archiver.process.signal(libc::SIGHUP).unwrap();
    archiver.process.signal(libc::SIGTERM).unwrap();
    assert_eq!(archiver.exit_code(&cluster), Some(0));
}

#[test]
fn a_mirror_reports_its_standby_its_lag_and_a_hanging_source() {
    let (source, copy) = Site::pair();
    source.ok(&["log", "create", "l"]);
    assert!(source.quorate_with(&["append", "l"], b"a\nb\n").status.success());
    copy.ok(&["mirror", "create", "dr", "--from", &source.profile, "--logs", "l"]);
    let start = || {
        let args = ["mirror", "run", "dr", "--from", &source.profile, "--timeout", "2s"];
        Monitored::start(&copy, "mirror", copy.command(&args))
    };
    let metric = |runner: &Monitored, name: &str| {
        runner.metric(&format!("quorate_mirror_runner_{name}{{link=\"dr\"}}"))
    };
    let first = start();
    first.wait(&copy, "copied records", || metric(&first, "copied_records_total") >= 2.0);
    first.wait(&copy, "a known runner", || {
        copy.json(&["mirror", "status", "dr"])["links"][0]["age_ms"].is_u64()
    });
    let second = start();
    second.wait(&copy, "a standby", || metric(&second, "standby") == 1.0);
    second.wait_until_well(&copy);
    let progress = || second.common("last_progress_timestamp_seconds", "");
    let earlier = progress();
    second.wait(&copy, "progress of the standby", || progress() > earlier);

    first.process.signal(libc::SIGTERM).unwrap();
    assert_eq!(first.exit_code(&copy), Some(0));
    second.wait(&copy, "a takeover", || metric(&second, "lag_seconds") > 0.0);
    assert_eq!(metric(&second, "standby"), 0.0);

    source.pause_node(1);
    second.wait(&copy, "a failed read of the source", || second.log().contains("of the source: "));
    second.wait_for_problem(&copy, "other_site_unreachable");
}

#[test]
fn a_runner_is_ready_before_its_link_exists_and_then_copies() {
    let (source, copy) = Site::pair();
    let args = ["mirror", "run", "dr", "--from", &source.profile];
    let runner = Monitored::start(&copy, "mirror", copy.command(&args));
    runner.wait(&copy, "readiness", || runner.common("ready", "") == 1.0);
    runner.wait(&copy, "the reason", || runner.log().contains("has no link"));
    source.ok(&["log", "create", "l"]);
    copy.ok(&["mirror", "create", "dr", "--from", &source.profile, "--logs", "l"]);
    runner.wait(&copy, "the copy", || copy.quorate(&["log", "describe", "l"]).status.success());
    runner.wait_until_well(&copy);
}

#[test]
fn a_runner_exits_when_its_link_is_deleted_and_says_how_to_finish() {
    let (source, copy) = Site::pair();
    copy.ok(&["mirror", "create", "dr", "--from", &source.profile, "--logs", "l"]);
    let args = ["mirror", "run", "dr", "--from", &source.profile];
    let runner = Monitored::start(&copy, "mirror", copy.command(&args));
    runner.wait(&copy, "a run", || runner.log().contains("caught up"));
    source.ok(&["mirror", "delete", "dr"]);
    assert_eq!(runner.exit_code(&copy), Some(1));
    let log = runner.log();
    assert!(log.contains("the link was deleted"), "{log}");
    let status = copy.quorate(&["mirror", "status", "--other-site", &source.profile]);
    let shown = String::from_utf8_lossy(&status.stdout);
    assert!(shown.contains("The other site has no such link"), "{shown}");
    copy.paste_ok(crate::advice::command_in(&log, "quorate mirror delete", "`"));
    assert!(copy.ok(&["mirror", "status"]).contains("no links"));
}
