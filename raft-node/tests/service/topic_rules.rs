//! Every way to a log gives the same answer about a rule that names a topic.

use quorate_proto::{
    admin::v1::ExplainAccessRequest,
    v1::{
        AppendRequest, Attribute, Attributes, CreateLogRequest, DeleteTopicRequest,
        DescribeLogRequest, ErrorKind, Level, ListLogsRequest,
    },
};

use super::{
    access::{by, change, closed, principal},
    all,
    cluster::detail,
    part,
    topics::{creation, topics},
};

fn attributes(name: &str) -> Option<Attributes> {
    let entries = vec![Attribute { name: name.to_owned(), value: "id".to_owned() }];
    Some(Attributes { entries, ..Attributes::default() })
}

#[tokio::test]
async fn a_rule_about_a_topic_covers_its_partitions_and_the_principals_own_logs() {
    let (cluster, leader) = closed("").await;
    let app = principal("app", &[("read,append,create", "t/#")]);
    change(&cluster, leader, "root", vec![app], &[]).await.expect("the administrator");
    topics(&cluster, leader).create_topic(by("root", creation("t", 2))).await.expect("a topic");
    for (caller, name) in [("app", "t/2"), ("root", "t/7")] {
        let attributes = attributes("other");
        let request = CreateLogRequest { name: name.to_owned(), attributes, ..Default::default() };
        cluster.logs(leader).create_log(by(caller, request)).await.expect(name);
    }
    let check = async |log: &str, expected: Option<ErrorKind>| {
        let mut logs = cluster.logs(leader);
        let mut follower = cluster.logs((leader + 1) % 3);
        let part = Some(part(log, &["v"], Default::default()));
        let describe = DescribeLogRequest { name: log.to_owned(), consistency: None };
        let errors = [
            logs.append(by("app", AppendRequest { part, ..Default::default() })).await.err(),
            logs.read(by("app", all(log, Level::Linearizable))).await.err(),
            logs.describe_log(by("app", describe.clone())).await.err(),
        ];
        assert_eq!(errors.map(|it| it.map(|it| detail(&it).kind())), [expected; 3], "{log}");
        let refusal = follower.describe_log(by("app", describe)).await.err();
        assert_eq!(refusal.map(|it| detail(&it).kind()), expected, "{log}");

        let listed = logs.list_logs(by("app", ListLogsRequest::default())).await.expect("a list");
        let is_listed = listed.into_inner().logs.iter().any(|it| it.name == log);
        assert_eq!(is_listed, expected.is_none(), "{log}");
        let request = ExplainAccessRequest {
            name: "app".to_owned(),
            action: "read".to_owned(),
            log: log.to_owned(),
        };
        let answer = cluster.admin(leader).explain_access(by("root", request)).await;
        let answer = answer.expect("it may ask").into_inner();
        let is_allowed = expected != Some(ErrorKind::NotAllowed);
        assert_eq!((answer.allowed, answer.rule.is_some()), (is_allowed, is_allowed), "{log}");
    };
    check("t/1", None).await;
    check("t/2", None).await;
    check("t/3", Some(ErrorKind::LogNotFound)).await;
    check("t/7", Some(ErrorKind::NotAllowed)).await;

    let request = DeleteTopicRequest { name: "t".to_owned(), ..Default::default() };
    topics(&cluster, leader).delete_topic(by("root", request)).await.expect("the administrator");
    let request = CreateLogRequest { name: "t/1".to_owned(), ..Default::default() };
    cluster.logs(leader).create_log(by("root", request)).await.expect("the administrator");
    // Also waits until the follower has applied that.
    let mut follower = cluster.logs((leader + 1) % 3);
    follower.read(by("root", all("t/1", Level::Linearizable))).await.expect("the administrator");
    check("t/1", Some(ErrorKind::NotAllowed)).await;
}
