//! The certificate of a node that is rebuilt. If it names the old id, the new one needs another. This machine issues
//! it if it has the authority's key, otherwise the cluster does with the place. Its key is made here and stays here.
//!
//! Both new files are complete before the data is moved, so a start can finish what a kill has interrupted
//! (`crate::certificates`).

use std::{
    collections::BTreeSet,
    fs::{self, File, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
};

use quorate_tls::{
    authority::{self, Authority, Issued, Wanted},
    identity::Identity,
    material,
};
use uuid::Uuid;

use crate::{
    certificates::Security,
    config::Config,
    durable::{staged, sync_dir},
    join::{
        NODE_DAYS,
        by_name::{Certificate, nonce_of},
        chain,
    },
    member::{NodeId, host_of},
    membership::{identity::IdentityError, place::Place},
    node::Fatal,
    observe::exit::ExitCode,
};

/// See the module.
pub(super) struct NewCertificate {
    /// The id in the present one.
    pub old: NodeId,
    /// What has to be signed.
    request: String,
    /// The authorities that this node trusts, as PEM.
    authorities: String,
    /// One of them, if its key is here.
    issuer: Option<Authority>,
    key: String,
    files: [Replacement; 2],
}

impl NewCertificate {
    /// `None` if the node needs no new one.
    pub(super) fn prepare(config: &Config, security: &Security) -> Result<Option<Self>, Fatal> {
        let material = security.clients.tls.as_ref().map(|tls| tls.material.current());
        let own = material.as_ref().and_then(|material| material.own.as_ref());
        let Some(Identity::Node { id, .. }) = own.and_then(|own| own.certificate.identity.as_ref())
        else {
            return Ok(None);
        };
        let (Some(certificate), Some(key), Some(ca)) =
            (&config.tls.certificate, &config.tls.key, &config.tls.ca)
        else {
            unreachable!("a node with a certificate has its files");
        };
        let wrong = |why: String| {
            let message = format!(
                "the certificate of this node names node {id}, and has to be replaced with it: {why}. \
                 Run this as a user who may write it, for example as root"
            );
            Fatal::new(ExitCode::Config, message)
        };
        let replace = |path: &Path| {
            Replacement::prepare(path).map_err(|why| wrong(format!("{}: {why}", path.display())))
        };
        let unusable = |file: &Path, why: &dyn std::fmt::Display| {
            Fatal::new(ExitCode::Config, format!("{}: {why}. Nothing was changed", file.display()))
        };
        let authorities = material::text(ca).map_err(|why| unusable(ca, &why))?;
        let key_file = ca.with_extension("key");
        let issuer = match material::text(&key_file) {
            Ok(key) => {
                let opened = Authority::open(&Issued { certificate: authorities.clone(), key });
                Some(opened.map_err(|why| unusable(&key_file, &why))?)
            }
            // Another node may have it.
            Err(_) => None,
        };
        let files = [replace(certificate)?, replace(key)?];
        let made = authority::request().map_err(|why| wrong(why.to_string()))?;
        Ok(Some(Self {
            old: *id,
            request: made.certificate,
            authorities,
            issuer,
            key: made.key,
            files,
        }))
    }

    /// Of the request to the cluster.
    pub(super) fn nonce(&self) -> Uuid {
        nonce_of(&self.request)
    }

    /// What the cluster has to sign; empty: nothing.
    pub(super) fn request(&self) -> String {
        self.issuer.as_ref().map_or_else(|| self.request.clone(), |_| String::new())
    }

    /// Writes the certificate for this place, and its key, next to the old ones.
    pub(super) fn stage(
        self,
        config: &Config,
        place: &Place,
        issued: Option<Certificate>,
    ) -> Result<Staged, IdentityError> {
        let [mut certificate, mut key] = self.files;
        let failed = |why: String| certificate.failed(io::Error::other(why));
        let own = match (&self.issuer, issued) {
            (Some(issuer), _) => {
                let identity = Identity::Node { cluster: place.cluster_id, id: place.node_id };
                let hosts = [config.advertise_peer(), config.advertise_client()].map(host_of);
                let addresses = BTreeSet::from(hosts).into_iter().collect();
                let wanted = Wanted { identity, addresses, days: NODE_DAYS };
                issuer.sign(&self.request, &wanted).map_err(|why| failed(why.to_string()))?
            }
            (None, Some(issued)) => issued.own,
            (None, None) => {
                return Err(failed("the cluster has issued no certificate for the new id".into()));
            }
        };
        if authority::issuer_of(&own, &self.authorities).is_none() {
            return Err(failed(
                "no authority in this node's tls.ca has issued the new certificate".into(),
            ));
        }
        key.write(&self.key)?;
        certificate.write(&chain(&own, &self.authorities))?;
        Ok(Staged([certificate, key]))
    }
}

/// A certificate and its key that wait next to the old ones.
pub(super) struct Staged([Replacement; 2]);

impl Staged {
    /// Puts them where the old ones were.
    pub(super) fn install(mut self) -> Result<(), IdentityError> {
        // From here on the node needs them, even if this fails.
        self.0.iter_mut().for_each(|file| file.is_needed = true);
        self.0.into_iter().try_for_each(Replacement::install)
    }
}

/// A file that replaces another, with the same owner and permissions.
struct Replacement {
    path: PathBuf,
    new: PathBuf,
    file: File,
    is_needed: bool,
}

impl Replacement {
    fn prepare(path: &Path) -> io::Result<Self> {
        // A symbolic link stays a link.
        let path = fs::canonicalize(path)?;
        let old = fs::metadata(&path)?;
        let new = staged(&path);
        let file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        let this = Self { path, new, file, is_needed: false };
        let made = this.file.metadata()?;
        if (made.uid(), made.gid()) != (old.uid(), old.gid()) {
            fchown(&this.file, Some(old.uid()), Some(old.gid()))?;
        }
        this.file.set_permissions(fs::Permissions::from_mode(old.mode() & 0o777))?;
        Ok(this)
    }

    fn failed(&self, source: io::Error) -> IdentityError {
        IdentityError::Io { path: self.path.clone(), source }
    }

    fn write(&mut self, text: &str) -> Result<(), IdentityError> {
        let written = self.file.write_all(text.as_bytes()).and_then(|()| self.file.sync_all());
        let written =
            written.and_then(|()| sync_dir(self.path.parent().expect("a file is in a directory")));
        written.map_err(|error| self.failed(error))
    }

    fn install(self) -> Result<(), IdentityError> {
        let dir = self.path.parent().expect("a file is in a directory");
        let installed = fs::rename(&self.new, &self.path).and_then(|()| sync_dir(dir));
        installed.map_err(|error| self.failed(error))
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // A leftover is overwritten by the next attempt.
        if !self.is_needed {
            let _ = fs::remove_file(&self.new);
        }
    }
}
