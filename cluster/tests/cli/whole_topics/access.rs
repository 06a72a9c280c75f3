//! The rule for a topic, and services whose principal sees only a part of one.

use std::fs;

use super::{fill, has, has_alarm, is_whole, mirror::line, words};
use crate::{
    access::with_token,
    cluster::{Cluster, text},
    sites::Site,
};

/// A secured site. Its profile has the token of `service`, which has these rules.
fn secured(digit: char, rules: &str) -> Site {
    let id = format!("{digit}0000000-0000-4000-8000-000000000000");
    let credentials = "ca = \"certs/ca.pem\"\ntoken_file = \"token\"\n";
    let site = Site::of(Cluster::secured_as(&id, 1), credentials);
    site.ok(&words(&format!("access add service {rules}")));
    fs::write(site.path("token"), site.ok(&words("access token service"))).expect("a file");
    site
}

/// Runs a command as `service`, and returns its stderr.
#[track_caller]
fn exits(site: &Site, line: &str, code: i32) -> String {
    let output = with_token(site, &site.path("token"), &words(line));
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    text(&output.stderr)
}

#[test]
fn one_rule_covers_a_topic_and_a_rule_for_its_name_does_not() {
    let site = secured('a', "--allow read,create,configure:t --allow access");
    site.ok(&words("topic create t --partitions 2"));
    has(&exits(&site, "read t/1", 1), "read:t/#");
    exits(&site, "access add other --allow read:t/#", 1);

    site.ok(&words("access add service --allow read,create,configure:t/#"));
    exits(&site, "topic grow t --partitions 4", 0);
    exits(&site, "read t/3", 0);
    has(&exits(&site, "log create t/eu", 1), "no rule allows");
    exits(&site, "access add other --allow read:t/#", 0);
    exits(&site, "access add other --allow read:t/*", 1);
    assert_eq!(site.ok(&words("access explain other read t/#")), "yes: read:t/#\n");
}

#[test]
fn an_archiver_that_sees_a_part_says_so_until_its_archive_is_extended() {
    let site = secured('a', "--allow read:t --allow configure:*");
    let folder = site.path("backup").display().to_string();
    let once = format!("archive run --once --no-principals --logs t --to {folder}");
    fill(&site, "t");
    exits(&site, &once, 0);
    site.ok(&words("topic grow t --partitions 2"));
    fill(&site, "t/1");

    has(&exits(&site, &format!("{once}-new"), 1), "read:t/#");
    assert!(!site.path("backup-new/archive.json").exists());
    has(&exits(&site, &once, 1), "only some partitions of t");
    site.wait("the alarm", |site| has_alarm(site, "archive_partial"));
    let restore = format!("restore --from {folder} --logs t --prefix r. --yes");
    has(&site.ok(&words(&restore)), "topic r.t lacks partition 1: the archive has only t");

    site.ok(&words("access add service --allow read:t/#"));
    has(&exits(&site, &once, 1), "--logs=t/#");
    has(&text(&site.quorate(&["archive", "status", &folder]).stdout), "--logs=t/#");
    exits(&site, &once.replace("--logs t ", "--logs=t/# "), 0);
    exits(&site, &once, 0);
    site.wait("the end of the alarm", |site| !has_alarm(site, "archive_partial"));
    site.ok(&words(&restore));
    assert_eq!(site.ok(&words("read r.t/1")), "t/1\n");
}

#[test]
fn the_hint_of_a_command_about_a_topic_names_the_rule_for_all_partitions() {
    let site = secured('a', "--allow view:t/#");
    site.ok(&words("topic create t --partitions 3"));
    let rewind = "topic rewind t c --to oldest";
    has(&exits(&site, rewind, 1), "--allow 'configure:t/#' service");
    site.ok(&words("access add service --allow configure:t/#"));
    exits(&site, rewind, 0);
}

#[test]
fn a_change_of_a_topic_has_only_the_permissions_of_its_caller() {
    let site = secured('a', "--allow read,append,fence,configure,delete:t");
    site.ok(&words("topic create t --partitions 3"));
    let changes = ["fence t", "log retention t --max-records 5", "log read-level t eventual"];
    let before = site.json(&words("log list t"));
    for line in changes {
        has(&exits(&site, line, 1), ":t/#");
    }
    exits(&site, "log delete t --yes", 1);
    assert_eq!(site.json(&words("log list t")), before);

    site.ok(&words("access add service --allow read,fence,configure,delete:t/#"));
    for line in changes {
        exits(&site, line, 0);
    }
    let last = site.json(&words("log describe t/2"));
    assert_eq!(last["writer_epoch"], 1);
    assert_eq!(last["retention"]["max_records"], 5);
    exits(&site, "log delete t --yes", 0);
    assert_eq!(site.json(&words("log list t"))["logs"], serde_json::json!([]));
}

#[test]
fn the_rule_to_append_to_a_topic_lets_a_principal_schedule_and_cancel() {
    let site = secured('a', "--allow read,append:t/#");
    site.ok(&words("topic create t --partitions 3"));
    let input = site.path("input").display().to_string();
    fs::write(&input, "ada:x\n").expect("a file");
    exits(&site, &format!("append t {input} --after 1h --id a --key-separator :"), 0);
    exits(&site, "scan t --scheduled", 0);
    exits(&site, "delete-key t a --scheduled", 0);
    site.ok(&words("log create other"));
    has(&exits(&site, &format!("append other {input} --after 1h"), 1), ":other");
}

#[test]
fn a_tenant_removes_no_hold_by_an_archives_name() {
    let site = secured('a', "--allow read,configure:team/*");
    site.ok(&words("log create team/l --max-records 2"));
    let store = site.path("archive");
    site.ok(&["archive", "run", "--once", "--to", store.to_str().expect("UTF-8")]);
    let cursors = site.ok(&words("cursor list team/l"));
    let name =
        cursors.split_whitespace().find(|word| word.starts_with("_archive.")).expect("a hold");
    has(&exits(&site, &format!("archive forget {name}"), 1), "nothing was changed");
    has(&site.ok(&words("cursor list team/l")), name);
}

#[test]
fn no_link_is_created_by_a_principal_that_may_replicate_only_a_part() {
    let eu = secured('a', "--allow replicate:t --allow read,operate:*");
    let us = Site::with_groups(1);
    eu.ok(&words("topic create t --partitions 2"));
    fill(&eu, "t");
    fill(&eu, "t/1");
    has(&us.fails(&line("create --logs t", &eu), 1), "replicate:t/#");
    has(&us.ok(&words("mirror status")), "no links");
    eu.ok(&words("access add service --allow replicate:t/*"));
    let _runner = us.mirror("dr", &eu, "t");
    assert!(is_whole(&us, "t", 2));
}

#[test]
fn a_runner_copies_the_logs_that_the_source_allows() {
    let eu = secured('a', "--allow replicate:a --allow replicate:b --allow operate:*");
    let us = Site::with_groups(1);
    let fill_both = || {
        for log in ["b", "a"] {
            assert!(eu.quorate_with(&["append", log, "--create"], b"x").status.success());
        }
    };
    let copied =
        |log| text(&us.quorate(&["read", log, "--consistency", "eventual"]).stdout).lines().count();
    let is_partial = || us.json(&words("log describe a --consistency eventual"))["partial"] == true;
    fill_both();
    us.ok(&line("create --logs a --logs b", &eu));
    let mut runner = us.run("dr", &eu, &[]);
    us.wait("both copies", |_| ["a", "b"].map(copied) == [1, 1]);

    eu.ok(&words("access add service --only --allow replicate:a --allow operate:*"));
    fill_both();
    us.wait("the allowed log", |_| copied("a") == 2);
    runner.stop();
    us.fails(&line("switch --timeout 2s", &eu), 1);
    let _runner = us.run("dr", &eu, &[]);
    fill_both();
    us.wait("the allowed log, after a restart", |_| copied("a") == 3);
    us.wait("the cause", |c| {
        text(&c.quorate(&words("mirror status")).stdout).contains("no rule allows")
    });
    assert_eq!(copied("b"), 1);
    assert!(is_partial());
    us.fails(&words("read b --consistency linearizable --timeout 1s"), 1);

    eu.ok(&words("access add service --allow replicate:b"));
    us.wait("a whole copy", |_| copied("b") == 3 && !is_partial());
}

#[test]
fn a_schedule_is_verified_with_the_rule_for_its_log() {
    let eu = secured('a', "--allow replicate:jobs --allow operate:*");
    let us = Site::with_groups(1);
    assert!(eu.quorate_with(&words("append jobs --create"), b"x").status.success());
    assert!(eu.quorate_with(&words("append jobs --after 1h"), b"y").status.success());
    us.ok(&line("create --logs jobs", &eu));
    let _runner = us.run("dr", &eu, &[]);
    us.wait("the schedule's copy", |c| c.ok(&words("log list")).contains("{jobs}-later"));
    let verified = us.json(&line("verify", &eu));
    assert_eq!(verified["logs"], 2, "{verified}");
    assert_eq!(verified["rows"], 1, "{verified}");
    assert_eq!(us.json(&line("verify --logs {jobs}-later", &eu))["rows"], 1);
}

#[test]
fn a_runner_copies_the_logs_that_the_mirror_allows() {
    let eu = Site::with_groups(1);
    let us = secured('a', "--allow replicate:a --allow read:* --allow operate:*");
    let fill_both = || {
        for log in ["b", "a"] {
            assert!(eu.quorate_with(&["append", log, "--create"], b"x").status.success());
        }
    };
    let copied =
        |log| text(&us.quorate(&["read", log, "--consistency", "eventual"]).stdout).lines().count();
    let is_partial = || us.json(&words("log describe a --consistency eventual"))["partial"] == true;
    fill_both();
    us.ok(&line("create --logs a --logs b", &eu));
    // From the source's side, the runner uses the mirror's profile, and so acts as `service`.
    let _runner = eu.run("dr", &us, &[]);
    us.wait("the allowed log", |_| copied("a") == 1);
    assert!(copied("b") == 0 && is_partial());

    us.ok(&words("access add service --allow replicate:b"));
    us.wait("a whole copy", |_| copied("b") == 1 && !is_partial());

    us.ok(&words("access add service --only --allow replicate:a --allow operate:*"));
    fill_both();
    us.wait("the allowed log, after a revocation", |_| copied("a") == 2 && is_partial());
    let cause = "lacks `replicate` on b";
    us.wait("the cause", |c| text(&c.quorate(&words("mirror status")).stdout).contains(cause));
    assert_eq!(copied("b"), 1);
    us.fails(&words("read b --consistency linearizable --timeout 1s"), 1);
    has(&eu.fails(&line("delete --keep-copies", &us), 1), cause);

    let _administrators_standby = us.run("dr", &eu, &[]);
    us.wait("the standby's whole copy", |_| copied("b") == 2 && !is_partial());
}

#[test]
fn an_archiver_that_may_not_report_names_the_rule() {
    let site = secured('a', "--allow read:t/#");
    site.ok(&words("topic create t --partitions 2"));
    let folder = site.path("backup").display().to_string();
    let once = format!("archive run --once --no-principals --hold-bytes 0 --logs t --to {folder}");
    has(&exits(&site, &once, 0), "configure on the archive's patterns");
    site.ok(&words("access add service --allow configure:t/#"));
    assert!(!exits(&site, &once, 0).contains("can't report"));
}

#[test]
fn a_recreated_partition_0_keeps_the_topics_owner() {
    let site = secured('a', "--allow read,create:t/#");
    exits(&site, "topic create t --partitions 2", 0);
    site.ok(&words("log delete t --partition 0 --yes"));
    site.ok(&words("topic recreate t --all"));
    let stored = || site.json(&words("access show service"))["stored_bytes_now"].as_u64();
    let before = stored();
    fs::write(site.path("input"), "record\n").expect("a file");
    site.ok(&["append", "t", "--partition", "0", &site.path("input").display().to_string()]);
    site.wait("the record in the owner's quota", |_| stored() > before);
}
