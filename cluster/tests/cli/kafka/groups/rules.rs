//! The rules for a group's topics decide who may use and see it.

use kafka_protocol::ResponseError::*;

use super::{
    GROUP,
    client::{Member, SUBSCRIPTION, TOPIC},
    consumers::Consumer,
};
use crate::{
    cluster::Cluster,
    kafka::{harness::Gateway, security::log_in},
};

#[test]
fn a_migrated_group_admits_its_application_and_a_monitor_but_no_stranger() {
    let cluster = Cluster::secured_as("6a1f3c52-8d47-4b90-a3e6-2c9b5d7e0f14", 1);
    let token = |name: &str, rule: &str| {
        cluster.ok(&["access", "add", name, "--allow", rule]);
        cluster.ok(&["access", "token", name]).trim().to_owned()
    };
    let file = cluster.path("kafka.token");
    std::fs::write(&file, token("kafka", "read,append,create,fence,trim,configure:_kafka/*"))
        .unwrap();
    let options = ["--token-file", file.to_str().unwrap(), "--kafka-session-timeout", "30m"];
    let gateway = Gateway::start(&cluster, &options);
    cluster.ok(&["log", "create", TOPIC]);
    let connect = |name: &str, rule: &str| log_in(&gateway, name, &token(name, rule)).unwrap();
    let mut mover = Member::new(connect("mover", "read:*"), GROUP);
    let mut monitor = Consumer::new(connect("monitor", "view:orders/#"), "monitor");
    let mut stranger = Consumer::new(connect("stranger", "read:x"), "stranger");
    let mut billing = Consumer::new(connect("billing", "read:orders"), "billing");

    assert_eq!(stranger.heartbeat(), Err(TopicAuthorizationFailed));
    mover.commit(9, &[(0, 7, "")]).unwrap();
    assert_eq!(monitor.member.commit(9, &[(0, 8, "")]), Err(UnknownMemberId));
    monitor.member.generation = -1;
    assert_eq!(monitor.member.commit(9, &[(0, 8, "")]), Err(TopicAuthorizationFailed));
    let mut unused = Member::new(connect("viewer", "view:orders/#"), "unused");
    assert_eq!(unused.commit(9, &[(0, 8, "")]), Err(TopicAuthorizationFailed));
    assert!(!unused.is_listed(5), "a refused commit creates no group");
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
