//! Who may use and see a group.

use kafka_protocol::ResponseError::*;

use super::{
    GROUP,
    client::{Member, SUBSCRIPTION, TOPIC},
    consumers::Consumer,
};
use crate::{
    access::with_token,
    cluster::Cluster,
    kafka::{
        harness::{Connection, Gateway},
        security::log_in,
    },
};

/// A secured cluster with [`TOPIC`], and a gateway that may see none of the topics.
pub struct Secured {
    pub gateway: Gateway,
    pub cluster: Cluster,
}

fn add_principal(cluster: &Cluster, name: &str, options: &[&str]) -> String {
    cluster.ok(&[&["access", "add", name], options].concat());
    cluster.ok(&["access", "token", name]).trim().to_owned()
}

impl Secured {
    /// `allowed` has further options for the gateway's principal.
    pub fn start(id: &str, allowed: &[&str]) -> Self {
        let cluster = Cluster::secured_as(id, 1);
        let file = cluster.path("kafka.token");
        let own_logs = ["--allow", "read,append,create,fence,trim,configure:_kafka/*"];
        let token = add_principal(&cluster, "kafka", &[&own_logs, allowed].concat());
        std::fs::write(&file, token).unwrap();
        let options = ["--token-file", file.to_str().unwrap(), "--kafka-session-timeout", "30m"];
        let gateway = Gateway::start(&cluster, &options);
        cluster.ok(&["log", "create", TOPIC]);
        Self { gateway, cluster }
    }

    /// Adds a principal with these options of `access add`.
    pub fn token(&self, name: &str, options: &[&str]) -> String {
        add_principal(&self.cluster, name, options)
    }

    pub fn connect(&self, name: &str, token: &str) -> Connection {
        log_in(&self.gateway, name, token).unwrap()
    }

    pub fn log_in_with(&self, name: &str, options: &[&str]) -> Connection {
        self.connect(name, &self.token(name, options))
    }

    pub fn log_in(&self, name: &str, rule: &str) -> Connection {
        self.log_in_with(name, &["--allow", rule])
    }
}

#[test]
fn a_migrated_group_admits_its_application_and_a_monitor_but_no_stranger() {
    let secured = Secured::start("6a1f3c52-8d47-4b90-a3e6-2c9b5d7e0f14", &[]);
    let connect = |name: &str, rule: &str| secured.log_in(name, rule);
    let mut mover = Member::new(connect("mover", "read,own:*"), GROUP);
    let mut monitor = Consumer::new(connect("monitor", "view:orders/#"), "monitor");
    let mut stranger = Consumer::new(connect("stranger", "read:x"), "stranger");
    let mut billing = Consumer::new(connect("billing", "read:orders"), "billing");

    assert_eq!(stranger.heartbeat(), Err(TopicAuthorizationFailed));
    mover.commit(9, &[(0, 7, "")]).unwrap();
    monitor.member.generation = -1;
    assert_eq!(monitor.member.commit(9, &[(0, 8, "")]), Err(GroupAuthorizationFailed));
    let mut unused = Member::new(connect("viewer", "view:orders/#"), "unused");
    assert_eq!(unused.commit(9, &[(0, 8, "")]), Err(GroupAuthorizationFailed));
    assert_eq!(unused.join(9, b"no topics").err(), Some(GroupAuthorizationFailed));
    secured.gateway.await_line("the principal may only view");
    assert_eq!(unused.offset(), -1);
    assert!(!unused.is_listed(5), "a viewer creates no group");
    assert_eq!(monitor.member.delete(2), Err(GroupAuthorizationFailed));
    assert_eq!(billing.await_partitions(1), [0]);
    assert_eq!(billing.member.offset(), 7);

    assert!(monitor.member.is_listed(5) && !stranger.member.is_listed(5));
    assert_eq!(monitor.member.fetch(8, None).unwrap(), [(0, 7, String::new())]);
    assert_eq!(monitor.describe().unwrap().members.len(), 1);
    assert_eq!(monitor.member.describe(6).unwrap().authorized_operations, 1 << 8);
    assert_eq!(stranger.member.fetch(8, None), Err(GroupAuthorizationFailed));
    assert_eq!(stranger.describe().err(), Some(GroupAuthorizationFailed));
    for outsider in [&mut monitor, &mut stranger] {
        outsider.member.id = billing.member.id.clone();
        outsider.member.generation = -1;
        assert_eq!(outsider.heartbeat(), Err(GroupAuthorizationFailed));
        assert_eq!(outsider.member.leave(5), Err(GroupAuthorizationFailed));
        assert_eq!(outsider.member.join(9, SUBSCRIPTION).err(), Some(GroupAuthorizationFailed));
    }
    assert_eq!(billing.heartbeat(), Ok(vec![0]));

    let mut named = Member::new(connect("named", &format!("view:kafka:{GROUP}")), GROUP);
    assert_eq!(&*named.describe(6).unwrap().group_state, "Stable");
}

#[test]
fn a_group_and_its_cursors_have_one_owner_until_that_is_removed() {
    let secured = Secured::start("5b2d7f40-9e13-4c68-a7d5-8c0f1e3b6a92", &[]);
    let cluster = &secured.cluster;
    let cursor = format!("kafka:{GROUP}");
    let owner = || cluster.ok(&["cursor", "show", TOPIC, &cursor]);
    let mut billing = Member::new(secured.log_in("billing", "read:orders"), GROUP);
    let mut reports = Member::new(secured.log_in("reports", "read:*"), GROUP);
    let sharing = ["--allow", "read:orders", "--allow", &format!("read:{cursor}")];
    let mut second = Member::new(secured.log_in_with("second", &sharing), GROUP);

    billing.commit(8, &[(0, 3, "")]).unwrap();
    let refusals = [
        reports.join(7, SUBSCRIPTION).err(),
        reports.commit(8, &[(0, 4, "")]).err(),
        reports.delete_offset(0).err(),
        reports.delete(2).err(),
    ];
    assert_eq!(refusals, [Some(GroupAuthorizationFailed); 4]);
    secured.gateway.await_line("the group belongs to another principal");
    second.commit(8, &[(0, 5, "")]).unwrap();
    assert!(owner().contains("owner    billing"), "{}", owner());

    cluster.ok(&["access", "revoke", "billing"]);
    reports.join(7, SUBSCRIPTION).unwrap();
    reports.sync(5, b"").unwrap();
    assert_eq!(reports.offset(), 5);
    reports.commit(8, &[(0, 6, "")]).unwrap();
    assert!(owner().contains("owner    reports"), "{}", owner());
}

#[test]
fn a_group_that_has_only_its_cursors_is_closed_to_all_but_their_owner() {
    let secured = Secured::start("9f4c1a63-0d85-4e27-b3a9-6e2d8b7c5f10", &[]);
    let cluster = &secured.cluster;
    let token = secured.token("billing", &["--allow", "read:orders"]);
    let file = cluster.path("billing.token");
    std::fs::write(&file, &token).unwrap();
    let appended = cluster.quorate_with(&["append", TOPIC], b"1\n");
    assert!(appended.status.success(), "{appended:?}");
    let consume = ["consume", TOPIC, "--cursor", &format!("kafka:{GROUP}"), "--limit", "1"];
    let output = with_token(cluster, &file, &consume);
    assert!(output.status.success(), "{output:?}");

    let mut reports = Member::new(secured.log_in("reports", "read:orders"), GROUP);
    assert_eq!(reports.join(7, SUBSCRIPTION).err(), Some(GroupAuthorizationFailed));
    assert_eq!(reports.commit(8, &[(0, 4, "")]), Err(GroupAuthorizationFailed));
    let mut billing = Member::new(secured.connect("billing", &token), GROUP);
    billing.join(7, SUBSCRIPTION).unwrap();
}

#[test]
fn a_rule_to_own_a_group_locks_out_the_principal_that_has_it() {
    let secured = Secured::start("3e8a5d21-6c7f-4a09-8b14-9d2f0c5e7a63", &["--allow", "observe"]);
    let mut reports = Member::new(secured.log_in("reports", "read:orders"), GROUP);
    reports.join(7, SUBSCRIPTION).unwrap();
    reports.sync(5, b"").unwrap();
    reports.commit(8, &[(0, 3, "")]).unwrap();

    let rules = ["--allow", "read:orders", "--allow", "own:kafka:*"];
    let mut billing = Consumer::new(secured.log_in_with("billing", &rules), "billing");
    secured.cluster.wait("the rule", |_| reports.heartbeat(4) == Err(GroupAuthorizationFailed));
    assert_eq!(reports.commit(8, &[(0, 4, "")]), Err(GroupAuthorizationFailed));
    assert_eq!(billing.await_partitions(1), [0], "the classic member is gone");

    reports.id = billing.member.id.clone();
    let refusals =
        [reports.leave(5).err(), reports.delete(2).err(), reports.delete_offset(0).err()];
    assert_eq!(refusals, [Some(GroupAuthorizationFailed); 3]);
    assert_eq!(reports.offset(), 3);
    assert_eq!(reports.describe(6).unwrap().members.len(), 1);
    let mut unborn = Member::new(reports.connection, "1234");
    assert_eq!(unborn.join(7, SUBSCRIPTION).err(), Some(GroupAuthorizationFailed));
    secured.gateway.await_line("allow the principal to own kafka:1234");
}
