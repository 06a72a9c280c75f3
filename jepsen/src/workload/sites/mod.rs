//! Clients that use all sites.
//!
//! Writers try the next node after any error, whatever its site, so copies are constantly asked to
//! accept appends. They find the new source after a switch. They are bound to the incarnations of
//! their logs, so a forced promotion needs new ones.

mod caller;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use parking_lot::Mutex;
use quorate_client::{Bookmark, Client, Consistency, ProducerId};
use quorate_jepsen_core::{
    ids::{Node, Offset, Process},
    op::{Answer, Call},
    work::Ack,
};
use tokio::{task::JoinSet, time::timeout};

pub use self::caller::Caller;
use crate::{
    finding::Unhealthy,
    record::Recorder,
    wait::{TIMEOUT, until, until_slowly},
    world::{World, endpoints::Endpoints, mirror},
};

/// Producers write these, and readers read them.
pub const SHARED: [&str; 3] = ["dr/a", "dr/b", "dr/c"];
/// A worker appends one result for each record that it acknowledges.
const INPUT: &str = "dr/{pipe}-input";
const RESULTS: &str = "dr/{pipe}-results";
const CURSOR: &str = "work";
pub const OUTBOX: &str = "dr/outbox";
pub const LOGS: [&str; 6] = [SHARED[0], SHARED[1], SHARED[2], INPUT, RESULTS, OUTBOX];

const LEVELS: [&str; 3] = ["linearizable", "bounded", "bookmark"];

/// About this many clients share the rate.
const CLIENTS: u64 = 10;

/// The running clients.
pub struct SitesLoad {
    /// The client for requests that belong to an operation.
    pub caller: Caller,
    processes: Vec<Process>,
    shared: Arc<Shared>,
    clients: JoinSet<Result<()>>,
    /// The clients from before a promotion, while the old site may still accept their appends.
    stragglers: JoinSet<Result<()>>,
}

struct Shared {
    nodes: Vec<Contact>,
    recorder: Recorder,
    /// The time between two requests of a client.
    pause: Duration,
    /// For each log, its incarnation and the end of its last acknowledged append.
    bookmarks: Mutex<BTreeMap<&'static str, Bookmark>>,
    /// The kinds of answers since [`SitesLoad::until_seen`] was last called.
    seen: Mutex<BTreeSet<String>>,
}

/// A client for one of the machines that a site can have.
struct Contact {
    site: usize,
    node: Node,
    endpoints: Endpoints,
    client: Client,
}

impl Contact {
    fn all(world: &World) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for (number, site) in mirror::sites(world).iter().enumerate() {
            let client = site.client()?.with_timeout(Duration::from_secs(2));
            for (place, url) in site.endpoints().urls().iter().enumerate() {
                all.push(Self {
                    site: number,
                    node: site.endpoints().node(place),
                    endpoints: site.endpoints().clone(),
                    client: client.pinned_to(&client.node_at(url)?),
                });
            }
        }
        Ok(all)
    }

    fn is_member(&self) -> bool {
        self.endpoints.has(self.node)
    }
}

impl SitesLoad {
    /// Creates the logs, and starts clients that make about `rate` requests a second.
    pub(super) async fn start(world: &World, rate: u64) -> Result<Self> {
        let client = world.site(world.source()).client()?;
        try_join_all(LOGS.map(|log| client.create_log(log, true))).await?;
        Self::bind(world, Duration::from_micros(CLIENTS * 1_000_000 / rate)).await
    }

    /// Starts clients for the incarnations that the source has.
    async fn bind(world: &World, pause: Duration) -> Result<Self> {
        let source = world.site(world.source()).client()?;
        let mut bookmarks = BTreeMap::new();
        for log in LOGS {
            let describe =
                async || Ok(source.describe_log(log, &Consistency::linearizable()).await?);
            let (_, header) = until_slowly("describing a log", TIMEOUT, describe).await?;
            bookmarks.insert(log, Bookmark::from(&header));
        }
        let shared = Arc::new(Shared {
            nodes: Contact::all(world)?,
            recorder: world.recorder.clone(),
            pause,
            bookmarks: Mutex::new(bookmarks),
            seen: Mutex::default(),
        });
        let mut processes = Vec::new();
        let mut caller = || {
            let caller = Caller::new(shared.clone(), world.source(), &world.seed);
            processes.push(caller.process);
            caller
        };
        let mut clients = JoinSet::new();
        for log in SHARED.into_iter().chain([INPUT]) {
            clients.spawn(caller().produce(log));
        }
        let mut worker = caller();
        clients.spawn(async move { worker.work(u64::MAX).await });
        for at in 0..shared.nodes.len() {
            clients.spawn(caller().read(at));
        }
        Ok(Self { caller: caller(), processes, shared, clients, stragglers: JoinSet::new() })
    }

    /// The current clients, as the history names them.
    pub(super) fn processes(&self) -> Vec<Process> {
        self.processes.clone()
    }

    /// Starts new clients after a promotion. The old ones run until [`SitesLoad::end_stragglers`].
    pub(super) async fn restart(&mut self, world: &World) -> Result<()> {
        assert!(self.stragglers.is_empty(), "stragglers end before the next handover");
        let new = Self::bind(world, self.shared.pause).await?;
        self.stragglers = std::mem::replace(self, new).clients;
        Ok(())
    }

    /// Ends the clients from before a promotion.
    pub async fn end_stragglers(&mut self) -> Result<()> {
        end(&mut self.stragglers).await
    }

    /// Waits for new answers of all these kinds.
    pub async fn until_seen(&mut self, kinds: &[String]) -> Result<()> {
        let seen = &self.shared.seen;
        seen.lock().clear();
        let has_all = async || {
            let seen = seen.lock();
            let missing: Vec<_> = kinds.iter().filter(|kind| !seen.contains(*kind)).collect();
            ensure!(missing.is_empty(), "none of {missing:?}, only {seen:?}");
            Ok(())
        };
        let result = tokio::select! {
            seen = until("waiting for answers", TIMEOUT, has_all) => seen,
            Some(ended) = self.clients.join_next() => ended?.context("a client has failed"),
        };
        result.map_err(|why| unhealthy(&why))
    }

    /// Waits for an append to each log.
    pub async fn until_appended(&mut self) -> Result<()> {
        self.until_seen(&appends()).await
    }

    /// Waits for an append to each log, and for each kind of read at each healthy node with a replica.
    pub async fn until_served(&mut self, world: &World) -> Result<()> {
        let mut kinds = appends();
        for site in mirror::sites(world) {
            let view = site.view().await;
            let voters = SHARED.iter().flat_map(|log| view.voters(view.layout().group_of(log)));
            for node in voters.collect::<BTreeSet<_>>() {
                if site.machine(node).is_healthy() {
                    kinds.extend(LEVELS.map(|level| format!("{level} at n{node}")));
                }
            }
        }
        self.until_seen(&kinds).await
    }

    /// Ends the clients, and processes the input that is left.
    pub(super) async fn stop(mut self, world: &World) -> Result<()> {
        self.end_stragglers().await.and(end(&mut self.clients).await)?;
        let caller = &mut self.caller;
        let finish = async {
            let (_, last) = caller.append(INPUT, (ProducerId::random(), 0)).await?;
            caller.work(last.next_offset).await?;
            // The cursor's position enters the history as an acknowledgement of nothing.
            let ack = Ack { log: INPUT.to_owned(), cursor: CURSOR.to_owned(), ..Ack::default() };
            let op = world.recorder.invoke(caller.process, Call::Acknowledge(ack));
            let cursor = world.site(world.source()).client()?.cursor(INPUT, CURSOR).await?;
            let position = Offset(cursor.offset);
            world.recorder.answer(op, Answer::Acknowledged { position, stamp: None });
            Ok(())
        };
        let finished = timeout(TIMEOUT, finish).await.context("the worker does not finish");
        finished.and_then(|result| result).map_err(|why| unhealthy(&why))
    }
}

/// The kinds of answers that show that all writers make progress.
fn appends() -> Vec<String> {
    SHARED.into_iter().chain([INPUT, RESULTS]).map(String::from).collect()
}

/// Ends clients, and fails if one of them has. Their open requests stay without an answer.
async fn end(clients: &mut JoinSet<Result<()>>) -> Result<()> {
    clients.abort_all();
    while let Some(ended) = clients.join_next().await {
        match ended {
            Err(why) if why.is_cancelled() => {}
            ended => ended?.map_err(|why| unhealthy(&why))?,
        }
    }
    Ok(())
}

fn unhealthy(why: &anyhow::Error) -> anyhow::Error {
    Unhealthy(format!("the clients of all sites: {why:#}")).into()
}
