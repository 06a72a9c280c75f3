//! Verifies the caller's certificate in one handshake, and tells the server what it was.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use crate::{
    provider,
    trust::{Accepted, Trust, Usage, validity_of},
};

/// What one handshake has shown of the caller.
#[derive(Debug, Default)]
pub struct Witness {
    accepted: OnceLock<Accepted>,
    /// A certificate that would be accepted if it or one of its issuers had not expired.
    expired: OnceLock<Accepted>,
    has_key: AtomicBool,
}

impl Witness {
    /// The caller's certificate, after a handshake that has succeeded.
    #[must_use]
    pub fn accepted(&self) -> Option<&Accepted> {
        self.accepted.get()
    }

    /// The caller's certificate, after a handshake that has failed only because of an expiry. The caller has
    /// proven that it has the key: a certificate alone is no secret, and must not raise an alarm.
    #[must_use]
    pub fn expired(&self) -> Option<&Accepted> {
        self.expired.get().filter(|_| self.has_key.load(Ordering::Acquire))
    }
}

#[derive(Debug)]
pub(crate) struct CallersVerifier {
    pub trust: Arc<Trust>,
    pub mandatory: bool,
    pub grace: Duration,
    /// With one, the verifier serves a single handshake.
    pub witness: Option<Arc<Witness>>,
}

impl CallersVerifier {
    /// The certificate as it was in the last second in which its whole chain was valid.
    fn before_expiry(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
    ) -> Option<Accepted> {
        let ends = others.iter().map(|other| validity_of(other).not_after);
        let end = ends.fold(validity_of(certificate).not_after, u64::min);
        let then = UnixTime::since_unix_epoch(Duration::from_secs(end));
        self.trust.verify((certificate, others), Usage::Client, then, Duration::ZERO).ok()
    }

    /// Refuses an expired certificate. Every handshake with a certificate gets here, by its signature.
    fn conclude(&self, valid: HandshakeSignatureValid) -> Result<HandshakeSignatureValid, Error> {
        let Some(witness) = &self.witness else { return Ok(valid) };
        witness.has_key.store(true, Ordering::Release);
        match witness.expired.get() {
            Some(_) => Err(CertificateError::Expired.into()),
            None => Ok(valid),
        }
    }
}

impl ClientCertVerifier for CallersVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // A client has one certificate to present, and needs no help to choose.
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.trust.verify((certificate, others), Usage::Client, now, self.grace);
        match (verified, &self.witness) {
            (Ok(_), None) => {}
            (Ok(accepted), Some(witness)) => {
                witness.accepted.get_or_init(|| accepted);
            }
            // The refusal follows in `conclude`, once the caller has proven that it has the key.
            (Err(why @ Error::InvalidCertificate(CertificateError::Expired)), Some(witness)) => {
                let expired = self.before_expiry(certificate, others).ok_or(why)?;
                witness.expired.get_or_init(|| expired);
            }
            (Err(why), _) => return Err(why),
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &provider().signature_verification_algorithms;
        self.conclude(verify_tls12_signature(message, certificate, signed, algorithms)?)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &provider().signature_verification_algorithms;
        self.conclude(verify_tls13_signature(message, certificate, signed, algorithms)?)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
