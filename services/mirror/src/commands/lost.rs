//! The files of lost records. A file gets its name only when it is complete and synced, and never replaces another.

use std::{
    fs::{self, File},
    io::{self, BufReader, Read as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use quorate_client::ReadBatch;
use quorate_kit::output::{progress::Progress, records, units};
use rustix::fs::{FlockOperation, flock};
use sha2::{Digest as _, Sha256};

use crate::{Loss, LostLog, Sink};

pub const UNDECIDED: &str =
    "records were lost; add --save-lost DIR, or --discard-lost to delete their only copy";

/// With a hash and three numbers, a file name then stays below 255 bytes.
const MAX_STEM_BYTES: usize = 160;

/// Where the lost records go.
#[derive(Clone, Copy)]
pub enum Keep<'a> {
    In(&'a Path),
    Nothing,
    /// None were expected, but the old source may have accepted some before it was sealed.
    Undecided,
}

pub struct Saver<'a> {
    keep: Keep<'a>,
    draft: Option<Draft>,
    progress: Progress,
    done: u64,
    expected: u64,
}

/// The file that is being written.
struct Draft {
    log: String,
    writer: records::RecordWriter<File>,
    file: File,
    path: PathBuf,
    /// Otherwise it gets `path` only when it is complete, so a killed process leaves nothing.
    is_named: bool,
    target: PathBuf,
}

/// How many of a log's lost records the old source still has. For a table, it is an upper bound.
pub fn kept(log: &LostLog) -> u64 {
    let start_offset = if log.table { 0 } else { log.start_offset };
    log.offsets.end.saturating_sub(log.offsets.start.max(start_offset))
}

/// Percent-encodes the log's name, so that the file is not in another folder, hidden, or taken for an option.
pub fn file_name(log: &LostLog) -> String {
    let encode = |(at, byte): (usize, u8)| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' => char::from(byte).to_string(),
        b'.' | b'-' if at > 0 => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    let mut stem: String = log.name.bytes().enumerate().map(encode).collect();
    if stem.len() > MAX_STEM_BYTES {
        let hash = units::hex(&Sha256::digest(&log.name)[..8]);
        stem = format!("{}+{hash}", &stem[..MAX_STEM_BYTES]);
    }
    format!("{stem}.{}.{}-{}.jsonl", log.incarnation, log.offsets.start, log.offsets.end)
}

impl<'a> Saver<'a> {
    pub fn new(keep: Keep<'a>, progress: Progress, expected: u64) -> Self {
        Self { keep, draft: None, progress, done: 0, expected }
    }

    fn write(&mut self, dir: &Path, log: &LostLog, batch: &ReadBatch) -> io::Result<()> {
        if self.draft.is_none() && dir.is_dir() {
            remove_abandoned(dir)?;
        }
        if let Some(draft) = self.draft.take_if(|draft| draft.log != log.name) {
            draft.finish()?;
        }
        let draft = match &mut self.draft {
            Some(draft) => draft,
            None => self.draft.insert(Draft::new(dir, log)?),
        };
        draft.writer.batch(batch, u64::MAX).map_err(|failure| io::Error::other(failure.what))
    }
}

impl Sink for Saver<'_> {
    fn save(&mut self, log: &LostLog, batch: &ReadBatch) -> io::Result<()> {
        self.done += batch.offsets().count() as u64;
        self.progress.reached(self.done, self.expected.max(self.done));
        match self.keep {
            Keep::In(dir) => self.write(dir, log, batch).map_err(|error| about(dir, &error)),
            Keep::Nothing => Ok(()),
            Keep::Undecided => Err(io::Error::other(UNDECIDED)),
        }
    }

    fn flush(&mut self, _: &Loss) -> io::Result<()> {
        let (Keep::In(dir), Some(draft)) = (self.keep, self.draft.take()) else { return Ok(()) };
        draft.finish().and_then(|()| File::open(dir)?.sync_all()).map_err(|e| about(dir, &e))
    }
}

fn about(dir: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", dir.display()))
}

impl Draft {
    fn new(dir: &Path, log: &LostLog) -> io::Result<Self> {
        create_durably(&std::path::absolute(dir)?)?;
        let path = dir.join(format!(".{:016x}.part", rand::random::<u64>()));
        let unnamed = unnamed::create(dir);
        let is_named = unnamed.is_none();
        let named = || File::options().write(true).create_new(true).mode(0o600).open(&path);
        let file = unnamed.map_or_else(named, Ok)?;
        // Where locks don't work, no other process gets one either.
        let _unsupported = flock(&file, FlockOperation::NonBlockingLockExclusive);
        let writer = records::RecordWriter::new(file.try_clone()?, records::Show::Json);
        Ok(Self {
            log: log.name.clone(),
            writer,
            file,
            path,
            is_named,
            target: dir.join(file_name(log)),
        })
    }

    fn finish(mut self) -> io::Result<()> {
        self.writer.flush().map_err(|failure| io::Error::other(failure.what))?;
        self.file.sync_all()?;
        if !self.is_named {
            unnamed::link(&self.file, &self.path)?;
        }
        // An interrupted rejoin has left the same file.
        if self.target.try_exists()? && !have_same_bytes(&self.path, &self.target)? {
            let name = self.target.file_name().unwrap_or_default().display();
            return Err(io::Error::other(format!("{name} exists, and has other content")));
        }
        fs::rename(&self.path, &self.target)
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        // Fails if the file was finished.
        let _ = fs::remove_file(&self.path);
    }
}

/// Removes the drafts of processes that were killed.
fn remove_abandoned(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix('.')?.strip_suffix(".part"));
        if number.is_some_and(|hex| hex.len() == 16 && u64::from_str_radix(hex, 16).is_ok())
            && entry.file_type()?.is_file()
            && let Ok(file) = File::open(entry.path())
            && flock(&file, FlockOperation::NonBlockingLockShared).is_ok()
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Files that have no name yet.
mod unnamed {
    use std::{
        fs::File,
        io,
        os::fd::AsRawFd as _,
        path::{Path, PathBuf},
    };

    use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, open};

    fn descriptor(file: &File) -> PathBuf {
        format!("/proc/self/fd/{}", file.as_raw_fd()).into()
    }

    /// `None` if the file system has no such files.
    pub fn create(dir: &Path) -> Option<File> {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
        let file = File::from(open(dir, flags, Mode::RUSR | Mode::WUSR).ok()?);
        descriptor(&file).exists().then_some(file)
    }

    pub fn link(file: &File, path: &Path) -> io::Result<()> {
        Ok(linkat(CWD, descriptor(file), CWD, path, AtFlags::SYMLINK_FOLLOW)?)
    }
}

/// Creates a folder and its parents, so that they survive a crash. `dir` is absolute.
fn create_durably(dir: &Path) -> io::Result<()> {
    let Some(parent) = dir.parent().filter(|_| !dir.is_dir()) else { return Ok(()) };
    create_durably(parent)?;
    fs::create_dir_all(dir)?;
    File::open(parent)?.sync_all()
}

fn have_same_bytes(a: &Path, b: &Path) -> io::Result<bool> {
    let (a, b) = (File::open(a)?, File::open(b)?);
    let same_length = a.metadata()?.len() == b.metadata()?.len();
    let mut pairs = BufReader::new(a).bytes().zip(BufReader::new(b).bytes());
    pairs.try_fold(same_length, |same, (a, b)| Ok(same & (a? == b?)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn name_for(log: &str, number: u64) -> String {
        let (name, offsets) = (log.to_owned(), number - 1..number);
        file_name(&LostLog {
            name,
            incarnation: number,
            offsets,
            start_offset: 0,
            whole: false,
            table: false,
            promoted_incarnation: None,
        })
    }

    #[test]
    fn every_log_gets_a_plain_file_name_of_its_own() {
        assert_eq!(name_for("orders/7.eu-1", 9), "orders%2F7.eu-1.9.8-9.jsonl");
        let long = ["a", "b"].map(|end| "/".repeat(254) + end);
        let logs = ["..", "../x", "/x", "-rf", "a/b", "a_b", "a:b", "{a}", &long[0], &long[1]];
        let names: BTreeSet<_> = logs.iter().map(|log| name_for(log, u64::MAX)).collect();
        assert_eq!(names.len(), logs.len());
        for name in names {
            assert!(name.len() <= 255 && !name.contains('/') && !name.starts_with(['.', '-']));
            assert_eq!(quorate_kit::shell::word(&name), name, "it needs no quotes");
        }
    }
}
