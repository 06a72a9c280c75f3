//! The run to which a page links: the same one with or without a planted fault.

use std::path::Path;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};

/// The file in a run's folder.
pub const FILE: &str = "counterpart.json";

/// The other run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counterpart {
    pub verdict: String,
    /// Its folder in the store: name and time.
    pub run: String,
}

impl Counterpart {
    /// The counterpart of the run in this folder, if it has one.
    ///
    /// # Errors
    /// The file can't be read, or has another content.
    pub fn read(dir: &Path) -> Result<Option<Self>> {
        let path = dir.join(FILE);
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(why) if why.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(why) => return Err(why).with_context(|| format!("opening {}", path.display())),
        };
        let known = serde_json::from_slice(&bytes)
            .with_context(|| format!("{} names no run", path.display()))?;
        Ok(Some(known))
    }

    /// Stores it in the folder of the run that links to it.
    pub fn write(&self, dir: &Path) -> Result<()> {
        let path = dir.join(FILE);
        std::fs::write(&path, serde_json::to_string_pretty(self)? + "\n")
            .with_context(|| format!("writing {}", path.display()))
    }
}
