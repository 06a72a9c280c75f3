//! What commands say if they can't use the whole topic, and that their advice works.

use std::fs;

use serde_json::json;

use super::{column, with_topic, words};
use crate::{
    access::with_token,
    advice::quoted_command,
    cluster::{Cluster, text},
    gateway::client::Gateway,
};

#[test]
fn a_put_names_the_partitions_that_it_skips_and_does_not_expire_over_them() {
    const ROW: &str = "/v1/logs/t/row?key=abc";
    let cluster = with_topic();
    cluster.ok(&words("log delete t/1 --yes"));
    let put = cluster.quorate(&words("put t abc kept --ttl never"));
    assert!(text(&put.stderr).contains("partition 1 can't be read"), "{put:?}");
    assert_eq!(cluster.json(&words("put t abc kept"))["unanswered_partitions"], json!([1]));
    assert!(cluster.fails(&words("put t abc brief --ttl 1h"), 1).contains("come back"));
    let gateway = Gateway::start(&cluster, &[]);
    let put = gateway.send("PUT", ROW, &[], b"kept");
    assert_eq!(put.header("quorate-unanswered-partitions"), Some("1"));
    gateway.send("PUT", &format!("{ROW}&ttl=1h"), &[], b"brief").with(503);
    assert_eq!(cluster.ok(&words("get t abc")), "kept\n");
}

#[test]
fn a_writer_that_may_not_read_is_told_which_rule_it_needs() {
    let cluster = Cluster::secured();
    cluster.ok(&words("topic create t --partitions 2 --table"));
    cluster.ok(&words("access add app --allow append:t/#"));
    fs::write(cluster.path("token"), cluster.ok(&words("access token app"))).unwrap();
    let exits = |line: &str, code: i32| {
        let output = with_token(&cluster, &cluster.path("token"), &words(line));
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        text(&output.stderr)
    };
    assert!(exits("put t k v", 0).contains("can't be read"));
    for line in ["put t k v --ttl 1h", "log create other"] {
        let refusal = exits(line, 1).replace('\'', "");
        let (_, command) = refusal.split_once("ADMIN_PROFILE --no-env ").expect(&refusal);
        cluster.ok(&words(command.trim()));
        exits(line, 0);
    }
}

#[test]
fn no_log_takes_the_name_of_a_lost_partition() {
    let cluster = with_topic();
    cluster.ok(&words("log delete t/2 --yes"));
    for line in ["log create t/2", "log create t/2 --table", "append t/2 /dev/null --create"] {
        assert!(cluster.fails(&words(line), 1).contains("t --partition 2"), "{line}");
    }
    cluster.ok(&words("topic recreate t --partition 2"));
}

#[test]
fn the_advice_after_recreating_the_first_partition_names_the_topic() {
    let cluster = with_topic();
    cluster.ok(&words("log delete t --partition 0 --yes"));
    let said = text(&cluster.quorate(&words("topic recreate t --partition 0")).stderr);
    cluster.paste_ok(quoted_command(&said));
}

#[test]
fn a_failed_produce_is_resumed_without_duplicates() {
    let cluster = Cluster::another(4);
    cluster.ok(&words("topic create t --partitions 4"));
    cluster.ok(&words("log delete t/2 --yes"));
    // The first batch goes to partition 3 alone. The second fails, and a third follows.
    let mixed: String = (0..10_000).map(|n| format!("k{n}:v\nother{n}:v\n")).collect();
    let input = format!("{}{mixed}", "abc:v\n".repeat(17_000));
    fs::write(cluster.path("input"), &input).unwrap();
    let line = format!("topic produce t {} --key-separator :", cluster.path("input").display());
    let message = cluster.fails(&words(&line), 3);
    assert!(!message.contains("log create"), "{message}");
    let (_, place) = message.split_once("--resume-from ").expect(&message);
    let resume = format!("{line} --resume-from {}", place.trim());
    assert!(cluster.fails(&words(&resume), 1).contains(place));

    cluster.ok(&words("topic recreate t --partition 2"));
    cluster.ok(&words("topic grow t --partitions 5"));
    fs::write(cluster.path("input"), format!("x{input}")).unwrap();
    assert!(cluster.fails(&words(&resume), 1).contains("differs"));
    fs::write(cluster.path("input"), &input).unwrap();
    cluster.ok(&words(&resume));
    assert_eq!(cluster.json(&words("topic list"))["topics"][0]["records"], 37_000);
}

#[test]
fn hints_name_only_what_helps() {
    let cluster = with_topic();
    let csv = cluster.quorate_with(&words("topic produce t --key-field id"), b"id,name\n1,ada\n");
    let message = text(&csv.stderr);
    assert!(message.contains("--format csv") && !message.contains("--format lines"), "{message}");
}

#[test]
fn a_lock_is_no_topic() {
    let cluster = with_topic();
    cluster.ok(&words("lock job -- true"));
    assert_eq!(column(&cluster.json(&words("topic list"))["topics"], "/name"), json!(["t"]));
    assert!(!cluster.ok(&words("log list")).contains("_locks/"));
}
