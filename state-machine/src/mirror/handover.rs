//! What a copy needs so that its source's applications continue undisturbed after a switch.

use std::collections::BTreeMap;

use crate::{
    codec::{Input, Malformed, Output, list, put_sized, put_text, put_varint, sized},
    copy::commands::read_cursor_name,
    cursor::{CursorName, Leases},
    producers::ProducerCopy,
};

/// Anything but the default needs [`FormatLevel::V0_9`](crate::level::FormatLevel::V0_9).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handover {
    pub archive_reads: bool,
    /// The time of the cut on the clock of `leases`.
    pub lease_clock_ms: u64,
    /// Of the cursors in the same update.
    pub leases: BTreeMap<CursorName, Leases>,
    /// They are stored after the batches of the same update.
    pub producers: Vec<ProducerCopy>,
}

impl Handover {
    pub(super) fn encode(&self, out: &mut impl Output) {
        out.push(u8::from(self.archive_reads));
        put_varint(out, self.lease_clock_ms);
        put_varint(out, self.leases.len() as u64);
        for (name, leases) in &self.leases {
            put_text(out, name.as_str());
            put_sized(out, &leases.encode());
        }
        put_varint(out, self.producers.len() as u64);
        self.producers.iter().for_each(|producer| producer.encode(out));
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let archive_reads = input.flag()?;
        let lease_clock_ms = input.varint()?;
        let leases =
            list(input, |input| Ok((read_cursor_name(input)?, Leases::decode(sized(input)?)?)))?;
        let producers = list(input, ProducerCopy::read)?;
        Ok(Self { archive_reads, lease_clock_ms, leases: leases.into_iter().collect(), producers })
    }
}
