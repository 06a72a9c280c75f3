//! Groups that use the consumer protocol of KIP-848.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use kafka_protocol::{
    ResponseError::{self, *},
    messages::{
        ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest,
        ConsumerGroupHeartbeatResponse, ListGroupsRequest,
        consumer_group_describe_response::DescribedGroup,
        consumer_group_heartbeat_request::TopicPartitions,
    },
};

use super::{
    GROUP, LOG,
    client::{Member, SUBSCRIPTION, TOPIC, result},
};
use crate::{
    cluster::{Cluster, TIMEOUT},
    kafka::harness::{Connection, Gateway, text, topic},
};

pub const LONG_SESSIONS: [&str; 2] = ["--kafka-session-timeout", "30m"];

/// A member that takes and gives up partitions at once, and reports that with its next heartbeat.
pub struct Consumer {
    pub member: Member,
    owned: Vec<TopicPartitions>,
    /// Without one, it subscribes to [`TOPIC`].
    pattern: Option<&'static str>,
}

impl Consumer {
    pub fn new(connection: Connection, id: &str) -> Self {
        let member = Member { id: text(id), generation: 0, ..Member::new(connection, GROUP) };
        Self { member, owned: Vec::new(), pattern: None }
    }

    fn request(&self) -> ConsumerGroupHeartbeatRequest {
        let names = if self.pattern.is_some() { Vec::new() } else { vec![topic(TOPIC)] };
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(self.member.group.clone())
            .with_member_id(self.member.id.clone())
            .with_member_epoch(self.member.generation)
            .with_rebalance_timeout_ms(600_000)
            .with_subscribed_topic_names(Some(names))
            .with_subscribed_topic_regex(self.pattern.map(text))
            .with_topic_partitions(Some(self.owned.clone()))
    }

    /// Sends one request to leave, as Java's client does.
    pub fn leave_once(&mut self) -> Result<(), ResponseError> {
        let request = self.request().with_member_epoch(-1);
        result(self.member.connection.call(1, &request).error_code)
    }

    /// Returns the indexes of its partitions.
    pub fn heartbeat(&mut self) -> Result<Vec<i32>, ResponseError> {
        // Only in version 0 does the coordinator choose the id.
        let version = i16::from(!self.member.id.is_empty());
        let answer = self.member.call(version, &self.request(), |answer| answer.error_code)?;
        Ok(self.adopt(answer))
    }

    /// Like [`Self::heartbeat`], but a temporary error is returned too.
    pub fn heartbeat_once(&mut self) -> Result<Vec<i32>, ResponseError> {
        let request = self.request();
        let answer = self.member.connection.call(1, &request);
        result(answer.error_code).map(|()| self.adopt(answer))
    }

    fn adopt(&mut self, answer: ConsumerGroupHeartbeatResponse) -> Vec<i32> {
        assert!(answer.heartbeat_interval_ms > 0);
        self.member.id = answer.member_id.unwrap();
        self.member.generation = answer.member_epoch;
        if let Some(assignment) = answer.assignment {
            let topics = assignment.topic_partitions.into_iter().map(|topic| {
                TopicPartitions::default()
                    .with_topic_id(topic.topic_id)
                    .with_partitions(topic.partitions)
            });
            self.owned = topics.collect();
        }
        self.owned.iter().flat_map(|topic| topic.partitions.clone()).collect()
    }

    /// Sends heartbeats until it has this many partitions. A slow lookup of topics delays them.
    pub fn await_partitions(&mut self, count: usize) -> Vec<i32> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let partitions = self.heartbeat().unwrap();
            if partitions.len() == count {
                return partitions;
            }
            assert!(Instant::now() < end, "it has {partitions:?}, not {count} partitions");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    pub fn describe(&mut self) -> Result<DescribedGroup, ResponseError> {
        let request =
            ConsumerGroupDescribeRequest::default().with_group_ids(vec![self.member.group.clone()]);
        Ok(self.member.call(1, &request, |answer| answer.groups[0].error_code)?.groups.remove(0))
    }
}

fn is_listed_as(tool: &mut Member, kind: &str) -> bool {
    let request = ListGroupsRequest::default().with_types_filter(vec![text(kind)]);
    !tool.call(5, &request, |answer| answer.error_code).unwrap().groups.is_empty()
}

#[test]
fn a_partition_changes_hands_once_although_the_coordinator_dies_in_between() {
    let cluster = Cluster::of(1);
    let start = |id| Gateway::start(&cluster, &[&["--broker-id", id][..], &LONG_SESSIONS].concat());
    let mut gateways = ["1", "2"].map(start);
    cluster.wait("two brokers", |_| gateways.iter().all(|gateway| gateway.brokers().len() == 2));
    if Member::new(gateways[0].connect(), GROUP).coordinator() == 2 {
        gateways.reverse();
    }
    let [first, second] = &gateways;
    first.connect().create_topic(TOPIC, 2, &[]);
    let mut old = Consumer::new(first.connect(), "");
    assert_eq!(old.await_partitions(2), [0, 1]);
    let mut new = Consumer::new(first.connect(), "new");
    assert_eq!(new.heartbeat(), Ok(vec![]));
    assert_eq!(old.heartbeat(), Ok(vec![0]));
    let mut late = old.member.on(second.connect());

    first.process.signal(libc::SIGKILL).unwrap();
    old.member.connection = second.connect();
    new.member.connection = second.connect();
    assert_eq!(new.heartbeat(), Ok(vec![]), "the old owner hasn't confirmed");
    assert_eq!(&*new.describe().unwrap().group_state, "Reconciling");
    old.member.commit(9, &[(0, 3, ""), (1, 7, "")]).unwrap();
    assert_eq!(old.heartbeat(), Ok(vec![0]));
    assert_eq!(new.heartbeat(), Ok(vec![1]));
    assert_eq!(late.commit(9, &[(1, 2, "")]), Err(StaleMemberEpoch));
    assert_eq!(late.commit(9, &[(0, 4, "")]), Ok(()));
    let offsets = [(0, 4, String::new()), (1, 7, String::new())];
    assert_eq!(new.member.fetch(9, Some(&[0, 1])).unwrap(), offsets);

    let described = new.describe().unwrap();
    assert_eq!((&*described.group_state, &*described.assignor_name), ("Stable", "uniform"));
    let member = described.members.iter().find(|member| &*member.member_id == "new").unwrap();
    let assigned = &member.assignment.topic_partitions[0];
    assert_eq!((assigned.topic_name.as_str(), &assigned.partitions[..]), (TOPIC, &[1][..]));
    let mut tool = Member::new(second.connect(), GROUP);
    let classic = tool.describe(5).unwrap();
    let member = classic.members.iter().find(|member| &*member.member_id == "new").unwrap();
    assert_eq!(
        member.member_assignment,
        [SUBSCRIPTION, b"\0\0\0\x01\0\0\0\x01\xff\xff\xff\xff"].concat()
    );
    assert!(is_listed_as(&mut tool, "Consumer") && !is_listed_as(&mut tool, "classic"));
    assert_eq!(tool.commit(9, &[(0, 0, "")]), Err(UnknownMemberId));
    assert_eq!(tool.delete_offset(0), Err(GroupSubscribedToTopic));
    assert_eq!(tool.delete(2), Err(NonEmptyGroup));
    assert_eq!(tool.join(9, SUBSCRIPTION).err(), Some(InconsistentGroupProtocol));
    second.await_line("only an empty group changes");

    for consumer in [&mut old, &mut new] {
        consumer.member.generation = -1;
        consumer.heartbeat().unwrap();
    }
    tool.join(9, SUBSCRIPTION).unwrap();
    assert_eq!(tool.offset(), 4, "the offsets stay when the protocol changes");
    assert_eq!(new.describe().err(), Some(GroupIdNotFound));
    let refused = second.connect().call(1, &Consumer::new(second.connect(), "x").request());
    assert!(refused.error_message.unwrap().contains("use the classic protocol"));
}

#[test]
fn a_replaced_coordinator_neither_assigns_nor_dismisses() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &LONG_SESSIONS);
    gateway.connect().create_topic(TOPIC, 1, &[]);
    let mut known = Consumer::new(gateway.connect(), "known");
    known.await_partitions(1);
    let mut unknown = Consumer::new(gateway.connect(), "unknown");
    unknown.member.generation = 1;
    let mut classic = unknown.member.on(gateway.connect());
    let writer_epoch = || cluster.json(&["log", "describe", LOG])["writer_epoch"].as_u64().unwrap();
    let answers_after_a_fence = |request: &mut dyn FnMut()| {
        // As another gateway would that briefly believes it owns the log.
        let fenced = cluster.json(&["fence", LOG])["writer_epoch"].as_u64().unwrap();
        request();
        assert!(writer_epoch() > fenced, "it answered without taking the log back");
    };
    answers_after_a_fence(&mut || assert_eq!(known.heartbeat(), Ok(vec![0])));
    answers_after_a_fence(&mut || assert_eq!(unknown.heartbeat(), Err(UnknownMemberId)));
    answers_after_a_fence(&mut || assert_eq!(classic.heartbeat(4), Err(UnknownMemberId)));
}

#[test]
fn a_regular_expression_finds_new_topics_and_bad_requests_are_explained() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &LONG_SESSIONS);
    gateway.connect().create_topic("eu.orders", 2, &[]);
    gateway.connect().create_topic("eu.orders.old", 5, &[]);
    let mut consumer =
        Consumer { pattern: Some("(orders"), ..Consumer::new(gateway.connect(), "m") };
    assert_eq!(consumer.heartbeat(), Err(InvalidRegularExpression));
    consumer.pattern = Some(r"\w+\.orders");
    let valid = consumer.request();
    for (request, error, words) in [
        (valid.clone().with_server_assignor(Some(text("sticky"))), UnsupportedAssignor, "uniform"),
        (valid.clone().with_member_id(text("")), InvalidRequest, "member id"),
        (valid.clone().with_rebalance_timeout_ms(-1), InvalidRequest, "rebalance timeout"),
        (valid.with_rack_id(Some(text(&"r".repeat(256)))), InvalidRequest, "255 bytes"),
    ] {
        let refused = consumer.member.connection.call(1, &request);
        assert_eq!(refused.error_code, error.code());
        assert!(refused.error_message.unwrap().contains(words), "{words}");
    }

    consumer.await_partitions(2);
    gateway.connect().create_topic("us.orders", 1, &[]);
    consumer.await_partitions(3);
    let member = consumer.describe().unwrap().members.remove(0);
    let topics = member.assignment.topic_partitions.iter().map(|topic| topic.topic_name.as_str());
    assert_eq!(topics.collect::<BTreeSet<_>>(), ["eu.orders", "us.orders"].into());
}

#[test]
fn a_silent_member_is_removed_after_the_session_timeout() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &["--kafka-session-timeout", "1s"]);
    gateway.connect().create_topic(TOPIC, 1, &[]);
    let mut consumer = Consumer::new(gateway.connect(), "m");
    consumer.heartbeat().unwrap();
    cluster.wait("the session to expire", |_| {
        &*Consumer::new(gateway.connect(), "").describe().unwrap().group_state == "Empty"
    });
    assert_eq!(consumer.heartbeat(), Err(UnknownMemberId));
    assert_eq!(consumer.member.commit(9, &[(0, 1, "")]), Err(UnknownMemberId));
}
