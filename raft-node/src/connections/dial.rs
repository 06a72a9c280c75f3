//! Connections that a node opens to others.

use std::{sync::Arc, time::Duration};

use quorate_tls::{
    connector::Connector,
    renewal::Renewal,
    session::{self, Oldest, Protocol, Wanted},
};
use tonic::transport::{Channel, Endpoint};
use uuid::Uuid;

/// An expired certificate of a known peer is accepted for this long, so that one missed renewal
/// doesn't cost the quorum.
pub const GRACE: Duration = Duration::from_secs(7 * 86_400);

/// Calls nodes of the cluster, with TLS if this node has certificates.
#[derive(Clone, Default)]
pub struct Dialer {
    tls: Option<DialTls>,
}

#[derive(Clone)]
struct DialTls {
    material: Arc<Renewal>,
    cluster: Uuid,
    oldest: Oldest,
}

impl std::fmt::Debug for Dialer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Dialer").field("tls", &self.tls.is_some()).finish()
    }
}

impl Dialer {
    /// With these certificates, which name nodes of `cluster`.
    #[must_use]
    pub fn secure(material: Arc<Renewal>, cluster: Uuid, oldest: Oldest) -> Self {
        Self { tls: Some(DialTls { material, cluster, oldest }) }
    }

    /// The same for a node that has just joined `cluster`.
    #[must_use]
    pub fn of(self, cluster: Uuid) -> Self {
        Self { tls: self.tls.map(|tls| DialTls { cluster, ..tls }) }
    }

    /// An endpoint for `host:port`.
    ///
    /// # Errors
    /// `address` is invalid.
    pub fn endpoint(&self, address: &str) -> Result<Endpoint, tonic::transport::Error> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        Endpoint::from_shared(format!("{scheme}://{address}"))
    }

    /// Opens connections to `node`, or to any node of the cluster.
    #[must_use]
    pub fn connector(&self, node: Option<u64>) -> Connector {
        let Some(tls) = self.tls.clone() else { return Connector::new(None) };
        let renewal = tls.material.clone();
        Connector::new(Some(Arc::new(move || {
            let wanted = match node {
                Some(id) => Wanted::Node { cluster: tls.cluster, id, grace: GRACE },
                None => Wanted::AnyNode,
            };
            let material = tls.material.current();
            session::client(&material, wanted, Protocol::Http2, tls.oldest)
                .map(Arc::new)
                .map_err(|why| why.to_string())
        })))
        .until_revoked(renewal)
    }

    /// A channel to the clients' port at `host:port`, connected on first use.
    ///
    /// # Errors
    /// `address` is invalid.
    pub fn channel(
        &self,
        address: &str,
        connect_timeout: Duration,
    ) -> Result<Channel, tonic::transport::Error> {
        let endpoint = self.endpoint(address)?.connect_timeout(connect_timeout);
        Ok(endpoint.connect_with_connector_lazy(self.connector(None)))
    }
}
