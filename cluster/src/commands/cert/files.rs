//! Files with certificates, keys and tokens.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt, fchown},
    path::{Path, PathBuf},
};

use quorate_kit::exit::Failure;
use quorate_tls::{CertificateDer, authority::Issued, certificate::Certificate, material};
use rustls::pki_types::pem::PemObject;

/// A certificate and its key, which is next to it.
pub struct Pair {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// The directory of a file.
pub fn dir(file: &Path) -> &Path {
    file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The directory of a command without `--dir`: `certs`, or else the one that `quorate-node init` or `join` has made.
pub fn usual_dir() -> PathBuf {
    let home = std::env::var_os("HOME").map(|home| Path::new(&home).join(".quorate"));
    let set_up = home.into_iter().chain([PathBuf::from("/etc/quorate")]);
    let mut set_up =
        set_up.filter(|dir| dir.join("ca.pem").exists() && !Path::new("certs").exists());
    set_up.next().unwrap_or_else(|| "certs".into())
}

/// The certificates in a file; at least one.
///
/// # Errors
/// The file can't be read, or has none.
pub fn certificates(file: &Path) -> Result<Vec<(CertificateDer<'static>, Certificate)>, Failure> {
    let unusable =
        |why: &dyn std::fmt::Display| Failure::refused(format!("{}: {why}", file.display()));
    let text = material::text(file).map_err(|why| unusable(&why))?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.map_err(|why| unusable(&why))?;
    if found.is_empty() {
        return Err(unusable(&"there is no -----BEGIN CERTIFICATE----- in it"));
    }
    let parse = |der: CertificateDer<'static>| {
        let facts = Certificate::parse(&der).map_err(|why| unusable(&why))?;
        Ok((der, facts))
    };
    found.into_iter().map(parse).collect()
}

impl Pair {
    /// For a certificate in this file.
    pub fn of(certificate: &Path) -> Self {
        Self { certificate: certificate.to_owned(), key: certificate.with_extension("key") }
    }

    /// Writes both files, the key for its owner only.
    ///
    /// # Errors
    /// A file can't be written, or exists and `replace` is not given.
    pub fn write(&self, issued: &Issued, replace: bool) -> Result<(), Failure> {
        let files =
            [(&self.key, &issued.key, 0o600), (&self.certificate, &issued.certificate, 0o644)];
        let dir = dir(&self.certificate);
        fs::create_dir_all(dir).map_err(|why| cannot_write(dir, &why))?;
        if !replace && let Some((path, ..)) = files.iter().find(|(path, ..)| path.exists()) {
            return Err(exists(path));
        }
        // Both new files are complete before the first old one goes.
        let mut complete = Vec::new();
        for (path, text, mode) in files {
            complete.push(Staged::write(path, text, mode)?);
        }
        complete.into_iter().try_for_each(Staged::install)
    }
}

/// The new content of a file with a credential, next to it. Programs that read the file never see a part.
pub struct Staged {
    path: PathBuf,
    new: PathBuf,
}

impl Staged {
    /// A file that exists keeps its owner and permissions, because root replaces the files of programs that
    /// run as other users. A new one gets `mode`.
    ///
    /// # Errors
    /// It can't be written.
    pub fn write(path: &Path, text: &str, mode: u32) -> Result<Self, Failure> {
        // A symbolic link stays a link.
        let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let old = fs::metadata(&path).ok();
        if old.as_ref().is_some_and(|old| !old.is_file()) {
            return Err(cannot_write(&path, &io::Error::other("it is not a regular file")));
        }
        let mut new = path.clone().into_os_string();
        new.push(".new");
        let new = PathBuf::from(new);
        // Left over by a run that was interrupted.
        let _ = fs::remove_file(&new);
        let write = || {
            let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
            if let Some(old) = &old {
                let made = file.metadata()?;
                if (made.uid(), made.gid()) != (old.uid(), old.gid()) {
                    fchown(&file, Some(old.uid()), Some(old.gid()))?;
                }
                file.set_permissions(old.permissions())?;
            }
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };
        write().map_err(|why| cannot_write(&new, &why))?;
        Ok(Self { path, new })
    }

    /// Replaces the file.
    ///
    /// # Errors
    /// It can't be replaced.
    pub fn install(self) -> Result<(), Failure> {
        fs::rename(&self.new, &self.path).map_err(|why| cannot_write(&self.path, &why))?;
        let dir = dir(&self.path);
        fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(|why| cannot_write(dir, &why))
    }

    /// Leaves the file as it is.
    pub fn discard(self) {
        // A leftover is removed by the next attempt.
        let _ = fs::remove_file(&self.new);
    }
}

fn exists(path: &Path) -> Failure {
    Failure::refused(format!("{} exists already", path.display())).advise(
        "choose another --dir. --force overwrites it, and its key can't be recovered. Overwriting \
         an authority locks out every node and client whose certificate it has signed",
    )
}

fn cannot_write(path: &Path, why: &io::Error) -> Failure {
    Failure::refused(format!("can't write {}: {why}", path.display()))
}
