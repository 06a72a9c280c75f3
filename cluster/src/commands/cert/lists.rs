//! The revocation lists next to a certificate: the files that end with `.crl`.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_kit::exit::Failure;
use quorate_tls::{
    CertificateDer, UnixTime, material,
    trust::{Trust, Usage},
};
use rustls::{
    CertificateError,
    pki_types::{CertificateRevocationListDer, pem::PemObject as _},
};

use super::files;

/// The name that `quorate-node join` gives a list.
const USUAL_NAME: &str = "revoked.crl";

/// The list in the directory of `file` that revokes its certificate. Only a list that one of the
/// `authorities` has signed counts.
///
/// # Errors
/// The certificate, the authorities or a list can't be read.
pub fn revoking(file: &Path, authorities: &Path) -> Result<Option<PathBuf>, Failure> {
    for list in all_in(files::dir(file))? {
        let trusted = without_facts(authorities)?;
        let trust = Trust::new(&trusted, &read(&list)?).map_err(|(_, why)| unusable(&list, why))?;
        if is_revoked(file, &trust)? {
            return Ok(Some(list));
        }
    }
    Ok(None)
}

fn without_facts(file: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    Ok(files::certificates(file)?.into_iter().map(|(der, _)| der).collect())
}

fn is_revoked(file: &Path, trust: &Trust) -> Result<bool, Failure> {
    let (leaf, facts) = files::certificates(file)?.swap_remove(0);
    let between = without_facts(file)?.split_off(1);
    // As of its last second, so that the expiry doesn't hide the revocation.
    let end = Duration::from_secs(u64::try_from(facts.not_after).unwrap_or_default());
    let then = UnixTime::since_unix_epoch(end);
    let revoked = Some(rustls::Error::from(CertificateError::Revoked));
    let is_refused =
        |usage| trust.verify((&leaf, &between), usage, then, Duration::ZERO).err() == revoked;
    Ok(is_refused(Usage::Client) || is_refused(Usage::Server))
}

fn all_in(dir: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = match fs::read_dir(dir) {
        // Directories with keys often allow access only to files whose names are known.
        Err(why) if why.kind() == io::ErrorKind::PermissionDenied => {
            let usual = dir.join(USUAL_NAME);
            return Ok(if usual.exists() { vec![usual] } else { Vec::new() });
        }
        entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>),
    };
    let entries = entries.map_err(|why| {
        Failure::refused(format!("can't read the directory {}: {why}", dir.display()))
    })?;
    let mut lists: Vec<PathBuf> = entries.iter().map(fs::DirEntry::path).collect();
    lists.retain(|path| path.extension().is_some_and(|extension| extension == "crl"));
    lists.sort();
    Ok(lists)
}

/// The lists in a file. One without PEM blocks is taken to be in binary form (DER).
fn read(file: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, Failure> {
    let text = material::text(file).map_err(|why| unusable(file, why))?;
    if !text.contains("-----BEGIN X509 CRL-----") {
        return Ok(vec![fs::read(file).map_err(|why| unusable(file, why))?.into()]);
    }
    let lists = CertificateRevocationListDer::pem_slice_iter(text.as_bytes());
    lists.collect::<Result<_, _>>().map_err(|why| unusable(file, why))
}

fn unusable(list: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::refused(format!("can't read the revocation list {}: {why}", list.display()))
        .advise("repair the file, or move it to another directory")
}
