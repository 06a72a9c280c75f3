//! The certificate that a gateway presents to its clients. The files are reloaded when they change.

use std::{convert::Infallible, path::Path, sync::Arc, time::Duration};

use quorate_tls::{
    material::{Files, Material, Own},
    renewal::{Found, Renewal, Revocation},
    trust::Usage,
};
use tokio::{task, time};

use super::{Cause, Service};
use crate::exit::Failure;

/// Between attempts at the start.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// What a certificate is for.
#[derive(Clone, Debug)]
pub struct Purpose {
    /// Its value of the metrics' label `credential`.
    pub credential: String,
    /// Who gets it, such as "Kafka clients".
    pub clients: String,
    /// The name or address that it must be valid for, if clients are told one.
    pub host: Option<String>,
    /// What to do if the files can't be used.
    pub advice: &'static str,
}

/// The files of one listener, and their content that is in force.
pub struct ServerCertificate {
    files: Files,
    purpose: Purpose,
    renewal: Arc<Renewal>,
}

impl ServerCertificate {
    /// How soon changed files are noticed.
    pub const RELOAD_EVERY: Duration = Duration::from_secs(5);

    /// How long a client may take for its handshake.
    pub const HANDSHAKE_WITHIN: Duration = Duration::from_secs(30);

    /// Reads the files. A [monitored](Service::is_monitored) service waits until they are usable,
    /// so that an alert can name the cause.
    ///
    /// # Errors
    /// A file can't be used, and the service is not monitored.
    pub async fn open(files: Files, purpose: Purpose, service: &Service) -> Result<Self, Failure> {
        let mut step = service.listener_step();
        loop {
            let failure = match read(&files, &purpose) {
                Ok(renewal) => return Ok(Self { files, purpose, renewal: Arc::new(renewal) }),
                Err(failure) if service.is_monitored() => failure,
                Err(failure) => return Err(failure),
            };
            let checked = service.check_certificate(&purpose.credential, certificate_file(&files));
            if step.failed(checked.err().unwrap_or(Cause::CredentialFile)) {
                let clients = &purpose.clients;
                tracing::warn!("waiting for a usable certificate for {clients}: {failure}");
            }
            time::sleep(RETRY_AFTER).await;
        }
    }

    /// What is in force.
    #[must_use]
    pub fn current(&self) -> Arc<Material> {
        self.renewal.current()
    }

    /// Whether the certificate in force is valid for this DNS name or IP address.
    #[must_use]
    pub fn is_for(&self, host: &str) -> bool {
        self.current().own.as_ref().is_some_and(|own| own.is_for(host))
    }

    /// Follows the revocation list for one connection.
    #[must_use]
    pub fn revocation(&self) -> Revocation {
        Revocation::new(self.renewal.clone())
    }

    /// Follows the files, and publishes the certificate's expiry, until it is dropped.
    pub async fn reload(&self, service: &Service) -> Infallible {
        let Purpose { credential, clients, .. } = &self.purpose;
        let file = certificate_file(&self.files);
        let mut step = service.listener_step();
        loop {
            let renewal = self.renewal.clone();
            match task::spawn_blocking(move || renewal.look()).await {
                Ok(Found::New) => tracing::info!("loaded new certificates for {clients}"),
                Ok(Found::Unusable(why)) => {
                    tracing::warn!("the old certificates stay in use: {why}");
                }
                // It is cancelled only when the gateway exits.
                Ok(Found::Nothing) | Err(_) => {}
            }
            let refused = self.renewal.refused().map(|_| Cause::CredentialFile);
            match service.check_certificate(credential, file).err().or(refused) {
                Some(cause) => {
                    if step.failed(cause) && cause == Cause::CertificateExpired {
                        let file = file.display();
                        tracing::warn!("{file} has expired, so {clients} can't connect");
                    }
                }
                None => _ = step.succeeded(),
            }
            time::sleep(Self::RELOAD_EVERY).await;
        }
    }
}

fn read(files: &Files, purpose: &Purpose) -> Result<Renewal, Failure> {
    let renewal = Renewal::open(files.clone())
        .map_err(|why| Failure::usage(why.to_string()).advise(purpose.advice))?;
    let host = purpose.host.clone();
    let unfit = move |own: &Own| why_unfit(own, host.as_deref());
    if let Some(why) = renewal.current().own.as_ref().and_then(&unfit) {
        return Err(Failure::usage(format!("{}: {why}", certificate_file(files).display())));
    }
    Ok(renewal.for_job(Box::new(unfit)))
}

fn why_unfit(own: &Own, host: Option<&str>) -> Option<String> {
    if own.unfit_for != Some(Usage::Server) && host.is_none_or(|host| own.is_for(host)) {
        return None;
    }
    let place = host.map(|host| format!(" at {host}")).unwrap_or_default();
    let address = host.unwrap_or("HOST");
    Some(format!(
        "it is not valid for a server{place}; quorate cert client NAME --address {address} issues one"
    ))
}

fn certificate_file(files: &Files) -> &Path {
    let (certificate, _) = files.own.as_ref().expect("a listener with TLS has a certificate");
    certificate
}
