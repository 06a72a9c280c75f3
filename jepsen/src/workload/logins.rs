//! Clients that log in with JWTs, which expire every few seconds and so also during every fault.
//!
//! A producer's token is renewed through its file, and it must never be refused. A second client
//! presents each of its tokens again after the expiry, and must never be accepted.

use std::{
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use quorate_client::{Client, ClientBuilder, ErrorKind, Record};
use tokio::{task::JoinSet, time::sleep};

use crate::{
    finding::Finding,
    nemesis::strike::OWN_LOGS,
    record::Recorder,
    wait::{TIMEOUT, until_slowly},
    world::{
        World,
        cluster::Cluster,
        disk::replace_file,
        issuer::{self, Issuer},
    },
};

/// Both the principal and the subject.
const NAME: &str = "pod";

const LIFETIME: Duration = Duration::from_secs(3);

/// Time between renewals of the token file.
const RENEW_EVERY: Duration = Duration::from_millis(500);

/// If the runner has written no token for this long, a refusal may be its own fault.
const STALL: Duration = Duration::from_millis(1_500);

/// Nodes round their time down, and correct it by each other's.
const MARGIN: Duration = Duration::from_millis(500);

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Tally {
    appended: u64,
    expired_refused: u64,
    renewed_at: Option<Instant>,
    /// How often a renewal was late.
    stalls: u64,
    /// Each finding is reported once.
    found: Vec<&'static str>,
}

impl Tally {
    fn is_stalled(&self) -> bool {
        self.renewed_at.is_none_or(|at| at.elapsed() > STALL)
    }
}

/// What the clients at one site share.
#[derive(Clone, Debug)]
struct Clients {
    site: Arc<Cluster>,
    issuer: Issuer,
    recorder: Recorder,
    /// A node with a wrong clock may rightly refuse any token, or accept it.
    has_right_clocks: bool,
    tally: Arc<Mutex<Tally>>,
}

/// The running clients, which are killed when this is dropped.
#[derive(Debug)]
pub(super) struct LoginsLoad {
    clients: Clients,
    tasks: JoinSet<()>,
}

impl LoginsLoad {
    pub(super) async fn start(world: &World, has_right_clocks: bool) -> Result<Self> {
        let clients = Clients {
            site: world.site(0),
            issuer: world.issuer.clone(),
            recorder: world.recorder.clone(),
            has_right_clocks,
            tally: Arc::default(),
        };
        let mut load = Self { clients, tasks: JoinSet::new() };
        load.spawn();
        load.until_served().await?;
        Ok(load)
    }

    fn spawn(&mut self) {
        self.tasks.spawn(self.clients.clone().renew());
        self.tasks.spawn(self.clients.clone().produce());
        self.tasks.spawn(self.clients.clone().present_expired_tokens());
    }

    /// Waits until another record is appended.
    pub(super) async fn until_served(&self) -> Result<()> {
        let before = self.clients.tally.lock().appended;
        let is_served = async || {
            ensure!(self.clients.tally.lock().appended > before, "no append succeeds");
            Ok(())
        };
        let served = until_slowly("an append with a JWT", TIMEOUT, is_served).await;
        served.map_err(|why| Finding { name: "logins-stalled", what: format!("{why:#}") }.into())
    }

    /// Continues at another site, with a new log.
    pub(super) async fn move_to(&mut self, world: &World, site: usize) {
        self.tasks.shutdown().await;
        self.clients.site = world.site(site);
        self.spawn();
    }

    pub(super) async fn stop(mut self) {
        self.tasks.shutdown().await;
        let Tally { appended, expired_refused, .. } = *self.clients.tally.lock();
        let summary = format!(
            "{appended} appends had a JWT, and {expired_refused} expired JWTs were refused"
        );
        match expired_refused {
            0 => self.clients.recorder.not_covered(summary),
            _ => self.clients.recorder.summarize(summary),
        }
    }
}

impl Clients {
    fn token_file(&self) -> PathBuf {
        self.site.own("pod.jwt")
    }

    fn builder(&self) -> ClientBuilder {
        let builder = Client::builder().endpoints(self.site.urls());
        builder.ca_file(self.site.own("ca.pem")).request_timeout(CALL_TIMEOUT)
    }

    fn found(&self, name: &'static str, what: String) {
        let mut tally = self.tally.lock();
        if self.has_right_clocks && !tally.found.contains(&name) {
            tally.found.push(name);
            self.recorder.found(&Finding { name, what });
        }
    }

    async fn renew(self) {
        loop {
            let token = self.issuer.token(NAME, SystemTime::now() + LIFETIME);
            let began = Instant::now();
            // A failure counts as a stall, and a lasting one as `logins-stalled`.
            match replace_file(&self.token_file(), &token) {
                Ok(()) => {
                    let mut tally = self.tally.lock();
                    tally.stalls += u64::from(tally.is_stalled());
                    tally.renewed_at = Some(began);
                }
                Err(why) => self.recorder.fault(format!("a JWT was not renewed: {why:#}")),
            }
            sleep(RENEW_EVERY).await;
        }
    }

    /// Adds the principal and its log, and returns a client that logs in as it.
    async fn prepare(&self, log: &str) -> Result<Client> {
        let login = format!("{}:sub={NAME}", issuer::NAME);
        self.site.run(&format!("access add {NAME} --allow append:{log} --login {login}")).await?;
        self.site.client()?.create_log(log, true).await?;
        Ok(self.builder().token_file(self.token_file()).build()?)
    }

    async fn produce(self) {
        let log = format!("{OWN_LOGS}logins-{}", self.recorder.process());
        // A fault may be on after a change of site.
        let client = loop {
            match self.prepare(&log).await {
                Ok(client) => break client,
                Err(why) => self.recorder.fault(format!("the login is not added yet: {why:#}")),
            }
            sleep(LIFETIME).await;
        };
        loop {
            let stalls = self.tally.lock().stalls;
            match client.append(&log, [Record::new("logged in")]).await {
                Ok(_) => self.tally.lock().appended += 1,
                Err(error) if error.kind() == ErrorKind::NotAuthenticated => {
                    let is_renewed = {
                        let tally = self.tally.lock();
                        tally.stalls == stalls && !tally.is_stalled()
                    };
                    // A call that runs out of time reports the refusal that it was about to retry.
                    if is_renewed && !error.is_retryable() {
                        self.found("login-refused", format!("a renewed JWT has failed: {error}"));
                    }
                }
                // The other clients judge whether the cluster serves.
                Err(_) => {}
            }
            sleep(PAUSE).await;
        }
    }

    /// Has one node after another verify a token, and presents it there again when it has expired.
    async fn present_expired_tokens(self) {
        for turn in 0.. {
            let end = SystemTime::now() + LIFETIME / 3;
            let client = self.builder().token(self.issuer.token(NAME, end)).build();
            let client = match client {
                Ok(client) => client,
                Err(why) => return self.recorder.failed(format!("a client with a JWT: {why}")),
            };
            let nodes = client.endpoints();
            let node = &nodes[turn % nodes.len()];
            let client = client.pinned_to(node).with_timeout(LIFETIME / 3);
            let was_accepted = client.who_am_i().await.is_ok();
            sleep((end + MARGIN).duration_since(SystemTime::now()).unwrap_or_default()).await;
            match client.who_am_i().await {
                Ok(_) => self.found("expired-login-accepted", format!("{node} has accepted it")),
                Err(error) if was_accepted && error.kind() == ErrorKind::NotAuthenticated => {
                    self.tally.lock().expired_refused += 1;
                }
                Err(_) => {}
            }
        }
    }
}
