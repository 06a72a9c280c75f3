//! Restores into a target that is not an empty twin of the original.

use super::{append, archive, document, names, ok, read, refused, words};
use crate::cluster::{Cluster, Guard};

#[test]
fn repeating_a_finished_restore_succeeds_and_changes_nothing() {
    let cluster = Cluster::of(1);
    append(&cluster, "l", "a");
    let restore = format!("{} --prefix r/", archive(&cluster));
    ok(&cluster, &restore);
    append(&cluster, "r/l", "b");
    assert_eq!(document(&cluster, &restore)["result"]["already_restored"], true);
    assert_eq!(read(&cluster, "r/l"), "a b");
    ok(&cluster, "log trim r/l --before 1");
    refused(&cluster, &restore, &["already has r/l"]);
}

#[test]
fn the_logs_of_kafka_gateways_neither_block_nor_crowd_the_plan() {
    let old = Cluster::of(1);
    let new = Cluster::another(1);
    for log in ["_kafka/brokers", "_kafka/groups/0", "_kafka/groups/1", "orders"] {
        append(&old, log, "old");
    }
    append(&new, "_kafka/groups/0", "new");
    let defaults = [("kafka.default.log.retention.ms".to_owned(), "5000".to_owned())].into();
    crate::sites::block_on(async {
        old.client().set_attributes("_kafka/brokers", &defaults, None, None).await.unwrap();
    });
    let shown = ok(&new, &archive(&old));
    assert!(shown.contains("and 1 internal log") && !shown.contains("groups/1"), "{shown}");
    assert!(shown.contains("log.retention.ms=5000"), "{shown}");
    let records = ["_kafka/groups/0", "_kafka/groups/1", "orders"].map(|log| read(&new, log));
    assert_eq!(records, ["new", "old", "old"]);
    assert_eq!(read(&new, "_kafka/brokers"), "", "only its attributes are restored");
    assert!(ok(&new, "log describe _kafka/brokers").contains("log.retention.ms"));
}

#[test]
fn the_defaults_stay_behind_if_they_could_change_the_targets_topics() {
    let old = Cluster::of(1);
    let new = Cluster::another(1);
    for cluster in [&old, &new] {
        ok(cluster, "log create _kafka/brokers");
    }
    append(&old, "orders", "old");
    let defaults = [("kafka.default.log.retention.ms".to_owned(), "5000".to_owned())].into();
    crate::sites::block_on(async {
        old.client().set_attributes("_kafka/brokers", &defaults, None, None).await.unwrap();
    });
    ok(&new, "topic create living --with-defaults");
    let shown = ok(&new, &archive(&old));
    assert!(shown.contains("would follow them"), "{shown}");
    assert!(!ok(&new, "log describe _kafka/brokers").contains("log.retention.ms"));
}

#[test]
fn the_plan_warns_when_a_queue_loses_its_dead_letters() {
    let old = Cluster::of(1);
    let new = Cluster::another(4);
    ok(&old, "log create jobs-dead");
    append(&old, "jobs", "a");
    let consume = "consume jobs --cursor w --shared --dead-letter jobs-dead --attempts 1 -- false";
    let worker = Guard(old.command(&words(consume)).spawn().unwrap());
    old.wait("a dead letter", |cluster| read(cluster, "jobs-dead") == "a");
    drop(worker);
    let plan = format!("{} --dry-run", archive(&old));
    assert!(ok(&new, &plan).contains("different groups: jobs and jobs-dead"));
    assert!(!ok(&new, &format!("{plan} --prefix {{restored}}/")).contains("different groups"));
}

#[test]
fn a_mirror_refuses_a_linked_name_in_the_plan() {
    let source = Cluster::of(1);
    let mirror = Cluster::another(1);
    append(&source, "l", "a");
    let profile = source.path("source.toml");
    std::fs::write(&profile, format!("endpoints = [\"{}\"]\n", source.address(1))).unwrap();
    ok(&mirror, &format!("mirror create dr --from {} --logs l", profile.display()));
    let restore = archive(&source);
    refused(&mirror, &format!("{restore} --dry-run"), &["only the link dr", "--prefix"]);
    ok(&mirror, &format!("{restore} --prefix r/"));
    assert_eq!(names(&mirror), ["r/l"]);
}
