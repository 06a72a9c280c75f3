//! The settings of a new client.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use super::{Client, Shared};
use crate::{
    append::AckLevel,
    errors::{Error, Result},
    hedge::{Budget, Hedging},
    notice::{self, Notice, Notices},
    replicas::Route,
    retry::RetryPolicy,
    routing::Routing,
    security::{self, TokenSource},
    sites::{self, Site, Sorting},
    transport::{ConnectionPool, Endpoint, GrpcTransport, Sharing, Transport},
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
    pack_batches: bool,
    allow_previous_release: bool,
    single_logs: bool,
    transport: Option<Arc<dyn Transport>>,
    on_waiting: Option<Listener>,
    on_notice: Option<notice::Listener>,
    security: security::Settings,
    sharing: Option<Sharing>,
    pub(crate) other_sites: Vec<ClientBuilder>,
    pub(crate) site_options: sites::Options,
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
            pack_batches: true,
            allow_previous_release: false,
            single_logs: false,
            transport: None,
            on_waiting: None,
            on_notice: None,
            security: security::Settings::default(),
            sharing: None,
            other_sites: Vec::new(),
            site_options: sites::Options::default(),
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

    /// Sets whether to compress batches of 4 KiB or more with zstd, if that at least halves them.
    /// Default: `true`. With `false`, the leader spends that processor time instead.
    #[must_use]
    pub fn pack_batches(mut self, pack: bool) -> Self {
        self.pack_batches = pack;
        self
    }

    /// Sets whether the client also calls nodes of the previous release. Default: `false`, so calls fail with
    /// [`Unsupported`](crate::ErrorKind::Unsupported) until the cluster's upgrade is finished.
    ///
    /// This is for the tools that carry out an upgrade. Applications must not set it, because such a node ignores
    /// the fields that it doesn't know. A node that is older still is asked only for its status and `WhoAmI`.
    #[must_use]
    pub fn allow_previous_release(mut self, allow: bool) -> Self {
        self.allow_previous_release = allow;
        self
    }

    /// With `true`, the client begins like one from [`Client::single_logs`].
    #[must_use]
    pub fn single_logs(mut self, single_logs: bool) -> Self {
        self.single_logs = single_logs;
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

    /// Calls `listener` when a call has left something out, such as a partition that is down. It gets each kind of
    /// notice once for each log, and must not block. By default, notices are warnings of the `tracing` crate.
    #[must_use]
    pub fn on_notice(mut self, listener: impl Fn(&Notice) + Send + Sync + 'static) -> Self {
        self.on_notice = Some(Arc::new(listener));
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

    /// Sends this token with each call: one from `quorate access token`, or a JWT from an identity provider. It takes
    /// precedence over a certificate. It is sent only to `https://` addresses and to this machine.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.security.token = Some(TokenSource::Value(token.into()));
        self
    }

    /// Like [`Self::token`], but reads the token from a file. When the file has a new token, calls use it within a
    /// second, and open streams at the latest when the old one is refused.
    #[must_use]
    pub fn token_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.security.token = Some(TokenSource::File(path.into()));
        self
    }

    /// Uses logs with the permissions of another principal, which this program has authenticated. Its own principal
    /// needs the action `delegate`.
    #[must_use]
    pub fn acting_for(mut self, principal: impl Into<String>) -> Self {
        self.security.acting_for = Some(principal.into());
        self
    }

    /// Names the certificate by which this program has authenticated the principal of [`Self::acting_for`]. Nodes then
    /// refuse the calls once it is revoked or has expired, and announce its expiry.
    #[must_use]
    pub fn acting_for_certificate(
        mut self,
        certificate: quorate_tls::presented::Presented,
    ) -> Self {
        self.security.acting_for_certificate = Some(certificate);
        self
    }

    /// Calls `listener` when a node refuses the client's credentials, before the call reports that or is retried. This
    /// is for programs that keep a session for somebody else's credentials. The listener must not block.
    #[must_use]
    pub fn on_not_authenticated(mut self, listener: impl Fn() + Send + Sync + 'static) -> Self {
        self.security.on_refusal = Some(Arc::new(listener));
        self
    }

    /// Shares connections with other clients of this pool that have the same `tenant` and the same certificate files.
    /// Each call still has its own client's token. Clients on one connection can slow each other down, so give
    /// unrelated callers different tenants.
    #[must_use]
    pub fn share_connections(mut self, pool: &ConnectionPool, tenant: impl Into<String>) -> Self {
        self.sharing = Some(Sharing { pool: pool.clone(), tenant: tenant.into() });
        self
    }

    /// Replaces gRPC by another transport, for tests and simulations.
    #[must_use]
    pub fn transport(mut self, transport: Arc<dyn Transport>) -> Self {
        self.transport = Some(transport);
        self
    }

    /// The configured ones, and then the remembered ones.
    fn parsed_endpoints(&self, site: u8) -> Result<Vec<Endpoint>> {
        let scheme = if self.security.authorities.is_some() { "https" } else { "http" };
        self.endpoints
            .iter()
            .chain(&self.remembered)
            .map(|endpoint| Endpoint::parse(endpoint, scheme).map(|parsed| parsed.at_site(site)))
            .collect()
    }

    pub(crate) fn configured_endpoints(&self) -> Result<Vec<Endpoint>> {
        self.with_only(self.endpoints.clone()).parsed_endpoints(0)
    }

    /// The same settings for other addresses.
    pub(crate) fn with_only(&self, endpoints: Vec<String>) -> Self {
        Self { endpoints, remembered: Vec::new(), remembered_cluster: None, ..self.clone() }
    }

    /// The same settings for a further site.
    pub(crate) fn moved_to(&self, site: &Self) -> Self {
        Self {
            security: site.security.or(&self.security),
            sharing: self.sharing.clone(),
            connect_timeout: self.connect_timeout,
            zone: self.zone.clone(),
            share_reads: self.share_reads,
            pack_batches: self.pack_batches,
            allow_previous_release: self.allow_previous_release || site.allow_previous_release,
            ..site.clone()
        }
    }

    pub(crate) fn build_site(&self, number: u8) -> Result<Site> {
        let endpoints = self.parsed_endpoints(number)?;
        if endpoints.is_empty() {
            return Err(Error::invalid("a client needs the address of at least one node"));
        }
        let transport = match &self.transport {
            Some(transport) => transport.clone(),
            None => Arc::new(self.transport_for(&endpoints)?),
        };
        let routing = Arc::new(Routing::new(endpoints).in_zone(self.zone.clone()));
        Ok(Site { transport, routing })
    }

    /// Creates only the default transport, with these settings, for programs that call RPCs directly.
    ///
    /// # Errors
    /// As [`Self::build`].
    pub fn build_transport(&self) -> Result<Arc<dyn Transport>> {
        Ok(Arc::new(self.transport_for(&self.parsed_endpoints(0)?)?))
    }

    fn transport_for(&self, endpoints: &[Endpoint]) -> Result<GrpcTransport> {
        let security = self.security.open()?;
        endpoints.iter().try_for_each(|endpoint| security.check(endpoint))?;
        let configured = &endpoints[..self.endpoints.len()];
        let open = self.sharing.as_ref().map(|sharing| sharing.join(self.security.tls_files()));
        let open = open.unwrap_or_default();
        let grpc = GrpcTransport::for_cluster(self.connect_timeout, security, open, configured)
            .pack_batches(self.pack_batches)
            .allow_previous_release(self.allow_previous_release);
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
        let first = self.build_site(0)?;
        let sites = self.build_sites(&first)?;
        let may_be_mixed = sites.is_none() && self.transport.is_none() && self.endpoints.len() > 1;
        let sorting = may_be_mixed.then(|| Sorting::new(self.clone()));
        Ok(Client {
            shared: Arc::new(Shared {
                sites: sites.map(OnceLock::from).unwrap_or_default(),
                sorting,
                hedging: self.hedging.map(|hedging| Mutex::new(Budget::new(hedging))),
                notices: Arc::new(Notices::new(self.on_notice)),
                ..Shared::new(first, self.retry, self.on_waiting)
            }),
            producers: Arc::default(),
            timeout: self.request_timeout,
            route: self.route,
            pinned: None,
            acknowledgement: AckLevel::default(),
            has_breaker: false,
            names_single_logs: self.single_logs,
        })
    }
}
