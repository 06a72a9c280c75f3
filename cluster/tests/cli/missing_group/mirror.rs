//! A group of either site of a mirror.

use quorate_client::{AppendOptions, AppendPart, Batch, Consistency, ErrorKind};
use serde_json::json;

use super::{apart, append, fails_with, lose_group, with_logs};
use crate::{
    cluster::{Cluster, text},
    sites::{Site, block_on},
};

#[track_caller]
pub(super) fn await_copy(copy: &Site, log: &str, records: &str) {
    copy.wait(&format!("{records:?} in {log}"), |c| {
        text(&c.quorate(&["read", log, "--consistency", "eventual"]).stdout) == records
    });
}

#[track_caller]
fn await_cause(site: &Site, cause: &str) {
    site.wait(cause, |c| text(&c.quorate(&["mirror", "status"]).stdout).contains(cause));
}

#[test]
fn a_runner_starts_although_a_group_of_the_source_has_no_replica() {
    let mut source = Site::of(with_logs(), "");
    let copy = Site::with_groups(1);
    copy.mirror("dr", &source, "*").stop();
    (3..=5).for_each(|node| source.cluster.kill_node(node));
    append(&source, "here", "during");
    let _runner = copy.run("dr", &source, &["--timeout", "3s"]);
    await_copy(&copy, "here", "before\nduring\n");
    await_cause(&copy, "The runner works, but can't read group");
    await_cause(&source, "no majority in groups 0, 2");
    assert_eq!(source.json(&["mirror", "status"])["links"][0]["role"], "source");
    await_copy(&copy, "yonder", "before\n");
    let switch = ["mirror", "switch", "dr", "--from", &source.profile, "--timeout", "1s"];
    let refusal = copy.fails(&switch, 1);
    assert!(refusal.contains("nothing was changed"), "{refusal}");
    copy.wait("the cause in the refusal", |c| {
        text(&c.quorate(&switch).stderr).contains("no majority in group")
    });
}

#[test]
fn only_the_groups_that_get_logs_from_a_missing_group_grow_old() {
    let mut source = Site::of(with_logs(), "");
    let copy = Site::with_groups(2);
    copy.mirror("dr", &source, "*").stop();
    let _runner = copy.run("dr", &source, &["--timeout", "3s"]);
    let read =
        |log| copy.quorate(&["read", log, "--consistency", "linearizable", "--timeout", "2s"]);
    copy.wait("a proof of age", |_| read("yonder").status.success());
    lose_group(&mut source.cluster);
    append(&source, "here", "during");
    copy.wait("a proof without group 2", |_| {
        let output = read("here");
        let is_served = output.status.success();
        assert!(!is_served || text(&output.stdout) == "before\nduring\n", "{output:?}");
        is_served
    });
    copy.wait("the cause in the refusal", |_| {
        let output = read("yonder");
        assert!(!output.status.success(), "{output:?}");
        text(&output.stderr).contains("can't reach group 2 of the source")
    });
    source.cluster.start_node(4);
    copy.wait("a proof with group 2", |_| read("yonder").status.success());
}

#[test]
fn a_source_claims_no_protection_while_its_runner_cannot_read_a_group() {
    let mut source = Site::of(with_logs(), "");
    let copy = Site::with_groups(1);
    let _runner = copy.mirror("dr", &source, "*");
    copy.ok(&["mirror", "set", "dr", "--from", &source.profile, "--max-age", "3s"]);
    let link = |site: &Cluster| site.json(&["status"])["protection"][0].take();
    source.wait("protection", |source| link(source)["protects"] == true);
    lose_group(&mut source.cluster);
    source.wait("the shortfall", |source| link(source).to_string().contains("mirror_behind"));
}

#[test]
fn the_other_groups_of_a_copy_get_records_and_untied_cursors_but_confirm_nothing() {
    let source = Site::with_groups(1);
    let mut copy = Site::of(apart(), "");
    copy.mirror("dr", &source, "*").stop();
    copy.ok(&["mirror", "set", "dr", "--from", &source.profile, "--max-loss", "10m"]);
    let _runner = copy.run("dr", &source, &["--timeout", "3s"]);
    lose_group(&mut copy.cluster);
    append(&source, "yonder", "result");
    append(&source, "here", "job");
    source.ok(&["cursor", "move", "here", "reader", "--to", "end"]);
    let has_cursor = |name: &str| {
        let found = block_on(async {
            copy.client().cursor_with("here", name, &Consistency::eventual()).await
        });
        match found {
            Ok(_) => true,
            Err(error)
                if matches!(error.kind(), ErrorKind::CursorNotFound | ErrorKind::LogNotFound) =>
            {
                false
            }
            Err(error) => panic!("{error}"),
        }
    };
    await_copy(&copy, "here", "job\n");
    copy.wait("the cursor of a log without ties", |_| has_cursor("reader"));
    let describe = ["log", "describe", "here", "--consistency", "eventual"];
    assert_ne!(copy.json(&describe)["partial"], true);
    let fresh = ["read", "here", "--consistency", "linearizable", "--timeout", "2s"];
    copy.wait("a proof of age", |c| c.quorate(&fresh).status.success());

    let parts = ["here", "yonder"].map(|log| AppendPart {
        log: log.to_owned(),
        batch: Batch::of(["tied"]).unwrap(),
        options: AppendOptions::default(),
    });
    block_on(async { source.client().append_multi(parts.into()).await }).unwrap();
    source.ok(&["cursor", "move", "here", "worker", "--to", "end"]);
    append(&source, "here", "next");
    await_copy(&copy, "here", "job\ntied\nnext\n");
    await_cause(&copy, "which atomic steps or dead letters tie to");
    assert!(!has_cursor("worker"));
    copy.wait("the mark", |c| c.json(&describe)["partial"] == json!(true));
    await_cause(&copy, "no majority in group 2");
    let unconfirmed = || source.json(&["mirror", "status"])["links"][0]["unconfirmed_ms"].is_u64();
    assert!(unconfirmed());
    let drill = ["drill", "link", "dr", "--from", &source.profile, "--timeout", "2s"];
    copy.wait("the cause in the drill", |c| {
        let output = c.quorate(&drill);
        assert!(!output.status.success(), "{output:?}");
        output.status.code() == Some(4) && text(&output.stdout).contains("no majority in group 2")
    });
    let switch = ["mirror", "switch", "dr", "--from", &source.profile, "--timeout", "2s"];
    fails_with(&copy, &switch, "nothing was changed: this site has no majority in group 2");
    let promote = ["mirror", "promote", "dr", "--timeout", "2s"];
    fails_with(&copy, &promote, "this site has no majority in group 2");
    append(&source, "spare", "the source still writes");

    copy.cluster.start_node(4);
    await_copy(&copy, "yonder", "result\ntied\n");
    copy.wait("a whole copy", |c| c.json(&describe)["partial"] != json!(true) && !unconfirmed());
    assert!(copy.ok(&["cursor", "list", "here", "--timeout", "60s"]).contains("worker"));
}

#[test]
fn a_promotion_leaves_out_a_missing_group_and_a_second_one_finishes_it() {
    let source = Site::with_groups(1);
    let mut copy = Site::of(apart(), "");
    append(&source, "here", "before");
    append(&source, "yonder", "before");
    copy.mirror("dr", &source, "*").stop();
    lose_group(&mut copy.cluster);
    append(&source, "yonder", "lost");
    let promote = ["mirror", "promote", "dr", "--force"];
    fails_with(&copy, &promote, "no majority in group 2, whose logs are still copies");
    append(&copy, "here", "after");

    copy.cluster.start_node(4);
    let rejoin = ["mirror", "rejoin", "dr", "--from", &source.profile, "--discard-lost"];
    fails_with(&copy, &rejoin, "is unfinished");
    copy.wait("the rest of the promotion", |c| c.quorate(&promote).status.success());
    append(&copy, "yonder", "after");
    assert_eq!(copy.json(&rejoin)["lost_records"], 1);
    let _runner = copy.run("dr", &source, &[]);
    for log in ["here", "yonder"] {
        await_copy(&source, log, "before\nafter\n");
    }
}
