//! A small file system in memory, which a run can fill. Needs root.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::Result;

use super::power::run;

/// It is unmounted when this is dropped.
#[derive(Debug)]
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts it at this folder.
    pub fn at(dir: &Path) -> Result<Self> {
        run(Command::new("mount").args(["-t", "tmpfs", "-o", "size=160m", "none"]).arg(dir))?;
        Ok(Self(dir.to_owned()))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // If this fails, the mount ends with this program's mount namespace.
        let _ = run(Command::new("umount").arg("-l").arg(&self.0));
    }
}
