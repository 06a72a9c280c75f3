//! Records that the log has refused. They are copied into files of their own before delivery goes
//! on without them, and are never sent again, even if their batch is. All functions block.

use std::{collections::BTreeSet, fs, io, ops::Range, path::Path};

use bytes::Bytes;
use prost::Message;

use super::{
    error::{OutboxError, Result},
    format::{Frame, unseal},
};
use crate::batch::Batch;

pub const SUFFIX: &str = ".aside";

/// The content of a file, which is named after its first record.
#[derive(Clone, Message)]
pub struct AsideFile {
    #[prost(message, repeated, tag = "1")]
    pub records: Vec<AsideRecord>,
}

#[derive(Clone, Message)]
pub struct AsideRecord {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// A batch of this one record. Empty once it was discarded.
    #[prost(bytes = "bytes", tag = "2")]
    pub batch: Bytes,
    #[prost(string, tag = "3")]
    pub reason: String,
}

impl AsideFile {
    pub fn name(&self) -> String {
        format!("{:020}{SUFFIX}", self.records[0].number)
    }

    pub fn read_all(dir: &Path) -> Result<Vec<Self>> {
        let mut files = Vec::new();
        for number in super::files::numbered(dir, SUFFIX)? {
            let file = dir.join(format!("{number:020}{SUFFIX}"));
            let bytes = match fs::read(&file) {
                // A reader without the lock may come too late.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                read => read?,
            };
            let content = unseal::<Self>(&bytes).filter(|content| !content.records.is_empty());
            let why = "it has the wrong checksum";
            files.push(content.ok_or(OutboxError::Damaged { file, at: 0, why })?);
        }
        Ok(files)
    }
}

/// What an open outbox remembers of those files.
#[derive(Default)]
pub struct Aside {
    /// Includes discarded records.
    numbers: BTreeSet<u64>,
    pub records: u64,
    pub bytes: u64,
    pub last_reason: String,
}

impl Aside {
    pub fn add(&mut self, file: &AsideFile) {
        for record in &file.records {
            assert!(self.numbers.insert(record.number), "a record is set aside once");
            self.last_reason.clone_from(&record.reason);
            if !record.batch.is_empty() {
                self.records += 1;
                self.bytes += record.encoded_len() as u64;
            }
        }
    }

    pub fn count(&self, numbers: Range<u64>) -> u64 {
        self.numbers.range(numbers).count() as u64
    }

    /// The records of a frame that are not set aside, each with its number.
    pub fn others(&self, frame: &Frame) -> Result<Vec<(u64, Batch)>> {
        let numbered = (frame.before.records..).zip(frame.batch.split()?);
        Ok(numbered.filter(|(number, _)| !self.numbers.contains(number)).collect())
    }

    /// The frame without the records that are set aside. Its batch may be empty.
    pub fn remove_from(&self, frame: Frame) -> Result<Frame> {
        if self.count(frame.before.records..frame.after.records) == 0 {
            return Ok(frame);
        }
        let rest: Vec<Batch> = self.others(&frame)?.into_iter().map(|(_, batch)| batch).collect();
        Ok(Frame { batch: Batch::concat(&rest), ..frame })
    }
}
