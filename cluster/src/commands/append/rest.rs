//! Where a run of `quorate topic produce` has stopped, so that another can send only the rest.

use std::{collections::BTreeMap, fmt};

use quorate_client::ProducerId;
use quorate_kit::{
    exit::Failure,
    input::batches::{Batches, InputBatch},
};

use super::pump::Stop;

/// The last batch that a run began to send. All earlier records are in the topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rest {
    pub first_record: u64,
    pub records: u32,
    /// Of the input up to the batch's end.
    pub crc32c: u32,
    /// Among how many partitions the batch was divided.
    pub partitions: u32,
    /// Those that have not acknowledged their part, and the part's sequence in each.
    pub missing: BTreeMap<u32, u64>,
    /// By which they recognise their part.
    pub producer: ProducerId,
    /// Of the topic's name.
    pub topic_crc32c: u32,
}

impl Rest {
    /// Reads the value of `--resume-from`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut sections = text.splitn(3, '+');
        let text = sections.next()?;
        let producer = sections.next()?.parse().ok()?;
        let topic_crc32c = u32::from_str_radix(sections.next()?, 16).ok()?;
        let part = |field: &str| {
            let (index, sequence) = field.split_once('.')?;
            Some((index.parse().ok()?, sequence.parse().ok()?))
        };
        let mut fields = text.split('-');
        let rest = Self {
            first_record: fields.next()?.parse().ok()?,
            records: fields.next()?.parse().ok()?,
            crc32c: u32::from_str_radix(fields.next()?, 16).ok()?,
            partitions: fields.next()?.parse().ok()?,
            missing: fields.map(part).collect::<Option<_>>()?,
            producer,
            topic_crc32c,
        };
        let highest = rest.missing.keys().last().copied().unwrap_or(0);
        (rest.records > 0 && highest < rest.partitions).then_some(rest)
    }

    /// Whether a run on this topic may have printed it.
    pub fn is_of(&self, topic: &str) -> bool {
        self.topic_crc32c == crc32c::crc32c(topic.as_bytes())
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
        let Self { first_record, records, crc32c, partitions, missing, producer, topic_crc32c } =
            self;
        write!(f, "{first_record}-{records}-{crc32c:08x}-{partitions}")?;
        missing.iter().try_for_each(|(index, sequence)| write!(f, "-{index}.{sequence}"))?;
        write!(f, "+{producer}+{topic_crc32c:08x}")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_printed_is_read_again(
            first_record: u64,
            records in 1..u32::MAX,
            crc32c: u32,
            missing in proptest::collection::btree_map(0..9u32, any::<u64>(), 0..4),
            id: [u8; 16],
        ) {
            let producer = ProducerId(id);
            let topic_crc32c = !crc32c;
            let rest = Rest { first_record, records, crc32c, partitions: 9, missing, producer, topic_crc32c };
            prop_assert_eq!(Rest::parse(&rest.to_string()), Some(rest));
        }
    }
}
