//! The services' certificates. Each machine makes its own keys. The first machine signs them itself,
//! and the others send their requests with a join token, so the authority's key stays where it is.

use quorate_proto::admin::v1::ServiceCertificate;
use quorate_tls::{
    CertificateDer,
    authority::{self, Authority},
    certificate::Certificate,
};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use uuid::Uuid;

use super::Principal;
use crate::join::{Failed, command::cannot_issue, files::Folder};

/// A certificate with less time left is renewed. The alarm about it begins later, at 21 days.
const RENEW_WITHIN_MS: u64 = 30 * 24 * 3_600_000;

/// Keys that have no certificates yet.
pub struct Requests(Vec<Request>);

struct Request {
    principal: Principal,
    key: String,
    /// PKCS #10, as PEM.
    text: String,
}

fn file(principal: Principal, extension: &str) -> String {
    format!("client-{}.{extension}", principal.name())
}

/// The `principals` whose certificates are missing, damaged or about to expire.
pub fn due(folder: &Folder, principals: &[Principal], now_ms: u64) -> Vec<Principal> {
    let expires_ms = |principal: Principal| {
        let der = CertificateDer::from_pem_file(folder.path(&file(principal, "pem"))).ok()?;
        let seconds = u64::try_from(Certificate::parse(&der).ok()?.not_after).ok()?;
        Some(seconds.saturating_mul(1000))
    };
    let is_current = |principal: Principal| {
        folder.path(&file(principal, "key")).exists()
            && expires_ms(principal).is_some_and(|end| end > now_ms + RENEW_WITHIN_MS)
    };
    principals.iter().copied().filter(|principal| !is_current(*principal)).collect()
}

impl Requests {
    pub fn new(principals: &[Principal]) -> Result<Self, Failed> {
        let request = |&principal: &Principal| {
            let made = authority::request().map_err(cannot_issue)?;
            Ok(Request { principal, key: made.key, text: made.certificate })
        };
        principals.iter().map(request).collect::<Result<_, Failed>>().map(Self)
    }

    /// For the node that has the authority's key.
    pub fn to_send(&self) -> Vec<ServiceCertificate> {
        let message = |request: &Request| ServiceCertificate {
            principal: request.principal.name().to_owned(),
            pem: request.text.clone(),
        };
        self.0.iter().map(message).collect()
    }

    /// The certificates for the machine `host`, from an authority on this machine.
    pub fn sign(
        &self,
        authority: &Authority,
        cluster: Uuid,
        host: &str,
    ) -> Result<Vec<ServiceCertificate>, Failed> {
        let sign = |request: &Request| {
            let wanted = request.principal.certificate(cluster, host);
            let pem = authority.sign(&request.text, &wanted).map_err(cannot_issue)?;
            Ok(ServiceCertificate { principal: request.principal.name().to_owned(), pem })
        };
        self.0.iter().map(sign).collect()
    }

    /// Writes the keys and their certificates. Returns a line for each.
    pub fn store(&self, folder: &Folder, issued: &[ServiceCertificate]) -> Result<String, Failed> {
        let mut lines = String::new();
        for Request { principal, key, .. } in &self.0 {
            let certificate = issued.iter().find(|issued| issued.principal == principal.name());
            let certificate = certificate.ok_or_else(|| {
                Failed::wrong(
                    "the node that made the join token has not issued a certificate for each service",
                )
            })?;
            // In this order, the certificate is still due after an interruption between the two.
            folder.write(&file(*principal, "key"), key, true)?;
            let path = folder.write(&file(*principal, "pem"), &certificate.pem, false)?;
            let expiry = crate::join::command::expiry(&certificate.pem)?;
            lines += &format!("wrote {}, which expires on {expiry}\n", path.display());
        }
        Ok(lines)
    }
}
