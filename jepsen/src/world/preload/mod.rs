//! Small libraries in C that are preloaded into nodes. They are compiled when they are needed.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, Result, ensure};

/// Makes disks fail: see [`crate::world::disk::FaultyDisk`].
pub const DISK: (&str, &str) = ("disk", include_str!("disk.c"));

/// Goes before libfaketime: see [`crate::world::clock::Clock`].
pub const CLOCK: (&str, &str) = ("clock", include_str!("clock.c"));

/// Compiles a library in `dir`, unless it exists.
///
/// # Errors
/// There is no C compiler, or `dir` can't be written.
pub fn library(dir: &Path, (name, text): (&str, &str)) -> Result<PathBuf> {
    let library = dir.join(format!("preload-{name}.so"));
    if !library.exists() {
        let source = dir.join(format!("preload-{name}.c"));
        std::fs::write(&source, text)?;
        let compiler = std::env::var_os("CC").unwrap_or_else(|| "cc".into());
        let built = Command::new(&compiler)
            .args(["-O2", "-shared", "-fPIC", "-o"])
            .args([&library, &source])
            .arg("-ldl")
            .output()
            .with_context(|| format!("starting the C compiler {}", compiler.display()))?;
        let message = String::from_utf8_lossy(&built.stderr);
        ensure!(built.status.success(), "building the preloaded library: {message}");
    }
    Ok(library)
}
