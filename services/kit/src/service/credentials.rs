//! The periodic check of a service's credentials, and of its cluster.
//!
//! The SDK reads token files and certificates again when they change, so nothing here reloads
//! them. The check finds out why calls fail, also for an idle service that makes none. It opens new
//! connections, because an open one hides a certificate that would be refused.

use std::{convert::Infallible, path::Path, time::Duration};

use quorate_client::{AccessToken, Error, ErrorKind};
use quorate_tls::{
    certificate::Certificate,
    material::{self, Files, Material},
};
use rustls::pki_types::{CertificateDer, UnixTime, pem::PemObject as _};
use tokio::{task, time};

use super::{Cause, Service, ServiceKind, Site, Step, handshake};
use crate::{options::Global, output::without_error_numbers, sdk};

/// The pause between two checks.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// The pause while the check fails, so that a repair shows soon.
const RECHECK_EVERY: Duration = Duration::from_secs(1);

/// The longest wait for an answer. It allows for a second node if the first one is silent.
const MAX_TIMEOUT: Duration = Duration::from_secs(10);

/// A failed check.
struct Finding {
    cause: Cause,
    message: String,
}

impl Finding {
    fn of_file(file: &Path, why: impl ToString) -> Self {
        let why = without_error_numbers(&why.to_string());
        Self { cause: Cause::CredentialFile, message: format!("{}: {why}", file.display()) }
    }

    fn of_call(site: Site, error: &Error) -> Self {
        Self { cause: Cause::at(site, error), message: sdk::plain(&error.to_string()) }
    }

    fn note_in(self, step: &mut Step, consequence: &str) {
        if step.failed(self.cause) {
            tracing::warn!(cause = self.cause.name(), "{consequence}: {}", self.message);
        }
    }
}

impl Service {
    /// Waits until a client can be made from the files that `global` names, for all of its sites.
    /// A service that isn't [monitored](Self::is_monitored) doesn't wait, and fails afterwards.
    pub async fn wait_for_credentials(&self, global: &Global, site: Site) {
        if !self.is_monitored() {
            return;
        }
        let sites = single_sites(global, site);
        let mut step = self.step();
        while let Err(finding) =
            sites.iter().try_for_each(|(global, site)| self.check_files(global, *site))
        {
            finding.note_in(&mut step, "waiting for usable credentials");
            time::sleep(RECHECK_EVERY).await;
        }
    }

    /// Keeps checking the files that `global` names, and that each of its sites accepts them, until
    /// the process exits. Only a [monitored](Self::is_monitored) service does that.
    pub fn watch_cluster(&self, global: &Global, site: Site) {
        if self.is_monitored() {
            for (global, site) in single_sites(global, site) {
                tokio::spawn(self.clone().keep_checking(global, site));
            }
        }
    }

    /// Publishes when the certificate in `file` expires, as `credential`.
    ///
    /// # Errors
    /// It has expired, or the file has no certificate.
    pub fn check_certificate(&self, credential: &str, file: &Path) -> Result<(), Cause> {
        self.check_expiry(credential, file, i64::min).map_err(|finding| finding.cause)
    }

    async fn keep_checking(self, global: Global, site: Site) -> Infallible {
        let mut step = self.step();
        loop {
            let checked = match self.check_files(&global, site) {
                Ok(()) => check_cluster(&global, site).await,
                Err(finding) => Err(finding),
            };
            if let Err(finding) = checked {
                finding.note_in(&mut step, "the check of the connection has failed");
                time::sleep(RECHECK_EVERY).await;
                continue;
            }
            if step.succeeded() {
                tracing::info!("the check of the connection succeeds again");
            }
            // A gateway has no work of its own while its clients are idle.
            if matches!(self.kind(), ServiceKind::Http | ServiceKind::Kafka) {
                self.progress();
            }
            time::sleep(CHECK_EVERY).await;
        }
    }

    fn check_files(&self, global: &Global, site: Site) -> Result<(), Finding> {
        let prefix = if site == Site::Own { "" } else { "other_site_" };
        if let Some(authorities) = &global.ca {
            // During a rotation, the file has the old authority and the new one.
            let authority = self.check_expiry(&format!("{prefix}authority"), authorities, i64::max);
            if let Some(file) = &global.certificate {
                self.check_expiry(&format!("{prefix}certificate"), file, i64::min)?;
            }
            authority?;
            let own = global.certificate.clone().zip(global.key.clone());
            let files = Files { own, authorities: authorities.clone(), ..Files::default() };
            Material::load(&files, UnixTime::now())
                .map_err(|unusable| Finding::of_file(&unusable.file, unusable.problem))?;
        }
        if let Some(file) = &global.token_file {
            let text = material::plain_text(file).map_err(|why| Finding::of_file(file, why))?;
            text.parse::<AccessToken>().map_err(|why| Finding::of_file(file, why))?;
        }
        Ok(())
    }

    /// `choose` picks the time that counts, if the file has several certificates.
    fn check_expiry(
        &self,
        credential: &str,
        file: &Path,
        choose: fn(i64, i64) -> i64,
    ) -> Result<(), Finding> {
        let text = material::text(file).map_err(|why| Finding::of_file(file, why))?;
        let mut times = Vec::new();
        for block in CertificateDer::pem_slice_iter(text.as_bytes()) {
            let block = block.map_err(|why| Finding::of_file(file, why))?;
            let parsed = Certificate::parse(&block).map_err(|why| Finding::of_file(file, why))?;
            times.push(parsed.not_after);
        }
        let expires = times.into_iter().reduce(choose);
        let expires =
            expires.ok_or_else(|| Finding::of_file(file, "it has no certificate in PEM"))?;
        self.credential_expires(credential, expires);
        if expires >= UnixTime::now().as_secs().cast_signed() {
            return Ok(());
        }
        let message = format!("{} expired on {}", file.display(), material::date(expires));
        Err(Finding { cause: Cause::CertificateExpired, message })
    }
}

/// The options of each site alone. The first one is `first`.
fn single_sites(global: &Global, first: Site) -> Vec<(Global, Site)> {
    let alone = Global { other_sites: Default::default(), ..global.clone() };
    let mut sites = vec![(alone, first)];
    sites.extend(global.further_sites().map(|other| (other, Site::Other)));
    sites
}

async fn check_cluster(global: &Global, site: Site) -> Result<(), Finding> {
    let Err(error) = ask(global).await else { return Ok(()) };
    let finding = Finding::of_call(site, &error);
    if finding.cause.is_outage() {
        check_authorities(global).await?;
    }
    // A node refuses a certificate by ending the connection, which looks like an outage. The
    // difference shows in a call without the certificate.
    let may_be_the_certificate = global.certificate.is_some() && finding.cause.is_outage();
    if !may_be_the_certificate || ask(&global.without_credentials()).await.is_err() {
        return Err(finding);
    }
    // An outage may have ended between the two calls.
    let Err(error) = ask(global).await else { return Ok(()) };
    let finding = Finding::of_call(site, &error);
    if !finding.cause.is_outage() {
        return Err(finding);
    }
    Err(Finding {
        cause: site.choose(Cause::ClusterCredentials, Cause::OtherSiteCredentials),
        message: format!(
            "the nodes answer, but not to this certificate, which may be revoked: {}",
            finding.message
        ),
    })
}

/// Fails if a node answers with a certificate from an authority that the service doesn't trust.
async fn check_authorities(global: &Global) -> Result<(), Finding> {
    let Some(file) = &global.ca else { return Ok(()) };
    let authorities = file.clone();
    let urls = global.endpoints();
    let search = task::spawn_blocking(move || handshake::first_untrusted(&authorities, urls));
    // The search is cancelled only when the process exits.
    let Ok(Some(url)) = search.await else { return Ok(()) };
    Err(Finding::of_file(file, format!("no authority in it has issued the certificate of {url}")))
}

/// Succeeds if a node answers over a new connection, and accepts the credentials if there are any.
async fn ask(global: &Global) -> Result<(), Error> {
    let timeout = global.timeout().min(MAX_TIMEOUT);
    let client = sdk::builder(global).request_timeout(timeout).build()?;
    match client.who_am_i().await {
        // The callers of a gateway without credentials bring their own.
        Err(error) if error.kind() == ErrorKind::NotAuthenticated && !global.has_credentials() => {
            Ok(())
        }
        answer => answer.map(drop),
    }
}
