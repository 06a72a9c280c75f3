//! The identity provider of a run. Nodes read its key from a file, because they may be in network
//! namespaces that can't reach the runner's loopback.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use anyhow::Result;
use quorate_local::issuer::{Algorithm, Key};
use serde_json::json;

/// Its name in the nodes' settings.
pub const NAME: &str = "suite";

const URL: &str = "https://suite.invalid";
const AUDIENCE: &str = "jepsen";

#[derive(Clone)]
pub struct Issuer {
    key: Key,
    file: PathBuf,
}

impl fmt::Debug for Issuer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Issuer").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Issuer {
    /// With a new key, for the run in this folder.
    pub(super) fn new(dir: &Path) -> Self {
        Self { key: Key::new(Algorithm::Es256), file: dir.join("issuer-keys.json") }
    }

    /// Writes its public key for the nodes.
    pub(super) fn publish(&self) -> Result<()> {
        Ok(fs::write(&self.file, json!({ "keys": [self.key.jwk()] }).to_string())?)
    }

    /// For the command line of nodes. They allow no clock error, so that tokens end within seconds.
    pub(super) fn setting(&self) -> String {
        let file = json!(self.file.to_string_lossy());
        format!(
            "auth.issuers=[{{ name = '{NAME}', url = '{URL}', audience = '{AUDIENCE}', \
             keys = {file}, clock_skew_s = 0 }}]"
        )
    }

    /// A JWT that is valid until `end`.
    #[must_use]
    pub fn token(&self, subject: &str, end: SystemTime) -> String {
        let end = end.duration_since(UNIX_EPOCH).expect("the clock is past 1970").as_secs_f64();
        self.key.sign(&json!({ "iss": URL, "aud": AUDIENCE, "sub": subject, "exp": end }))
    }
}
