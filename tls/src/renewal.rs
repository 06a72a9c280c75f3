//! Certificates are renewed while the program runs.

use std::{
    collections::HashSet,
    fs,
    sync::{
        Arc, Mutex, PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
    thread,
    time::Duration,
};

use rustls::{CertificateError, pki_types::CertificateDer};

use crate::{
    certificate::Certificate,
    material::{Contents, Files, Material, Own, Unusable},
    presented::CertificateId,
    trust::{Trust, Usage},
};

/// How long a program that starts waits for a renewal to replace its second file.
const REPLACING_TAKES: Duration = Duration::from_secs(1);

/// A key that was written longer ago than this is not part of a renewal in progress.
const NEW_KEY_AGE: Duration = Duration::from_secs(10);

/// Why a certificate can't do this program's job, if so.
pub type Job = Box<dyn Fn(&Own) -> Option<String> + Send + Sync>;

/// The material in use, which follows its files. New content is accepted only as a whole: the old material stays in use
/// until the files are consistent.
pub struct Renewal {
    files: Files,
    job: Job,
    current: RwLock<Arc<Material>>,
    /// Certificates that are revoked without a list in the files.
    revoked: RwLock<HashSet<CertificateId>>,
    /// How often one of these two was replaced.
    changes: AtomicU64,
    /// Why the files were refused at the last check.
    refused: Mutex<Option<Unusable>>,
}

/// The result of checking the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// The content in force, or content that was refused and reported already.
    Nothing,
    /// New content, which is in force from now on.
    New,
    /// Content that can't be used. What was in force stays.
    Unusable(Unusable),
}

impl Renewal {
    /// Reads the files for the first time. If they are being renewed, this blocks for a second.
    ///
    /// # Errors
    /// One that can't be used.
    pub fn open(files: Files) -> Result<Self, Unusable> {
        Self::open_peer(files, Duration::ZERO)
    }

    /// The same for a node whose peers accept its certificate for `grace` after it expires. It can start with the
    /// certificate for that long.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_peer(files: Files, grace: Duration) -> Result<Self, Unusable> {
        let first = read_at_start(&files, grace, || thread::sleep(REPLACING_TAKES))?;
        let (current, job) = (RwLock::new(Arc::new(first)), Box::new(|_: &Own| None));
        Ok(Self {
            files,
            job,
            current,
            revoked: RwLock::default(),
            changes: AtomicU64::new(0),
            refused: Mutex::default(),
        })
    }

    /// Never replaces a certificate that can do this job by one that can't.
    #[must_use]
    pub fn for_job(self, job: Job) -> Self {
        Self { job, ..self }
    }

    /// What is in force.
    #[must_use]
    pub fn current(&self) -> Arc<Material> {
        self.current.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Makes every [`Revocation`] report these certificates, instead of those of the previous call.
    pub fn set_revoked(&self, ids: HashSet<CertificateId>) {
        let mut revoked = self.revoked.write().unwrap_or_else(PoisonError::into_inner);
        if *revoked != ids {
            *revoked = ids;
            self.changes.fetch_add(1, Ordering::Release);
        }
    }

    fn has_revoked(&self, certificate: &CertificateDer<'_>) -> bool {
        let revoked = self.revoked.read().unwrap_or_else(PoisonError::into_inner);
        Certificate::parse(certificate).is_ok_and(|facts| revoked.contains(&facts.id))
    }

    /// Why the files are not in force, if so.
    #[must_use]
    pub fn refused(&self) -> Option<Unusable> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Compares the files with what is in force, by content. Files that were refused are tried again, because a
    /// certificate may have become valid. To be called every few seconds, on a thread that may wait for a disk.
    pub fn look(&self) -> Found {
        let before = self.refused();
        match self.look_again() {
            Found::Unusable(why) if Some(&why) == before.as_ref() => Found::Nothing,
            found => found,
        }
    }

    /// The same for a caller that waits for the answer: content that can't be used is reported again.
    pub fn look_again(&self) -> Found {
        let read = self.read();
        let mut refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        *refused = read.as_ref().err().cloned();
        match read {
            Ok(None) => Found::Nothing,
            Ok(Some(new)) => {
                *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(new);
                self.changes.fetch_add(1, Ordering::Release);
                Found::New
            }
            Err(why) => Found::Unusable(why),
        }
    }

    /// `None`: the files have what is in force.
    fn read(&self) -> Result<Option<Material>, Unusable> {
        let (contents, current) = (Contents::read(&self.files)?, self.current());
        if contents.digest() == current.digest {
            return Ok(None);
        }
        let new = Material::of(&self.files, &contents, crate::clock::now(), Duration::ZERO)?;
        let unfit = |material: &Material| material.own.as_ref().and_then(&self.job);
        match (unfit(&current), unfit(&new), &self.files.own) {
            (None, Some(problem), Some((file, _))) => Err(Unusable { file: file.clone(), problem }),
            _ => Ok(Some(new)),
        }
    }
}

/// Reads the files, and once more after a pause if they can't be used and the key is new. A renewal replaces the key
/// and then the certificate, and a service that exits because it has started in between would not be restarted.
fn read_at_start(
    files: &Files,
    grace: Duration,
    pause: impl FnOnce(),
) -> Result<Material, Unusable> {
    let read = || Material::of(files, &Contents::read(files)?, crate::clock::now(), grace);
    match read() {
        Err(_) if has_new_key(files) => {
            pause();
            read()
        }
        first => first,
    }
}

fn has_new_key(files: &Files) -> bool {
    let Some((_, key)) = &files.own else { return false };
    let Ok(written) = fs::metadata(key).and_then(|found| found.modified()) else { return false };
    // The clock of a file server may be ahead.
    written.elapsed().unwrap_or_default() < NEW_KEY_AGE
}

/// Notices when the certificate at the other end of an open connection is revoked, or its authority is removed.
pub struct Revocation {
    renewal: Arc<Renewal>,
    /// What was in force when the connection was opened.
    opened_with: Arc<Material>,
    /// [`Renewal::changes`] at the last check.
    checked: u64,
}

impl Revocation {
    /// For one connection.
    #[must_use]
    pub fn new(renewal: Arc<Renewal>) -> Self {
        Self { opened_with: renewal.current(), renewal, checked: 0 }
    }

    /// Whether a change has withdrawn the trust in this chain. Cheap if nothing has changed.
    pub fn is_revoked(&mut self, chain: &[CertificateDer<'_>], usage: Usage) -> bool {
        let changes = self.renewal.changes.load(Ordering::Acquire);
        let Some(chain) = chain.split_first().filter(|_| changes != self.checked) else {
            return false;
        };
        let current = self.renewal.current();
        let accepts = |trust: &Trust| accepts_at_some_time(trust, chain, usage);
        let by_nodes = accepts(&current.trust);
        let by_clients = accepts(&current.client_trust);
        // The connection may rely on either set of authorities, and the files may have changed during its handshake.
        let is_revoked = self.renewal.has_revoked(chain.0)
            || !(by_nodes || by_clients)
            || (!by_nodes && accepts(&self.opened_with.trust))
            || (!by_clients && accepts(&self.opened_with.client_trust));
        if !is_revoked {
            self.checked = changes;
        }
        is_revoked
    }
}

/// Dates don't count, because each kind of connection has its own rule for them.
fn accepts_at_some_time(
    trust: &Trust,
    chain: (&CertificateDer<'_>, &[CertificateDer<'_>]),
    usage: Usage,
) -> bool {
    matches!(
        trust.verify(chain, usage, crate::clock::now(), Duration::MAX),
        Ok(_)
            | Err(rustls::Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::NotValidYet
            ))
    )
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use uuid::Uuid;

    use super::*;
    use crate::{
        authority::{Authority, Wanted},
        identity::Identity,
    };

    #[test]
    fn a_program_that_starts_during_a_renewal_waits_for_the_second_file() {
        let cluster = Uuid::from_u128(1);
        let authority = Authority::create(cluster, 9).unwrap();
        let issue = || {
            let identity = Identity::Node { cluster, id: 1 };
            let wanted = Wanted { identity, addresses: vec!["127.0.0.1".to_owned()], days: 9 };
            Authority::open(&authority).unwrap().issue(&wanted).unwrap()
        };
        let old = issue();
        let new = issue();
        let dir = tempfile::tempdir().unwrap();
        let [ca, certificate, key] = ["ca.pem", "node.pem", "node.key"].map(|f| dir.path().join(f));
        fs::write(&ca, &authority.certificate).unwrap();
        fs::write(&certificate, &old.certificate).unwrap();
        fs::write(&key, new.key).unwrap();
        let own = Some((certificate.clone(), key.clone()));
        let files = Files { own, authorities: ca, ..Files::default() };
        let read = |pause: &dyn Fn()| read_at_start(&files, Duration::ZERO, pause);

        let refused = read(&|| ()).expect_err("nobody has completed it");
        assert!(refused.problem.contains("not the key of the certificate"), "{refused}");

        let complete = || fs::write(&certificate, &new.certificate).unwrap();
        read(&complete).expect("the second file has arrived");
        read(&|| panic!("usable files need no pause")).expect("both are new");

        fs::write(&certificate, old.certificate).unwrap();
        let earlier = SystemTime::now() - NEW_KEY_AGE;
        fs::File::open(&key).unwrap().set_modified(earlier).unwrap();
        read(&|| panic!("an old key is refused at once")).expect_err("it is the wrong key");
    }
}
