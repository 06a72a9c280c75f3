//! Stored runs: `store/<name>/<time>/`. `store/latest` links to the latest run, and
//! `store/<name>/latest` to the latest one of that name.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail};
use jiff::Timestamp;

/// Makes the folder of a new run.
///
/// # Errors
/// It can't be made.
pub fn begin(store: &Path, name: &str) -> Result<PathBuf> {
    let now = Timestamp::now().as_millisecond();
    // Another run of the same millisecond takes the next one.
    for more_ms in 0..1000 {
        let dir = store.join(name).join(stamp(now + more_ms)?);
        if let Some(parent) = dir.parent() {
            fs::create_dir_all(parent).with_context(|| format!("creating {}", parent.display()))?;
        }
        match fs::create_dir(&dir) {
            Ok(()) => {
                let dir = dir.canonicalize()?;
                link(&dir, &store.join("latest"))?;
                link(&dir, &store.join(name).join("latest"))?;
                return Ok(dir);
            }
            Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => {}
            Err(e) => return Err(e).with_context(|| format!("creating {}", dir.display())),
        }
    }
    bail!("no free name for a run below {}", store.join(name).display())
}

/// Replaces the link by a rename, so that it never is missing.
fn link(to: &Path, link: &Path) -> Result<()> {
    let new = link.with_extension(format!("new-{}", std::process::id()));
    let _ = fs::remove_file(&new);
    std::os::unix::fs::symlink(to, &new)?;
    Ok(fs::rename(&new, link)?)
}

/// `20261121T081500.123Z`: names sort by time.
fn stamp(unix_ms: i64) -> Result<String> {
    Ok(Timestamp::from_millisecond(unix_ms)?.strftime("%Y%m%dT%H%M%S%.3fZ").to_string())
}

/// All stored runs, oldest first.
///
/// # Errors
/// The store can't be read. One that does not exist is empty.
pub fn runs(store: &Path) -> Result<Vec<PathBuf>> {
    let mut runs = Vec::new();
    if !store.exists() {
        return Ok(runs);
    }
    for name in fs::read_dir(store)? {
        let name = name?;
        // A doctor that was killed leaves its folder behind.
        let is_probe = name.file_name().to_string_lossy().starts_with("doctor-");
        if is_probe || name.file_name() == crate::past::FOLDER || !name.file_type()?.is_dir() {
            continue;
        }
        for run in fs::read_dir(name.path())? {
            let run = run?;
            if run.file_type()?.is_dir() {
                runs.push(run.path());
            }
        }
    }
    runs.sort_by_key(|run| run.file_name().map(ToOwned::to_owned));
    Ok(runs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_are_dates() {
        assert_eq!(stamp(0).unwrap(), "19700101T000000.000Z");
        assert_eq!(stamp(951_782_400_000).unwrap(), "20000229T000000.000Z");
        assert_eq!(stamp(1_795_248_000_123).unwrap(), "20261121T080000.123Z");
        assert_eq!(stamp(1_798_761_599_000).unwrap(), "20261231T235959.000Z");
    }
}
