//! What two sites could disagree about: the writer of a log, and the owner of a cursor.

use std::time::Duration;

use quorate_client::Client;
use serde_json::json;

use super::{
    Site, block_on,
    lineage::{await_words, put, words},
};
use crate::cluster::{Cluster, TIMEOUT, text};

fn client_of(first: &Site, other: &Site) -> Client {
    let builder = |site: &Site| Client::builder().endpoints([site.address(1)]);
    builder(first).request_timeout(TIMEOUT).other_site(builder(other)).build().unwrap()
}

#[test]
fn after_a_link_is_deleted_old_and_new_clients_write_to_the_same_site() {
    let (eu, mut us) = Site::pair();
    put(&eu, "l", "a");
    us.mirror("dr", &eu, "l").stop();
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    block_on(async {
        let running = client_of(&eu, &us);
        running.append("l", ["before"]).await.unwrap();
        us.ok(&["mirror", "delete", "dr", "--from", &eu.profile, "--keep-copies"]);
        running.append("l", ["old"]).await.unwrap();
        client_of(&eu, &us).append("l", ["new"]).await.unwrap();
        client_of(&us, &eu).append("l", ["reversed"]).await.unwrap();
    });
    assert_eq!([words(&eu, "l"), words(&us, "l")], ["a", "a before old new reversed"]);

    us.cluster.kill_node(1);
    block_on(async {
        let client = client_of(&eu, &us);
        // This waits for the first site's answer, however slow the machine is.
        client.writing_site("l").await.unwrap_err();
        client.with_timeout(Duration::from_millis(500)).append("l", ["stray"]).await.unwrap_err();
    });
    put(&eu, "l", "alone");
    assert_eq!(words(&eu, "l"), "a alone");
}

#[test]
fn a_cursor_that_the_source_replaces_is_reported_with_its_position() {
    let (eu, us) = Site::pair();
    put(&eu, "l", "a b c");
    let _runner = us.mirror("dr", &eu, "l");
    us.ok(&["cursor", "move", "l", "reports", "--to", "2"]);
    eu.ok(&["cursor", "move", "l", "other", "--to", "1"]);
    eu.ok(&["cursor", "move", "l", "reports", "--to", "1"]);
    us.wait("the warning", |us| {
        text(&us.quorate(&["status", "--output", "json"]).stdout).contains("cursor_conflict")
    });

    let status = us.quorate(&["mirror", "status", "--output", "json"]);
    assert_eq!(status.status.code(), Some(1));
    let status: serde_json::Value = serde_json::from_slice(&status.stdout).unwrap();
    let expected = json!([{ "log": "l", "cursor": "reports", "offset": 2 }]);
    assert_eq!(status["links"][0]["replaced_cursors"], expected);

    let has_conflict = |us: &Cluster| us.json(&["status"]).to_string().contains("cursor_conflict");
    us.ok(&["cursor", "move", "l", "unrelated", "--to", "1"]);
    assert!(has_conflict(&us));
    us.ok(&["cursor", "move", "l", "continued", "--to", "2"]);
    assert!(!has_conflict(&us));

    eu.ok(&["cursor", "move", "l", "continued", "--to", "1"]);
    us.wait("another conflict", has_conflict);
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    assert!(!has_conflict(&us));
}

#[test]
fn two_chains_are_joined_only_if_they_make_no_ring() {
    let [a, b, c, d] = [1, 2, 3, 4].map(Site::with_groups);
    let link = |name: &str, source: &Site, copy: &Site, logs: &str| {
        copy.quorate(&["mirror", "create", name, "--from", &source.profile, "--logs", logs])
    };
    let assert_ring = |output: std::process::Output| {
        assert!(text(&output.stderr).contains("may close a ring"), "{output:?}");
    };
    let _runner = b.mirror("ab", &a, "x/*");
    assert!(link("cd", &c, &d, "x/*").status.success());
    assert_ring(link("bc", &b, &c, "x/*"));
    put(&a, "x/1", "proof");
    await_words(&b, "x/1", "proof");
    assert!(link("bc", &b, &c, "x/*").status.success());

    assert_ring(link("da", &d, &a, "x/other/*"));
    assert!(link("da", &d, &a, "y").status.success());
    assert_ring(a.quorate(&["mirror", "extend", "da", "--from", &d.profile, "--logs", "x/new"]));
}
