//! Ending a link loses no record, also if the operator does what each refusal advises.

use quorate_client::{
    Client,
    copy::{Change, LinkKey},
};
use quorate_proto::route::Layout;
use serde_json::json;

use super::{Site, block_on, fixture::Runner};
use crate::{
    advice::{command_in, listed_commands, quoted_command},
    cluster::{Cluster, Guard},
    proxy::Proxy,
};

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

/// Leaves the link as a command does that is interrupted after its first step.
fn change_first_group(site: &Site, change: Change) {
    block_on(async {
        let link = quorate_mirror::status(&site.client()).await.unwrap().links.remove(0);
        let key = LinkKey { name: link.name, id: link.id, patterns: link.patterns, splits: 0 };
        site.client().change_link(0, &key, change).await.unwrap();
    });
}

/// What `quorate mirror status` advises.
fn attention(site: &Cluster) -> String {
    let status = site.json(&["mirror", "status"]);
    status["links"][0]["attention"].as_str().unwrap_or_default().to_owned()
}

/// The link's term in each group that has it, according to the node at this very address.
fn terms(address: &str) -> Vec<u64> {
    block_on(async {
        let client = Client::builder().endpoints([address]).build().unwrap();
        let links = client.pinned_to(&client.endpoints()[0]).list_links(true).await.unwrap().links;
        links.iter().map(|row| row.term).collect()
    })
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
    change_first_group(&eu, Change::Seal(2));
    us.paste_ok(quoted_command(&us.fails(&delete(&eu, &["--delete-copies"]), 1)));
    assert_independent(&eu, "a\nb");
    assert_independent(&us, "a");
}

#[test]
fn records_that_the_source_has_trimmed_are_not_deleted_as_copies() {
    let Linked { eu, us, mut runner } = linked();
    runner.stop();
    append(&eu, "b");
    eu.ok(&["log", "trim", "orders", "--before", "1"]);
    assert!(us.fails(&delete(&eu, &["--delete-copies"]), 1).contains("let a runner catch up"));
    assert_eq!(us.ok(&["read", "orders", "--consistency", "eventual"]), "a\n");

    let mut runner = us.run("dr", &eu, &[]);
    us.wait("the trim", |us| us.quorate(&["read", "orders"]).stdout == b"b\n");
    runner.stop();
    assert_eq!(us.json(&delete(&eu, &["--delete-copies"]))["logs"], 1);
    assert_independent(&eu, "b");
}

#[test]
fn records_that_a_promoted_site_has_trimmed_or_deleted_are_not_deleted_as_copies() {
    let Linked { eu, us, mut runner } = linked();
    runner.stop();
    us.ok(&PROMOTE);
    change_first_group(&eu, Change::Seal(2));
    let assert_refused = || {
        let refusal = us.fails(&delete(&eu, &["--delete-copies"]), 1);
        assert!(refusal.contains("has trimmed or deleted them"), "{refusal}");
        refusal
    };
    us.ok(&["log", "trim", "orders", "--before", "1"]);
    assert_refused();
    us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile]);
    assert_refused();
    us.ok(&["log", "delete", "orders", "--yes"]);
    us.paste_ok(quoted_command(&assert_refused()));
    assert_independent(&eu, "a");
}

#[test]
fn keeping_the_copies_can_be_interrupted_after_every_step() {
    let mut proxy = None;
    let us = Cluster::behind(1, |node| proxy.insert(Proxy::to(node.to_owned())).address.clone());
    let proxy = proxy.unwrap();
    let us = Site::of(us, "");
    us.ok(&["group", "split", "--until", "2"]);
    let eu = Site::with_groups(1);
    let logs = [0, 1].map(|group| {
        let mut names = (0..).map(|n| format!("l/{n}"));
        let log = names.find(|name| Layout::new(2, 1).group_of(name) == group).unwrap();
        eu.quorate_with(&["append", &log, "--create"], b"a\n");
        log
    });
    us.mirror("dr", &eu, "l/*").stop();

    let keep = ["mirror", "delete", "dr", "--keep-copies", "--endpoints", &proxy.address];
    // Each of the two groups is promoted, and then deletes its link.
    for step in 1..=3 {
        let address = us.address(1);
        let before = terms(&address);
        proxy.hold_answers_when(move || terms(&address) != before);
        let mut command = Guard(us.command(&keep).spawn().unwrap());
        us.wait("the next step", |us| {
            // The runner's last report may have to expire first.
            if step == 1 && command.0.try_wait().unwrap().is_some() {
                command = Guard(us.command(&keep).spawn().unwrap());
            }
            proxy.holds_answers()
        });
        drop(command);
        proxy.lose_answers();

        std::fs::remove_file(us.path("runner-dr.log")).unwrap();
        let runner = us.run("dr", &eu, &[]);
        eu.wait("the runner's verdict", |eu| {
            assert_eq!(terms(&eu.address(1)), [1], "the source was sealed after step {step}");
            runner.0.output().unwrap().contains("interrupted")
        });
        us.fails(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--discard-lost"], 1);
        assert!(eu.quorate_with(&["append", &logs[0]], b"b\n").status.success());
    }
    us.fails(&delete(&eu, &["--delete-copies"]), 1);
    assert!(eu.paste_ok(quoted_command(&attention(&us))).contains("delete it there too"));
    eu.ok(&["mirror", "delete", "dr"]);
    assert_eq!(eu.ok(&["read", &logs[0]]), "a\nb\nb\nb\n");
    assert!(terms(&us.address(1)).is_empty());
    for log in &logs {
        us.quorate_with(&["append", log], b"own\n");
        assert_eq!(us.ok(&["read", log]), "a\nown\n");
    }
}

#[test]
fn the_advice_for_an_interrupted_promotion_and_switch_loses_no_record() {
    let Linked { eu, us, mut runner } = linked();
    runner.stop();
    append(&eu, "paid");
    change_first_group(&us, Change::Promote(2));
    let promoted = eu.paste_ok(command_in(&attention(&us), "quorate mirror promote", ", or"));
    let mut alarms = String::new();
    us.wait("the alarm", |us| {
        alarms = block_on(quorate_local::metrics::get(&us.http_address(1), "/alarms")).unwrap().1;
        alarms.contains("After a forced promotion")
    });
    // The first of these hints does the work, and the others must not undo it.
    let rejoins = [
        quoted_command(command_in(&alarms, "After a forced promotion", "\n")),
        &listed_commands(&promoted),
        command_in(&attention(&us), "quorate mirror rejoin", "\n").trim_end_matches('.'),
    ]
    .join("\n")
    .replace(" LINK ", " dr ")
    .replace("OTHER_PROFILE", "PROFILE")
    .replace(" DIR", &format!(" {}", us.path("lost").display()))
    .replace("PROFILE", &eu.profile);
    eu.paste_ok(&listed_commands(&eu.paste_ok(&rejoins)));

    // A switch back to `eu` was interrupted while it sealed `us`.
    change_first_group(&us, Change::Seal(3));
    let switch = command_in(&attention(&us), "quorate --profile", "\n")
        .replace("NEW_SOURCE", &eu.profile)
        .replace("OLD_SOURCE.", &us.profile);
    us.paste_ok(&switch);
    append(&eu, "b");

    let refusal = block_on(async { us.client().fence("orders", None, None).await }).unwrap_err();
    let switch = quoted_command(refusal.message()).replace(" LINK ", " dr ");
    eu.paste_ok(&switch.replace("SOURCE_PROFILE", &eu.profile));
    append(&us, "c");
    assert_eq!(us.ok(&["read", "orders"]), "a\npaid\nb\nc\n");
}

#[test]
fn lifting_the_bound_on_loss_as_advised_keeps_the_records() {
    let Linked { eu, us, mut runner } = linked();
    runner.stop();
    eu.ok(&["mirror", "set", "dr", "--max-loss", "1s"]);
    eu.wait("the refusal of appends", |eu| {
        eu.quorate_with(&["append", "orders", "--timeout", "300ms"], b"b\n");
        attention(eu).contains("Appends are refused")
    });
    let before = eu.ok(&["read", "orders"]);
    us.paste_ok(command_in(&attention(&eu), "quorate mirror set", "\n").trim_end_matches('.'));
    append(&eu, "c");
    assert!(eu.ok(&["read", "orders"]).starts_with(&before));
}

#[test]
fn a_source_that_a_promotion_has_sealed_in_part_advises_the_rejoin() {
    let (eu, us) = Site::pair();
    append(&eu, "a");
    us.mirror("dr", &eu, "orders").stop();
    append(&eu, "paid");
    us.ok(&PROMOTE);
    change_first_group(&eu, Change::Seal(2));
    let rejoin = quoted_command(&attention(&eu))
        .replace(" DIR", &format!(" {}", us.path("lost").display()))
        .replace("PROFILE", &us.profile);
    eu.paste_ok(&listed_commands(&us.paste_ok(&rejoin)));
    assert_eq!(us.ok(&["read", "orders"]), "a\npaid\n");
}
