//! The other end of a connection, as its calls see it.

use std::{
    sync::{Arc, OnceLock, atomic::AtomicU64},
    time::Duration,
};

use quorate_state_machine::access::PrincipalName;
use quorate_tls::{
    CertificateDer,
    identity::Identity,
    presented::Presented,
    trust::{Accepted, is_for, is_for_servers},
};
use tokio_rustls::rustls::pki_types::ServerName;

use crate::runtime::{self, Instant};

/// How long a connection stays open after [`Peer::close_soon`], for the answers to its calls.
const LINGER: Duration = Duration::from_secs(1);

/// A certificate that names a principal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    pub principal: PrincipalName,
    pub presented: Presented,
}

impl ClientCertificate {
    pub(super) fn of(accepted: &Accepted) -> Option<Self> {
        let principal = PrincipalName::new(accepted.certificate.principal()?).ok()?;
        Some(Self { principal, presented: accepted.presented() })
    }
}

#[derive(Debug)]
struct Shown {
    identity: Option<Identity>,
    der: CertificateDer<'static>,
    client: Option<ClientCertificate>,
}

/// What the access checks remember about a connection, in milliseconds since the Unix epoch.
#[derive(Debug, Default)]
pub struct Activity {
    /// When a call first passed with its certificate.
    pub first_call_ms: OnceLock<u64>,
    /// When the use of its certificate was last noted.
    pub noted_ms: AtomicU64,
    /// The same for the certificate of the client for which a gateway calls.
    pub delegated_noted_ms: AtomicU64,
}

#[derive(Debug, Default)]
struct Shared {
    shown: OnceLock<Shown>,
    activity: Activity,
    closes_at: OnceLock<Instant>,
}

/// It knows the certificate of the other end once the handshake is over.
#[derive(Clone, Debug, Default)]
pub struct Peer(Arc<Shared>);

impl Peer {
    pub(super) fn show(&self, accepted: &Accepted, der: CertificateDer<'static>) {
        let identity = accepted.certificate.identity.clone();
        let shown = Shown { identity, der, client: ClientCertificate::of(accepted) };
        assert!(self.0.shown.set(shown).is_ok(), "invariant: a connection has one handshake");
    }

    /// The node or client that the certificate names.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.0.shown.get()?.identity.as_ref()
    }

    /// The certificate, if it names a principal.
    #[must_use]
    pub fn client_certificate(&self) -> Option<&ClientCertificate> {
        self.0.shown.get()?.client.as_ref()
    }

    /// Whether the certificate is valid for a server at this `host:port`. That of a client on the same machine is not.
    #[must_use]
    pub fn is_for(&self, address: &str) -> bool {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host);
        let shown = self.0.shown.get().filter(|shown| is_for_servers(&shown.der));
        shown.zip(name.ok()).is_some_and(|(shown, name)| is_for(&shown.der, &name))
    }

    /// Whether a certificate was presented.
    #[must_use]
    pub fn has_certificate(&self) -> bool {
        self.0.shown.get().is_some()
    }

    #[must_use]
    pub fn activity(&self) -> &Activity {
        &self.0.activity
    }

    /// Has the connection closed, so that the client connects again with the certificate that it has by
    /// now. The connection notices this when it is next used, as for the answer to the current call.
    pub fn close_soon(&self) {
        self.0.closes_at.get_or_init(|| runtime::now() + LINGER);
    }

    pub(super) fn closes_at(&self) -> Option<Instant> {
        self.0.closes_at.get().copied()
    }
}
