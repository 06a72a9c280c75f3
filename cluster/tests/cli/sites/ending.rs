//! Ending a link loses no record, also if the operator does what each refusal advises.

use quorate_client::copy::{Change, LinkKey};
use serde_json::json;

use super::{Site, block_on, fixture::Runner};
use crate::advice::quoted_command;

const PROMOTE: [&str; 4] = ["mirror", "promote", "dr", "--force"];

/// The log `orders` has the record `a` at the source `eu`, and at its mirror `us`.
struct Linked {
    eu: Site,
    us: Site,
    runner: Runner,
}

fn linked() -> Linked {
    let (us, eu) = Site::pair();
    append(&eu, "a");
    let runner = us.mirror("dr", &eu, "orders");
    assert_eq!(us.ok(&["read", "orders"]), "a\n");
    Linked { eu, us, runner }
}

/// Then `us` is promoted, and `eu` is sealed with the only copy of the record `paid`.
fn promoted() -> Linked {
    let Linked { eu, us, mut runner } = linked();
    runner.stop();
    append(&eu, "paid");
    us.ok(&PROMOTE);
    let mut runner = us.run("dr", &eu, &[]);
    eu.wait("the seal", |eu| eu.json(&["mirror", "status"])["links"][0]["role"] == "copy");
    runner.stop();
    Linked { eu, us, runner }
}

#[track_caller]
fn append(site: &Site, record: &str) {
    let output = site.quorate_with(&["append", "orders", "--create"], record.as_bytes());
    assert!(output.status.success(), "{output:?}");
}

fn delete<'a>(other: &'a Site, options: &[&'a str]) -> Vec<&'a str> {
    [&["mirror", "delete", "dr", "--from", &other.profile], options].concat()
}

/// The site has no link, has exactly these records, and accepts another.
#[track_caller]
fn assert_independent(site: &Site, records: &str) {
    assert_eq!(site.json(&["mirror", "status"])["links"], json!([]));
    append(site, "own");
    assert_eq!(site.ok(&["read", "orders"]), format!("{records}\nown\n"));
}

#[test]
fn the_advised_deletion_keeps_both_sites_writable() {
    let Linked { eu, us, runner: _runner } = linked();
    let incarnation = |site: &Site| site.json(&["log", "describe", "orders"])["incarnation"].take();
    let original = incarnation(&eu);
    let refusal = us.fails(&delete(&eu, &[]), 1);
    assert!(refusal.contains(&us.address(1)), "{refusal}");
    assert!(us.fails(&["mirror", "delete", "dr", "--keep-copies"], 1).contains("Add --from"));

    eu.paste_ok(quoted_command(&refusal));
    assert_independent(&eu, "a");
    assert_independent(&us, "a");
    assert_eq!(incarnation(&eu), original);
    assert_ne!(incarnation(&us), original);
    assert_eq!(us.json(&delete(&eu, &["--keep-copies"]))["deleted"], false);
}

#[test]
fn a_promotion_is_refused_while_the_source_answers() {
    let Linked { eu, us, runner: _runner } = linked();
    let refusal = us.fails(&PROMOTE, 1);
    append(&eu, "b");
    eu.paste_ok(&quoted_command(&refusal).replace("PROFILE", &eu.profile));
    append(&us, "c");
    assert_eq!(us.ok(&["read", "orders"]), "a\nb\nc\n");
}

#[test]
fn records_that_a_promotion_lost_are_not_deleted_as_copies() {
    let Linked { eu, us, .. } = promoted();
    let refusal = us.fails(&delete(&eu, &["--delete-copies"]), 1);
    assert!(refusal.contains(&format!("{} may have the only copy", eu.address(1))), "{refusal}");
    eu.fails(&delete(&us, &["--delete-copies"]), 1);
    // Without its link, the promoted site has forgotten the promotion.
    us.ok(&["mirror", "delete", "dr"]);
    us.fails(&delete(&eu, &["--delete-copies"]), 1);

    us.paste_ok(quoted_command(&refusal));
    assert_independent(&eu, "a\npaid");
    assert_independent(&us, "a");
}

#[test]
fn copies_can_be_deleted_once_their_lost_records_are_saved() {
    let Linked { eu, us, .. } = promoted();
    assert!(us.fails(&delete(&eu, &["--delete-copies"]), 1).contains("--save-lost"));
    let dir = us.path("lost").display().to_string();
    us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--save-lost", &dir]);
    assert_eq!(us.json(&delete(&eu, &["--delete-copies"]))["logs"], 1);
    assert_independent(&us, "a");
}

#[test]
fn the_copies_of_a_lost_source_are_kept() {
    let Linked { mut eu, us, mut runner } = linked();
    runner.stop();
    eu.cluster.kill_node(1);
    let refusal = us.fails(&["mirror", "delete", "dr", "--delete-copies"], 1);
    // The runner's last report may have arrived after its farewell, and then has to expire.
    us.wait("the deletion", |us| us.paste(quoted_command(&refusal)).status.success());
    assert_independent(&us, "a");
}

#[test]
fn the_last_copy_of_a_log_is_deleted_only_on_request() {
    let Linked { eu, us, mut runner } = linked();
    runner.stop();
    eu.ok(&["log", "delete", "orders", "--yes"]);
    assert!(us.fails(&delete(&eu, &["--delete-copies"]), 1).contains("\"orders\""));
    assert_eq!(us.json(&delete(&eu, &["--delete-copies", "--discard-lost"]))["logs"], 1);
}

#[test]
fn both_sites_keep_their_logs_after_an_interrupted_switch() {
    let Linked { eu, us, mut runner } = linked();
    runner.stop();
    append(&eu, "b");
    block_on(async {
        let link = quorate_mirror::status(&eu.client()).await.unwrap().links.remove(0);
        let key = LinkKey { name: link.name, id: link.id, patterns: link.patterns, splits: 0 };
        eu.client().change_link(0, &key, Change::Seal(2)).await.unwrap();
    });
    us.paste_ok(quoted_command(&us.fails(&delete(&eu, &["--delete-copies"]), 1)));
    assert_independent(&eu, "a\nb");
    assert_independent(&us, "a");
}
