//! What a new partition takes from its topic's first one.

use crate::{
    access::PrincipalName,
    codec::{Input, Malformed, Output, put_option, put_text},
    cursor::{self, CursorName, Hold, Mode},
    types::WriterEpoch,
    values::LogMeta,
};

/// The state that a partition has from its first moment, so that no earlier writer, expiry or retention gets at it.
/// The node fills this in, so it needs no permission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inherited {
    pub writer_epoch: Option<WriterEpoch>,
    pub archive_reads: bool,
    pub expiry_off: bool,
    /// `None`: the log belongs to its creator.
    pub owner: Option<PrincipalName>,
    pub cursors: Vec<InheritedCursor>,
}

/// A cursor that keeps records from retention. It begins at the new partition's start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InheritedCursor {
    pub name: CursorName,
    pub mode: Mode,
    pub hold: Hold,
}

impl Inherited {
    /// For a log that is no partition.
    pub const NOTHING: Self = Self {
        writer_epoch: None,
        archive_reads: false,
        expiry_off: false,
        owner: None,
        cursors: Vec::new(),
    };

    pub(super) fn give_to(&self, log: &mut LogMeta) {
        log.writer_epoch = self.writer_epoch;
        log.archive_reads = self.archive_reads;
        log.aging.expiry_off = self.expiry_off;
        log.owner.clone_from(&self.owner);
    }

    pub(super) fn encode(&self, out: &mut impl Output) {
        put_option(out, self.writer_epoch.map(|epoch| epoch.0));
        out.push(u8::from(self.archive_reads));
        out.push(u8::from(self.expiry_off));
        put_text(out, self.owner.as_ref().map_or("", PrincipalName::as_str));
        for InheritedCursor { name, mode, hold } in &self.cursors {
            out.push(1);
            put_text(out, name.as_str());
            out.push(u8::from(*mode == Mode::Shared));
            put_option(out, hold.bytes);
            put_option(out, hold.age_ms);
        }
        out.push(0);
    }

    pub(super) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let writer_epoch = input.option()?.map(WriterEpoch);
        let archive_reads = input.flag()?;
        let expiry_off = input.flag()?;
        let owner = Some(input.text()?).filter(|name| !name.is_empty()).map(PrincipalName::new);
        let owner = owner.transpose().map_err(|_| Malformed("an owner's name"))?;
        let mut cursors = Vec::new();
        while input.flag()? {
            cursors.push(InheritedCursor {
                name: CursorName::new(input.text()?).map_err(|_| Malformed("a cursor's name"))?,
                mode: cursor::codec::mode(input)?,
                hold: Hold { bytes: input.option()?, age_ms: input.option()? },
            });
        }
        Ok(Self { writer_epoch, archive_reads, expiry_off, owner, cursors })
    }
}
