//! A Kafka client inside the runner. It repeats no request, so its caller sees every error and
//! every delay.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use kafka_protocol::{
    messages::{MetadataRequest, metadata_request::MetadataRequestTopic},
    protocol::Request,
};

use super::{
    connection::{Connection, Login, accepted},
    produce,
};
use crate::world::World;

const METADATA_VERSION: i16 = 9;

/// One principal's connections to the gateways of a site.
///
/// Calls have no timeout, and are safe to cancel: a call takes its connection and its route out of
/// this struct, and puts them back only when it has succeeded.
#[derive(Debug)]
pub struct KafkaUser {
    gateways: Vec<SocketAddr>,
    login: Option<Login>,
    connections: BTreeMap<SocketAddr, Connection>,
    /// The gateway of each topic and partition.
    routes: BTreeMap<(String, i32), SocketAddr>,
}

impl KafkaUser {
    /// A client for a principal that `Cluster::add_principal` has added to this site. It connects
    /// at its first use.
    pub fn new(world: &World, site: usize, principal: &str) -> Result<Self> {
        let gateways =
            world.gateways(site).with_context(|| format!("site {site} has no gateways"))?;
        let login = gateways.site.is_secured().then(|| Login {
            authorities: gateways.site.own("ca.pem"),
            principal: principal.to_owned(),
            token: world.site(site).own(&format!("{principal}.token")),
        });
        Ok(Self {
            gateways: gateways.addresses().collect(),
            login,
            connections: BTreeMap::new(),
            routes: BTreeMap::new(),
        })
    }

    /// Makes one attempt to append a record, with `acks=all`, and returns its offset. The topic
    /// must exist.
    pub async fn produce(&mut self, topic: &str, partition: i32, value: Bytes) -> Result<u64> {
        let route = (topic.to_owned(), partition);
        let gateway = match self.routes.remove(&route) {
            Some(gateway) => gateway,
            None => {
                let leader = self.leaders(topic).await?.remove(&partition);
                leader.with_context(|| format!("partition {partition} of {topic} has no leader"))?
            }
        };
        let request = produce::request(topic, &[partition], &produce::batch(&[value], None)?);
        let answer = self.call(gateway, produce::VERSION, &request).await?;
        let offset = produce::offset(&answer).with_context(|| format!("gateway {gateway}"))?;
        self.routes.insert(route, gateway);
        Ok(offset)
    }

    /// The gateway of each partition that has a leader.
    pub async fn leaders(&mut self, topic: &str) -> Result<BTreeMap<i32, SocketAddr>> {
        let wanted = MetadataRequestTopic::default().with_name(Some(produce::topic_name(topic)));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![wanted]))
            .with_allow_auto_topic_creation(false);
        // The gateways take turns, because one of them may be down.
        self.gateways.rotate_left(1);
        let answer = self.call(self.gateways[0], METADATA_VERSION, &request).await?;
        let described = answer.topics.first().context("the metadata have no topic")?;
        accepted(described.error_code).with_context(|| format!("looking up {topic}"))?;
        let mut leaders = BTreeMap::new();
        for broker in &answer.brokers {
            let address = SocketAddr::new(broker.host.parse::<IpAddr>()?, broker.port.try_into()?);
            ensure!(self.gateways.contains(&address), "{address} is no gateway of this site");
            let led = described.partitions.iter().filter(|own| own.leader_id == broker.node_id);
            leaders.extend(led.map(|partition| (partition.partition_index, address)));
        }
        Ok(leaders)
    }

    /// Opens a further connection, which belongs to the caller.
    pub async fn connect(&self, gateway: SocketAddr) -> Result<Connection> {
        let connection = Connection::open(gateway, self.login.as_ref()).await;
        connection.with_context(|| format!("connecting to gateway {gateway}"))
    }

    async fn call<R: Request>(
        &mut self,
        gateway: SocketAddr,
        version: i16,
        request: &R,
    ) -> Result<R::Response> {
        let mut connection = match self.connections.remove(&gateway) {
            Some(connection) => connection,
            None => self.connect(gateway).await?,
        };
        let answer = connection.call(version, request).await;
        let answer = answer.with_context(|| format!("gateway {gateway}"))?;
        self.connections.insert(gateway, connection);
        Ok(answer)
    }
}
