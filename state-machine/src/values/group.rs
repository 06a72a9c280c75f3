//! The row of a group.

use super::FORMAT;
use crate::{
    clock::{Gains, GroupClock, Skips},
    codec::{Input, Malformed, put_option, put_text, put_varint},
    level::{FormatLevel, Newer, UNRELEASED},
    split::Share,
    types::{Digest, LogIndex, LogPoint, Term, TimestampMs},
};

/// The format of a group above the first level. The row begins with the level and the version that
/// it needs. The rows of all later levels must begin like this, so that an older build can say
/// which version to install.
pub(super) const FORMAT_LEVELLED: u8 = 2;

/// Why the group's row can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// It is damaged.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// Its level is higher than this build knows.
    #[error(transparent)]
    Newer(#[from] Newer),
}

/// The group's own row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupMeta {
    /// The last entry applied; `None` before the first.
    pub applied: Option<LogPoint>,
    /// Rolling digest of everything applied.
    pub digest: Digest,
    /// The highest leader timestamp applied. At the first level producers expire by it. From
    /// [`FormatLevel::V0_10`] on, it is the time of the clock, which one wrong leader can't spoil.
    pub log_time: TimestampMs,
    /// The highest writer epoch of any deleted log. No log is granted this epoch, or a lower one,
    /// again.
    pub epoch_floor: u64,
    /// Number of logs.
    pub logs: u64,
    /// Log indexes at which digests are recorded, oldest first.
    pub marks: Vec<LogIndex>,
    /// The format level: what entries and rows may hold.
    pub level: FormatLevel,
    /// The first version that can apply `level`, as given by the command that raised it. Empty at
    /// the first level.
    pub version: String,
    /// Stands still at the first level.
    pub clock: GroupClock,
    /// How long the group was led since it reached [`FormatLevel::V0_7`], milliseconds. Leases run on it.
    pub led_ms: u64,
    /// What the clock has gained since the group reached [`FormatLevel::V0_7`].
    pub gains: Gains,
    /// What the clock has skipped since the group reached [`FormatLevel::V0_10`].
    pub skips: Skips,
    /// Number of links. Without any, their row is never read.
    pub links: u64,
    /// Number of the copies that mirrors have ever created.
    pub copies_made: u64,
    /// `None` until a split is announced.
    pub share: Option<Box<Share>>,
}

impl GroupMeta {
    /// Whether the log with this name has not moved to another group.
    #[must_use]
    pub fn owns(&self, log: &str) -> bool {
        self.share.as_ref().is_none_or(|share| share.owns(log))
    }

    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(96);
        let levelled = self.level > FormatLevel::FIRST;
        if levelled {
            out.push(FORMAT_LEVELLED);
            put_varint(&mut out, u64::from(self.level.0));
            put_text(&mut out, &self.version);
        } else {
            out.push(FORMAT);
        }
        put_option(&mut out, self.applied.map(|p| p.term.0));
        put_varint(&mut out, self.applied.map_or(0, |p| p.index.0));
        out.extend_from_slice(&self.digest.0);
        put_varint(&mut out, self.log_time.0);
        put_varint(&mut out, self.epoch_floor);
        put_varint(&mut out, self.logs);
        put_varint(&mut out, self.marks.len() as u64);
        self.marks.iter().for_each(|m| put_varint(&mut out, m.0));
        if levelled {
            self.clock.encode_to(self.level, &mut out);
            put_varint(&mut out, self.led_ms);
            self.gains.encode_to(&mut out);
        }
        if self.level >= FormatLevel::V0_8 {
            put_varint(&mut out, self.links);
            put_varint(&mut out, self.copies_made);
            out.push(u8::from(self.share.is_some()));
            self.share.iter().for_each(|share| share.encode_to(&mut out));
        }
        if self.level >= FormatLevel::V0_10 {
            self.skips.encode_to(&mut out);
        }
        out
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// [`Unreadable`] if the row is damaged, or of a higher level than this build knows.
    pub fn decode(bytes: &[u8]) -> Result<Self, Unreadable> {
        let mut input = Input(bytes);
        let (level, version) = match input.u8()? {
            FORMAT => (FormatLevel::FIRST, ""),
            FORMAT_LEVELLED => {
                let level =
                    u32::try_from(input.varint()?).ok().filter(|n| *n > FormatLevel::FIRST.0);
                (FormatLevel(level.ok_or(Malformed("no level of a group"))?), input.text()?)
            }
            _ => return Err(Malformed("a format version this build does not know").into()),
        };
        if level > FormatLevel::HIGHEST {
            let (what, install) = (format!("a group of format level {level}"), version.to_owned());
            return Err(Newer { what, install }.into());
        }
        if level.version().is_none() {
            return Err(UNRELEASED.into());
        }
        let term = input.option()?.map(Term);
        let index = LogIndex(input.varint()?);
        let mut this = Self {
            applied: term.map(|term| LogPoint { term, index }),
            digest: input.digest()?,
            log_time: TimestampMs(input.varint()?),
            epoch_floor: input.varint()?,
            logs: input.varint()?,
            marks: Vec::new(),
            level,
            version: version.to_owned(),
            clock: GroupClock::default(),
            led_ms: 0,
            gains: Gains::default(),
            skips: Skips::default(),
            links: 0,
            copies_made: 0,
            share: None,
        };
        for _ in 0..input.varint()? {
            this.marks.push(LogIndex(input.varint()?));
        }
        if level > FormatLevel::FIRST {
            this.clock = GroupClock::decode(level, &mut input)?;
            this.led_ms = input.varint()?;
            this.gains = Gains::decode(&mut input)?;
        }
        if level >= FormatLevel::V0_8 {
            (this.links, this.copies_made) = (input.varint()?, input.varint()?);
            if input.flag()? {
                this.share = Some(Box::new(Share::read(&mut input)?));
            }
        }
        if level >= FormatLevel::V0_10 {
            this.skips = Skips::decode(&mut input)?;
        }
        input.end()?;
        Ok(this)
    }
}
