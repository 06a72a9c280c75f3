//! How old the records and rows of a log are.
//!
//! An age is the time since a date, less what the clock has skipped or gained in between. The dates
//! in a mirror's copy are those of another site's clock, so the copy inherits that clock's skips.
//! Without them, a switch after the source's outage would delete records that the source had kept.

use super::{Gains, Skips, skips::Skip};
use crate::{
    codec::{Input, Malformed, Output, put_varint},
    types::TimestampMs,
    values::{GroupMeta, LogMeta},
};

/// The most skips in a log's row.
const INHERITED_SKIPS: usize = 8;

/// The first byte of [`Inherited::encode`].
const WIRE_FORM: u8 = 1;

/// The skips of the clocks that have dated a log at other sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inherited {
    /// Up to this time, `skips` count in place of the group's own.
    until: TimestampMs,
    skips: Skips,
}

/// How a log ages differently from the rest of its group. Anything but the default needs
/// [`FormatLevel::V0_10`](crate::level::FormatLevel::V0_10).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aging {
    /// In a copy, `None` means that the source has not reported its skips.
    pub inherited: Option<Box<Inherited>>,
    /// Rows that have expired are not deleted.
    pub expiry_off: bool,
}

/// Measures ages in one log.
#[derive(Clone, Copy, Debug)]
pub struct Ages<'a> {
    gains: &'a Gains,
    skips: &'a Skips,
    inherited: Option<&'a Inherited>,
}

impl GroupMeta {
    /// The ages of what this group's clock has dated.
    pub(crate) fn ages(&self) -> Ages<'_> {
        Ages { gains: &self.gains, skips: &self.skips, inherited: None }
    }

    /// The ages of the records and rows in a log.
    pub(crate) fn ages_in<'a>(&'a self, aging: &'a Aging) -> Ages<'a> {
        Ages { inherited: aging.inherited.as_deref(), ..self.ages() }
    }

    /// The present age of something that this group's clock has dated. Unlike [`Ages`], it counts the
    /// gains of lower levels, as their replicas do.
    pub(crate) fn age_ms(&self, date: TimestampMs) -> u64 {
        self.skips.age_ms(date, self.clock.now())
    }
}

impl Ages<'_> {
    /// What the clock shows when something from the time `from` is `age_ms` old, unless it skips more until then.
    /// The result does not fall when `from` rises, so the batches of a log get old in their order.
    pub(crate) fn reaches(self, from: TimestampMs, age_ms: u64) -> TimestampMs {
        let inherited = self.inherited.filter(|inherited| from < inherited.until);
        let own_from = inherited.map_or(from, |inherited| inherited.until);
        let uncounted = [
            inherited.map_or(0, |inherited| inherited.skips.ms_after(from)),
            self.gains.reaches(own_from, 0).0 - own_from.0,
            self.skips.ms_after(own_from),
        ];
        TimestampMs(uncounted.into_iter().fold(from.0.saturating_add(age_ms), u64::saturating_add))
    }
}

impl Inherited {
    /// What a copy of a log inherits at present. A copy passes on what it has got.
    pub(crate) fn from_log(group: &GroupMeta, log: &LogMeta) -> Option<Box<Self>> {
        let earlier = &log.aging.inherited;
        if log.mirroring.copy.is_some() {
            return earlier.clone();
        }
        let mut this = earlier.clone().unwrap_or_else(|| Self::without_skips(log.created));
        for skip in group.gains.as_skips().chain(group.skips.iter()) {
            this.skips.push(skip.after(this.until), INHERITED_SKIPS);
        }
        this.until = this.until.max(group.clock.now());
        Some(this)
    }

    pub(crate) fn without_skips(until: TimestampMs) -> Box<Self> {
        Box::new(Self { until, skips: Skips::default() })
    }

    /// Lets the log age on this site's clock from `now` on. Nothing is known about the time since the
    /// source's last report, so that is skipped.
    pub(crate) fn continue_at(&mut self, now: TimestampMs) {
        self.skips.push(Skip::ending(now, now.0.saturating_sub(self.until.0)), INHERITED_SKIPS);
        self.until = now;
    }

    /// The age of something with this date, as the source has last counted it.
    pub(crate) fn age_ms(&self, date: TimestampMs) -> u64 {
        self.skips.age_ms(date, self.until)
    }

    /// The form in which it travels between sites.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![WIRE_FORM];
        self.encode_to(&mut out);
        out
    }

    /// Reads that form.
    ///
    /// # Errors
    /// [`Malformed`] if it is damaged or of another version.
    pub fn decode(bytes: &[u8]) -> Result<Box<Self>, Malformed> {
        let mut input = Input(bytes);
        input.version(WIRE_FORM)?;
        let this = Self::read(&mut input)?;
        input.end().map(|()| this)
    }

    fn encode_to(&self, out: &mut impl Output) {
        put_varint(out, self.until.0);
        self.skips.encode_to(out);
    }

    fn read(input: &mut Input<'_>) -> Result<Box<Self>, Malformed> {
        Ok(Box::new(Self { until: TimestampMs(input.varint()?), skips: Skips::decode(input)? }))
    }
}

impl Aging {
    pub(crate) fn encode_to(&self, out: &mut impl Output) {
        out.push(u8::from(self.expiry_off));
        out.push(u8::from(self.inherited.is_some()));
        if let Some(inherited) = &self.inherited {
            inherited.encode_to(out);
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let expiry_off = input.flag()?;
        let inherited = input.flag()?.then(|| Inherited::read(input)).transpose()?;
        Ok(Self { inherited, expiry_off })
    }
}
