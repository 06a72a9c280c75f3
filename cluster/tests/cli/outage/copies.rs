//! A switch, a promotion and a restore delete nothing that the original site would have kept.

use super::{clock, fill, late_cluster, sessions, survivors};
use crate::{cluster::Cluster, sites::Site};

fn wait_for_copies(mirror: &Site, orders: u64) {
    mirror.wait("the copies", |site| {
        site.json(&["log", "describe", "shop/orders"])["next_offset"] == orders
            && site.json(&["log", "describe", "shop/sessions"])["table"]["keys"] == 2
    });
}

#[test]
fn what_has_outlived_an_outage_survives_a_switch_and_a_promotion_back() {
    let Some(clock) = clock() else { return };
    let mut first = Cluster::another(2);
    fill(&first);
    clock.set(3);
    first.restart_in(clock.variables());
    first.paste_ok("echo c | quorate append shop/orders");
    // The other site counts the three days, as if it had been running.
    let mut second = Cluster::another(1);
    second.ok(&["log", "create", "friday"]);
    let counts = ("QUORATE_STATE_MAX_CLOCK_JUMP_S", "30d".to_owned());
    second.restart_in([clock.variables(), vec![counts]].concat());
    let first = Site::of(first, "");
    let second = Site::of(second, "");

    let mut runner = second.mirror("dr", &first, "shop/*");
    wait_for_copies(&second, 3);
    assert_eq!([sessions(&second, "eventual"), sessions(&second, "linearizable")], [0, 0]);
    second.ok(&["drill", "link", "dr", "--from", &first.profile]);
    second.ok(&["mirror", "switch", "dr", "--from", &first.profile]);
    assert_eq!(survivors(&second), [2, 3]);

    second.paste_ok("echo d | quorate append shop/orders");
    wait_for_copies(&first, 4);
    runner.stop();
    first.ok(&["mirror", "promote", "dr", "--force"]);
    assert_eq!(survivors(&first), [2, 4]);
}

#[test]
fn misdated_data_survives_a_switch() {
    let Some(old) = late_cluster() else { return };
    let old = Site::of(old, "");
    let new = Site::with_groups(1);
    fill(&old);
    let _runner = new.mirror("dr", &old, "shop/*");
    wait_for_copies(&new, 2);
    new.wait("a drill that names the clock", |site| {
        let report = site.json(&["drill", "link", "dr", "--from", &old.profile]);
        report["passed"] == false && report["findings"].to_string().contains("clock accept")
    });
    new.ok(&["mirror", "switch", "dr", "--from", &old.profile]);
    assert_eq!(survivors(&new), [2, 2]);
}

#[test]
fn a_drill_fails_if_the_sites_disagree_on_the_time() {
    let Some(clock) = clock() else { return };
    let source = Site::with_groups(2);
    fill(&source);
    let mut mirror = Cluster::another(1);
    clock.set(3);
    mirror.restart_in(clock.variables());
    let mirror = Site::of(mirror, "");
    let _runner = mirror.mirror("dr", &source, "shop/*");
    let report = mirror.json(&["drill", "link", "dr", "--from", &source.profile]);
    assert_eq!(report["passed"], false);
    assert!(report["findings"].to_string().contains("ahead of the source's"), "{report}");
}

#[test]
fn a_restore_of_misdated_data_keeps_its_point_and_its_rows() {
    let Some(old) = late_cluster() else { return };
    fill(&old);
    let archive = old.path("archive").to_str().expect("UTF-8").to_owned();
    let back_up = || old.ok(&["archive", "run", "--to", &archive, "--once"]);
    back_up();
    let before_the_accident = jiff::Timestamp::now().to_string();
    old.ok(&["delete-key", "shop/sessions", "own"]);
    back_up();
    let restore = ["restore", "--from", &archive, "--at", &before_the_accident, "--yes"];

    let new = Cluster::another(1);
    let text = new.ok(&restore);
    assert!(text.contains("the cluster's clock was late"), "{text}");
    assert!(text.contains("deleted once expiry is on: 2."), "{text}");
    assert_eq!(sessions(&new, "linearizable"), 0);
    assert_eq!(survivors(&new), [2, 2]);
    let command = text.lines().find(|line| line.contains("--expiry=on")).expect("a command");
    new.paste_ok(command);
    assert_eq!(survivors(&new), [0, 2]);
}
