//! Keeps the machine's other users out of the data directory, whose records are not encrypted.

use std::{fs::File, io, os::unix::fs::PermissionsExt as _, path::Path};

use quorate_tls::private::{self, Readers};
use rustix::{fs::Mode, process::umask};

use super::{GROUPS_DIR, LOG_DIR};

/// Closes the directory, and sets the process's umask so that new files are no more open than it is. The directory must
/// be known to be this node's, because a mistyped `data_dir` could be anybody's.
pub fn keep(data_dir: &Path) {
    let close = |dir: &Path| private::close(&File::open(dir)?, Readers::Owner);
    // The root of a mounted volume may belong to another user, but the node has made the folders in it.
    let closed: io::Result<()> = close(data_dir)
        .or_else(|_| [LOG_DIR, GROUPS_DIR].iter().try_for_each(|name| close(&data_dir.join(name))));
    if let Err(error) = closed {
        tracing::warn!(%error, dir = %data_dir.display(), "other users can read the data directory");
    }
    let admits_group = data_dir.metadata().is_ok_and(|it| it.permissions().mode() & 0o070 != 0);
    let excluded = if admits_group { Mode::RWXO } else { Mode::RWXG | Mode::RWXO };
    // Only setting the mask returns the inherited one.
    let inherited = umask(Mode::RWXG | Mode::RWXO);
    umask(inherited | excluded);
}
