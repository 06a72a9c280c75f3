//! The folder: a manifest, which is replaced atomically, and segments, which only grow. A segment is named after
//! the number of its first record, and there is always at least one. All methods block.

use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use quorate_tls::private::{self, Readers};

use super::{
    OutboxBuilder,
    aside::{Aside, AsideFile},
    error::{OutboxError, Result},
    files::{Lock, MANIFEST, SEGMENT_SUFFIX, UNFINISHED, cut_zeros, numbered, read_manifest},
    format::{Frame, Manifest, Mark, seal, unseal},
    origin::{self, Origin},
    refusal::Refusal,
};
use crate::batch::{Batch, MAX_BATCH_RECORDS};

/// A segment ends with the batch that reaches this size, or an eighth of the limit.
const SEGMENT_BYTES: u64 = 1 << 20;

/// Where a segment or a frame begins. `byte` counts through all segments.
#[derive(Clone, Copy)]
struct Start {
    records: u64,
    byte: u64,
}

pub struct Store {
    settings: OutboxBuilder,
    lock: Lock,
    pub aside: Aside,
    pub manifest: Manifest,
    segments: VecDeque<Start>,
    /// The mark before each frame, and its first byte.
    frames: VecDeque<(Mark, u64)>,
    pub end: Mark,
    end_byte: u64,
    pub repaired_bytes: u64,
    /// A sync has failed. Another one could succeed although the data is gone.
    failed: Option<OutboxError>,
}

fn damaged(file: PathBuf, at: u64, why: &'static str) -> OutboxError {
    OutboxError::Damaged { file, at, why }
}

impl Store {
    pub fn open(mut settings: OutboxBuilder) -> Result<Self> {
        let dir = std::path::absolute(&settings.dir)?;
        let created = dir.ancestors().take_while(|dir| !dir.exists()).count();
        private::create_folder(&dir, Readers::Owner)?;
        let lock = Lock::take(&dir)?;
        settings.dir.clone_from(&dir);
        let mut this = Self {
            manifest: Manifest {
                id: rand::random(),
                log: settings.log.clone(),
                ..Manifest::default()
            },
            settings,
            lock,
            aside: Aside::default(),
            segments: VecDeque::new(),
            frames: VecDeque::new(),
            end: Mark::default(),
            end_byte: 0,
            repaired_bytes: 0,
            failed: None,
        };
        let names = numbered(&dir, SEGMENT_SUFFIX)?;
        if dir.join(MANIFEST).try_exists()? {
            this.load(&names)?;
        } else if names.is_empty() || (names == [0] && fs::metadata(this.path(0))?.len() == 0) {
            for parent in dir.ancestors().skip(1).take(created) {
                this.sync(&File::open(parent)?)?;
            }
            this.begin_segment()?;
        } else {
            return Err(damaged(dir.join(MANIFEST), 0, "the file is missing"));
        }
        // A mounted volume may belong to another user, or have no permissions at all.
        if let Err(error) = private::close(&this.lock.folder, Readers::Owner) {
            tracing::warn!(%error, ?dir, "other users can read the outbox");
        }
        Ok(this)
    }

    fn load(&mut self, names: &[u64]) -> Result<()> {
        self.manifest = read_manifest(&self.settings.dir)?;
        AsideFile::read_all(&self.settings.dir)?.iter().for_each(|file| self.aside.add(file));
        if self.manifest.log != self.settings.log && !self.settings.recover {
            let (its, asked) = (&self.manifest.log, &self.settings.log);
            let why = format!(
                "the outbox is for log {its:?}, not {asked:?}; use one folder for each log"
            );
            return Err(OutboxError::Unusable(why));
        }
        let Some(&last) = names.last().filter(|last| **last >= self.manifest.newest) else {
            return Err(damaged(self.path(self.manifest.newest), 0, "the file is missing"));
        };
        self.end = self.manifest.delivered;
        let mut length = 0;
        for &name in names {
            length = self.scan(name, name == last)?;
        }
        if !self.has(self.manifest.delivered) {
            return Err(damaged(self.path(last), length, "batches are missing from the folder"));
        }
        // A killed process may have left batches that are readable but not yet durable.
        let file = File::options().write(true).open(self.path(last))?;
        self.repaired_bytes = file.metadata()?.len() - length;
        file.set_len(length)?;
        self.sync(&file)?;
        self.sync(&self.lock.folder.try_clone()?)?;
        self.save(Manifest {
            newest: last,
            log: self.settings.log.clone(),
            ..self.manifest.clone()
        })
    }

    /// Checks and indexes a segment, and returns its length without a torn tail.
    fn scan(&mut self, name: u64, is_last: bool) -> Result<u64> {
        let path = self.path(name);
        let mut rest = Bytes::from(fs::read(&path)?);
        if is_last {
            cut_zeros(&mut rest);
        }
        if name != self.end.records && (rest.is_empty() || !self.frames.is_empty()) {
            return Err(damaged(path, 0, "the batches before it are missing"));
        }
        self.segments.push_back(Start { records: name, byte: self.end_byte });
        let length = rest.len();
        loop {
            let at = (length - rest.len()) as u64;
            match Frame::decode(&mut rest) {
                Ok(Some(frame)) if frame.before == self.end || self.frames.is_empty() => {
                    self.index(&frame, (length - rest.len()) as u64 - at);
                }
                Ok(Some(_)) => return Err(damaged(path, at, "a batch is out of order")),
                Ok(None) if is_last || rest.is_empty() => return Ok(at),
                Ok(None) => return Err(damaged(path, at, "it ends within a batch")),
                Err(why) => return Err(damaged(path, at, why)),
            }
        }
    }

    fn index(&mut self, frame: &Frame, bytes: u64) {
        self.frames.push_back((frame.before, self.end_byte));
        (self.end, self.end_byte) = (frame.after, self.end_byte + bytes);
    }

    fn path(&self, records: u64) -> PathBuf {
        self.settings.dir.join(format!("{records:020}{SEGMENT_SUFFIX}"))
    }

    fn sync(&mut self, file: &File) -> Result<()> {
        if self.failed.is_none() && !self.settings.simulated {
            self.failed = file.sync_all().err().map(OutboxError::from);
        }
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn newest(&self) -> Start {
        *self.segments.back().expect("an open outbox has a segment")
    }

    /// The size of all segments.
    pub fn bytes(&self) -> u64 {
        self.end_byte - self.segments[0].byte
    }

    /// The mark before the oldest batch on disk.
    pub fn oldest(&self) -> Mark {
        self.frames.front().map_or(self.end, |(before, _)| *before)
    }

    /// The index of the frame after `mark`.
    fn find(&self, mark: Mark) -> usize {
        self.frames.partition_point(|(before, _)| before.records < mark.records)
    }

    fn frame(&self, index: usize) -> (Mark, u64) {
        self.frames.get(index).copied().unwrap_or((self.end, self.end_byte))
    }

    /// Whether `mark` is of this folder, and everything after it is on disk.
    pub fn has(&self, mark: Mark) -> bool {
        self.frame(self.find(mark)).0 == mark
    }

    pub fn save(&mut self, manifest: Manifest) -> Result<()> {
        if manifest == self.manifest && !self.segments.is_empty() {
            return Ok(());
        }
        self.replace(MANIFEST, &manifest.encode())?;
        self.manifest = manifest;
        Ok(())
    }

    /// Writes a whole file atomically and durably.
    pub fn replace(&mut self, name: &str, bytes: &[u8]) -> Result<()> {
        let new = self.settings.dir.join(UNFINISHED);
        let mut file = File::create(&new)?;
        file.write_all(bytes)?;
        self.sync(&file)?;
        fs::rename(new, self.settings.dir.join(name))?;
        self.sync(&self.lock.folder.try_clone()?)
    }

    /// `None` if the file is missing or damaged. The outbox then does without its proof.
    pub fn origin(&self) -> Result<Option<Origin>> {
        match fs::read(self.settings.dir.join(origin::FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => Ok(unseal(&read?)),
        }
    }

    /// Sets aside the records of the next batch that caused `refusal`. False if there are none.
    pub fn set_aside(&mut self, refusal: &Refusal) -> Result<bool> {
        let Some(frame) = self.undelivered(0)? else { return Ok(false) };
        let file = AsideFile { records: refusal.culprits(&self.aside.others(&frame)?) };
        if file.records.is_empty() {
            return Ok(false);
        }
        self.replace(&file.name(), &seal(&file))?;
        self.aside.add(&file);
        let records = file.records.len();
        let reason = &self.aside.last_reason;
        tracing::warn!(log = self.manifest.log, records, %reason, "an outbox has set records aside");
        Ok(true)
    }

    fn begin_segment(&mut self) -> Result<()> {
        let records = self.end.records;
        let begun = File::create(self.path(records)).map_err(OutboxError::from).and_then(|_| {
            self.sync(&self.lock.folder.try_clone()?)?;
            self.save(Manifest { newest: records, ..self.manifest.clone() })
        });
        // Also after a failure: if the file exists, its predecessor must not grow.
        if self.path(records).exists() {
            self.segments.push_back(Start { records, byte: self.end_byte });
        }
        begun
    }

    /// Stages a batch durably.
    pub fn append(&mut self, batch: Batch) -> Result<()> {
        self.failed.clone().map_or(Ok(()), Err)?;
        let records = self.end.records + u64::from(batch.record_count());
        let frame = Frame { before: self.end, after: Mark { records, tag: rand::random() }, batch };
        let (encoded, limit) = (frame.encode(), self.settings.max_bytes);
        let bytes = encoded.len() as u64;
        if self.bytes() + self.aside.bytes + bytes > limit {
            self.reclaim(0)?;
        }
        if self.bytes() + self.aside.bytes + bytes > limit {
            return Err(OutboxError::Full { bytes, limit });
        }
        if self.end_byte - self.newest().byte > SEGMENT_BYTES.min(limit / 8) {
            self.begin_segment()?;
        }
        let mut file = File::options().append(true).open(self.path(self.newest().records))?;
        let written = file.write_all(&encoded).map_err(OutboxError::from);
        if let Err(error) = written.and_then(|()| self.sync(&file)) {
            if file.set_len(self.end_byte - self.newest().byte).is_err() {
                self.failed = Some(error.clone());
            }
            return Err(error);
        }
        self.index(&frame, bytes);
        Ok(())
    }

    /// The next undelivered batches of one segment, joined up to `max_bytes`.
    pub fn undelivered(&self, max_bytes: u64) -> Result<Option<Frame>> {
        let first = self.find(self.manifest.delivered);
        let Some(&(before, from)) = self.frames.get(first) else { return Ok(None) };
        let next = self.segments.partition_point(|segment| segment.byte <= from);
        let limit =
            self.segments.get(next).map_or(self.end_byte, |next| next.byte).min(from + max_bytes);
        let fits = |(after, to): &(Mark, u64)| {
            *to <= limit && after.records - before.records <= MAX_BATCH_RECORDS as u64
        };
        let more = (first + 2..=self.frames.len()).map(|index| self.frame(index)).take_while(fits);
        let (after, to) = more.last().unwrap_or(self.frame(first + 1));
        let segment = self.segments[next - 1];
        let (path, at) = (self.path(segment.records), from - segment.byte);
        let mut rest = read(&path, at, to - from)?;
        let mut batches = Vec::new();
        while !rest.is_empty() {
            let frame =
                Frame::decode(&mut rest).and_then(|frame| frame.ok_or("it ends within a batch"));
            batches.push(frame.map_err(|why| damaged(path.clone(), at, why))?.batch);
        }
        Ok(Some(Frame { before, after, batch: Batch::concat(&batches) }))
    }

    /// Deletes delivered segments, except for those that hold the last `keep` delivered bytes.
    pub fn reclaim(&mut self, keep: u64) -> Result<()> {
        let (_, delivered) = self.frame(self.find(self.manifest.delivered));
        if keep == 0 && delivered == self.end_byte && self.newest().byte < self.end_byte {
            self.begin_segment()?;
        }
        while let Some(&next) = self.segments.get(1)
            && next.byte.saturating_add(keep) <= delivered
        {
            fs::remove_file(self.path(self.segments[0].records))?;
            self.segments.pop_front();
            self.frames.drain(..self.frames.partition_point(|(_, byte)| *byte < next.byte));
            // One at a time, so that a power failure leaves no gap.
            self.sync(&self.lock.folder.try_clone()?)?;
        }
        Ok(())
    }
}

fn read(path: &Path, at: u64, length: u64) -> io::Result<Bytes> {
    let (mut file, mut bytes) = (File::open(path)?, vec![0; length as usize]);
    file.seek(SeekFrom::Start(at))?;
    file.read_exact(&mut bytes)?;
    Ok(bytes.into())
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
