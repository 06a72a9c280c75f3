//! Keeps one caller running for each group and way, and collects their results.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use futures::future::join_all;
use parking_lot::Mutex;
use quorate_client::Client;
use quorate_proto::route::Layout;
use tokio::{task::JoinSet, time::timeout};

use super::{
    LOGS,
    caller::{Caller, Connection, Tally},
    judge::{Served, Way},
};
use crate::{
    scene::Scene,
    world::{
        World,
        cluster::{Cluster, View},
        kafka::KafkaUser,
    },
};

pub(super) const PRINCIPAL: &str = "bystander";

const MARKER_TIMEOUT: Duration = Duration::from_secs(2);

/// Such a record stays in a segment of the Raft log.
pub(super) const LARGE_BYTES: usize = 40 << 10;

/// On slow links and small disks, a large record only has to need several packets.
const MODEST_BYTES: usize = 4 << 10;

pub async fn add_principals(world: &World) -> Result<()> {
    let rule = format!("read,append,create,configure,trim:{LOGS}*");
    for (_, site) in world.sites() {
        site.add_principal(PRINCIPAL, &[&rule]).await?;
    }
    Ok(())
}

/// The groups that don't commit a marker now.
pub async fn stuck_groups(site: &Cluster, view: &View) -> Vec<u32> {
    let probes = (0..view.groups()).map(|group| async move {
        let commit = async { site.api(view.leader(group)?.node)?.mark_digest(group).await };
        let has_committed = matches!(timeout(MARKER_TIMEOUT, commit).await, Ok(Ok(_)));
        (!has_committed).then_some(group)
    });
    join_all(probes).await.into_iter().flatten().collect()
}

/// The callers of one site. They end when this is dropped, which adds their totals to the results.
pub(super) struct Probes {
    world: Arc<World>,
    site: usize,
    large_bytes: usize,
    /// The layout and the members that the running callers were given.
    running: Option<(Layout, Vec<String>)>,
    callers: JoinSet<()>,
    tallies: BTreeMap<(u32, Way), Arc<Mutex<Tally>>>,
}

impl Probes {
    pub(super) fn new(world: Arc<World>, site: usize, no_large_batches: bool) -> Self {
        let large_bytes = if no_large_batches { MODEST_BYTES } else { LARGE_BYTES };
        let tallies = BTreeMap::new();
        Self { world, site, large_bytes, running: None, callers: JoinSet::new(), tallies }
    }

    /// Starts the callers again if the groups or the members have changed.
    pub(super) fn adapt(&mut self, view: &View, scene: Scene) -> Result<()> {
        if let Some(ended) = self.callers.try_join_next() {
            ended.context("a caller of the bystander")?;
        }
        // Scripted operations refuse clients on purpose, and the target of a restore must stay empty.
        let may_call = !scene.is_scripted && self.site < self.world.topology.sites.into();
        let wanted = may_call.then(|| (view.layout(), self.world.site(self.site).urls()));
        if wanted == self.running {
            return Ok(());
        }
        self.callers = JoinSet::new();
        self.running = wanted;
        if may_call { self.start(view.layout()) } else { Ok(()) }
    }

    fn start(&mut self, layout: Layout) -> Result<()> {
        // An application has one client for all groups, so that is where one could stall another.
        let client = client(&self.world.site(self.site))?;
        // Gateways with two sites serve only one of them.
        let has_gateways = self.world.gateways(self.site).is_some() && !self.world.topology.follow;
        let kafka = || -> Result<Connection> {
            let user = KafkaUser::new(&self.world, self.site, PRINCIPAL)?;
            Ok(Connection::Kafka(Arc::new(user.into())))
        };
        // Only placement lets one group fail alone.
        let shared = (has_gateways && layout.heir() > 0).then(kafka).transpose()?;
        for group in (0..layout.groups()).filter(|group| layout.residue(*group).is_some()) {
            let mut names = (0..100_000).map(|number| format!("{LOGS}{}.{number}", self.site));
            let log = names.find(|name| layout.group_of(name) == group);
            let log = log.with_context(|| format!("no name leads to group {group}"))?;
            let mut ways = vec![(Way::Sdk, Connection::Sdk(client.clone()))];
            if has_gateways {
                ways.push((Way::Kafka, kafka()?));
            }
            ways.extend(shared.clone().map(|shared| (Way::SharedKafka, shared)));
            for (way, connection) in ways {
                let tally = self.tallies.entry((group, way)).or_default().clone();
                let caller = Caller::new(self.world.clone(), log.clone(), tally);
                self.callers.spawn(caller.run(connection, self.large_bytes));
            }
        }
        Ok(())
    }

    /// Whether a call has succeeded since [`Self::take_news`].
    pub(super) fn has_news(&self, group: u32, way: Way) -> bool {
        self.tallies.get(&(group, way)).is_some_and(|tally| tally.lock().has_news)
    }

    pub(super) fn take_news(&self, group: u32) -> BTreeMap<Way, Served> {
        let mut news = BTreeMap::new();
        if self.running.as_ref().is_none_or(|(layout, _)| layout.residue(group).is_none()) {
            return news;
        }
        for ((_, way), tally) in self.tallies.iter().filter(|((own, _), _)| *own == group) {
            let mut tally = tally.lock();
            let served = match std::mem::take(&mut tally.has_news) {
                true => Served::Yes,
                false => Served::No(tally.error.clone().unwrap_or_else(|| "no answer".to_owned())),
            };
            news.insert(*way, served);
        }
        news
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        for way in [Way::Sdk, Way::Kafka, Way::SharedKafka] {
            let own = || self.tallies.iter().filter(|(key, _)| key.1 == way).map(|it| it.1.lock());
            let Some(longest) = own().map(|tally| tally.longest_wait).max() else { continue };
            let records: u64 = own().map(|tally| tally.records).sum();
            self.world.recorder.summarize(format!(
                "the bystander of site {} wrote {records} records through {way}, and waited at most \
                 {longest:.1?}",
                self.site
            ));
        }
    }
}

pub(super) fn client(site: &Cluster) -> Result<Client> {
    let mut builder = Client::builder().endpoints(site.urls());
    if site.is_secured() {
        let token = site.own(&format!("{PRINCIPAL}.token"));
        builder = builder.ca_file(site.own("ca.pem")).token_file(token);
    }
    Ok(builder.build()?)
}
