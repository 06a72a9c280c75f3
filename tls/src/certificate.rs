//! What a certificate says, in plain values.

use std::{net::IpAddr, time::Duration};

use rustls::pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};
use x509_parser::{
    extensions::GeneralName,
    prelude::{FromDer, X509Certificate},
};

use crate::{
    identity::{self, Identity},
    presented::{CertificateId, Validity, clamped},
};

/// Clocks differ, so a cluster's authority backdates a new certificate by this many seconds.
pub(crate) const BACKDATED_S: i64 = 600;

/// The fields of a certificate that Quorate uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// SHA-256 of the whole certificate.
    pub fingerprint: [u8; 32],
    /// What a revocation calls it.
    pub id: CertificateId,
    /// The subject, as text.
    pub subject: String,
    /// The common name in it, if there is one.
    pub common_name: Option<String>,
    /// The name of the issuer.
    pub issuer: String,
    /// The serial number, in hex.
    pub serial: String,
    /// Start of its validity, in Unix seconds.
    pub not_before: i64,
    /// End of its validity, in Unix seconds.
    pub not_after: i64,
    /// May issue others.
    pub is_authority: bool,
    /// DNS names it is valid for.
    pub names: Vec<String>,
    /// IP addresses it is valid for.
    pub addresses: Vec<IpAddr>,
    /// The node or client of a cluster that it names.
    pub identity: Option<Identity>,
}

/// The bytes are not a valid certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Malformed(String);

impl Certificate {
    /// Parses a certificate.
    ///
    /// # Errors
    /// It is not a certificate, or it names two identities and so is ambiguous.
    pub fn parse(der: &CertificateDer<'_>) -> Result<Self, Malformed> {
        let malformed = |what: &dyn std::fmt::Display| Malformed(format!("no certificate: {what}"));
        let (rest, parsed) = X509Certificate::from_der(der).map_err(|e| malformed(&e))?;
        if !rest.is_empty() {
            return Err(malformed(&"there are bytes after its end"));
        }
        let signed: &[u8] = parsed.tbs_certificate.as_ref();
        let digest: [u8; 32] = Sha256::digest(signed).into();
        let id = CertificateId {
            digest: *digest.first_chunk().expect("a digest has 32 bytes"),
            not_after: clamped(parsed.validity().not_after.timestamp()),
        };
        let mut this = Self {
            fingerprint: Sha256::digest(der).into(),
            id,
            subject: parsed.subject().to_string(),
            common_name: {
                let mut names = parsed.subject().iter_common_name();
                names.next().and_then(|name| name.as_str().ok()).map(ToOwned::to_owned)
            },
            issuer: parsed.issuer().to_string(),
            serial: parsed.raw_serial().iter().map(|byte| format!("{byte:02x}")).collect(),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            is_authority: parsed.is_ca(),
            names: Vec::new(),
            addresses: Vec::new(),
            identity: None,
        };
        let names = parsed.subject_alternative_name().map_err(|e| malformed(&e))?;
        for name in names.iter().flat_map(|names| &names.value.general_names) {
            match name {
                GeneralName::DNSName(name) => this.names.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => this.addresses.extend(address(bytes)),
                GeneralName::URI(uri) if uri.starts_with("quorate://") => {
                    let identity = uri.parse().map_err(|e| Malformed(format!("{uri:?}: {e}")))?;
                    if this.identity.replace(identity).is_some() {
                        return Err(Malformed("it names two identities".to_owned()));
                    }
                }
                _ => {}
            }
        }
        Ok(this)
    }

    /// The principal that it names: a client of the cluster's own authority, or the common name in a
    /// certificate of another one.
    #[must_use]
    pub fn principal(&self) -> Option<&str> {
        match &self.identity {
            Some(Identity::Client { name, .. }) => Some(name.as_str()),
            Some(Identity::Node { .. }) => None,
            None => self.common_name.as_deref().filter(|name| identity::is_name(name)),
        }
    }

    /// When it is valid.
    #[must_use]
    pub fn validity(&self) -> Validity {
        Validity { not_before: clamped(self.not_before), not_after: self.id.not_after }
    }

    /// When it was issued, in Unix seconds. Of another authority's certificate, only the start of its validity is known.
    #[must_use]
    pub fn issued(&self) -> u64 {
        let backdated = if self.identity.is_some() { BACKDATED_S } else { 0 };
        clamped(self.not_before.saturating_add(backdated))
    }

    /// For how long it is still valid; `None`: it has expired.
    #[must_use]
    pub fn valid_for(&self, now: UnixTime) -> Option<Duration> {
        self.accepted_for(now, Duration::ZERO)
    }

    /// The same where a certificate is accepted for `grace` after it expires.
    #[must_use]
    pub fn accepted_for(&self, now: UnixTime, grace: Duration) -> Option<Duration> {
        let end = self.not_after.saturating_add_unsigned(grace.as_secs());
        let left = end - i64::try_from(now.as_secs()).ok()?;
        u64::try_from(left).ok().map(Duration::from_secs)
    }
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        16 => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        _ => None,
    }
}
