//! Connections to a cluster whose authority is known by its hash only.

use std::{sync::Arc, time::Duration};

use rustls::{
    CertificateError, ClientConfig, Error,
    client::{
        Resumption,
        danger::{ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
};
use sha2::{Digest, Sha256};

use crate::{
    identity::Identity,
    provider,
    session::{Protocol, verify_signatures},
    trust::{Trust, Usage},
};

/// The SHA-256 of each certificate in a PEM text; nothing for what can't be read.
#[must_use]
pub fn fingerprints(pem: &str) -> Vec<[u8; 32]> {
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).flatten();
    certificates.map(|der| Sha256::digest(&der).into()).collect()
}

/// Settings of a client that accepts only nodes with a certificate of the authority with this hash.
/// They have to present the authority's certificate as well.
///
/// # Errors
/// A rustls error; none is expected.
pub fn client(authority: [u8; 32]) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Pinned { authority }))
        .with_no_client_auth();
    config.resumption = Resumption::disabled();
    config.alpn_protocols = Protocol::Http2.names();
    Ok(config)
}

#[derive(Debug)]
struct Pinned {
    authority: [u8; 32],
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let authority = others.iter().find(|der| Sha256::digest(der)[..] == self.authority);
        let authority = authority.ok_or(CertificateError::UnknownIssuer)?.clone().into_owned();
        let trust = Trust::new(&[authority], &[]).map_err(|_| CertificateError::BadEncoding)?;
        let accepted = trust.verify((certificate, others), Usage::Server, now, Duration::ZERO)?;
        match accepted.certificate.identity {
            Some(Identity::Node { .. }) => Ok(ServerCertVerified::assertion()),
            _ => Err(CertificateError::NotValidForName.into()),
        }
    }

    verify_signatures!();
}
