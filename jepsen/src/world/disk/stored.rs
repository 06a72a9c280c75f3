//! Damages records in the files of a node's state. Records are found by their content, without knowledge of
//! the files' format.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{ErrorKind, Read as _},
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use quorate_jepsen_core::{ids::RecordId, payload};

/// A stored copy of a record.
#[derive(Debug)]
pub struct Stored {
    /// Its id.
    pub record: RecordId,
    /// Kept open, because the node may remove this name of the file and keep another.
    file: File,
    /// The position of a byte of its filler.
    at: u64,
}

/// The length of a record's id with the space after it.
const HEAD: usize = 17;

/// A record of this size makes its batch large enough to stay in a segment (docs/adr/0023).
const LARGE_BYTES: usize = 16 << 10;

/// The most records to damage in a segment. One is too few: the state may have its own copy of a batch.
const MOST_LARGE: usize = 16;

/// Finds a record in the middle of the last table or blob file below `dir` that has any. Earlier records
/// may be trimmed, and later ones are read at each start.
///
/// # Errors
/// There is none, or a file can't be read.
pub fn find_record(dir: &Path) -> Result<Stored> {
    let mut files = Vec::new();
    below(dir, &["sst", "blob"], &mut files)?;
    files.sort();
    for file in files.into_iter().rev() {
        let bytes = std::fs::read(&file)?;
        if let Some((record, at)) = whole_record(&bytes) {
            return Stored::new(record, &file, at);
        }
    }
    anyhow::bail!("no record is in a file below {}", dir.display())
}

/// The segments in the state of group 0, in a node's data directory.
///
/// # Errors
/// The state can't be read, or is being replaced.
pub fn state_segments(data_dir: &Path) -> Result<Vec<PathBuf>> {
    group_segments(data_dir, 0)
}

/// The segments in the state of a node's replica of this group.
pub fn group_segments(data_dir: &Path, group: u32) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(state_dir(data_dir, group)?)? {
        let path = entry?.path();
        if path.extension().is_some_and(|suffix| suffix == "seg") {
            files.push(path);
        }
    }
    Ok(files)
}

/// The folder of the current state of a node's replica of this group.
pub(super) fn state_dir(data_dir: &Path, group: u32) -> Result<PathBuf> {
    // The folder of a replica that has moved here is named `GROUP-GENERATION`.
    let number = group.to_string();
    let folders = std::fs::read_dir(data_dir.join("groups"))?.collect::<Result<Vec<_>, _>>()?;
    let own = folders
        .iter()
        // The folder of an initial group stays, empty, when its replica moves away.
        .filter(|folder| folder.path().join("CURRENT").exists())
        .find(|folder| folder.file_name().to_string_lossy().split('-').next() == Some(&number));
    let group = own.with_context(|| format!("{} lacks group {group}", data_dir.display()))?.path();
    Ok(group.join(std::fs::read_to_string(group.join("CURRENT"))?.trim_end()))
}

/// Finds large records among `served` in the newest segment of a stopped node's state; there may be none.
///
/// The state gets its own copy of that file, as if the Raft log had purged it. Damage to the shared file could be
/// found at the start, or pass for a torn write, and no read would reach it.
///
/// # Errors
/// A file can't be read or replaced.
pub fn find_large_records(data_dir: &Path, served: &BTreeSet<RecordId>) -> Result<Vec<Stored>> {
    let mut files = Vec::new();
    for file in state_segments(data_dir)? {
        files.push((file.metadata()?.modified()?, file));
    }
    let Some((_, file)) = files.into_iter().max() else { return Ok(Vec::new()) };
    let bytes = std::fs::read(&file)?;
    let copy = file.with_extension("copy");
    std::fs::write(&copy, &bytes)?;
    File::open(&copy)?.sync_all()?;
    std::fs::rename(&copy, &file)?;
    // The first records may be from before the group's format level allowed batches to stay in segments.
    (0..bytes.len().saturating_sub(HEAD))
        .rev()
        .filter_map(|from| record_at(&bytes, from).filter(|(_, at)| at - from >= LARGE_BYTES))
        .filter(|(record, _)| served.contains(record))
        .take(MOST_LARGE)
        .map(|(record, at)| Stored::new(record, &file, at))
        .collect()
}

/// Finds the copies of a record's value in the files of states below `dir`.
pub fn find_copies(dir: &Path, value: &[u8]) -> Result<Vec<Stored>> {
    let record = payload::decode(value).context("the value is not that of a record")?;
    let mut files = Vec::new();
    below(dir, &["sst", "blob", "seg"], &mut files)?;
    let mut inodes = BTreeSet::new();
    let mut copies = Vec::new();
    for path in files {
        let mut file = match File::options().read(true).write(true).open(path) {
            // A running node removes files at any time.
            Err(why) if why.kind() == ErrorKind::NotFound => continue,
            file => file?,
        };
        if inodes.insert(file.metadata()?.ino()) {
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            // The beginning may be compressed, and the middle is random letters.
            let middle = &value[value.len() / 2..][..32];
            copies.extend(position(&bytes, middle).map(|at| Stored { record, file, at }));
        }
    }
    Ok(copies)
}

/// The C library does this search, because the suite is usually built without optimization.
fn position(bytes: &[u8], part: &[u8]) -> Option<u64> {
    // SAFETY: memmem only reads the two slices, within their lengths.
    let found = unsafe {
        libc::memmem(bytes.as_ptr().cast(), bytes.len(), part.as_ptr().cast(), part.len())
    };
    (!found.is_null()).then(|| (found.addr() - bytes.as_ptr().addr()) as u64)
}

fn below(dir: &Path, suffixes: &[&str], files: &mut Vec<PathBuf>) -> Result<()> {
    for entry in std::fs::read_dir(dir).with_context(|| format!("reading {}", dir.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            below(&path, suffixes, files)?;
        } else if path
            .extension()
            .is_some_and(|suffix| suffixes.iter().any(|wanted| suffix == *wanted))
        {
            files.push(path);
        }
    }
    Ok(())
}

/// The first complete record after the middle, or else after the start, and the position of its last byte.
fn whole_record(bytes: &[u8]) -> Option<(RecordId, usize)> {
    let last = bytes.len().saturating_sub(HEAD);
    (last / 2..last).chain(0..last / 2).find_map(|from| record_at(bytes, from))
}

/// The complete record that begins at `from`, and the position of its last byte.
fn record_at(bytes: &[u8], from: usize) -> Option<(RecordId, usize)> {
    let rest = &bytes[from..];
    if rest[HEAD - 1] != b' ' || !rest[..HEAD - 1].iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    let filler = rest[HEAD..].iter().take_while(|byte| byte.is_ascii_lowercase()).count();
    let record = payload::decode(&rest[..HEAD + filler])?;
    Some((record, from + HEAD + filler - 1))
}

impl Stored {
    fn new(record: RecordId, path: &Path, at: usize) -> Result<Self> {
        let file = File::options().read(true).write(true).open(path)?;
        Ok(Self { record, file, at: at as u64 })
    }

    /// Flips a bit of it. A second call restores it.
    ///
    /// # Errors
    /// The file can't be written.
    pub fn damage(&self) -> Result<()> {
        flip_bit(&self.file, self.at)
    }
}

/// Flips a bit of the byte at this position.
pub(super) fn flip_bit(file: &File, at: u64) -> Result<()> {
    // A node truncates the files of a state that it has replaced.
    if file.metadata()?.len() <= at {
        return Ok(());
    }
    let mut byte = [0];
    file.read_exact_at(&mut byte, at)?;
    byte[0] ^= 1;
    file.write_all_at(&byte, at)?;
    Ok(file.sync_all()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_found_damaged_and_restored() -> Result<()> {
        let dir = std::env::temp_dir().join(format!("quorate-stored-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("inner"))?;
        assert!(find_record(&dir).is_err(), "there is none yet");
        let record = payload::encode(RecordId(0x1a2b), 100);
        let path = dir.join("inner/000007.sst");
        std::fs::write(&path, [b"0123456789abcdef 0000\n\x64", &record[..], b"\n\x12"].concat())?;
        let before = std::fs::read(&path)?;
        let found = find_record(&dir)?;
        assert_eq!(found.record, RecordId(0x1a2b));
        found.damage()?;
        let damaged = std::fs::read(&path)?;
        assert_eq!(whole_record(&damaged), None);
        assert_eq!(damaged.iter().zip(&before).filter(|(a, b)| a != b).count(), 1);
        found.damage()?;
        assert_eq!(std::fs::read(&path)?, before);
        Ok(std::fs::remove_dir_all(&dir)?)
    }

    #[test]
    fn damage_to_a_segment_of_the_state_spares_the_raft_log() -> Result<()> {
        let dir = std::env::temp_dir().join(format!("quorate-segment-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("groups/0/state-1"))?;
        std::fs::write(dir.join("groups/0/CURRENT"), "state-1\n")?;
        let served = BTreeSet::from([RecordId(1), RecordId(3)]);
        assert!(find_large_records(&dir, &served)?.is_empty(), "there is no segment yet");
        let records = [(1, 100), (2, 20_000), (3, 20_000)];
        let before = records.map(|(id, bytes)| payload::encode(RecordId(id), bytes)).join(&b'\n');
        let (log, state) = (dir.join("1.seg"), dir.join("groups/0/state-1/00000000000000ab.seg"));
        std::fs::write(&log, &before)?;
        std::fs::hard_link(&log, &state)?;
        let found = find_large_records(&dir, &served)?;
        assert_eq!(found.iter().map(|stored| stored.record).collect::<Vec<_>>(), [RecordId(3)]);
        found[0].damage()?;
        assert!(std::fs::read(&state)? != before && std::fs::read(&log)? == before);
        found[0].damage()?;
        assert!(std::fs::read(&state)? == before);
        Ok(std::fs::remove_dir_all(&dir)?)
    }
}
