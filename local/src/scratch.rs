//! Where tests keep the data of their nodes.

use std::{env, path::PathBuf};

/// The folder in memory that `ci/test.sh` provides if the machine has enough, or else `on_disk`.
///
/// A sync returns at once in memory, so tests of durability and of the disk don't use this.
#[must_use]
pub fn in_memory_or(on_disk: &str) -> PathBuf {
    env::var_os("QUORATE_TEST_MEMORY_DIR").map_or_else(|| on_disk.into(), PathBuf::from)
}
