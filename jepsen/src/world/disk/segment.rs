//! Enough of the Raft log's format to damage it at the right places. It follows the description of the
//! format and does not use the server's code, which is under test.
//!
//! A segment is a header block and then batches, each on a block boundary:
//! `magic u32 | salt u64 | number u64 | length u32 | body crc32c u32 | header crc32c u32 | body`,
//! little-endian.

use std::{
    fs::File,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, ensure};

const BLOCK: usize = 4096;
const HEAD: usize = 32;
const MAGIC: u32 = 0x5152_4c42;

/// A batch on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The segment's file.
    pub file: PathBuf,
    /// Where its header begins.
    pub at: u64,
    /// Batches are numbered consecutively.
    pub number: u64,
    /// Bytes of its body.
    pub length: u32,
    salt: u64,
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("the slice has this length")
}

fn parse(bytes: &[u8]) -> Option<(u64, u64, u32)> {
    let head = bytes.get(..HEAD)?;
    let sound = u32::from_le_bytes(number(head, 0)) == MAGIC
        && u32::from_le_bytes(number(head, HEAD - 4)) == crc32c::crc32c(&head[..HEAD - 4]);
    sound.then(|| {
        let (salt, batch) = (number(head, 4), number(head, 12));
        let length = number(head, 20);
        (u64::from_le_bytes(salt), u64::from_le_bytes(batch), u32::from_le_bytes(length))
    })
}

/// The current batches of all segments, in the order in which they were written.
///
/// # Errors
/// The folder has no log, or can't be read.
pub fn batches(log_dir: &Path) -> Result<Vec<Found>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(log_dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|suffix| suffix == "seg") {
            files.push(path);
        }
    }
    files.sort();
    ensure!(!files.is_empty(), "no segments in {}", log_dir.display());
    let mut all: Vec<Found> = Vec::new();
    for file in files {
        let bytes = std::fs::read(&file)?;
        let mut at = BLOCK;
        let mut current = None;
        while let Some((salt, number, length)) = bytes.get(at..).and_then(parse) {
            // A start cuts a torn batch off, and begins a new segment with the same number.
            all.pop_if(|torn| at == BLOCK && torn.number == number);
            // What follows may be left from an earlier use of the segment.
            if *current.get_or_insert(salt) != salt
                || all.last().is_some_and(|b| number <= b.number)
            {
                break;
            }
            all.push(Found { file: file.clone(), at: at as u64, number, length, salt });
            at += (HEAD + length as usize).next_multiple_of(BLOCK);
        }
    }
    Ok(all)
}

/// The position of the term in the header of a frame.
const TERM_IN_FRAME: u64 = 6;

/// Flips a bit in each byte of the term of a batch's first frame. In the newest segment, no start
/// can repair that. A second call restores it.
///
/// # Errors
/// The file can't be written.
pub fn damage(batch: &Found) -> Result<()> {
    let file = File::options().read(true).write(true).open(&batch.file)?;
    let at = batch.at + HEAD as u64 + TERM_IN_FRAME;
    let mut term = [0; 8];
    file.read_exact_at(&mut term, at)?;
    file.write_all_at(&term.map(|byte| byte ^ 4), at)?;
    Ok(file.sync_all()?)
}

/// Adds a torn batch after the last one, as a power loss may leave it: a header and half of the body.
///
/// # Errors
/// The segment has no space for it, or the file can't be written.
pub fn tear(log_dir: &Path) -> Result<()> {
    let all = batches(log_dir)?;
    let last = all.last().context("the log is empty")?;
    let body = vec![0xa5; 3 * BLOCK];
    let mut head = Vec::with_capacity(HEAD);
    head.extend(MAGIC.to_le_bytes());
    head.extend(last.salt.to_le_bytes());
    head.extend((last.number + 1).to_le_bytes());
    head.extend((body.len() as u32).to_le_bytes());
    head.extend(crc32c::crc32c(&body).to_le_bytes());
    head.extend(crc32c::crc32c(&head).to_le_bytes());
    head.extend(&body[..body.len() / 2]);
    let file = File::options().write(true).open(&last.file)?;
    let at = last.at + (HEAD + last.length as usize).next_multiple_of(BLOCK) as u64;
    ensure!(at + head.len() as u64 <= file.metadata()?.len(), "the segment is full");
    file.write_all_at(&head, at)?;
    Ok(file.sync_all()?)
}
