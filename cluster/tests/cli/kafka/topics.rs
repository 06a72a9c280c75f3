//! Topics are logs, and every gateway agrees on them, also after races and interruptions.

pub mod admin;
mod inheritance;
mod lost;
mod replicas;
mod settings;

use kafka_protocol::{ResponseError::*, messages::*};
use quorate_client::attributes_of;

use self::admin::*;
use super::{
    harness::{Gateway, text},
    security::log_in,
};
use crate::cluster::Cluster;

const POLICY: &str = "cleanup.policy";
const RETENTION: &str = "retention.ms";

/// A cluster, and a connection to each of two gateways.
struct Site {
    a: Admin,
    b: Admin,
    logs: Logs,
    gateways: [Gateway; 2],
    cluster: Cluster,
}

impl Site {
    fn start() -> Self {
        let cluster = Cluster::of(1);
        let gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
        let (a, b) = (Admin(gateways[0].connect()), Admin(gateways[1].connect()));
        Self { a, b, logs: Logs::of(&cluster), gateways, cluster }
    }
}

#[test]
fn topics_are_created_grown_and_deleted() {
    let site = &mut Site::start();
    a_change_through_one_gateway_works_at_once_through_another(site);
    logs_with_names_that_kafka_allows_are_topics(site);
    validation_changes_nothing(site);
    one_of_two_racing_requests_creates_the_topic(site);
    repeating_an_interrupted_request_finishes_it(site);
    foreign_logs_are_neither_adopted_nor_deleted(site);
    records_of_an_earlier_topic_are_neither_adopted_nor_lost(site);
    a_topic_survives_new_incarnations(site);
    every_version_is_answered(site);
}

#[test]
fn no_request_creates_kafkas_internal_topics() {
    let Site { a, logs, gateways, cluster, .. } = &mut Site::start();
    for name in ["__consumer_offsets", "__transaction_state", "__share_group_state"] {
        assert_eq!(a.count(name, true), Err(UnknownTopicOrPartition));
        assert_eq!(a.0.call(0, &lookup(name, true)).topics[0].partitions, []);
        assert_eq!(a.create(name, 1, &[]), Err(InvalidTopicException));
        assert_eq!(a.grow(name, 2), Err(UnknownTopicOrPartition));
        assert_eq!(a.alter(name, &[(RETENTION, SET, "1")]), Err(UnknownTopicOrPartition));
        assert_eq!(a.produce(name, 0), Err(UnknownTopicOrPartition));
        assert!(logs.names(name).is_empty(), "{name} was created");
    }
    gateways[0].await_line("one of Kafka's internal topics");

    // Earlier releases created such topics, and they can have records.
    let name = "__consumer_offsets";
    cluster.ok(&["log", "create", name]);
    assert_eq!(a.count(name, true), Ok(1));
    assert_eq!(a.grow(name, 2), Ok(()));
    assert_eq!(a.produce(name, 1), Ok(0));
    assert_eq!(a.delete(name), Ok(()));
}

fn a_change_through_one_gateway_works_at_once_through_another(Site { a, b, logs, .. }: &mut Site) {
    assert_eq!(b.count("t", false), Err(UnknownTopicOrPartition));
    assert_eq!(b.produce("t", 1), Err(UnknownTopicOrPartition));
    assert_eq!(a.create("t", 2, &[]), Ok(()));
    assert_eq!((b.produce("t", 1), b.produce("t", 1)), (Ok(0), Ok(1)));
    assert_eq!(a.grow("t", 3), Ok(()));
    assert_eq!(b.produce("t", 2), Ok(0));
    assert_eq!(a.grow("t", 4), Ok(()));
    assert_eq!(b.count("t", false), Ok(4));
    assert_eq!((a.grow("t", 4), a.grow("t", 1)), (Err(InvalidPartitions), Err(InvalidPartitions)));
    assert_eq!(logs.names("t"), ["t", "t/1", "t/2", "t/3"]);

    assert_eq!((a.trim("t", 1, 1), a.trim("t", 1, 0), a.trim("t", 1, -1)), (Ok(1), Ok(1), Ok(2)));
    assert_eq!(
        (a.trim("t", 1, 3), a.trim("t", 1, -2)),
        (Err(OffsetOutOfRange), Err(OffsetOutOfRange))
    );
    assert_eq!(a.trim("t", 4, 0), Err(UnknownTopicOrPartition));

    assert_eq!((a.delete("t"), a.delete("t")), (Ok(()), Err(UnknownTopicOrPartition)));
    assert!(logs.names("t").is_empty());
    assert_eq!(a.create("t", 2, &[]), Ok(()));
    assert_eq!((b.count("t", false), b.produce("t", 1)), (Ok(2), Ok(0)));
}

fn logs_with_names_that_kafka_allows_are_topics(Site { a, cluster, .. }: &mut Site) {
    cluster.ok(&["log", "create", "plain"]);
    cluster.ok(&["log", "create", "{tag}"]);
    assert_eq!(a.count("auto", true), Ok(1));
    assert_eq!(a.names(), ["auto", "plain", "t"]);
    assert_eq!((a.grow("plain", 2), a.produce("plain", 1)), (Ok(()), Ok(0)));
    for name in ["_kafka/brokers", "t/1", "{tag}", "", "new/1"] {
        let refused =
            [a.count(name, true).err(), a.create(name, 1, &[]).err(), a.delete(name).err()];
        assert_eq!(refused, [Some(InvalidTopicException); 3], "{name}");
        assert_eq!(a.trim(name, 0, -1), Err(InvalidTopicException));
        assert!(a.produce(name, 0).is_err());
    }
}

fn validation_changes_nothing(Site { a, logs, .. }: &mut Site) {
    let before = logs.all("t");
    let mut validate =
        |name| a.0.call(6, &creation(name, 3, &[]).with_validate_only(true)).topics.remove(0);
    assert_eq!(answer(validate("t").error_code), Err(TopicAlreadyExists));
    assert_eq!(validate("unborn").num_partitions, 3);
    assert_eq!(a.0.call(3, &growth("t", 9).with_validate_only(true)).results[0].error_code, 0);
    let edit = edit("t", &[(RETENTION, SET, "1")]).with_validate_only(true);
    assert_eq!(a.0.call(1, &edit).responses[0].error_code, 0);
    assert_eq!(a.create("unborn", 1, &[("retention.days", "1")]), Err(InvalidConfig));
    assert_eq!((logs.all("t"), logs.names("unborn")), (before, Vec::new()));
}

fn one_of_two_racing_requests_creates_the_topic(Site { a, b, logs, .. }: &mut Site) {
    a.0.send(6, &creation("race", 300, &[]));
    b.0.send(6, &creation("race", 200, &[(POLICY, "compact")]));
    let codes = [&mut *a, &mut *b]
        .map(|to| answer(to.0.receive::<CreateTopicsRequest>().topics[0].error_code));
    assert!(codes.contains(&Ok(())) && codes.contains(&Err(TopicAlreadyExists)), "{codes:?}");
    let (count, tables) = if codes[0].is_ok() { (300, false) } else { (200, true) };
    let all = logs.all("race");
    assert_eq!((all.len(), a.count("race", false)), (count, Ok(count)));
    assert!(all.values().all(|log| log.table.is_some() == tables));
    assert_eq!((a.delete("race"), logs.names("race")), (Ok(()), Vec::new()));
}

fn repeating_an_interrupted_request_finishes_it(Site { a, b, logs, .. }: &mut Site) {
    assert_eq!(a.create("half", 3, &[(RETENTION, "70000")]), Ok(()));
    logs.delete("half/1");
    logs.delete("half/2");
    logs.begin("half", &[("kafka.creating", "true"), ("kafka.created", "1")]);
    assert_eq!((b.count("half", false), b.produce("half", 2)), (Ok(3), Ok(0)));
    assert_eq!(a.create("half", 3, &[]), Err(TopicAlreadyExists));
    assert_eq!(logs.retention("half"), [(Some(70_000), None); 3]);

    logs.begin("half", &[("kafka.partitions", "4"), ("kafka.creating", "true")]);
    assert_eq!((a.grow("half", 4), logs.names("half").len()), (Err(InvalidPartitions), 4));

    logs.begin("half", &[("kafka.config.retention.ms", "80000"), ("kafka.applying", "true")]);
    assert_eq!(a.settings("half"), "retention.ms=70000");
    assert_eq!(a.alter("half", &[("flush.ms", SET, "1")]), Ok(()));
    assert_eq!(logs.retention("half"), [(Some(80_000), None); 4]);

    // `b` still has the topic in its cache, and must not bring the partition back.
    logs.begin("half", &[("kafka.deleting", "true")]);
    logs.delete("half/3");
    assert_eq!(b.produce("half", 3), Err(UnknownTopicOrPartition));
    assert_eq!(logs.names("half").len(), 3);
    assert!(!a.names().contains(&"half".to_owned()));
    assert_eq!((a.delete("half"), logs.names("half")), (Ok(()), Vec::new()));

    assert_eq!(a.create("half", 3, &[]), Ok(()));
    logs.begin("half", &[("kafka.deleting", "true")]);
    assert_eq!((a.create("half", 2, &[]), logs.names("half").len()), (Ok(()), 2));
    logs.begin("half", &[("kafka.deleting", "true")]);
    assert_eq!((a.count("half", true), logs.names("half").len()), (Ok(1), 1));
}

fn foreign_logs_are_neither_adopted_nor_deleted(Site { a, logs, .. }: &mut Site) {
    logs.create("f/2", &Default::default());
    assert_eq!(a.create("f", 3, &[]), Err(PolicyViolation));
    assert_eq!(a.create("f", 2, &[]), Ok(()));
    assert_eq!((a.grow("f", 3), a.count("f", false)), (Err(PolicyViolation), Ok(2)));
    logs.delete("f/1");
    logs.create_foreign("f/1");
    let foreign = logs.all("f").split_off("f/");
    assert!(a.produce("f", 1).is_err());
    assert_eq!(a.trim("f", 1, -1), Err(PolicyViolation));
    assert_eq!(a.alter("f", &[(RETENTION, SET, "1")]), Ok(()));
    assert_eq!((a.delete("f"), logs.all("f")), (Ok(()), foreign));
}

fn records_of_an_earlier_topic_are_neither_adopted_nor_lost(Site { a, logs, .. }: &mut Site) {
    assert_eq!((a.create("old", 3, &[]), a.produce("old", 2)), (Ok(()), Ok(0)));
    logs.delete("old");
    assert_eq!(a.create("old", 3, &[]), Err(PolicyViolation));
    assert_eq!(a.create("old", 2, &[]), Err(PolicyViolation));
    logs.create_foreign("old");
    assert_eq!(a.grow("old", 3), Err(PolicyViolation));
    assert_eq!((a.grow("old", 2), a.produce("old", 1)), (Ok(()), Ok(0)));
    assert_eq!(logs.all("old")["old/2"].next_offset, 1);
    logs.delete("old");
    assert_eq!((a.delete("old"), logs.names("old")), (Ok(()), Vec::new()));
}

/// As after a restore or a forced promotion.
fn a_topic_survives_new_incarnations(Site { a, b, logs, .. }: &mut Site) {
    assert_eq!(a.create("copy", 2, &[]), Ok(()));
    for (name, log) in logs.all("copy") {
        logs.delete(&name);
        logs.create(&name, &attributes_of(&log).0);
    }
    let incarnation = logs.all("copy")["copy/1"].incarnation;
    assert_eq!(b.produce("copy", 1), Ok(0));
    assert_eq!(logs.all("copy")["copy/1"].incarnation, incarnation);
}

fn every_version_is_answered(Site { a, gateways, cluster, .. }: &mut Site) {
    cluster.wait("both brokers", |_| gateways[0].brokers().len() == 2);
    for version in 0..=13 {
        let metadata = a.0.call(version, &lookup("t", true));
        let leader = metadata.topics[0].partitions[1].leader_id;
        assert!(metadata.brokers.iter().any(|broker| broker.node_id == leader));
        assert_eq!(metadata.cluster_id.is_some(), version >= 2);
        // Version 0 asks for all topics with an empty list.
        assert_eq!(a.0.call(version, &MetadataRequest::default()).topics.is_empty(), version > 0);
    }
    for version in 2..=6 {
        assert_eq!(a.0.call(version, &creation("v", 1, &[])).topics[0].error_code, 0);
        assert_eq!(a.0.call(version.min(5) - 2, &growth("v", 2)).results[0].error_code, 0);
        let describe = description(TOPIC, "v").with_include_synonyms(true);
        assert_eq!(a.0.call(version.min(5) - 1, &describe).results[0].error_code, 0);
        let delete = DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text("v"))]);
        for code in [0, UnknownTopicOrPartition.code()] {
            assert_eq!(a.0.call(version - 1, &delete).responses[0].error_code, code);
        }
    }
}

#[test]
fn settings_take_effect() {
    let site = &mut Site::start();
    retention_is_that_of_the_logs(site);
    racing_changes_leave_all_partitions_alike(site);
    a_new_policy_loses_no_records(site);
    compacted_topics_are_tables(site);
    defaults_and_brokers_are_described(site);
    an_outage_never_makes_a_topic_unknown(site);
}

fn retention_is_that_of_the_logs(Site { a, b, logs, cluster, .. }: &mut Site) {
    assert_eq!(a.create("r", 2, &[(RETENTION, "9223372036854775807")]), Ok(()));
    assert_eq!(a.produce("r", 0), Ok(0));
    assert_eq!(logs.retention("r"), [(Some(i64::MAX.unsigned_abs()), None); 2]);
    assert_eq!(a.alter("r", &[(RETENTION, SET, "-1"), ("retention.bytes", SET, "0")]), Ok(()));
    assert_eq!(b.settings("r"), "retention.bytes=0 retention.ms=-1");
    assert_eq!(logs.retention("r"), [(None, Some(1)); 2]);

    cluster.ok(&[
        "log",
        "retention",
        "r",
        "--max-age",
        "1h",
        "--unset",
        "max-bytes",
        "--partition",
        "0",
    ]);
    assert_eq!(b.settings("r"), "retention.ms=3600000");
    assert_eq!(a.alter("r", &[("max.message.bytes", SET, "99")]), Ok(()));
    assert_eq!(a.produce("r", 1), Err(MessageTooLarge));
    assert_eq!(logs.retention("r"), [(Some(3_600_000), None), (None, Some(1))]);
    // The partitions differ in both limits, so a change has to name both.
    let mut edits = vec![(RETENTION, SET, "3600000"), ("max.message.bytes", DELETE, "")];
    assert_eq!(a.alter("r", &edits), Err(InvalidConfig));
    edits.push(("retention.bytes", DELETE, ""));
    assert_eq!(a.alter("r", &edits), Ok(()));
    assert_eq!((a.grow("r", 3), a.produce("r", 1)), (Ok(()), Ok(0)));
    assert_eq!(logs.retention("r"), [(Some(3_600_000), None); 3]);

    // AlterConfigs resets the settings that it leaves out, but no limit.
    assert_eq!(a.alter("r", &[("flush.messages", SET, "5")]), Ok(()));
    assert_eq!(a.replace("r", "flush.ms", "7"), Ok(()));
    let settings = b.settings("r");
    assert!(
        settings.starts_with("flush.ms=7 ") && settings.ends_with("retention.ms=3600000"),
        "{settings}"
    );
    assert_eq!(logs.retention("r"), [(Some(3_600_000), None); 3]);
}

fn racing_changes_leave_all_partitions_alike(Site { a, b, logs, .. }: &mut Site) {
    assert_eq!(a.create("race", 100, &[]), Ok(()));
    a.0.send(1, &edit("race", &[(RETENTION, SET, "70000")]));
    b.0.send(1, &edit("race", &[("retention.bytes", SET, "80000")]));
    for to in [a, b] {
        assert_eq!(to.0.receive::<IncrementalAlterConfigsRequest>().responses[0].error_code, 0);
    }
    assert_eq!(logs.retention("race"), [(Some(70_000), Some(80_000)); 100]);
}

fn a_new_policy_loses_no_records(Site { a, logs, .. }: &mut Site) {
    assert_eq!(a.create("p", 2, &[(RETENTION, "70000"), ("retention.bytes", "80000")]), Ok(()));
    for (operation, item, policy, limits) in [
        (APPEND, "compact", "delete,compact", (Some(70_000), Some(1 << 30))),
        (SUBTRACT, "delete", "compact", (Some(604_800_000), Some(1 << 30))),
        (SET, "delete", "delete", (Some(70_000), Some(80_000))),
    ] {
        assert_eq!(a.alter("p", &[(POLICY, operation, item)]), Ok(()));
        assert_eq!(
            a.settings("p"),
            format!("{POLICY}={policy} retention.bytes=80000 retention.ms=70000")
        );
        assert_eq!(logs.retention("p"), [limits; 2], "{policy}");
    }
}

fn compacted_topics_are_tables(Site { a, logs, cluster, .. }: &mut Site) {
    assert_eq!(a.create("c", 2, &[(POLICY, "compact"), ("segment.ms", "60000")]), Ok(()));
    assert_eq!(logs.retention("c"), [(Some(60_000), Some(1 << 30)); 2]);
    assert_eq!(a.produce("c", 1), Ok(0));
    assert_eq!(cluster.ok(&["get", "c/1", "key"]).trim(), "x".repeat(100));
    assert_eq!(a.trim("c", 1, -1), Err(PolicyViolation));

    cluster.ok(&["log", "create", "users", "--table"]);
    assert_eq!(a.settings("users"), "cleanup.policy=compact");
    assert_eq!(a.alter("users", &[(POLICY, SET, "delete")]), Err(InvalidConfig));
    let edits = [("min.compaction.lag.ms", SET, "90000"), ("delete.retention.ms", SET, "0")];
    for (name, age_ms) in [("c", Some(90_000)), ("users", None)] {
        assert_eq!((a.alter(name, &edits), a.grow(name, 3)), (Ok(()), Ok(())));
        assert_eq!(logs.retention(name), [(age_ms, None); 3]);
        for log in logs.all(name).into_values() {
            assert_eq!(log.table.unwrap().limits.unwrap().keep_deletions_ms, Some(0));
        }
    }
}

fn defaults_and_brokers_are_described(Site { a, .. }: &mut Site) {
    for (kind, name, setting, value) in
        [(TOPIC, "r", POLICY, "delete"), (4, "1", "default.replication.factor", "1")]
    {
        let mut request = description(kind, name);
        request.resources[0].configuration_keys = Some(vec![text(setting)]);
        let entries = a.0.call(4, &request).results.remove(0).configs;
        let entries: Vec<_> = entries.into_iter().map(|it| (it.value, it.config_source)).collect();
        assert_eq!(entries, [(Some(text(value)), 5)]);
    }
}

fn an_outage_never_makes_a_topic_unknown(Site { a, b, gateways, cluster, .. }: &mut Site) {
    assert_eq!(a.count("r", false), Ok(3));
    cluster.kill_node(1);
    let mut lister = gateways[0].connect();
    lister.send(9, &MetadataRequest::default().with_topics(None));
    b.0.send(9, &lookup("c", true));
    assert_eq!(a.count("r", false), Ok(3));
    assert_eq!(
        answer(b.0.receive::<MetadataRequest>().topics[0].error_code),
        Err(LeaderNotAvailable)
    );
    assert_eq!(lister.receive_frame(), None);
}

#[test]
fn each_request_needs_only_the_permissions_in_the_manual() {
    let cluster = Cluster::secured_as("4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    let gateway = Gateway::start(&cluster, &[]);
    let user = |name: &str, first: &str, others: &str| {
        let (first, others) = (format!("{first}:t"), format!("{others}:t/*"));
        cluster.ok(&["access", "add", name, "--allow", &first, "--allow", &others]);
        Admin(log_in(&gateway, name, cluster.ok(&["access", "token", name]).trim()).unwrap())
    };
    let refused = Err(TopicAuthorizationFailed);
    let mut creator = user("creator", "create", "create");
    let mut writer = user("writer", "append", "append");
    let mut reader = user("reader", "read", "read");
    let mut narrow = user("narrow", "read,create,configure,delete", "read");
    let mut owner = user("owner", "append,configure,delete", "append,create,configure,delete");

    assert_eq!(reader.count("t", true), Err(UnknownTopicOrPartition));
    assert_eq!(
        answer(
            reader.0.call(6, &creation("t", 1, &[]).with_validate_only(true)).topics[0].error_code
        ),
        refused
    );
    assert_eq!(narrow.create("t", 2, &[]), refused);
    assert_eq!(creator.create("t", 2, &[(RETENTION, "70000")]), Ok(()));
    assert_eq!(creator.create("t", 2, &[]), Err(TopicAlreadyExists));

    assert_eq!((writer.count("t", true), writer.produce("t", 1)), (Ok(2), Ok(0)));
    assert_eq!((reader.count("t", true), reader.names()), (Ok(2), vec!["t".to_owned()]));
    assert_eq!((creator.count("t", false).map(drop), creator.names()), (refused, Vec::new()));
    assert_eq!(reader.trim("t", 1, -1).map(drop), refused);

    // None of these may take the first step of a change that it can't finish.
    assert_eq!(
        [narrow.grow("t", 3), narrow.alter("t", &[(RETENTION, SET, "1")]), narrow.delete("t")],
        [refused; 3]
    );
    assert_eq!(
        (reader.count("t", false), reader.settings("t")),
        (Ok(2), "retention.ms=70000".into())
    );
    assert_eq!(
        [owner.grow("t", 3), owner.alter("t", &[(RETENTION, DELETE, "")]), owner.delete("t")],
        [Ok(()); 3]
    );
}

#[test]
fn one_rule_suffices_for_all_partitions_of_a_topic() {
    let cluster = Cluster::secured_as("4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a11", 1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["access", "add", "owner", "--allow", "append,create,configure,delete:t/#"]);
    let token = cluster.ok(&["access", "token", "owner"]);
    let mut owner = Admin(log_in(&gateway, "owner", token.trim()).unwrap());
    assert_eq!(owner.create("u", 2, &[]), Err(TopicAuthorizationFailed));
    assert_eq!([owner.create("t", 2, &[]), owner.grow("t", 4)], [Ok(()); 2]);
    assert_eq!(owner.produce("t", 3), Ok(0));
    assert_eq!(owner.delete("t"), Ok(()));
}
