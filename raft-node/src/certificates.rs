//! The node's certificates: read at the start, when their files change, and on SIGHUP.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::Duration,
};

use quorate_tls::{
    identity::Identity,
    material::{Files, Material, NEEDS_BOTH_USAGES, date},
    renewal::{Found, Job, Renewal},
    session::{Callers, Oldest},
};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::{
    config::{ClientCertificates, Config, Plaintext, TlsVersion},
    connections::{
        dial::{Dialer, GRACE},
        secure::{PortSecurity, Tls},
    },
    durable,
    member::{NodeId, host_of},
    observe::{
        exit::{ExitCode, Fatal},
        metrics::{Collect, Name, Scrape},
    },
    runtime,
};

/// Time between checks of the files.
const CHECK_EVERY: Duration = Duration::from_secs(10);

/// A certificate that is valid for less than this is mentioned in the log.
const SOON: Duration = Duration::from_secs(14 * 86_400);

/// Time between reminders in the log.
const REMIND: Duration = Duration::from_secs(86_400);

/// How the node's ports are secured, and its calls to others.
#[derive(Clone)]
pub(crate) struct Security {
    pub clients: PortSecurity,
    pub peers: PortSecurity,
    pub http: PortSecurity,
    pub dialer: Dialer,
}

impl Security {
    /// Why the files are not in force, if so.
    pub(crate) fn refused_files(&self) -> Option<String> {
        self.clients.tls.as_ref()?.material.refused().map(|why| why.to_string())
    }

    /// How long this node's certificate and its authorities are still valid, zero once expired;
    /// `None` without one.
    pub(crate) fn certificate_left(&self) -> Option<Duration> {
        let material = self.clients.tls.as_ref().map(|tls| tls.material.current())?;
        let own = material.own.as_ref()?;
        Some(own.valid_for(quorate_tls::clock::now()).unwrap_or_default())
    }
}

impl Collect for Security {
    fn collect(&self, scrape: &mut Scrape) {
        let ports = [("client", &self.clients), ("peer", &self.peers), ("http", &self.http)];
        for (port, security) in ports {
            scrape.set(Name::TlsFailed, &[&port], security.failed_handshakes());
            scrape.set(Name::PlaintextAccepted, &[&port], u64::from(security.plaintext));
        }
        if let Some(left) = self.certificate_left() {
            scrape.set(Name::TlsValid, &[], left);
        }
    }
}

/// Reads the certificates that the configuration names, and keeps them up to date from then on.
///
/// # Errors
/// A file can't be used.
pub(crate) fn open(config: &Config) -> Result<Security, Fatal> {
    let plaintext = config.listen.plaintext == Plaintext::Allow;
    let tls = &config.tls;
    let hang_ups = signal(SignalKind::hangup()).map_err(|why| {
        Fatal::new(ExitCode::Software, format!("can't install the SIGHUP handler: {why}"))
    })?;
    let (Some(certificate), Some(key), Some(ca)) = (&tls.certificate, &tls.key, &tls.ca) else {
        runtime::spawn(without(hang_ups));
        let open = PortSecurity::none;
        let dialer = Dialer::default();
        return Ok(Security { clients: open(), peers: open(), http: open(), dialer });
    };
    let files = Files {
        own: Some((certificate.clone(), key.clone())),
        authorities: ca.clone(),
        client_authorities: tls.client_ca.clone(),
        revoked: tls.crl.clone(),
    };
    let unusable = |why: String| Fatal::new(ExitCode::Config, format!("[tls]: {why}"));
    finish_replacing(&files, config.node_id)
        .map_err(|why| unusable(format!("{}: {why}", certificate.display())))?;
    let material = Renewal::open_peer(files, GRACE).map_err(|why| unusable(why.to_string()))?;
    let job = job(config);
    if let Some(own) = &material.current().own
        && let Some(why) = job(own)
    {
        let why = format!("{}: {why}", certificate.display());
        // Peers report any other problem. A node without peers only needs to serve clients.
        if own.unfit_for.is_some() && (config.nodes.len() > 1 || !config.join.is_empty()) {
            return Err(unusable(why));
        }
        tracing::warn!("other nodes will refuse this one: {why}");
    }
    let material = Arc::new(material.for_job(job));
    report(&material, certificate);
    runtime::spawn(renew(Arc::downgrade(&material), certificate.clone(), hang_ups));
    let oldest = match tls.min_version {
        TlsVersion::V12 => Oldest::Tls12,
        TlsVersion::V13 => Oldest::Tls13,
    };
    let port = |callers| {
        PortSecurity::new(Some(Tls { material: material.clone(), callers, oldest }), plaintext)
    };
    Ok(Security {
        clients: port(match tls.client_certificates {
            ClientCertificates::Off => Callers::Anyone,
            ClientCertificates::Optional => Callers::MayShow,
            ClientCertificates::Required => Callers::MustShow,
        }),
        peers: port(Callers::Peers(GRACE)),
        // Probes and scrapers have no certificates.
        http: port(Callers::Anyone),
        dialer: Dialer::secure(material, config.cluster_id, oldest),
    })
}

/// What a certificate needs to be this node's.
fn job(config: &Config) -> Job {
    let (cluster, id, host) = (config.cluster_id, config.node_id, host_of(config.advertise_peer()));
    Box::new(move |own| match &own.certificate.identity {
        _ if own.unfit_for.is_some() => Some(NEEDS_BOTH_USAGES.to_owned()),
        // A node that joins by its name has no id yet.
        Some(named) if id > 0 && *named != (Identity::Node { cluster, id }) => Some(format!(
            "the certificate names {named}, and this is node {id} of cluster {cluster}"
        )),
        None if !own.is_for(&host) => {
            Some(format!("the certificate is not valid for {host}, the address of this node"))
        }
        _ => None,
    })
}

/// A certificate and its key are replaced one after the other. If `quorate-node rebuild` or
/// `quorate cert renew` was killed in between, this completes the replacement.
fn finish_replacing(files: &Files, node: NodeId) -> io::Result<()> {
    let Some((certificate, key)) = &files.own else { return Ok(()) };
    let works = |certificate: &Path, key: &Path| {
        let files = Files { own: Some((certificate.to_owned(), key.to_owned())), ..files.clone() };
        let material = Material::load(&files, quorate_tls::clock::now()).ok();
        let own = material.and_then(|material| material.own);
        own.is_some_and(|own| !matches!(own.certificate.identity, Some(Identity::Node { id, .. }) if id != node))
    };
    let newest = |path: &PathBuf| {
        let path = fs::canonicalize(path).unwrap_or_else(|_| path.clone());
        (
            Some(durable::staged(&path)).filter(|new| new.exists()).unwrap_or_else(|| path.clone()),
            path,
        )
    };
    let both = [newest(certificate), newest(key)];
    if both.iter().all(|(new, old)| new == old)
        || works(certificate, key)
        || !works(&both[0].0, &both[1].0)
    {
        return Ok(());
    }
    for (new, old) in both.iter().filter(|(new, old)| new != old) {
        tracing::warn!(file = %old.display(), "finishing a replacement that was interrupted");
        match fs::rename(new, old) {
            // The renewal was not interrupted after all, and has just renamed the file itself.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            renamed => renamed?,
        }
        durable::sync_dir(old.parent().expect("a file is in a directory"))?;
    }
    Ok(())
}

/// Logs which certificate is in force.
fn report(material: &Renewal, file: &Path) {
    if let Some(own) = &material.current().own {
        let (file, until) = (file.display(), date(own.ends));
        tracing::info!(%file, until, "certificate");
    }
    remind(material, file);
}

/// Logs that the certificate has to be renewed, if it is time.
fn remind(material: &Renewal, file: &Path) {
    let material = material.current();
    let Some(own) = &material.own else { return };
    let (file, end) = (file.display(), own.ends);
    match own.valid_for(quorate_tls::clock::now()) {
        Some(left) if left > SOON => {}
        _ if end < own.certificate.not_after => tracing::warn!(
            %file,
            until = date(end),
            "an issuer of the certificate expires soon, after which many clients will refuse this \
             node: replace it"
        ),
        Some(_) => {
            tracing::warn!(%file, until = date(end), "the certificate expires soon: renew it")
        }
        None => tracing::error!(
            %file,
            until = date(end),
            "the certificate has expired: clients refuse it, and the other nodes accept it only \
             until {}. Renew it",
            date(end.saturating_add_unsigned(GRACE.as_secs()))
        ),
    }
}

/// Watches the files. SIGHUP triggers an immediate check, whose result is always logged.
async fn renew(material: Weak<Renewal>, file: PathBuf, mut hang_ups: Signal) {
    let mut reminded = runtime::now();
    // Included in the log lines, because identical lines are written only once a minute.
    let (mut hang_up, mut change) = (0_u64, 0_u64);
    loop {
        let asked = tokio::select! {
            Some(()) = hang_ups.recv() => true,
            () = runtime::sleep(CHECK_EVERY) => false,
        };
        let Some(material) = material.upgrade() else { return };
        hang_up += u64::from(asked);
        let files = material.clone();
        let look = move || if asked { files.look_again() } else { files.look() };
        match runtime::blocking(look).await {
            Found::Nothing if asked => {
                tracing::info!(hang_up, "the certificates in force are those in the files");
            }
            Found::Nothing => {}
            Found::New => {
                change += 1;
                tracing::info!(change, "new certificates are in force");
                report(&material, &file);
                reminded = runtime::now();
            }
            Found::Unusable(why) => {
                tracing::error!(
                    hang_up,
                    "new certificates are not used, the old ones stay in force: {why}"
                );
            }
        }
        if reminded.elapsed() >= REMIND {
            remind(&material, &file);
            reminded = runtime::now();
        }
    }
}

/// Without certificates, SIGHUP changes nothing.
async fn without(mut hang_ups: Signal) {
    while hang_ups.recv().await.is_some() {
        tracing::info!("SIGHUP: this node has no certificates to reload");
    }
}
