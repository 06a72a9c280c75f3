//! A cluster's own authority: issues the certificates of its nodes and clients.

use std::net::IpAddr;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, SanType, string::Ia5String,
};
use rustls::pki_types::{CertificateDer, CertificateSigningRequestDer, UnixTime, pem::PemObject};
use time::{Duration, OffsetDateTime};
use uuid::Uuid;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::{
    certificate::{BACKDATED_S, Certificate},
    identity::Identity,
    trust::{Trust, Usage},
};

/// A certificate or a key can't be made.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    /// The name is invalid for a certificate.
    #[error("{0:?} is neither a DNS name nor an IP address")]
    Name(String),
    /// This authority can't issue certificates for another cluster.
    #[error("the authority belongs to cluster {0}")]
    Cluster(Uuid),
    /// Certificates that it issued would be refused.
    #[error("the key belongs to none of the authorities")]
    OtherKey,
    /// The input is damaged, or of an unsupported kind.
    #[error("{0}")]
    Other(#[from] rcgen::Error),
    /// The request is not PEM.
    #[error("the request can't be read: {0}")]
    Request(rustls::pki_types::pem::Error),
}

/// Two PEM texts that belong together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Issued {
    /// The certificate; public.
    pub certificate: String,
    /// Its key; secret.
    pub key: String,
}

/// The contents of a certificate to issue.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The node or the client.
    pub identity: Identity,
    /// DNS names and IP addresses that a node or a gateway is called by.
    pub addresses: Vec<String>,
    /// How long it is valid.
    pub days: u32,
}

/// An authority with its key.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates an authority.
    ///
    /// # Errors
    /// A cryptographic operation failed.
    pub fn create(cluster: Uuid, days: u32) -> Result<Issued, AuthorityError> {
        let mut params = named(&format!("Quorate authority of cluster {cluster}"), days)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = new_key()?;
        Ok(Issued { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
    }

    /// An authority from its two files' texts. Of several certificates, the one that belongs to the key counts.
    ///
    /// # Errors
    /// One of them can't be used.
    pub fn open(issued: &Issued) -> Result<Self, AuthorityError> {
        let key = KeyPair::from_pem(&issued.key)?;
        let has_key = |der: &CertificateDer<'_>| {
            let parsed = X509Certificate::from_der(der);
            parsed.is_ok_and(|(_, parsed)| {
                *parsed.public_key().subject_public_key.data == *key.public_key_raw()
            })
        };
        let own =
            certificates(&issued.certificate).find(has_key).ok_or(AuthorityError::OtherKey)?;
        Ok(Self { issuer: Issuer::from_ca_cert_der(&own, key)? })
    }

    /// Issues a certificate with a new key.
    ///
    /// # Errors
    /// The requested contents are invalid.
    pub fn issue(&self, wanted: &Wanted) -> Result<Issued, AuthorityError> {
        let key = new_key()?;
        let certificate = params(wanted)?.signed_by(&key, &self.issuer)?;
        Ok(Issued { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Issues a certificate for a signing request. Only the request's key is used: the issuer decides the certificate's
    /// contents.
    ///
    /// # Errors
    /// The request can't be read, or the requested contents are invalid.
    pub fn sign(&self, request: &str, wanted: &Wanted) -> Result<String, AuthorityError> {
        let der = CertificateSigningRequestDer::from_pem_slice(request.as_bytes())
            .map_err(AuthorityError::Request)?;
        let request = CertificateSigningRequestParams::from_der(&der)?;
        Ok(params(wanted)?.signed_by(&request.public_key, &self.issuer)?.pem())
    }
}

fn certificates(text: &str) -> impl Iterator<Item = CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(text.as_bytes()).map_while(Result::ok)
}

/// Which of the `authorities` has issued the first certificate in `text`, a node's. All are PEM.
#[must_use]
pub fn issuer_of(text: &str, authorities: &str) -> Option<String> {
    let leaf = certificates(text).next()?;
    // Regardless of this machine's clock.
    let end = u64::try_from(Certificate::parse(&leaf).ok()?.not_after).ok()?;
    let then = UnixTime::since_unix_epoch(std::time::Duration::from_secs(end));
    let has_issued = |block: &&str| {
        let trust = Trust::new(&certificates(block).collect::<Vec<_>>(), &[]);
        trust.is_ok_and(|trust| {
            trust.verify((&leaf, &[]), Usage::Server, then, std::time::Duration::ZERO).is_ok()
        })
    };
    authorities
        .split_inclusive("-----END CERTIFICATE-----")
        .find(has_issued)
        .map(|block| format!("{}\n", block.trim()))
}

/// A new key, and a request for a certificate for it.
///
/// # Errors
/// A cryptographic operation failed.
pub fn request() -> Result<Issued, AuthorityError> {
    let key = new_key()?;
    let certificate = CertificateParams::default().serialize_request(&key)?.pem()?;
    Ok(Issued { certificate, key: key.serialize_pem() })
}

/// The library's default is P-384, with which a handshake takes several times the processor time.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn named(name: &str, days: u32) -> Result<CertificateParams, AuthorityError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    let now = OffsetDateTime::now_utc();
    params.not_before = now - Duration::seconds(BACKDATED_S);
    params.not_after = now + Duration::days(i64::from(days));
    Ok(params)
}

fn params(wanted: &Wanted) -> Result<CertificateParams, AuthorityError> {
    let name = match &wanted.identity {
        Identity::Node { id, .. } => format!("node {id}"),
        Identity::Client { name, .. } => name.clone(),
    };
    let mut params = named(&name, wanted.days)?;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = match &wanted.identity {
        Identity::Client { .. } if wanted.addresses.is_empty() => {
            vec![ExtendedKeyUsagePurpose::ClientAuth]
        }
        // A node or a gateway is called, and calls nodes.
        _ => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
    };
    let uri = Ia5String::try_from(wanted.identity.to_string())?;
    params.subject_alt_names.push(SanType::URI(uri));
    for address in &wanted.addresses {
        params.subject_alt_names.push(match address.parse::<IpAddr>() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) if is_dns_name(address) => {
                SanType::DnsName(Ia5String::try_from(address.as_str())?)
            }
            Err(_) => return Err(AuthorityError::Name(address.clone())),
        });
    }
    Ok(params)
}

fn is_dns_name(name: &str) -> bool {
    rustls::pki_types::DnsName::try_from(name).is_ok()
}
