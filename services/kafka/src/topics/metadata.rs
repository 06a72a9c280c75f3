//! Metadata: the brokers, and which of them has each partition.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures::{StreamExt, stream};
use kafka_protocol::{
    ResponseError,
    messages::{
        MetadataRequest, MetadataResponse, TopicName,
        metadata_request::MetadataRequestTopic,
        metadata_response::{
            MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
        },
    },
    protocol::StrBytes,
};
use quorate_client::{
    Client, Consistency, ErrorKind,
    topic::{Settings, Topic, TopicError},
};
use quorate_proto::{groups::name_groups, topics::is_topic_name};
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    Identified,
    announced::Later,
    cache::{Summary, is_outage},
    create::{check_creatable, check_site, warn_if_left_at_origin},
    defaults::{self, BrokerSettings},
    each::before,
    survey::{Survey, find_if_down},
    topics_to_change, unknown,
};
use crate::{brokers::Broker, call::Call, refusal::Refusal, scans::Age};

/// An answer with so many takes about 40 MB while it is being built.
pub(super) const MAX_ANSWERED_PARTITIONS: i64 = 200_000;
/// The first version with leader epochs.
const EPOCHS_SINCE: i16 = 7;
/// The first version whose answer can have a topic without a name.
const NULL_NAMES_SINCE: i16 = 12;
const CONCURRENCY: usize = 64;
/// Below the ten seconds after which several clients give up on the request.
pub(super) const TIMEOUT: Duration = Duration::from_secs(8);
/// For one page of logs. A group is given up after half of it, and kcat waits for five seconds.
pub(super) const LIST_TIMEOUT: Duration = Duration::from_secs(4);

/// How a request names a topic.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Asked {
    Name(TopicName),
    Id(Uuid),
}

/// What a lookup of topics should do.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    /// A topic that is down is described as a remaining replica knows it.
    pub last_known: bool,
    /// Missing topics are created.
    pub creation: bool,
    /// The logs of further partitions are listed, for their epochs and their health.
    pub details: bool,
}

impl Wanted {
    pub const FOR_TOOLS: Self = Self { last_known: true, creation: false, details: true };
}

pub(super) type Found = (Asked, Result<Summary, Refusal>);

/// An error has to close the connection: the answer has no field for it, and clients take a topic that is left out
/// for a deleted one.
pub(crate) async fn metadata(
    call: &Call,
    request: MetadataRequest,
) -> Result<MetadataResponse, Refusal> {
    // Version 0 has no null.
    let topics = request.topics.filter(|topics| call.version > 0 || !topics.is_empty());
    let as_asked = |topic: MetadataRequestTopic| match topic.topic_id.is_nil() {
        true => Asked::Name(topic.name.unwrap_or_default()),
        false => Asked::Id(topic.topic_id),
    };
    let asked = topics.map(|topics| topics.into_iter().map(as_asked).collect());
    let gateway = &call.gateway;
    let details = call.version >= EPOCHS_SINCE || !gateway.health.findings().is_healthy();
    let wanted = Wanted { last_known: false, creation: request.allow_auto_topic_creation, details };
    let (topics, survey) = gather(call, asked, wanted).await?;
    check_reachable(call, &survey.zones.live);
    let brokers = survey.zones.live.iter().map(|broker| {
        let rack = survey.zones.zone_of(broker).map(str::to_owned);
        MetadataResponseBroker::default()
            .with_node_id(broker.id.into())
            .with_host(StrBytes::from_string(broker.host.clone()))
            .with_port(broker.port.into())
            .with_rack(rack.map(StrBytes::from_string))
    });
    Ok(MetadataResponse::default()
        .with_brokers(brokers.collect())
        .with_cluster_id(Some(StrBytes::from_string(gateway.cluster_id.clone())))
        .with_controller_id(survey.zones.controller().into())
        .with_topics(topics.into_iter().map(|topic| answer(call, &survey, topic)).collect()))
}

/// A client that is sent to an address of its own machine keeps trying it, and never comes back.
fn check_reachable(call: &Call, live: &[Broker]) {
    // A named listener with such an address is the usual way to serve a port that is forwarded.
    if call.listener.name.is_some() {
        return;
    }
    let client = call.peer.ip().to_canonical();
    if let Some(Broker { id, host, port }) = live.iter().find(|broker| broker.is_local())
        && !client.is_loopback()
    {
        call.gateway.service.remind(&format!(
            "a client at {client} is sent to {host}:{port} for broker {id}; unless that port is \
             forwarded, start that gateway with --advertise HOST:PORT"
        ));
    }
}

/// Looks up topics, each once. `None`: all that the caller may read.
pub(super) async fn gather(
    call: &Call,
    asked: Option<Vec<Asked>>,
    wanted: Wanted,
) -> Result<(Vec<Found>, Survey), Refusal> {
    let deadline = Instant::now() + TIMEOUT;
    let mut later = Later::default();
    let topics = match asked {
        None => before(deadline, all(call, &mut later)).await?,
        Some(mut asked) => {
            let mut seen = HashSet::new();
            asked.retain(|asked| seen.insert(asked.clone()));
            let describe = |asked| describe(call, asked, wanted, deadline);
            let mut described = stream::iter(asked).map(describe).buffered(CONCURRENCY);
            let mut topics = Vec::new();
            while let Some((found, details)) = described.next().await {
                later.extend(details);
                topics.push(found);
            }
            topics
        }
    };
    let known: Vec<&Summary> = topics.iter().flat_map(|(_, topic)| topic).collect();
    let partitions: i64 = known.iter().map(|topic| i64::from(topic.partitions)).sum();
    if partitions > MAX_ANSWERED_PARTITIONS {
        let message = format!(
            "the topics have {partitions} partitions, but an answer lists at most \
             {MAX_ANSWERED_PARTITIONS}; ask for fewer topics"
        );
        return Err(Refusal::new(ResponseError::PolicyViolation, message));
    }
    // The lookups could wait for a group that is down.
    if wanted.details && !call.gateway.health.findings().of_group(None).is_down {
        later.find_lost(call, known).await;
    }
    Ok((topics, Survey::new(call, later)))
}

async fn describe(call: &Call, asked: Asked, wanted: Wanted, deadline: Instant) -> (Found, Later) {
    let topic = match &asked {
        Asked::Name(name) => {
            let found = async {
                if wanted.last_known
                    && let Some(topic) = find_if_down(call, name).await
                {
                    return Ok(Summary::of(&topic));
                }
                look_up(call, name, wanted.creation).await
            };
            before(deadline, found).await
        }
        Asked::Id(id) => before(deadline, call.gateway.topics.current_by_id(call, *id)).await,
    };
    let later = match &topic {
        Ok(topic) if topic.partitions > 1 && wanted.details => {
            Later::of(call, &topic.first.log, topic).await
        }
        _ => Later::default(),
    };
    ((asked, topic), later)
}

/// The topics that the caller may read, sorted by name. It lists every log.
pub(crate) async fn list(call: &Call, age: Age) -> Result<Arc<Vec<Identified>>, Refusal> {
    let scan = Box::pin(identify_all(call));
    call.gateway.topics.listings.share(call.caller.id, age, scan).await
}

async fn identify_all(call: &Call) -> Result<Vec<Identified>, Refusal> {
    let topics = before(Instant::now() + TIMEOUT, all(call, &mut Later::default())).await?;
    Ok(topics.iter().flat_map(|(_, topic)| topic).map(Identified::of).collect())
}

/// The topics that the caller may read. Kafka's protocol has no partial list, so the topics of a
/// group without a majority are those that a remaining replica knows.
async fn all(call: &Call, later: &mut Later) -> Result<Vec<Found>, Refusal> {
    let client = call.caller.client.with_timeout(LIST_TIMEOUT);
    let current = Consistency::linearizable();
    let mut topics = BTreeMap::new();
    // `None`: no group has answered.
    let missing = match add_topics(&client, &current, |_| true, &mut topics, later).await {
        Err(refusal) if is_outage(&refusal) => None,
        listed => Some(listed?),
    };
    if missing.as_ref().is_none_or(|missing| !missing.is_empty()) {
        later.is_partial = true;
        let groups = missing.as_ref().map_or("the cluster".to_owned(), name_groups);
        let is_missing = |group| missing.as_ref().is_none_or(|missing| missing.contains(&group));
        let client = client.with_circuit_breaker(false);
        let lost =
            add_topics(&client, &Consistency::eventual(), is_missing, &mut topics, later).await?;
        if lost.into_iter().any(is_missing) {
            let message = format!("the topics of {groups} can't be listed; ask for topics by name");
            return Err(Refusal::new(ResponseError::RequestTimedOut, message));
        }
        call.gateway.report(&format!("{groups} did not answer; listing the last known topics"));
    }
    Ok(topics.into_iter().map(|(name, topic)| (Asked::Name(name), topic)).collect())
}

/// Adds the topics whose first logs are in the `wanted` groups. Returns the unavailable groups.
async fn add_topics(
    client: &Client,
    consistency: &Consistency,
    wanted: impl Fn(u32) -> bool,
    topics: &mut BTreeMap<TopicName, Result<Summary, Refusal>>,
    later: &mut Later,
) -> Result<Vec<u32>, Refusal> {
    let mut token = None;
    loop {
        let page = client.list_available_logs("", 0, token.as_deref(), consistency).await?;
        page.logs.iter().for_each(|log| later.note(log));
        for log in page.logs.into_iter().filter(|log| wanted(log.group) && is_topic_name(&log.name))
        {
            let name = TopicName(StrBytes::from_string(log.name.clone()));
            match Topic::of(log).map_err(Refusal::from) {
                Ok(topic) if topic.deleting => {}
                topic => _ = topics.insert(name, topic.map(|topic| Summary::of(&topic))),
            }
        }
        token = page.next_page;
        if token.is_none() {
            return Ok(page.missing_groups);
        }
    }
}

async fn look_up(call: &Call, name: &str, create: bool) -> Result<Summary, Refusal> {
    let topics = &call.gateway.topics;
    match topics.current(call, name).await {
        Err(refusal) if create && refusal.error == ResponseError::UnknownTopicOrPartition => {
            let defaults = defaults::current(&call.gateway).await;
            if !defaults.creates_topics() {
                return Err(refusal);
            }
            match create_missing(call, name, &defaults).await {
                Ok(()) => topics.current(call, name).await,
                Err(refusal) if is_outage(&refusal) => Err(refusal),
                // Clients wait for an unknown topic, but give up on one that they may not use.
                Err(Refusal { message, .. }) => {
                    let service = &call.gateway.service;
                    service.remind(&format!("can't create the topic {name:?}: {message}"));
                    Err(unknown(name))
                }
            }
        }
        found => found,
    }
}

async fn create_missing(call: &Call, name: &str, defaults: &BrokerSettings) -> Result<(), Refusal> {
    check_creatable(name)?;
    check_site(call, name)?;
    warn_if_left_at_origin(call, name);
    let topic = Topic::inheriting(name, defaults.partitions(), Settings::default(), defaults);
    match topics_to_change(call, name).await?.create(&topic).await {
        Ok(()) | Err(TopicError::Exists(_)) => Ok(()),
        Err(TopicError::Cluster(error))
            if error.kind() == ErrorKind::NotAllowed && defaults.partitions() > 1 =>
        {
            // The client only learns that the topic is unknown, and its rule may once have been enough.
            call.gateway.report(&format!(
                "can't create the topic {name:?} with num.partitions = {}, which needs create on {name}/#: {}",
                defaults.partitions(),
                error.message()
            ));
            Err(error.into())
        }
        Err(error) => Err(error.into()),
    }
}

fn answer(call: &Call, survey: &Survey, (asked, found): Found) -> MetadataResponseTopic {
    let topic = match found {
        Ok(topic) => topic,
        Err(refusal) => return failed(call, asked, &refusal),
    };
    let Identified { name, id, partitions } = Identified::of(&topic);
    let unforked = call.gateway.announced.unforked(&name, topic.first.epochs.current(), call.peer);
    let partition = |index: i32| {
        let replicas = survey.replicas(&topic, index);
        let epoch = survey.epoch(&topic, index);
        // A partition that is down keeps its leader, so that clients continue as soon as it is back.
        MetadataResponsePartition::default()
            .with_partition_index(index)
            .with_leader_id(replicas.leader())
            .with_leader_epoch(if epoch == 0 { unforked } else { epoch })
            .with_replica_nodes(replicas.all())
            .with_isr_nodes(replicas.in_sync())
            .with_offline_replicas(replicas.offline)
    };
    let partitions = (0..partitions).map(partition).collect();
    MetadataResponseTopic::default()
        .with_name(Some(name))
        .with_topic_id(id)
        .with_partitions(partitions)
}

/// The code for a topic that can't be described. These answers have no field for a message, so the
/// operator gets the message of any error that the code doesn't explain.
pub(super) fn error_for_clients(call: &Call, refusal: &Refusal) -> i16 {
    if is_outage(refusal) || refusal.error == ResponseError::UnknownServerError {
        call.gateway.service.remind(&format!("clients wait for a topic: {}", refusal.message));
    }
    // The one code on which every client asks again.
    if is_outage(refusal) { ResponseError::LeaderNotAvailable.code() } else { refusal.code() }
}

fn failed(call: &Call, asked: Asked, refusal: &Refusal) -> MetadataResponseTopic {
    let topic = MetadataResponseTopic::default().with_error_code(error_for_clients(call, refusal));
    match asked {
        Asked::Name(name) => topic.with_name(Some(name)),
        Asked::Id(id) => {
            let name = (call.version < NULL_NAMES_SINCE).then(TopicName::default);
            topic.with_name(name).with_topic_id(id)
        }
    }
}
