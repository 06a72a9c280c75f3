//! Keys from a file that may be replaced while a program runs.

use std::{fmt, fs, os::unix::fs::MetadataExt as _, path::PathBuf, sync::Arc};

use async_trait::async_trait;
use object_store::{CredentialProvider, aws::AwsCredential};
use parking_lot::Mutex;

use super::credentials::Keys;

/// Checks the file before each request, so the old key can be revoked as soon as it is replaced.
pub(super) struct KeyFile {
    path: PathBuf,
    profile: Option<String>,
    current: Mutex<Current>,
}

struct Current {
    /// Of the file when it was last read.
    version: Option<Version>,
    keys: Arc<AwsCredential>,
}

#[derive(Clone, Copy, PartialEq)]
struct Version {
    inode: u64,
    bytes: u64,
    changed_s: i64,
    changed_ns: i64,
}

impl From<Keys> for AwsCredential {
    fn from(keys: Keys) -> Self {
        Self { key_id: keys.id, secret_key: keys.secret, token: keys.token }
    }
}

impl KeyFile {
    /// `keys` were read from the file.
    pub fn new(path: PathBuf, profile: Option<String>, keys: Keys) -> Self {
        let current = Current { version: None, keys: Arc::new(keys.into()) };
        Self { path, profile, current: Mutex::new(current) }
    }

    /// `None` while the file is missing, and for a pipe, which can be read only once.
    fn version(&self) -> Option<Version> {
        let file = fs::metadata(&self.path).ok().filter(fs::Metadata::is_file)?;
        Some(Version {
            inode: file.ino(),
            bytes: file.len(),
            changed_s: file.ctime(),
            changed_ns: file.ctime_nsec(),
        })
    }
}

#[async_trait]
impl CredentialProvider for KeyFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut current = self.current.lock();
        let version = self.version();
        if version.is_some() && version != current.version {
            current.version = version;
            match Keys::from_file(&self.path, self.profile.as_deref()) {
                Ok(keys) => current.keys = Arc::new(keys.into()),
                Err(problem) => tracing::warn!(%problem, "the previous S3 keys stay in use"),
            }
        }
        Ok(current.keys.clone())
    }
}

impl fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KeyFile").field(&self.path).finish()
    }
}
