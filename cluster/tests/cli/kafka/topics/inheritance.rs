//! Topics follow the defaults that they have inherited, and no other topic is touched.

use kafka_protocol::ResponseError::*;
use serde_json::json;

use super::{POLICY, RETENTION, Site, admin::*};
use crate::{
    cluster::Cluster,
    kafka::{harness::Gateway, security::log_in},
};

const DEFAULT: &str = "log.retention.ms";
const FROM_TOPIC: i8 = 1;
const FROM_ALL_BROKERS: i8 = 3;

/// The greatest age in each of the topic's logs.
fn ages(logs: &Logs, name: &str) -> Vec<Option<u64>> {
    logs.retention(name).into_iter().map(|(age_ms, _)| age_ms).collect()
}

#[track_caller]
fn set_default(admin: &mut Admin, age_ms: u64) {
    assert_eq!(admin.alter_defaults(&[(DEFAULT, SET, &age_ms.to_string())]), Ok(()));
}

#[test]
fn only_inherited_settings_follow_the_defaults() {
    let site = &mut Site::start();
    changes_arrive_in_both_directions(site);
    values_from_other_programs_stay(site);
    a_partition_with_its_own_retention_fails_the_change_visibly(site);
    an_interrupted_change_is_finished(site);
}

fn changes_arrive_in_both_directions(Site { a, b, logs, cluster, .. }: &mut Site) {
    assert_eq!((a.create("early", 2, &[]), a.count("automatic", true)), (Ok(()), Ok(1)));
    set_default(a, 70_000);
    assert_eq!(b.create("late", 2, &[]), Ok(()));
    assert_eq!(b.create("own", 1, &[(RETENTION, "70000")]), Ok(()));
    assert_eq!(b.create("compacted", 1, &[(POLICY, "compact")]), Ok(()));
    cluster.ok(&["topic", "create", "asked", "--with-defaults"]);
    cluster.ok(&["topic", "create", "unasked"]);
    let compacting = logs.retention("compacted");
    for age_ms in [Some(900_000), Some(60_000), None, Some(80_000)] {
        match age_ms {
            Some(age_ms) => set_default(b, age_ms),
            None => assert_eq!(b.alter_defaults(&[(DEFAULT, DELETE, "")]), Ok(())),
        }
        let following = ["early", "automatic", "late", "asked"].map(|name| ages(logs, name));
        assert_eq!(following.concat(), [age_ms; 6]);
        assert_eq!([ages(logs, "own"), ages(logs, "unasked")], [[Some(70_000)], [None]]);
        assert_eq!(logs.retention("compacted"), compacting);
    }
    assert_eq!(a.setting("late", RETENTION), ("80000".to_owned(), FROM_ALL_BROKERS));
    assert_eq!(a.setting("own", RETENTION), ("70000".to_owned(), FROM_TOPIC));
    let described = cluster.json(&["topic", "describe", "late"]);
    assert_eq!(
        [&described["declared"], &described["inherited"]],
        [&json!({}), &json!({RETENTION: "80000"})]
    );
    assert!(cluster.ok(&["topic", "describe", "late"]).contains(", inherited"));
}

fn values_from_other_programs_stay(Site { a, logs, cluster, .. }: &mut Site) {
    // This is the topic that a gateway of 0.9.0 creates with these defaults.
    cluster.ok(&["topic", "create", "released", "--set", "retention.ms=80000"]);
    cluster.ok(&["log", "retention", "automatic", "--max-age", "1h"]);
    cluster.ok(&["topic", "configure", "asked", "--unset", RETENTION]);
    set_default(a, 50_000);
    let kept = ["released", "automatic", "asked"].map(|name| ages(logs, name));
    assert_eq!(kept.concat(), [Some(80_000), Some(3_600_000), None]);
    assert_eq!(a.setting("automatic", RETENTION), ("3600000".to_owned(), FROM_TOPIC));

    assert_eq!(a.alter("released", &[(RETENTION, DELETE, "")]), Ok(()));
    cluster.ok(&["topic", "configure", "asked", "--unset", RETENTION, "--with-defaults"]);
    set_default(a, 55_000);
    assert_eq!([ages(logs, "released"), ages(logs, "asked")], [[Some(55_000)]; 2]);
}

fn a_partition_with_its_own_retention_fails_the_change_visibly(
    Site { a, logs, cluster, .. }: &mut Site,
) {
    cluster.ok(&["log", "retention", "late/1", "--max-age", "1h"]);
    let (_, message) = a.alter_defaults(&[(DEFAULT, SET, "56000")]).unwrap_err();
    assert!(message.contains("are stored") && message.contains("\"late\""), "{message}");
    assert_eq!(ages(logs, "late"), [Some(55_000), Some(3_600_000)]);
    assert_eq!(ages(logs, "early"), [Some(56_000); 2]);
    assert_eq!(cluster.json(&["topic", "describe", "late"])["behind_defaults"], true);
    cluster.ok(&["topic", "configure", "late", "--max-age", "1h"]);
    set_default(a, 56_000);
}

fn an_interrupted_change_is_finished(Site { logs, cluster, .. }: &mut Site) {
    let raised =
        [("kafka.config.retention.ms", "990000"), ("kafka.inherited.retention.ms", "990000")];
    logs.begin_defaults(DEFAULT, "990000");
    logs.begin("early", &[raised[0], raised[1], ("kafka.applying", "true")]);
    cluster.wait("the topics to follow", |_| {
        [ages(logs, "early"), ages(logs, "released")].concat() == [Some(990_000); 3]
    });
}

#[test]
fn a_gateway_finishes_a_change_in_the_name_of_a_principal_that_may_make_it() {
    let cluster = Cluster::secured_as("0d6b1a52-93c4-4f0e-8a77-5be2c1f49d37", 1);
    let token = |name: &str, rules: &[&str]| {
        let allowed = rules.iter().flat_map(|rule| ["--allow", *rule]);
        cluster.ok(&Vec::from_iter(["access", "add", name].into_iter().chain(allowed)));
        cluster.ok(&["access", "token", name]).trim().to_owned()
    };
    let own =
        token("kafka", &["read,append,create,fence,trim,configure:_kafka/*", "view:*", "delegate"]);
    let file = cluster.path("kafka.token");
    std::fs::write(&file, own).unwrap();
    let gateway =
        Gateway::start(&cluster, &["--token-file", file.to_str().unwrap(), "--require-token"]);
    let user = |name, rule| Admin(log_in(&gateway, name, &token(name, &[rule])).unwrap());
    let mut tenant = user("tenant", "read,append,create:t/#");
    let mut narrow = user("narrow", "configure:_kafka/brokers");
    let mut operator = user("operator", "view,configure:*");
    assert_eq!(tenant.create("t", 2, &[]), Ok(()));

    let (error, message) = narrow.alter_defaults(&[(DEFAULT, SET, "1")]).unwrap_err();
    assert_eq!(error, ClusterAuthorizationFailed);
    assert!(message.contains("not changed") && message.contains("configure on t/#"), "{message}");
    assert_eq!(narrow.alter_defaults(&[("num.partitions", SET, "2")]), Ok(()));
    assert_eq!(tenant.setting("t", RETENTION).0, "-1");

    // A partition with another retention keeps the request from finishing.
    set_default(&mut operator, 60_000);
    cluster.ok(&["log", "retention", "t/1", "--max-age", "1h"]);
    assert!(operator.alter_defaults(&[(DEFAULT, SET, "900000")]).is_err());
    cluster.ok(&["log", "retention", "t/1", "--max-age", "1min"]);
    drop(gateway);
    let gateway =
        Gateway::start(&cluster, &["--token-file", file.to_str().unwrap(), "--require-token"]);
    cluster.wait("the topic to follow", |cluster| {
        cluster.json(&["topic", "describe", "t"])["inherited"][RETENTION] == "900000"
    });
    assert!(!gateway.process.output().unwrap().contains("may not have followed"));
}

#[test]
fn restored_topics_keep_their_retention_and_follow_the_restored_defaults() {
    let old = Cluster::of(1);
    let gateway = Gateway::start(&old, &[]);
    let mut admin = Admin(gateway.connect());
    set_default(&mut admin, 900_000);
    assert_eq!(admin.create("t", 2, &[]), Ok(()));
    let folder = old.path("archive");
    let folder = folder.to_str().unwrap();
    old.ok(&["archive", "run", "--once", "--to", folder]);
    drop(gateway);

    let new = Cluster::another(1);
    let logs = Logs::of(&new);
    let restore = |more: &[&str]| new.ok(&[&["restore", "--yes", "--from", folder], more].concat());
    let shown = restore(&["--resume-retention"]);
    assert!(shown.contains("restored too: log.retention.ms=900000"), "{shown}");
    let gateway = Gateway::start(&new, &[]);
    let admin = &mut Admin(gateway.connect());
    assert_eq!(admin.setting("t", RETENTION), ("900000".to_owned(), FROM_ALL_BROKERS));
    set_default(admin, 60_000);
    assert_eq!(ages(&logs, "t"), [Some(60_000); 2]);

    // These copies arrive where the default is shorter than theirs.
    restore(&["--logs", "t", "--prefix", "on.", "--resume-retention"]);
    restore(&["--logs", "t", "--prefix", "off."]);
    set_default(admin, 50_000);
    assert_eq!([ages(&logs, "on.t"), ages(&logs, "off.t")], [[Some(900_000); 2], [None; 2]]);
    assert_eq!(admin.setting("on.t", RETENTION), ("900000".to_owned(), FROM_TOPIC));
}

#[test]
fn a_mirrored_topic_keeps_its_retention_at_a_site_with_other_defaults() {
    let (eu, us) = crate::sites::Site::pair();
    let source = Gateway::start(&eu, &[]);
    let admin = &mut Admin(source.connect());
    set_default(admin, 800_000);
    assert_eq!(admin.create("t", 1, &[]), Ok(()));
    let runner = us.mirror("dr", &eu, "t");
    set_default(admin, 900_000);
    let age = || {
        let described = us.quorate(&["topic", "describe", "t", "--output", "json"]);
        serde_json::from_slice(&described.stdout)
            .map_or(json!(null), |found: serde_json::Value| found["settings"][RETENTION].clone())
    };
    us.wait("the copy to follow its source", |_| age() == "900000");

    let mirror = Gateway::start(&us, &[]);
    let admin = &mut Admin(mirror.connect());
    set_default(admin, 60_000);
    drop(runner);
    us.wait("the promotion", |site| {
        site.quorate(&["mirror", "promote", "dr", "--force"]).status.success()
    });
    set_default(admin, 50_000);
    assert_eq!(age(), "900000");
}
