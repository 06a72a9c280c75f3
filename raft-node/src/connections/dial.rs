//! Connections that a node opens to others.

use std::{collections::HashSet, sync::Arc, time::Duration};

use quorate_tls::{
    certificate::Certificate,
    connector::Connector,
    presented::CertificateId,
    renewal::Renewal,
    session::{self, Oldest, Protocol, Wanted},
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};
use tonic::transport::{Channel, Endpoint};
use uuid::Uuid;

use crate::member::host_of;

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

    /// Whether this node has certificates.
    #[must_use]
    pub fn is_secure(&self) -> bool {
        self.tls.is_some()
    }

    /// Refuses these certificates at both ends of all of this node's connections.
    pub fn set_revoked(&self, ids: HashSet<CertificateId>) {
        if let Some(tls) = &self.tls {
            tls.material.set_revoked(ids);
        }
    }

    /// The certificate that `node` presents to a new connection at `host:port`. `None`: it can't be
    /// reached there with TLS.
    pub async fn presented_by(&self, node: u64, address: &str) -> Option<CertificateId> {
        let tls = self.tls.as_ref()?;
        let wanted = Wanted::Node { cluster: tls.cluster, id: node, grace: GRACE };
        let config = session::client(&tls.material.current(), wanted, Protocol::Http2, tls.oldest);
        let connector = TlsConnector::from(Arc::new(config.ok()?));
        let name = ServerName::try_from(host_of(address)).ok()?;
        let socket = TcpStream::connect(address).await.ok()?;
        let stream = connector.connect(name, socket).await.ok()?;
        let certificate = stream.get_ref().1.peer_certificates()?.first()?;
        Some(Certificate::parse(certificate).ok()?.id)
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
