//! A default for topics is raised while a group has no majority.

use std::time::{Duration, Instant};

use kafka_protocol::ResponseError::RequestTimedOut;

use super::{apart, append, lose_group};
use crate::{
    cluster::Cluster,
    kafka::{
        harness::Gateway,
        topics::admin::{Admin, SET},
    },
    placement_services::group_of,
};

const PARTITIONS: u32 = 8;

fn has_age(cluster: &Cluster, log: &str, age_ms: u64) -> bool {
    let described = cluster.quorate(&["log", "describe", log, "--output", "json"]);
    serde_json::from_slice(&described.stdout)
        .is_ok_and(|log: serde_json::Value| log["retention"]["max_age_ms"] == age_ms)
}

#[test]
fn a_raised_default_reaches_the_other_groups_at_once_and_the_missing_one_later() {
    let mut cluster = apart();
    let first = Gateway::start(&cluster, &[]);
    let admin = &mut Admin(first.connect());
    assert_eq!(admin.alter_defaults(&[("log.retention.ms", SET, "600000")]), Ok(()));
    assert_eq!(admin.create("here", PARTITIONS.cast_signed(), &[]), Ok(()));
    assert_eq!(admin.create("yonder", PARTITIONS.cast_signed(), &[]), Ok(()));
    let partitions =
        (1..PARTITIONS).flat_map(|index| [format!("here/{index}"), format!("yonder/{index}")]);
    let logs: Vec<String> = partitions.chain(["here".to_owned(), "yonder".to_owned()]).collect();
    let (missing, healthy): (Vec<_>, Vec<_>) =
        logs.iter().partition(|log| group_of(&cluster, log) == 2);
    assert!(missing.len() > 1 && healthy.iter().any(|log| *log == "here"), "{missing:?}");
    assert!(missing.iter().any(|log| *log == "yonder"), "partition 0 is down: {missing:?}");
    assert!(healthy.iter().any(|log| log.starts_with("yonder/")), "{healthy:?}");

    lose_group(&mut cluster);
    let (error, message) =
        admin.alter_defaults(&[("log.retention.ms", SET, "900000")]).unwrap_err();
    assert!(error == RequestTimedOut && message.contains("are stored"), "{error:?}: {message}");
    drop(first);
    let _second = Gateway::start(&cluster, &[]);
    cluster.wait("the other groups", |c| healthy.iter().all(|log| has_age(c, log, 900_000)));

    (4..=5).for_each(|node| cluster.start_node(node));
    cluster.wait("the missing group", |c| missing.iter().all(|log| has_age(c, log, 900_000)));
}

#[test]
fn no_default_changes_while_a_group_has_no_replica_that_names_its_topics() {
    let mut cluster = apart();
    let gateway = Gateway::start(&cluster, &[]);
    let admin = &mut Admin(gateway.connect());
    assert_eq!(admin.alter_defaults(&[("log.retention.ms", SET, "600000")]), Ok(()));
    assert_eq!(admin.create("here", 1, &[]), Ok(()));
    assert_eq!([group_of(&cluster, "here"), group_of(&cluster, "_kafka/brokers")], [1, 1]);

    lose_group(&mut cluster);
    cluster.kill_node(3);
    cluster.wait("the refusal", |_| {
        let refused =
            Admin(gateway.connect()).alter_defaults(&[("log.retention.ms", SET, "900000")]);
        refused.unwrap_err().1.contains("were not changed: no replica of group 2 answers")
    });
    assert!(has_age(&cluster, "here", 600_000));
}

#[test]
fn a_group_whose_leader_has_survived_keeps_what_a_raised_default_keeps() {
    let mut cluster = apart();
    let gateway = Gateway::start(&cluster, &[]);
    let admin = &mut Admin(gateway.connect());
    assert_eq!(admin.alter_defaults(&[("log.retention.ms", SET, "15000")]), Ok(()));
    assert_eq!(admin.create("yonder", 1, &[]), Ok(()));
    cluster.ok(&["log", "create", "witness{yonder}", "--max-age", "15s"]);
    let lead = ["member", "lead", "3", "--group", "2"];
    cluster.wait("node 3 to lead", |c| c.quorate(&lead).status.success());
    append(&cluster, "yonder", "kept");
    append(&cluster, "witness{yonder}", "lost");
    let written = Instant::now();

    lose_group(&mut cluster);
    let (_, message) = admin.alter_defaults(&[("log.retention.ms", SET, "900000")]).unwrap_err();
    assert!(message.contains("are stored"), "{message}");
    drop(gateway);
    cluster.wait("the old age", |_| written.elapsed() > Duration::from_secs(18));
    cluster.start_node(4);
    cluster.wait("the trim of a log that was due later", |c| {
        let described = c.quorate(&["log", "describe", "witness{yonder}", "--output", "json"]);
        serde_json::from_slice(&described.stdout)
            .is_ok_and(|log: serde_json::Value| log["start_offset"] == 1)
    });
    let _gateway = Gateway::start(&cluster, &[]);
    cluster.wait("the new default", |c| has_age(c, "yonder", 900_000));
    assert_eq!(cluster.ok(&["read", "yonder"]), "kept\n");
}
