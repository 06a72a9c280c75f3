//! Which certificates are accepted.

use std::{fmt, time::Duration};

use rustls::{
    CertificateError, Error, OtherError,
    pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, TrustAnchor, UnixTime},
};
use webpki::{
    CertRevocationList, EndEntityCert, ExpirationPolicy, KeyUsage, OwnedCertRevocationList,
    RevocationCheckDepth, RevocationOptionsBuilder, UnknownStatusPolicy,
};

use crate::{
    certificate::Certificate,
    presented::{Presented, Validity},
    provider,
};

/// What a certificate is presented for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// By the server.
    Server,
    /// By the caller.
    Client,
}

/// Authorities, and what they have revoked.
#[derive(Debug, Default)]
pub struct Trust {
    anchors: Vec<TrustAnchor<'static>>,
    /// When each of them is valid.
    validities: Vec<Validity>,
    revoked: Vec<CertRevocationList<'static>>,
}

/// A certificate that was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// What it says.
    pub certificate: Certificate,
    /// It has expired, within the grace period.
    pub expired: bool,
    /// The earliest expiry in its chain, the authority included; Unix seconds.
    pub ends: i64,
    /// Of the authority above it that expires first.
    pub issuer: Validity,
}

impl Accepted {
    /// What a server remembers of it.
    #[must_use]
    pub fn presented(&self) -> Presented {
        let not_before = self.certificate.validity().not_before;
        Presented {
            id: self.certificate.id,
            not_before,
            issuer: self.issuer,
            issued: self.certificate.issued(),
        }
    }
}

impl Trust {
    /// Trusts what the authorities issue, except what the revocation lists name.
    ///
    /// # Errors
    /// One that can't be read, with its index among the authorities.
    pub fn new(
        authorities: &[CertificateDer<'static>],
        revoked: &[CertificateRevocationListDer<'static>],
    ) -> Result<Self, (usize, webpki::Error)> {
        let anchors = authorities.iter().enumerate().map(|(at, der)| {
            webpki::anchor_from_trusted_cert(der).map(|a| a.to_owned()).map_err(|e| (at, e))
        });
        let revoked = revoked.iter().enumerate().map(|(at, der)| {
            OwnedCertRevocationList::from_der(der).map(Into::into).map_err(|e| (at, e))
        });
        Ok(Self {
            anchors: anchors.collect::<Result<_, _>>()?,
            validities: authorities.iter().map(validity_of).collect(),
            revoked: revoked.collect::<Result<_, _>>()?,
        })
    }

    /// Whether `chain`, the certificate itself first, is to be accepted for `usage`. One that expired
    /// less than `grace` ago is.
    ///
    /// # Errors
    /// The reason for the refusal.
    pub fn verify(
        &self,
        chain: (&CertificateDer<'_>, &[CertificateDer<'_>]),
        usage: Usage,
        now: UnixTime,
        grace: Duration,
    ) -> Result<Accepted, Error> {
        let (certificate, others) = chain;
        let facts = Certificate::parse(certificate).map_err(|why| {
            Error::InvalidCertificate(CertificateError::Other(OtherError(std::sync::Arc::new(why))))
        })?;
        // During the grace period, everything is checked as of the certificate's last second.
        let end = u64::try_from(facts.not_after).map(Duration::from_secs).unwrap_or_default();
        let now = Duration::from_secs(now.as_secs());
        let expired = end < now && now <= end.saturating_add(grace);
        let at = UnixTime::since_unix_epoch(if expired { end } else { now });
        let usage = match usage {
            Usage::Server => KeyUsage::server_auth(),
            Usage::Client => KeyUsage::client_auth(),
        };
        let issuer = self
            .verify_path((certificate, others), usage, at)
            .map_err(|why| Error::InvalidCertificate(reason(why)))?;
        let ends = facts.not_after.min(i64::try_from(issuer.not_after).unwrap_or(i64::MAX));
        Ok(Accepted { ends, issuer, certificate: facts, expired })
    }

    /// Returns the validity of the authority above the certificate that expires first.
    fn verify_path(
        &self,
        (certificate, others): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        usage: KeyUsage,
        at: UnixTime,
    ) -> Result<Validity, webpki::Error> {
        let (parsed, algorithms) = (
            EndEntityCert::try_from(certificate)?,
            provider().signature_verification_algorithms.all,
        );
        let path =
            parsed.verify_for_usage(algorithms, &self.anchors, others, at, usage, None, None)?;
        let between = || path.intermediate_certificates();
        let serials = || between().map(|authority| authority.serial()).chain([parsed.serial()]);
        // webpki takes the first list with the issuer's name, which an old and a new authority share. So each list is
        // tried separately, and its signature tells whose it is.
        for list in &self.revoked {
            if serials().all(|serial| matches!(list.find_serial(serial), Ok(None))) {
                continue;
            }
            let lists = [list];
            let revocation = RevocationOptionsBuilder::new(&lists).ok().map(|options| {
                options
                    .with_depth(RevocationCheckDepth::Chain)
                    .with_status_policy(UnknownStatusPolicy::Allow)
                    .with_expiration_policy(ExpirationPolicy::Ignore)
                    .build()
            });
            let anchor = std::slice::from_ref(path.anchor());
            match parsed.verify_for_usage(algorithms, anchor, others, at, usage, revocation, None) {
                Ok(_)
                | Err(
                    webpki::Error::InvalidCrlSignatureForPublicKey
                    | webpki::Error::UnsupportedCrlSignatureAlgorithmForPublicKeyContext(_),
                ) => {}
                Err(why) => return Err(why),
            }
        }
        // An authority that was renewed with its key may be there twice.
        let anchors = self.anchors.iter().zip(&self.validities);
        let same = anchors.filter(|(anchor, _)| *anchor == path.anchor());
        let end = |validity: &Validity| validity.not_after;
        let anchor = same.map(|(_, validity)| *validity).max_by_key(end);
        let issuers = between().map(|authority| validity_of(&authority.der())).chain(anchor);
        Ok(issuers.min_by_key(end).unwrap_or(Validity::UNLIMITED))
    }
}

pub(crate) fn validity_of(certificate: &CertificateDer<'_>) -> Validity {
    Certificate::parse(certificate).map_or(Validity::UNLIMITED, |facts| facts.validity())
}

/// A reason in words. rustls prints reasons that it doesn't know with `Debug`.
#[derive(thiserror::Error)]
#[error("{0}")]
struct Words(String);

impl fmt::Debug for Words {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// What a refusal by webpki means.
pub(crate) fn words(why: &webpki::Error) -> String {
    use webpki::Error as E;
    match why {
        E::UnsupportedCertVersion => "it is not of X.509 version 3: issue it with an extension, such as subjectAltName",
        E::UnsupportedSignatureAlgorithmContext(_)
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext(_)
        | E::UnsupportedCrlSignatureAlgorithmContext(_) => {
            "its signature is of a kind that is not supported. Use ECDSA (P-256 or P-384) with SHA-256 or SHA-384, \
             Ed25519, or RSA of 2048 bits or more with SHA-2"
        }
        E::RequiredEkuNotFoundContext(_) => "its extended key usage does not allow this: a node needs serverAuth and clientAuth, a client clientAuth",
        E::CaUsedAsEndEntity => "it is an authority's certificate",
        E::EndEntityUsedAsCa | E::IssuerNotCrlSigner => "its issuer may not sign this",
        E::PathLenConstraintViolated => "its chain is longer than an authority in it allows",
        E::NameConstraintViolation => "it has a name that its authority may not issue",
        E::UnsupportedCriticalExtension => "it has a critical extension that is not supported",
        E::UnsupportedCrlVersion => "it is not of version 2: issue it with a CRL number",
        E::BadDer | E::BadDerTime | E::TrailingData(_) => "it is damaged, or of an old version",
        other => {
            // The name of the reason, as a sentence.
            let name = format!("{other:?}");
            let letters = name.chars().take_while(char::is_ascii_alphabetic);
            let spaced = letters.flat_map(|c| c.is_uppercase().then_some(' ').into_iter().chain(c.to_lowercase()));
            return format!("it breaks a rule of X.509:{}", spaced.collect::<String>());
        }
    }
    .to_owned()
}

/// Why a certificate was refused, in words.
#[must_use]
pub fn explain(why: &Error) -> String {
    let Error::InvalidCertificate(why) = why else { return why.to_string() };
    // A machine whose clock is years off reaches nobody who could tell it so.
    let now = || crate::material::date(crate::clock::now().as_secs().cast_signed());
    match why {
        CertificateError::Expired => format!("it has expired (the time here is {})", now()),
        CertificateError::NotValidYet => format!("it is not valid yet (the time here is {})", now()),
        CertificateError::Revoked => "it was revoked".to_owned(),
        CertificateError::UnknownIssuer => "no trusted authority has issued it".to_owned(),
        CertificateError::BadSignature => "the trusted authority of that name has not signed it; it may be of an older or a newer one".to_owned(),
        CertificateError::Other(other) => other.to_string(),
        other => other.to_string(),
    }
}

/// Whether the certificate is valid for that name or address.
#[must_use]
pub fn is_for(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> bool {
    EndEntityCert::try_from(certificate)
        .is_ok_and(|parsed| parsed.verify_is_valid_for_subject_name(name).is_ok())
}

/// Whether the certificate's extended key usage allows it to serve. One without that extension allows everything.
#[must_use]
pub fn is_for_servers(certificate: &CertificateDer<'_>) -> bool {
    x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, parsed)| {
        parsed.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|it| it.value.server_auth))
    })
}

/// The error to report to the peer.
fn reason(why: webpki::Error) -> CertificateError {
    use webpki::Error as E;
    match why {
        E::CertExpired { .. } => CertificateError::Expired,
        E::CertNotValidYet { .. } => CertificateError::NotValidYet,
        E::CertRevoked => CertificateError::Revoked,
        E::UnknownIssuer => CertificateError::UnknownIssuer,
        E::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        other => CertificateError::Other(OtherError(std::sync::Arc::new(Words(words(&other))))),
    }
}
