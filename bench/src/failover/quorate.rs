//! Quorate, with the SDK's producer.

use std::{collections::BTreeMap, path::Path};

use futures::{FutureExt, future::BoxFuture};
use quorate_client::{Batch, Client, Endpoint, Producer};
use quorate_kit::exit::Failure;
use quorate_proto::route::group_of;
use tokio::sync::oneshot;

use super::{SIZE, Target};
use crate::{local_cluster::REQUEST_TIMEOUT, payload::Payload};

pub const LOG: &str = "failover";

/// The cluster that has the log.
pub struct Nodes {
    pub client: Client,
    pub endpoints: Vec<Endpoint>,
    /// The log's group.
    group: u32,
}

impl Nodes {
    /// Creates the log. Uses TLS if there is a certificate authority.
    pub async fn open(urls: &[String], ca: Option<&Path>, groups: u32) -> Result<Self, Failure> {
        let scheme = if ca.is_some() { "https://" } else { "http://" };
        let urls: Vec<String> = urls.iter().map(|url| url.replace("http://", scheme)).collect();
        let mut builder = Client::builder().endpoints(urls.iter().cloned());
        if let Some(ca) = ca {
            builder = builder.ca_file(ca);
        }
        let client = builder.request_timeout(REQUEST_TIMEOUT).build()?;
        client.create_log(LOG, true).await?;
        let endpoints = urls.iter().map(|url| Endpoint::new(url)).collect::<Result<_, _>>()?;
        Ok(Self { client, endpoints, group: group_of(LOG, groups) })
    }

    /// The index of the log's leader. Fails until the nodes agree on the leaders of all groups.
    pub async fn leader(&self) -> Result<usize, Failure> {
        let mut views: Vec<BTreeMap<u32, u64>> = Vec::new();
        for endpoint in &self.endpoints {
            let groups = self.client.admin(endpoint).status().await?.groups.into_iter();
            views.push(groups.filter_map(|led| Some((led.group, led.leader?.node_id))).collect());
        }
        views.dedup();
        match views[0].get(&self.group) {
            Some(&leader) if leader > 0 && views.len() == 1 => Ok(leader as usize - 1),
            _ => Err(Failure::refused("the nodes do not agree on a leader yet")),
        }
    }
}

pub struct Quorate {
    nodes: Nodes,
    payload: Payload,
    /// To the task that has the producer, which may have to wait for space in its window.
    queue: tokio::sync::mpsc::UnboundedSender<(Batch, oneshot::Sender<bool>)>,
}

impl Quorate {
    pub async fn open(nodes: Nodes) -> Result<Self, Failure> {
        let producer = nodes.client.producer(LOG).open().await?;
        let (queue, waiting) = tokio::sync::mpsc::unbounded_channel();
        tokio::spawn(produce(producer, waiting));
        Ok(Self { nodes, payload: Payload::new(SIZE), queue })
    }
}

async fn produce(
    producer: Producer,
    mut waiting: tokio::sync::mpsc::UnboundedReceiver<(Batch, oneshot::Sender<bool>)>,
) {
    while let Some((batch, answer)) = waiting.recv().await {
        // A producer can't recover from a failure. The measurement then fails without acknowledgements.
        let Ok(ticket) = producer.append_batch(batch).await else { return };
        tokio::spawn(async move {
            // The receiver is gone after the end of the measurement.
            let _ = answer.send(ticket.await.is_ok());
        });
    }
}

impl Target for Quorate {
    fn send(&self, number: u64) -> BoxFuture<'static, bool> {
        let Ok(batch) = Batch::of([self.payload.of(number)]) else {
            return futures::future::ready(false).boxed();
        };
        let (answer, acknowledged) = oneshot::channel();
        if self.queue.send((batch, answer)).is_err() {
            return futures::future::ready(false).boxed();
        }
        async move { acknowledged.await.unwrap_or(false) }.boxed()
    }

    fn leader(&self) -> BoxFuture<'_, Result<usize, Failure>> {
        self.nodes.leader().boxed()
    }
}
