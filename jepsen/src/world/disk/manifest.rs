//! Damages the file without which RocksDB can't open a replica's state.

use std::{fs::File, path::Path};

use anyhow::Result;

use super::stored::{flip_bit, state_dir};

/// A byte of the first record. Damage to the last one could pass for a torn write.
const DAMAGED_BYTE: u64 = 20;

/// The manifest of a state. It is kept open, because a repair replaces the state's folder.
#[derive(Debug)]
pub struct Manifest(File);

impl Manifest {
    /// Opens the manifest of a group in the data directory of a stopped node.
    pub fn open(data_dir: &Path, group: u32) -> Result<Self> {
        let state = state_dir(data_dir, group)?;
        let name = std::fs::read_to_string(state.join("CURRENT"))?;
        Ok(Self(File::options().read(true).write(true).open(state.join(name.trim_end()))?))
    }

    /// Flips a bit of it. A second call restores it.
    pub fn damage(&self) -> Result<()> {
        flip_bit(&self.0, DAMAGED_BYTE)
    }
}
