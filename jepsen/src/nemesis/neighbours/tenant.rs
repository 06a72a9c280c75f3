//! A neighbour's principal, its topic and its connections.

use std::{cell::Cell, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use anyhow::Result;
use futures::future::try_join_all;
use kafka_protocol::ResponseError;
use quorate_client::{
    Client, Consistency,
    topic::{Settings, Topic, TopicError},
};

use super::tally::Tally;
use crate::{
    nemesis::{
        credentials::access,
        strike::{OWN_TOPICS, Strike},
    },
    wait::{TIMEOUT, until_slowly},
    world::{
        cluster::Cluster,
        kafka::{Connection, Gateways, KafkaUser, ProducerSettings, TransactionalProducer},
    },
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Quota {
    BytesPerSecond(u64),
    StoredBytes(u64),
}

/// What a tenant gets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Terms {
    pub(super) partitions: u32,
    /// It applies only where the cluster is secured.
    pub(super) quota: Option<Quota>,
}

/// One Kafka gateway, as the tenant reaches it. Every gateway serves all partitions and transactions.
#[derive(Debug)]
pub(super) struct Gateway {
    pub(super) name: String,
    address: SocketAddr,
    user: KafkaUser,
}

impl Gateway {
    pub(super) async fn connect(&self) -> Result<Connection> {
        self.user.connect(self.address).await
    }
}

#[derive(Debug)]
pub(super) struct Tenant {
    pub(super) site: Arc<Cluster>,
    /// The names of all its logs begin with this.
    pub(super) prefix: String,
    /// Its first partition is in the group at which the fault aims.
    pub(super) topic: String,
    pub(super) gateways: Vec<Gateway>,
    pub(super) tally: Tally,
    principal: String,
    terms: Terms,
    is_revoked: Cell<bool>,
}

impl Tenant {
    /// Chooses its names. [`Tenant::add`] makes it known to the cluster.
    pub(super) async fn new(strike: &Strike<'_>, terms: Terms) -> Result<Self> {
        let principal = format!("neighbour-{}", strike.world.recorder.process());
        let prefix = format!("{OWN_TOPICS}{principal}.");
        let layout = strike.site.view().await.layout();
        // A group that a split is about to add has no logs yet.
        let names = (0..1_000).map(|number| format!("{prefix}{number}"));
        let topic = names.min_by_key(|name| layout.group_of(name) != strike.group);
        Ok(Self {
            site: strike.site.clone(),
            topic: topic.expect("there are names"),
            prefix,
            gateways: gateways(strike, &principal)?,
            tally: Tally::default(),
            principal,
            terms,
            is_revoked: Cell::new(false),
        })
    }

    pub(super) async fn add(&self) -> Result<()> {
        let rule = format!("read,append,create,configure:{}*", self.prefix);
        let add = async || self.site.add_principal(&self.principal, &[&rule]).await;
        until_slowly("adding the neighbour's principal", TIMEOUT, add).await?;
        if let Some(quota) = self.terms.quota {
            self.set_quota(quota).await?;
        }
        // A log counts against the quota of the principal that has created it.
        let topics = self.client()?.topics();
        let topic = Topic::new(&self.topic, self.terms.partitions, Settings::default());
        let create = async || match topics.create(&topic).await {
            Ok(()) | Err(TopicError::Exists(_)) => Ok(()),
            Err(why) => Err(why.into()),
        };
        until_slowly("creating the neighbour's topic", TIMEOUT, create).await
    }

    /// A quota of 0 is no limit.
    pub(super) async fn set_quota(&self, quota: Quota) -> Result<()> {
        let (option, bytes) = match quota {
            Quota::BytesPerSecond(bytes) => ("--bytes-per-s", bytes),
            Quota::StoredBytes(bytes) => ("--stored-bytes", bytes),
        };
        self.change_access(&["add", &self.principal, option, &format!("{bytes}B")]).await
    }

    pub(super) async fn remove(&self) -> Result<()> {
        self.delete_logs().await?;
        self.revoke().await
    }

    /// Removes its principal, unless that was done.
    pub(super) async fn revoke(&self) -> Result<()> {
        if !self.is_revoked.get() {
            self.change_access(&["revoke", &self.principal]).await?;
            self.is_revoked.set(true);
        }
        Ok(())
    }

    pub(super) async fn delete_logs(&self) -> Result<()> {
        let admin = self.site.client()?;
        let topics = admin.topics();
        let delete = async || {
            if let Some(topic) = topics.lookup(&self.topic).await? {
                topics.remove(&topic).await?;
            }
            let rest = admin.list_logs(&self.prefix, 0, None, &Consistency::linearizable()).await?;
            try_join_all(rest.logs.iter().map(|log| admin.delete_log(&log.name, None))).await?;
            Ok(())
        };
        until_slowly("deleting the neighbour's logs", TIMEOUT, delete).await
    }

    async fn change_access(&self, words: &[&str]) -> Result<()> {
        if self.site.is_secured() {
            let change = async || access(&self.site, words).await;
            until_slowly("changing the neighbour's principal", TIMEOUT, change).await?;
        }
        Ok(())
    }

    /// The file with its token, if the cluster is secured.
    pub(super) fn token_file(&self) -> Option<PathBuf> {
        self.site.is_secured().then(|| self.site.own(&format!("{}.token", self.principal)))
    }

    /// Begins a new epoch of a transactional id, for its topic. With a quota of stored bytes, only the id's coordinator
    /// accepts a new id, so this can go to another gateway.
    pub(super) async fn start_producer(
        &self,
        gateway: &Gateway,
        id: &str,
        transaction_timeout: Duration,
    ) -> Result<TransactionalProducer> {
        let settings = ProducerSettings { id, topic: &self.topic, transaction_timeout };
        let mut started = TransactionalProducer::start(gateway.connect().await?, settings).await;
        for other in self.gateways.iter().filter(|other| other.name != gateway.name) {
            let refusal = started.as_ref().err().and_then(|error| error.downcast_ref());
            if refusal == Some(&ResponseError::NotCoordinator) {
                started = TransactionalProducer::start(other.connect().await?, settings).await;
            }
        }
        started
    }

    /// A client of the SDK, with its credentials.
    pub(super) fn client(&self) -> Result<Client> {
        let mut builder = Client::builder().endpoints(self.site.urls());
        if let Some(token) = self.token_file() {
            builder = builder.ca_file(self.site.own("ca.pem")).token_file(token);
        }
        Ok(builder.build()?)
    }
}

/// Aims at the site that accepts appends, unless gateways serve the fault's own.
pub(super) fn aim_at_gateways(strike: &mut Strike<'_>) {
    // A site that is being restored has none yet, and with `--follow` a mirror has none.
    if serving_gateways(strike).is_none() {
        strike.site = strike.world.site(strike.world.source());
        strike.group %= strike.site.known_groups();
    }
}

/// The number of the fault's site with its gateways, if any serve it.
fn serving_gateways(strike: &Strike<'_>) -> Option<(usize, Gateways)> {
    let world = strike.world;
    let (site, _) = world.sites().into_iter().find(|(_, site)| Arc::ptr_eq(site, &strike.site))?;
    let gateways = world.gateways(site)?;
    (!world.topology.follow || site == world.source()).then_some((site, gateways))
}

fn gateways(strike: &Strike<'_>, principal: &str) -> Result<Vec<Gateway>> {
    let Some((site, all)) = serving_gateways(strike) else { return Ok(Vec::new()) };
    let gateways = all.machines.iter().zip(all.addresses()).map(|(machine, address)| {
        let user = KafkaUser::new(strike.world, site, principal)?;
        Ok(Gateway { name: machine.name.clone(), address, user })
    });
    gateways.collect()
}
