//! Notices that the disk of an open archive was unmounted. A write would otherwise create the
//! archive's folder on the disk below, and a read would take every object for lost.

use std::io;

use super::{Store, failure};
use crate::{Error, Result, layout};

impl Store {
    /// The same place, which must keep the archive that was found in it.
    pub(crate) fn with_archive(self) -> Self {
        Self { has_archive: true, ..self }
    }

    /// Fails if the folder of an open archive has neither the manifest nor its copy.
    pub(crate) async fn check_mounted(&self) -> Result<()> {
        let Some(folder) = self.folder.as_ref().filter(|_| self.has_archive) else { return Ok(()) };
        for name in [layout::MANIFEST, layout::MANIFEST_COPY] {
            match tokio::fs::metadata(folder.join(name)).await {
                Ok(_) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(failure::classify(&self.location, &error)),
            }
        }
        Err(Error::Unmounted { location: self.location.to_string() })
    }
}
