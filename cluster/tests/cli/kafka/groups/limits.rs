//! What a tenant's groups may store, and the end of what they have stored.

use kafka_protocol::{
    ResponseError::{self, *},
    messages::{CreateTopicsRequest, DeleteTopicsRequest},
};

use super::{
    GROUP, LOG,
    client::{Member, SUBSCRIPTION, TOPIC},
    rules::Secured,
};
use crate::kafka::{
    harness::topic,
    topics::admin::{SET, answer, creation, edit},
};

const BROKER: i8 = 4;
/// Their names take more than the least that a storage quota allows in one log of groups.
const TOPICS: usize = 500;

/// Commits to partition 0 of each topic.
fn commit_to(member: &mut Member, topics: &[String]) -> Result<(), ResponseError> {
    let mut request = member.commit_request(&[(0, 1, "")]);
    let first = request.topics.remove(0);
    request.topics.extend(topics.iter().map(|name| first.clone().with_name(topic(name))));
    member.call(8, &request, |answer| answer.topics[0].partitions[0].error_code).map(drop)
}

#[test]
fn a_commit_at_the_quota_is_refused_until_topics_are_deleted() {
    let secured = Secured::start("1d5c8e70-4b2a-4f36-9c81-7a3e6b0d2f95", &[]);
    let rules = ["--allow", "read:jobs.*", "--stored-bytes", "1MiB"];
    let mut jobs = Member::new(secured.log_in_with("jobs", &rules), GROUP);
    let names: Vec<String> = (0..TOPICS).map(|number| format!("jobs.{number:0>240}")).collect();
    let mut admin = secured.log_in("operator", "admin");
    let topics = names.iter().flat_map(|name| creation(name, 1, &[]).topics).collect();
    let created = admin.call(6, &CreateTopicsRequest::default().with_topics(topics)).topics;
    assert!(created.iter().all(|topic| topic.error_code == 0), "{:?}", created[0]);
    let (first, second) = names.split_at(TOPICS / 2);
    commit_to(&mut jobs, first).unwrap();
    assert_eq!(commit_to(&mut jobs, second), Err(InvalidCommitOffsetSize));
    secured.gateway.await_line(&format!("the groups of jobs in {LOG} would exceed the 256 KiB"));
    assert_eq!(commit_to(&mut jobs, first), Ok(()));

    // The gateway itself may not see these topics.
    let deleted = first[1..].iter().map(|name| topic(name)).collect();
    let deleted = admin.call(5, &DeleteTopicsRequest::default().with_topic_names(deleted));
    assert!(deleted.responses.iter().all(|topic| topic.error_code == 0));
    assert_eq!(commit_to(&mut jobs, second), Ok(()));
    let topics =
        jobs.call(7, &jobs.fetch_request(None), |answer| answer.error_code).unwrap().topics;
    assert_eq!(topics.len(), 1 + second.len());
}

#[test]
fn an_empty_group_stays_only_for_its_offsets() {
    let secured = Secured::start("7c94b1e3-2f60-4d8a-b5c7-0e1a3d6f8b24", &[]);
    let cluster = &secured.cluster;
    cluster.ok(&["log", "create", "short-lived"]);
    let rules = ["read:orders", "read:short-lived"];
    let token = secured.token("app", &rules.map(|rule| ["--allow", rule]).concat());
    let member = |group| Member::new(secured.connect("app", &token), group);
    let mut kept = ["committed", "occupied"].map(member);
    let mut unused = ["uncommitted", "orphaned"].map(member);
    let [committed, occupied] = &mut kept;
    let [uncommitted, orphaned] = &mut unused;
    for consumer in [committed, uncommitted] {
        consumer.join(7, SUBSCRIPTION).unwrap();
        assert_eq!(consumer.offset(), -1);
        consumer.leave(4).unwrap();
    }
    occupied.join(7, SUBSCRIPTION).unwrap();
    occupied.sync(5, b"").unwrap();
    commit_to(&mut member("committed"), &[TOPIC.to_owned()]).unwrap();
    commit_to(orphaned, &["short-lived".to_owned()]).unwrap();
    cluster.ok(&["log", "delete", "short-lived", "--yes"]);
    assert!(unused.iter_mut().all(|tool| tool.is_listed(5)));

    let mut request = edit("", &[("offsets.retention.minutes", SET, "1")]);
    request.resources[0].resource_type = BROKER;
    answer(secured.log_in("operator", "admin").call(1, &request).responses[0].error_code).unwrap();
    cluster.wait("the end of the groups", |_| !unused.iter_mut().any(|tool| tool.is_listed(5)));
    for tool in &mut kept {
        assert!(tool.is_listed(5), "{:?}", tool.group);
    }
    let mut stranger = Member::new(secured.log_in("stranger", "read:x"), "committed");
    assert_eq!(stranger.delete(2), Err(GroupAuthorizationFailed), "the group is still recorded");
}
