//! The client: its settings, and the state that its clones share.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, atomic::AtomicBool},
    time::Duration,
};

use tokio::sync::watch;

use crate::{
    append::AckLevel,
    errors::{Error, Result},
    hedge::{Budget, Hedging},
    producer::SharedProducers,
    replicas::Route,
    retry::RetryPolicy,
    routing::Routing,
    security::{self, TokenSource},
    table,
    transport::{Endpoint, GrpcTransport, Transport},
    waiting::{Listener, Waiting},
};

/// Settings for a new [`Client`]; from [`Client::builder`].
///
/// Only the addresses are required:
///
/// ```no_run
/// # use quorate_client::Client;
/// # use std::time::Duration;
/// # fn build() -> Result<(), quorate_client::Error> {
/// let client = Client::builder()
///     .endpoints(["node1:7101", "node2:7101", "node3:7101"])
///     .request_timeout(Duration::from_secs(5))
///     .build()?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    remembered: Vec<String>,
    remembered_cluster: Option<String>,
    request_timeout: Duration,
    connect_timeout: Duration,
    retry: RetryPolicy,
    route: Option<Route>,
    zone: Option<String>,
    hedging: Option<Hedging>,
    share_reads: bool,
    transport: Option<Arc<dyn Transport>>,
    on_waiting: Option<Listener>,
    security: security::Settings,
}

impl Default for ClientBuilder {
    fn default() -> Self {
        Self {
            endpoints: Vec::new(),
            remembered: Vec::new(),
            remembered_cluster: None,
            request_timeout: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(2),
            retry: RetryPolicy::default(),
            route: None,
            zone: None,
            hedging: None,
            share_reads: true,
            transport: None,
            on_waiting: None,
            security: security::Settings::default(),
        }
    }
}

impl ClientBuilder {
    /// Adds addresses of nodes, such as `127.0.0.1:7101` or `https://node1:7101`. One node that
    /// answers is enough to start with, because the client learns the addresses of leaders from
    /// answers. Give several, so that the client can start while a node is down.
    ///
    /// These addresses decide which cluster the client uses. A learned address that leads to another
    /// cluster is [refused](Error::is_wrong_cluster).
    #[must_use]
    pub fn endpoints<S: Into<String>>(mut self, endpoints: impl IntoIterator<Item = S>) -> Self {
        self.endpoints.extend(endpoints.into_iter().map(Into::into));
        self
    }

    /// Sets addresses that an earlier client has learned, and the id of their cluster, if it is known.
    /// They let the client start while its [endpoints](Self::endpoints) are down, but are used only
    /// if they lead to the same cluster.
    #[must_use]
    pub fn remembered_endpoints(mut self, addresses: Vec<String>, cluster: Option<String>) -> Self {
        self.remembered = addresses;
        self.remembered_cluster = cluster;
        self
    }

    /// Sets how long a call may take, including its retries. Default: 10 s.
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// Sets how long it may take to connect to a node. Default: 2 s.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets the pauses between the attempts of a call.
    #[must_use]
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.retry = policy;
        self
    }

    /// Sets which replicas reads go to. By default, linearizable reads go to the leader, which
    /// answers them fastest, and all others go to each replica in turn. Every replica can serve
    /// every level.
    #[must_use]
    pub fn route(mut self, route: Route) -> Self {
        self.route = Some(route);
        self
    }

    /// Sets this program's zone, as named in the nodes' `zone` setting. [`Route::Nearest`] prefers
    /// replicas there. The zone of the one that answered is in
    /// [`ReadHeader::zone`](crate::ReadHeader::zone).
    ///
    /// ```no_run
    /// # use quorate_client::{Client, Route};
    /// # fn build() -> Result<(), quorate_client::Error> {
    /// let endpoints = ["node1:7101", "node2:7101", "node3:7101"];
    /// let client =
    ///     Client::builder().endpoints(endpoints).route(Route::Nearest).zone("eu-1").build()?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn zone(mut self, zone: impl Into<String>) -> Self {
        self.zone = Some(zone.into()).filter(|zone| !zone.is_empty());
        self
    }

    /// Sends a read to a second replica if the first one is slow. Off by default, because it adds
    /// load.
    #[must_use]
    pub fn hedging(mut self, hedging: Hedging) -> Self {
        self.hedging = Some(hedging);
        self
    }

    /// Sets whether small reads to the same node share one stream. A read is small if it asks for
    /// at most 64 records or 64 KiB; a separate call would cost several times as much as the
    /// read. Each read is still routed, retried and refused independently. Default: `true`. Set it
    /// to `false` if a proxy distributes the calls among the nodes.
    #[must_use]
    pub fn share_reads(mut self, share: bool) -> Self {
        self.share_reads = share;
        self
    }

    /// Calls `listener` when something takes longer than usual: after each failed attempt that will
    /// be retried, and every few seconds while a node has not answered. Use it to tell people what
    /// the program is waiting for. The listener must not block.
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// let client = Client::builder().endpoints(["127.0.0.1:7101"]).on_waiting(|waiting| {
    ///     if waiting.since.as_secs() >= 2 {
    ///         eprintln!("{} s: {waiting}", waiting.since.as_secs());
    ///     }
    /// });
    /// ```
    #[must_use]
    pub fn on_waiting(mut self, listener: impl Fn(&Waiting<'_>) + Send + Sync + 'static) -> Self {
        self.on_waiting = Some(Arc::new(listener));
        self
    }

    /// Trusts nodes with a certificate of the authorities in this PEM file. Addresses without
    /// `http://` or `https://` then mean `https://`.
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// # fn build() -> Result<(), quorate_client::Error> {
    /// let client = Client::builder()
    ///     .endpoints(["node1:7101", "node2:7101", "node3:7101"])
    ///     .ca_file("/etc/billing/ca.pem")
    ///     .token_file("/etc/billing/token")
    ///     .build()?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn ca_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.security.authorities = Some(path.into());
        self
    }

    /// Authenticates to nodes with this certificate, which names the caller. Both files are PEM. When they are renewed,
    /// new connections use the new ones.
    #[must_use]
    pub fn certificate_files(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Self {
        self.security.own = Some((certificate.into(), key.into()));
        self
    }

    /// Sends this token with each call; `quorate access token` issues one. It takes precedence over a certificate. It
    /// is sent only to `https://` addresses and to this machine.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.security.token = Some(TokenSource::Value(token.into()));
        self
    }

    /// Like [`Self::token`], but reads the token from a file. When the file changes, calls use the new token.
    #[must_use]
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.security.token = Some(TokenSource::File(path.into()));
        self
    }

    /// Uses logs with the permissions of another principal, which this program has authenticated. Its own principal
    /// needs the action `delegate`. Releases before 0.8.0 ignore this: check with [`Client::who_am_i`].
    #[must_use]
    pub fn acting_for(mut self, principal: impl Into<String>) -> Self {
        self.security.acting_for = Some(principal.into());
        self
    }

    /// Replaces gRPC by another transport, for tests and simulations.
    #[must_use]
    pub fn transport(mut self, transport: Arc<dyn Transport>) -> Self {
        self.transport = Some(transport);
        self
    }

    /// The configured ones, and then the remembered ones.
    fn parsed_endpoints(&self) -> Result<Vec<Endpoint>> {
        let scheme = if self.security.authorities.is_some() { "https" } else { "http" };
        self.endpoints
            .iter()
            .chain(&self.remembered)
            .map(|endpoint| Endpoint::parse(endpoint, scheme))
            .collect()
    }

    /// Creates only the default transport, with these settings, for programs that call RPCs directly.
    ///
    /// # Errors
    /// As [`Self::build`].
    pub fn build_transport(&self) -> Result<GrpcTransport> {
        let security = self.security.open()?;
        let endpoints = self.parsed_endpoints()?;
        endpoints.iter().try_for_each(|endpoint| security.check(endpoint))?;
        let configured = &endpoints[..self.endpoints.len()];
        let grpc = GrpcTransport::for_cluster(self.connect_timeout, security, configured);
        if !self.remembered.is_empty() {
            grpc.remember(self.remembered_cluster.as_deref())?;
        }
        Ok(if self.share_reads { grpc } else { grpc.with_reads_alone() })
    }

    /// Creates the client. It connects to a node when the first call needs one.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if there is no endpoint, if one of them is not a
    /// valid address, if a file with certificates or a token can't be used, or if a token would be
    /// sent in plaintext.
    pub fn build(self) -> Result<Client> {
        let endpoints = self.parsed_endpoints()?;
        if endpoints.is_empty() {
            return Err(Error::invalid("a client needs the address of at least one node"));
        }
        let transport = match &self.transport {
            Some(transport) => transport.clone(),
            None => Arc::new(self.build_transport()?),
        };
        Ok(Client {
            shared: Arc::new(Shared {
                transport,
                routing: Routing::new(endpoints).in_zone(self.zone),
                retry: self.retry,
                hedging: self.hedging.map(|hedging| Mutex::new(Budget::new(hedging))),
                on_waiting: self.on_waiting,
                ending_producers: watch::Sender::new(0),
                writers: table::Writers::default(),
                table_lanes: table::Lanes::default(),
                has_seen_table: AtomicBool::new(false),
            }),
            producers: Arc::default(),
            timeout: self.request_timeout,
            route: self.route,
            pinned: None,
            acknowledgement: AckLevel::default(),
        })
    }
}

pub(crate) struct Shared {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) routing: Routing,
    pub(crate) retry: RetryPolicy,
    pub(crate) hedging: Option<Mutex<Budget>>,
    pub(crate) on_waiting: Option<Listener>,
    /// Number of producers that are being ended ([`Client::end_producer`]).
    pub(crate) ending_producers: watch::Sender<usize>,
    /// For writes to tables.
    pub(crate) writers: table::Writers,
    pub(crate) table_lanes: table::Lanes,
    /// If the cluster has a table, all its nodes know about tables.
    pub(crate) has_seen_table: AtomicBool,
}

/// A client of one cluster: appends, reads, and creates and deletes logs.
///
/// Create one and clone it wherever you need it. Clones are cheap and share their connections and
/// what they know about the cluster. All methods must be called from within a Tokio runtime.
#[derive(Clone)]
pub struct Client {
    pub(crate) shared: Arc<Shared>,
    /// For [`Client::append`]. They end with the last clone of the client, because their tasks hold
    /// clients without this field ([`Client::detached`]).
    pub(crate) producers: Arc<SharedProducers>,
    timeout: Duration,
    route: Option<Route>,
    pinned: Option<Endpoint>,
    acknowledgement: AckLevel,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("endpoints", &self.endpoints())
            .field("timeout", &self.timeout)
            .field("pinned", &self.pinned)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Starts to build a client.
    #[must_use]
    pub fn builder() -> ClientBuilder {
        ClientBuilder::default()
    }

    /// Returns the nodes that the client knows: first the configured ones, then those that it has
    /// learned from answers.
    #[must_use]
    pub fn endpoints(&self) -> Vec<Endpoint> {
        self.shared.routing.endpoints()
    }

    /// Returns the node at an address that another node gave, such as a member's. Nodes don't say
    /// whether they speak TLS, so it is used if the client's own endpoints have it.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if it is not a valid address.
    pub fn node_at(&self, address: &str) -> Result<Endpoint> {
        self.shared.routing.named(address)
    }

    /// Returns a clone with another time limit for its calls.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Returns a clone that sends its reads elsewhere. See [`ClientBuilder::route`].
    #[must_use]
    pub fn with_route(&self, route: Route) -> Self {
        Self { route: Some(route), ..self.clone() }
    }

    /// Returns a clone whose appends wait for more copies than a quorum. If they aren't confirmed in time, the
    /// append fails with [`Deadline`](crate::ErrorKind::Deadline) and
    /// [`Effect::Applied`](crate::Effect::Applied), and the message names the nodes that are missing: the
    /// records are in the log, as durable as with [`AckLevel::Quorum`].
    ///
    /// ```no_run
    /// # use quorate_client::{AckLevel, Client};
    /// # async fn pay(client: Client) -> Result<(), quorate_client::Error> {
    /// let everywhere = client.with_acknowledgement(AckLevel::AllApplied);
    /// everywhere.append("limits", ["no trades above 1000"]).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn with_acknowledgement(&self, level: AckLevel) -> Self {
        // Producers ask for the level of the client that made them.
        Self { acknowledgement: level, producers: Arc::default(), ..self.clone() }
    }

    pub(crate) fn acknowledgement(&self) -> AckLevel {
        self.acknowledgement
    }

    /// Returns a clone that sends all calls to this node. It makes one attempt for each call, and
    /// neither follows redirects nor retries.
    #[must_use]
    pub fn pinned_to(&self, endpoint: &Endpoint) -> Self {
        Self { pinned: Some(endpoint.clone()), ..self.clone() }
    }

    /// Returns how long a call may take.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// A clone for tasks that must not keep the shared producers alive.
    pub(crate) fn detached(&self) -> Self {
        Self { producers: Arc::default(), ..self.clone() }
    }

    /// Calls the listener of [`ClientBuilder::on_waiting`].
    pub(crate) fn notify_waiting(
        &self,
        (rpc, log): (&str, &str),
        endpoint: &Endpoint,
        since: Duration,
        failure: Option<&Error>,
    ) {
        if let Some(listener) = &self.shared.on_waiting {
            listener(&Waiting { rpc, log, endpoint: endpoint.as_str(), since, failure });
        }
    }

    pub(crate) fn route(&self) -> Option<Route> {
        self.route
    }

    pub(crate) fn pinned(&self) -> Option<&Endpoint> {
        self.pinned.as_ref()
    }
}
