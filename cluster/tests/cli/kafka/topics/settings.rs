//! Settings that concern records, the values that are reported, and the settings of all brokers.

use kafka_protocol::{ResponseError::*, records::TimestampType};
use quorate_packing::kafka::{GZIP, Header, LZ4, SNAPPY, UNCOMPRESSED, ZSTD};

use super::{POLICY, RETENTION, Site, admin::*};
use crate::{
    cluster::Cluster,
    kafka::{
        fetch,
        harness::{Gateway, text},
        security::log_in,
    },
};

const NO_ID: (i64, i16, i32) = (-1, -1, -1);

impl Admin {
    fn alter_brokers(&mut self, edits: &[(&str, i8, &str)]) -> Answer {
        self.alter_defaults(edits).map_err(|(error, _)| error)
    }

    /// The settings that were changed for all brokers, as `name=value name=value`.
    fn of_brokers(&mut self) -> String {
        let entries = self.0.call(4, &description(BROKER, "")).results.remove(0).configs;
        let shown = entries.into_iter().map(|it| format!("{}={}", it.name, it.value.unwrap()));
        shown.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn settings_that_concern_records_are_honoured_or_have_their_real_values() {
    let site = &mut Site::start();
    the_type_of_timestamps_changes_only_new_records(site);
    timestamps_have_bounds(site);
    consumers_get_the_topics_codec(site);
    declared_values_read_back_and_real_ones_are_shown(site);
    the_settings_of_kafka_3_are_accepted(site);
}

fn the_type_of_timestamps_changes_only_new_records(Site { a, .. }: &mut Site) {
    assert_eq!(a.create("times", 1, &[]), Ok(()));
    for kind in ["CreateTime", "LogAppendTime", "CreateTime", "LogAppendTime"] {
        assert_eq!(a.alter("times", &[("message.timestamp.type", SET, kind)]), Ok(()));
        a.produce("times", 0).unwrap();
        let fetched = fetch::fetch(&mut a.0, &fetch::request("times", &[0], 1 << 20));
        for record in fetch::records(&fetched[0]) {
            let has_own_time = record.offset % 2 == 0;
            assert_eq!(record.timestamp == 1, has_own_time, "{record:?}");
            assert_eq!(record.timestamp_type == TimestampType::Creation, has_own_time);
        }
    }
}

fn timestamps_have_bounds(Site { a, .. }: &mut Site) {
    let before = "message.timestamp.before.max.ms";
    assert_eq!(a.create("bounded", 1, &[(before, "3600000")]), Ok(()));
    assert_eq!(a.produce("bounded", 0), Err(InvalidTimestamp));
    let edits = [(before, DELETE, ""), ("message.timestamp.after.max.ms", SET, "0")];
    assert_eq!(a.alter("bounded", &edits), Ok(()));
    assert_eq!(a.produce("bounded", 0), Ok(0));
}

fn consumers_get_the_topics_codec(Site { a, cluster, .. }: &mut Site) {
    assert_eq!(a.create("codecs", 1, &[]), Ok(()));
    let value = "v".repeat(5000);
    let codecs = [
        ("gzip", GZIP),
        ("snappy", SNAPPY),
        ("lz4", LZ4),
        ("zstd", ZSTD),
        ("producer", UNCOMPRESSED),
    ];
    for (name, codec) in codecs {
        assert_eq!(a.alter("codecs", &[("compression.type", SET, name)]), Ok(()));
        let offset = a.0.append("codecs", NO_ID, &[&value]).unwrap();
        let fetched = fetch::fetch(&mut a.0, &fetch::request("codecs", &[offset], 1 << 20));
        let header = Header::of(fetched[0].records.as_ref().unwrap()).unwrap();
        assert_eq!(header.codec(), codec, "{name}");
    }
    assert!(cluster.ok(&["read", "codecs"]) == format!("{value}\n").repeat(codecs.len()));
}

fn declared_values_read_back_and_real_ones_are_shown(Site { a, cluster, gateways, .. }: &mut Site) {
    let broker = a.0.call(4, &description(BROKER, "1")).results.remove(0).configs;
    let listeners = broker.into_iter().find(|entry| entry.name == text("advertised.listeners"));
    let expected = format!("PLAINTEXT://{}", gateways[0].address);
    assert_eq!(listeners.unwrap().value, Some(text(&expected)));

    let ratio = "min.cleanable.dirty.ratio";
    let asked = [("max.message.bytes", "10485760"), (ratio, "0.1"), ("min.insync.replicas", "2")];
    let created = a.0.call(6, &creation("real", 1, &asked)).topics.remove(0);
    assert_eq!(created.replication_factor, 1, "the cluster has one node");
    let size =
        created.configs.unwrap().into_iter().find(|entry| entry.name == text("max.message.bytes"));
    assert_eq!(size.unwrap().value, Some(text("10485760")));
    assert_eq!(
        a.settings("real"),
        format!("max.message.bytes=10485760 {ratio}=0.1 min.insync.replicas=1")
    );
    assert_eq!(a.0.append("real", NO_ID, &[&"v".repeat(5 << 20)]), Ok(0));

    let entries = a.0.call(4, &description(TOPIC, "real")).results.remove(0).configs;
    let explained =
        entries.into_iter().find(|entry| entry.name == text(ratio)).unwrap().documentation;
    assert!(explained.unwrap().contains("is 0.0 in effect, not 0.1"));
    let described = cluster.json(&["topic", "describe", "real"]);
    assert_eq!([&described["declared"][ratio], &described["settings"][ratio]], ["0.1", "0.0"]);
    let deviating = described["deviations"].as_array().unwrap().iter().map(|one| &one["setting"]);
    assert_eq!(Vec::from_iter(deviating), [ratio, "min.insync.replicas", "replication.factor"]);
    let shown = cluster.ok(&["topic", "describe", "real"]);
    assert!(shown.contains("replication.factor is 1 in effect, not 3"), "{shown}");
    let changed =
        cluster.quorate(&["topic", "configure", "real", "--set", "min.insync.replicas=3"]);
    let said = String::from_utf8(changed.stderr).unwrap();
    assert!(said.contains("min.insync.replicas is 1 in effect, not 3"), "{said}");
}

fn the_settings_of_kafka_3_are_accepted(Site { a, .. }: &mut Site) {
    let asked = [
        ("message.downconversion.enable", "true"),
        ("message.format.version", "3.0-IV1"),
        ("message.timestamp.before.max.ms", "9223372036854775807"),
        ("message.timestamp.difference.max.ms", "3600000"),
        ("segment.bytes", "1024"),
    ];
    assert_eq!(a.create("three", 1, &asked), Ok(()));
    assert_eq!(a.settings("three"), asked.map(|(name, value)| format!("{name}={value}")).join(" "));
    assert_eq!(a.produce("three", 0), Err(InvalidTimestamp));
    // Kafka 4 would refuse a copy of a topic that lists them.
    let entries = a.0.call(4, &description(TOPIC, "real")).results.remove(0).configs;
    assert!(entries.iter().all(|entry| entry.name != text("message.format.version")));
}

#[test]
fn new_topics_get_the_same_defaults_through_every_gateway() {
    let Site { a, b, logs, gateways, cluster } = &mut Site::start();
    cluster.ok(&["topic", "create", "earlier"]);
    let defaults = [("num.partitions", SET, "3"), ("log.retention.ms", SET, "70000")];
    assert_eq!(a.alter_brokers(&defaults), Ok(()));
    assert_eq!(a.alter_brokers(&[("num.io.threads", SET, "3")]), Err(InvalidConfig));
    assert_eq!(b.of_brokers(), "num.partitions=3 log.retention.ms=70000");

    assert_eq!(b.count("automatic", true), Ok(3));
    assert_eq!(logs.retention("automatic"), [(Some(70_000), None); 3]);
    assert_eq!(b.create("asked", -1, &[(POLICY, "delete")]), Ok(()));
    assert_eq!(logs.retention("asked"), [(Some(70_000), None); 3]);
    assert_eq!(b.create("own", 2, &[(RETENTION, "-1")]), Ok(()));
    assert_eq!(logs.retention("own"), [(None, None); 2]);
    assert_eq!(b.alter("own", &[(RETENTION, DELETE, "")]), Ok(()));
    assert_eq!(logs.retention("own"), [(Some(70_000), None); 2]);
    assert_eq!(logs.retention("earlier"), [(None, None)]);

    let edits = [("auto.create.topics.enable", SET, "false"), ("num.partitions", DELETE, "")];
    assert_eq!(b.alter_brokers(&edits), Ok(()));
    assert_eq!(a.count("missing", true), Err(UnknownTopicOrPartition));
    gateways[0].process.kill().unwrap();
    gateways[0].restart(cluster);
    let shown = Admin(gateways[0].connect()).of_brokers();
    assert_eq!(shown, "auto.create.topics.enable=false log.retention.ms=70000");
}

#[test]
fn changing_the_defaults_needs_a_permission() {
    let cluster = Cluster::secured_as("0d6b1a52-93c4-4f0e-8a77-5be2c1f49d36", 1);
    let gateway = Gateway::start(&cluster, &[]);
    let user = |name: &str, rule: &str| {
        cluster.ok(&["access", "add", name, "--allow", rule]);
        Admin(log_in(&gateway, name, cluster.ok(&["access", "token", name]).trim()).unwrap())
    };
    let mut application = user("application", "read,append,create,configure:t/#");
    let mut operator = user("operator", "configure:_kafka/brokers");
    let edits = [("num.partitions", SET, "2"), ("log.retention.bytes", SET, "80000")];
    assert_eq!(application.alter_brokers(&edits), Err(ClusterAuthorizationFailed));
    assert_eq!(application.of_brokers(), "");
    assert_eq!(operator.alter_brokers(&edits), Ok(()));
    assert_eq!(application.count("t", true), Ok(2));
    assert_eq!(application.setting("t", "retention.bytes"), ("80000".to_owned(), 3));
    let created = cluster.quorate(&["topic", "create", "plain"]);
    let note = String::from_utf8_lossy(&created.stderr);
    assert!(note.contains("defaults (2 partitions, retention.bytes=80000)"), "{note}");
    assert_eq!(cluster.json(&["topic", "describe", "plain"])["settings"], serde_json::json!({}));
    cluster.ok(&["topic", "create", "asked", "--with-defaults", "--max-age", "1s"]);
    let asked = cluster.json(&["topic", "describe", "asked"]);
    assert_eq!(asked["partition_count"], 2);
    let settings = serde_json::json!({"retention.bytes": "80000", "retention.ms": "1000"});
    assert_eq!(asked["settings"], settings);
    assert_eq!(asked["inherited"], serde_json::json!({"retention.bytes": "80000"}));
    assert_eq!(user("narrow", "read,create:u").count("u", true), Err(UnknownTopicOrPartition));
    cluster.wait("the reason", |_| gateway.process.output().unwrap().contains("create on u/#"));
}

#[test]
fn a_gateway_with_two_sites_copies_the_defaults() {
    let (eu, us) = crate::sites::Site::pair();
    eu.ok(&["topic", "create", "t"]);
    let _runner = us.mirror("dr", &eu, "t");
    let gateway = Gateway::start(&us, &["--other-site", &eu.profile]);
    assert_eq!(Admin(gateway.connect()).alter_brokers(&[("num.partitions", SET, "5")]), Ok(()));
    for site in [&eu, &us] {
        site.wait("the defaults", |site| {
            let described = site.quorate(&["log", "describe", "_kafka/brokers"]);
            String::from_utf8_lossy(&described.stdout).contains("num.partitions")
        });
    }
}
