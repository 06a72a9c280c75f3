//! The client, and the state that its clones share.

mod builder;

use std::{
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use tokio::sync::watch;

pub use self::builder::ClientBuilder;
use crate::{
    append::AckLevel,
    errors::{Error, Result},
    hedge::Budget,
    notice::Notices,
    producer::SharedProducers,
    replicas::Route,
    retry::RetryPolicy,
    routing::Routing,
    shared_tails::SharedTails,
    sites::{Site, Sites, Sorting},
    table,
    transport::{Endpoint, Transport},
    trunk::Trunks,
    waiting::{Listener, Waiting},
};

pub(crate) struct Shared {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) routing: Arc<Routing>,
    /// Set if the client has more sites than the one above, or waits for a switch.
    pub(crate) sites: OnceLock<Arc<Sites>>,
    /// Set if its endpoints may turn out to belong to several sites.
    pub(crate) sorting: Option<Arc<Sorting>>,
    pub(crate) retry: RetryPolicy,
    pub(crate) hedging: Option<Mutex<Budget>>,
    pub(crate) on_waiting: Option<Listener>,
    pub(crate) notices: Arc<Notices>,
    /// Number of producers that are being ended ([`Client::end_producer`]).
    pub(crate) ending_producers: watch::Sender<usize>,
    /// For writes to tables.
    pub(crate) writers: table::Writers,
    /// Each write to a table has a clone while it is in flight.
    pub(crate) table_writes: Arc<()>,
    pub(crate) trunks: Trunks,
    pub(crate) tails: SharedTails,
}

impl Shared {
    fn new(site: Site, retry: RetryPolicy, on_waiting: Option<Listener>) -> Self {
        Self {
            transport: site.transport,
            routing: site.routing,
            sites: OnceLock::new(),
            sorting: None,
            retry,
            hedging: None,
            on_waiting,
            notices: Arc::default(),
            ending_producers: watch::Sender::new(0),
            writers: table::Writers::default(),
            table_writes: Arc::default(),
            trunks: Trunks::default(),
            tails: SharedTails::default(),
        }
    }
}

/// A client of one cluster, or of linked sites: appends, reads, and creates and deletes logs.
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
    has_breaker: bool,
    names_single_logs: bool,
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

    /// Returns a clone whose calls don't wait for a Raft group that has lost its majority while other
    /// groups work. This is for programs in which one waiting call delays others. Default: off.
    ///
    /// The client finds such a group in about 3 s. Until the group is back, its writes and linearizable
    /// reads then fail at once, with a retryable error for which [`Error::is_group_missing`] is true, and
    /// [`Self::list_available_logs`] leaves it out. Producers and open tails keep retrying.
    #[must_use]
    pub fn with_circuit_breaker(&self, is_on: bool) -> Self {
        Self { has_breaker: is_on, ..self.clone() }
    }

    pub(crate) fn has_breaker(&self) -> bool {
        self.has_breaker && self.pinned.is_none()
    }

    /// Returns a clone for which a topic's name means only the log of partition 0. Without it, a call covers all
    /// partitions, or is refused with [`ErrorReason::Partitioned`](crate::ErrorReason::Partitioned).
    #[must_use]
    pub fn single_logs(&self) -> Self {
        Self { names_single_logs: true, ..self.clone() }
    }

    /// Returns whether it comes from [`Self::single_logs`].
    #[must_use]
    pub fn names_single_logs(&self) -> bool {
        self.names_single_logs
    }

    /// Returns a clone that sends all calls to this node. It makes one attempt for each call, and
    /// neither follows redirects nor retries.
    #[must_use]
    pub fn pinned_to(&self, endpoint: &Endpoint) -> Self {
        Self { pinned: Some(self.shared.located(endpoint)), ..self.clone() }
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

    /// A client of this site alone.
    pub(crate) fn only_at(&self, site: Site) -> Self {
        let shared = Shared::new(site, self.shared.retry.clone(), self.shared.on_waiting.clone());
        let shared = Shared { notices: self.shared.notices.clone(), ..shared };
        Self { shared: Arc::new(shared), ..self.detached() }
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
