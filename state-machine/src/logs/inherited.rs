//! What a new partition takes from its topic's first one.

use crate::{
    codec::{Input, Malformed, Output, put_option, put_read_level},
    types::{ReadLevel, WriterEpoch},
    values::LogMeta,
};

/// The state that a partition has from its first moment, so that no earlier writer or expiry gets at it. The node
/// fills this in, so it needs no permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inherited {
    pub writer_epoch: Option<WriterEpoch>,
    pub read_level: Option<ReadLevel>,
    pub archive_reads: bool,
    pub expiry_off: bool,
}

impl Inherited {
    /// For a log that is no partition.
    pub const NOTHING: Self =
        Self { writer_epoch: None, read_level: None, archive_reads: false, expiry_off: false };

    pub(super) fn give_to(self, log: &mut LogMeta) {
        log.writer_epoch = self.writer_epoch;
        log.read_level = self.read_level;
        log.archive_reads = self.archive_reads;
        log.aging.expiry_off = self.expiry_off;
    }

    pub(super) fn encode(self, out: &mut impl Output) {
        put_option(out, self.writer_epoch.map(|epoch| epoch.0));
        put_read_level(out, self.read_level);
        out.push(u8::from(self.archive_reads));
        out.push(u8::from(self.expiry_off));
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            writer_epoch: input.option()?.map(WriterEpoch),
            read_level: input.read_level()?,
            archive_reads: input.flag()?,
            expiry_off: input.flag()?,
        })
    }
}
