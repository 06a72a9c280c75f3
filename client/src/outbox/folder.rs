//! Looks into the folder of an outbox, and repairs it, without a cluster.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::PathBuf,
};

use bytes::Bytes;
use quorate_proto::v1::StoredBatch;

use super::{
    aside::{Aside, AsideFile},
    error::{OutboxError, Result},
    files::{self, Lock, MANIFEST, SEGMENT_SUFFIX},
    format::{Frame, Manifest, seal},
};
use crate::{Batch, ReadBatch};

/// The folder of an [`Outbox`](crate::Outbox). It can be read while the outbox is open, also by
/// another process. All methods block.
///
/// Records are returned as [`ReadBatch`]es whose offsets are their numbers within the outbox.
#[derive(Clone, Debug)]
pub struct OutboxFolder {
    pub(super) dir: PathBuf,
}

/// A record that the log has refused; from [`OutboxFolder::set_aside`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SetAside {
    /// The record.
    pub batch: ReadBatch,
    /// Why it was not delivered.
    pub reason: String,
}

fn readable(first: u64, batch: &Batch) -> Result<ReadBatch> {
    let stored = StoredBatch {
        first_offset: first,
        count: batch.record_count(),
        batch: batch.bytes().clone(),
        batch_crc32c: batch.crc32c(),
        ..StoredBatch::default()
    };
    Ok(ReadBatch::from_wire(stored, false)?)
}

impl OutboxFolder {
    /// The outbox in `dir`. Nothing is read or created.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into() }
    }

    pub(super) fn manifest(&self) -> Result<Manifest> {
        if !self.dir.join(MANIFEST).try_exists()? {
            return Err(OutboxError::Unusable("there is no outbox in this folder".into()));
        }
        files::read_manifest(&self.dir)
    }

    /// Returns the log to which it delivers.
    ///
    /// # Errors
    /// [`OutboxError::Unusable`], [`OutboxError::Damaged`], [`OutboxError::Io`]
    pub fn log(&self) -> Result<String> {
        Ok(self.manifest()?.log)
    }

    /// Returns [`OutboxStatus::delivered`](crate::OutboxStatus::delivered).
    ///
    /// # Errors
    /// The same as [`Self::log`].
    pub fn delivered(&self) -> Result<u64> {
        Ok(self.manifest()?.delivered.records)
    }

    /// Returns the records that wait for delivery. The log may already have the first ones.
    ///
    /// # Errors
    /// The same as [`Self::log`].
    pub fn waiting(&self) -> Result<Vec<ReadBatch>> {
        let delivered = self.delivered()?;
        let mut aside = Aside::default();
        AsideFile::read_all(&self.dir)?.iter().for_each(|file| aside.add(file));
        let mut batches = Vec::new();
        for segment in files::numbered(&self.dir, SEGMENT_SUFFIX)? {
            for frame in self.frames(segment)? {
                let numbers = frame.before.records..frame.after.records;
                if numbers.end <= delivered {
                    continue;
                }
                if aside.count(numbers.clone()) == 0 {
                    batches.push(readable(numbers.start, &frame.batch)?);
                    continue;
                }
                for (number, batch) in aside.others(&frame)? {
                    batches.push(readable(number, &batch)?);
                }
            }
        }
        Ok(batches)
    }

    /// The complete frames of a segment. There are none if it was delivered and deleted meanwhile.
    fn frames(&self, segment: u64) -> Result<Vec<Frame>> {
        let file = self.dir.join(format!("{segment:020}{SEGMENT_SUFFIX}"));
        let mut rest = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Bytes::new(),
            read => Bytes::from(read?),
        };
        files::cut_zeros(&mut rest);
        let length = rest.len();
        let mut frames = Vec::new();
        loop {
            let at = (length - rest.len()) as u64;
            match Frame::decode(&mut rest) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => return Ok(frames),
                Err(why) => return Err(OutboxError::Damaged { file, at, why }),
            }
        }
    }

    /// Returns the records that are set aside, in the order of staging.
    ///
    /// # Errors
    /// The same as [`Self::log`].
    pub fn set_aside(&self) -> Result<Vec<SetAside>> {
        self.manifest()?;
        let mut all = Vec::new();
        for record in AsideFile::read_all(&self.dir)?.into_iter().flat_map(|file| file.records) {
            if !record.batch.is_empty() {
                let batch = readable(record.number, &Batch::encoded(record.batch, 1))?;
                all.push(SetAside { batch, reason: record.reason });
            }
        }
        all.sort_by_key(|record| record.batch.first_offset());
        Ok(all)
    }

    /// Deletes the records that are set aside, up to the number `through`, and returns how many.
    ///
    /// # Errors
    /// Those of [`Self::log`]; [`OutboxError::Locked`] while the outbox is open.
    pub fn discard(&self, through: u64) -> Result<u64> {
        self.manifest()?;
        let lock = Lock::take(&self.dir)?;
        let oldest = files::numbered(&self.dir, SEGMENT_SUFFIX)?.first().copied().unwrap_or(0);
        let mut discarded = 0;
        for mut file in AsideFile::read_all(&self.dir)? {
            for record in file.records.iter_mut().filter(|record| record.number <= through) {
                discarded += u64::from(!record.batch.is_empty());
                record.batch = Bytes::new();
            }
            // The numbers are needed for as long as their batches may be sent again.
            if file.records.iter().all(|record| record.batch.is_empty() && record.number < oldest) {
                fs::remove_file(self.dir.join(file.name()))?;
            } else {
                self.replace(&file.name(), &seal(&file))?;
            }
        }
        lock.folder.sync_all()?;
        Ok(discarded)
    }

    /// Makes the outbox deliver the waiting records, and all later ones, to another log.
    ///
    /// # Errors
    /// Those of [`Self::discard`]; [`OutboxError::Unusable`] if the present log may have some of
    /// the waiting records.
    pub fn redirect(&self, log: &str) -> Result<()> {
        if self.log()? == log {
            return Ok(());
        }
        let lock = Lock::take(&self.dir)?;
        let manifest = self.manifest()?;
        if manifest.incarnation.is_some() && !self.waiting()?.is_empty() {
            return Err(OutboxError::Unusable(format!(
                "the outbox has been delivering to log {:?}, which may have some of the waiting \
                 records; nothing was changed",
                manifest.log
            )));
        }
        let log = log.to_owned();
        let manifest = Manifest { id: rand::random(), incarnation: None, log, ..manifest };
        self.replace(MANIFEST, &manifest.encode())?;
        Ok(lock.folder.sync_all()?)
    }

    pub(super) fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let new = self.dir.join(files::UNFINISHED);
        let mut file = File::create(&new)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(new, self.dir.join(name))
    }
}
