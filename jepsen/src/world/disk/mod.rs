//! Disks that fail on command.
//!
//! [`FaultyDisk`] is a small library that is preloaded into a node and controlled through a mapped file. It
//! needs a C compiler, as building the server does, but no root. [`LoopDisk`] can lose power, and needs
//! root. [`batches`], [`damage`], [`tear`], [`find_record`] and [`find_large_records`] damage files.

mod manifest;
mod page_cache;
mod power;
mod segment;
mod small;
mod stored;

use std::{
    fs::File,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, Result};

use crate::world::preload;

pub use manifest::Manifest;
pub use page_cache::{evict_tree, sync_tree};
pub use power::LoopDisk;
pub use segment::{Found, batches, damage, tear};
pub use small::SmallDisk;
pub use stored::{
    Stored, find_copies, find_large_records, find_record, group_segments, state_segments,
};

/// Replaces a file durably and in one step, because a program may read it at any time.
pub fn replace_file(path: &Path, text: &str) -> Result<()> {
    let dir = path.parent().context("a file is in a folder")?;
    let new = tempfile::NamedTempFile::new_in(dir)?;
    new.as_file().write_all_at(text.as_bytes(), 0)?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    Ok(File::open(dir)?.sync_all()?)
}

/// A fault of the preloaded library; see its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Every fsync, fdatasync and durable write fails with this error number.
    SyncError(i32),
    /// Every write fails with this error number.
    WriteError(i32),
    /// Every sync and write takes this many milliseconds longer.
    Stall(u32),
    /// Every write writes only half of its bytes.
    ShortWrites,
    /// One bit of every n-th read is flipped.
    FlipOneIn(u32),
}

impl Fault {
    fn word(self) -> (u64, u32) {
        match self {
            Self::SyncError(number) => (0, number as u32),
            Self::WriteError(number) => (1, number as u32),
            Self::Stall(ms) => (2, ms),
            Self::ShortWrites => (3, 1),
            Self::FlipOneIn(n) => (4, n),
        }
    }
}

const BYTES: u64 = 64;
const DONE: u64 = 8;
const READ_LATENCY_US: u64 = 9;
const SLOW_READS: u64 = 10;

/// The disk of one node.
#[derive(Debug)]
pub struct FaultyDisk {
    library: PathBuf,
    control_path: PathBuf,
    control: File,
    below: PathBuf,
}

impl FaultyDisk {
    /// Builds the library in `dir` if it is missing, and creates a control file named after `name`. Faults
    /// affect files below the folder `below`.
    ///
    /// # Errors
    /// There is no C compiler, or `dir` can't be written.
    pub fn new(dir: &Path, name: &str, below: &Path) -> Result<Self> {
        let library = preload::library(dir, preload::DISK)?;
        let control_path = dir.join(format!("{name}.faults"));
        let control = File::options()
            .create(true)
            .truncate(true)
            .read(true)
            .write(true)
            .open(&control_path)?;
        control.set_len(BYTES)?;
        // The library compares it with paths from the kernel, which have no symbolic links.
        let below = below.canonicalize().unwrap_or_else(|_| below.to_owned());
        Ok(Self { library, control_path, control, below })
    }

    /// The variables that the node needs in its environment.
    ///
    /// # Errors
    /// A path is not UTF-8.
    pub fn environment(&self) -> Result<Vec<(String, String)>> {
        let text = |path: &Path| -> Result<String> {
            Ok(path.to_str().context("a path is not UTF-8")?.to_owned())
        };
        Ok(vec![
            ("LD_PRELOAD".to_owned(), text(&self.library)?),
            ("FAULT_CONTROL".to_owned(), text(&self.control_path)?),
            ("FAULT_DIR".to_owned(), text(&self.below)?),
        ])
    }

    /// Starts a fault.
    ///
    /// # Errors
    /// The control file can't be written.
    pub fn set(&self, fault: Fault) -> Result<()> {
        let (word, value) = fault.word();
        Ok(self.control.write_all_at(&value.to_ne_bytes(), word * 4)?)
    }

    /// Ends all faults.
    ///
    /// # Errors
    /// The control file can't be written.
    pub fn heal(&self) -> Result<()> {
        Ok(self.control.write_all_at(&[0; (DONE * 4) as usize], 0)?)
    }

    /// How often a fault has affected the node.
    ///
    /// # Errors
    /// The control file can't be read.
    pub fn done(&self) -> Result<u32> {
        self.counter(DONE)
    }

    /// Delays each read that misses the page cache. This is no fault, so healing doesn't end it.
    pub fn set_read_latency(&self, latency: Duration) -> Result<()> {
        let micros = u32::try_from(latency.as_micros())?;
        Ok(self.control.write_all_at(&micros.to_ne_bytes(), READ_LATENCY_US * 4)?)
    }

    /// How many reads were delayed.
    pub fn slow_reads(&self) -> Result<u32> {
        self.counter(SLOW_READS)
    }

    fn counter(&self, number: u64) -> Result<u32> {
        let mut word = [0; 4];
        self.control.read_exact_at(&mut word, number * 4)?;
        Ok(u32::from_ne_bytes(word))
    }
}
