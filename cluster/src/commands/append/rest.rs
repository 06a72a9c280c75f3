//! Where a run of `quorate topic produce` has stopped, so that another can send only the rest.

use std::{collections::BTreeSet, fmt};

use quorate_kit::{
    exit::Failure,
    input::batches::{Batches, InputBatch},
};

use super::pump::Stop;

/// The last batch that a run began to send. All earlier records are in the topic.
#[derive(Clone, Debug)]
pub(super) struct Rest {
    pub first_record: u64,
    pub records: u32,
    /// Of the input up to the batch's end.
    pub crc32c: u32,
    /// Among how many partitions the batch was divided.
    pub partitions: u32,
    /// Those that have not acknowledged their part.
    pub missing: BTreeSet<u32>,
}

impl Rest {
    /// Reads the value of `--resume-from`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fields = text.split('-');
        let rest = Self {
            first_record: fields.next()?.parse().ok()?,
            records: fields.next()?.parse().ok()?,
            crc32c: u32::from_str_radix(fields.next()?, 16).ok()?,
            partitions: fields.next()?.parse().ok()?,
            missing: fields.map(|index| index.parse().ok()).collect::<Option<_>>()?,
        };
        let highest = rest.missing.last().copied().unwrap_or(0);
        (rest.records > 0 && highest < rest.partitions).then_some(rest)
    }

    /// Reads the input up to the batch's end, and returns the batch. It blocks.
    pub fn find_in(&self, input: &mut Batches<'_>, name: &str) -> Result<InputBatch, Failure> {
        let differs = || {
            Failure::refused("the input differs from that of the failed run; nothing was appended")
                .advise("give the same input from its start, with the same options")
        };
        while input.records() < self.first_record {
            let skipped = input.next_up_to(self.first_record - input.records());
            skipped
                .map_err(|error| Stop::input(&error, name).into_failure())?
                .ok_or_else(differs)?;
        }
        let batch = input.next_of(self.records);
        let batch = batch.map_err(|error| Stop::input(&error, name).into_failure())?;
        batch.filter(|batch| batch.crc32c == self.crc32c).ok_or_else(differs)
    }
}

impl fmt::Display for Rest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first_record, records, crc32c, partitions, missing } = self;
        write!(f, "{first_record}-{records}-{crc32c:08x}-{partitions}")?;
        missing.iter().try_for_each(|index| write!(f, "-{index}"))
    }
}
