//! rustls' settings for both ends of a connection. Sessions are never resumed: resumption would keep accepting a
//! certificate that has since been revoked.

use std::{sync::Arc, time::Duration};

use rustls::{
    ClientConfig, Error, ServerConfig, SupportedProtocolVersion,
    client::{
        Resumption,
        danger::{ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::NoServerSessionStorage,
    sign::SingleCertAndKey,
};
use uuid::Uuid;

use crate::{
    certificate::Certificate,
    identity::Identity,
    material::Material,
    provider,
    trust::{Trust, Usage, is_for},
    witness::{CallersVerifier, Witness},
};

/// The methods for handshake signatures, which are the same in all of rustls' verifier traits.
macro_rules! verify_signatures {
    () => {
        verify_signatures!(verify_tls12_signature);
        verify_signatures!(verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            $crate::provider().signature_verification_algorithms.supported_schemes()
        }
    };
    ($method:ident) => {
        fn $method(
            &self,
            message: &[u8],
            certificate: &rustls::pki_types::CertificateDer<'_>,
            signed: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            let algorithms = &$crate::provider().signature_verification_algorithms;
            rustls::crypto::$method(message, certificate, signed, algorithms)
        }
    };
}
pub(crate) use verify_signatures;

/// The application protocol (ALPN).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// gRPC.
    Http2,
    /// Metrics and probes.
    Http1,
}

impl Protocol {
    pub(crate) fn names(self) -> Vec<Vec<u8>> {
        match self {
            Self::Http2 => vec![b"h2".to_vec()],
            Self::Http1 => vec![b"http/1.1".to_vec()],
        }
    }
}

/// The minimum TLS version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Oldest {
    /// For clients that know nothing newer.
    Tls12,
    /// The usual one.
    #[default]
    Tls13,
}

impl Oldest {
    fn versions(self) -> &'static [&'static SupportedProtocolVersion] {
        static ALL: [&SupportedProtocolVersion; 2] =
            [&rustls::version::TLS13, &rustls::version::TLS12];
        match self {
            Self::Tls12 => &ALL,
            Self::Tls13 => &ALL[..1],
        }
    }
}

/// Which certificates a server wants to see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    /// None.
    Anyone,
    /// A client's, if it has one.
    MayShow,
    /// A client's.
    MustShow,
    /// A node's. One that expired less than this ago is accepted: a missed renewal must not break the quorum.
    Peers(Duration),
}

/// Settings of a server.
///
/// # Errors
/// The material has no certificate of its own.
pub fn server(
    material: &Material,
    callers: Callers,
    protocol: Protocol,
    oldest: Oldest,
) -> Result<ServerConfig, Error> {
    server_config(material, callers, protocol, oldest, None)
}

/// Settings of a server for a single connection, and what its handshake will have shown of the caller.
///
/// # Errors
/// As [`server`].
pub fn witnessed_server(
    material: &Material,
    callers: Callers,
    protocol: Protocol,
    oldest: Oldest,
) -> Result<(ServerConfig, Arc<Witness>), Error> {
    let witness = Arc::new(Witness::default());
    let config = server_config(material, callers, protocol, oldest, Some(witness.clone()))?;
    Ok((config, witness))
}

fn server_config(
    material: &Material,
    callers: Callers,
    protocol: Protocol,
    oldest: Oldest,
    witness: Option<Arc<Witness>>,
) -> Result<ServerConfig, Error> {
    let own = material.own.as_ref();
    let own = own.ok_or_else(|| Error::General("a server needs a certificate".to_owned()))?;
    let builder = ServerConfig::builder_with_details(provider(), crate::clock::provider())
        .with_protocol_versions(oldest.versions())?;
    let verifier = |trust: &Arc<Trust>, mandatory, grace| {
        Arc::new(CallersVerifier { trust: trust.clone(), mandatory, grace, witness })
    };
    let client_trust = &material.client_trust;
    let builder = match callers {
        Callers::Anyone => builder.with_no_client_auth(),
        Callers::MayShow => {
            builder.with_client_cert_verifier(verifier(client_trust, false, Duration::ZERO))
        }
        Callers::MustShow => {
            builder.with_client_cert_verifier(verifier(client_trust, true, Duration::ZERO))
        }
        Callers::Peers(grace) => {
            builder.with_client_cert_verifier(verifier(&material.trust, true, grace))
        }
    };
    let resolver = SingleCertAndKey::from(own.key.clone());
    let mut config = builder.with_cert_resolver(Arc::new(resolver));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.alpn_protocols = protocol.names();
    Ok(config)
}

/// Which server a client wants to reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// Any node of a cluster, or any server with a certificate for the address that is called. Nodes may
    /// move to other addresses without new certificates.
    AnyNode,
    /// This node. A certificate that names no node has to be valid for the address that is called.
    Node {
        cluster: Uuid,
        /// Its id.
        id: u64,
        /// As in [`Callers::Peers`].
        grace: Duration,
    },
}

/// Settings of a client.
///
/// # Errors
/// A rustls error; none is expected.
pub fn client(
    material: &Material,
    wanted: Wanted,
    protocol: Protocol,
    oldest: Oldest,
) -> Result<ClientConfig, Error> {
    let verifier = ServerVerifier { trust: material.trust.clone(), wanted };
    let builder = ClientConfig::builder_with_details(provider(), crate::clock::provider())
        .with_protocol_versions(oldest.versions())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match &material.own {
        Some(own) => {
            builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own.key.clone())))
        }
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    config.alpn_protocols = protocol.names();
    Ok(config)
}

/// Whether a certificate is the wanted server's, which is called at `name`.
fn is_wanted(
    wanted: &Wanted,
    certificate: &Certificate,
    der: &CertificateDer<'_>,
    name: &ServerName<'_>,
) -> bool {
    match (wanted, &certificate.identity) {
        (_, Some(Identity::Client { .. })) => false,
        (Wanted::AnyNode, Some(Identity::Node { .. })) => true,
        (Wanted::Node { cluster, id, .. }, Some(node)) => {
            *node == Identity::Node { cluster: *cluster, id: *id }
        }
        (_, None) => is_for(der, name),
    }
}

#[derive(Debug)]
struct ServerVerifier {
    trust: Arc<Trust>,
    wanted: Wanted,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let grace = match self.wanted {
            Wanted::AnyNode => Duration::ZERO,
            Wanted::Node { grace, .. } => grace,
        };
        let accepted = self.trust.verify((certificate, others), Usage::Server, now, grace)?;
        if !is_wanted(&self.wanted, &accepted.certificate, certificate, name) {
            return Err(rustls::CertificateError::NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}
