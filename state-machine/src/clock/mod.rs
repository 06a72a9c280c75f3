//! The group's clock. It has two jobs: it dates records, and it measures their ages.
//!
//! Dates follow the time on which a majority of the nodes agree, and jump with it. Ages leave those
//! jumps out, so a wrong jump deletes nothing, and nobody has to decide whether it was an outage.
//! The clock never goes back. A row reads as absent by its date, and is deleted by its age.
//!
//! | module | what it holds |
//! |---|---|
//! | `agreed` | how an entry moves the clock |
//! | `skips` | the stretches of the clock that count in no age |
//! | `ages` | how old something is; what a copy inherits from its source |
//! | `limited`, `gains` | the rule below [`FormatLevel::V0_10`], and what its ages leave out |

mod ages;
mod agreed;
mod gains;
mod limited;
mod skips;

pub(crate) use self::limited::BEHIND_MS;
pub use self::{
    ages::{Ages, Aging, Inherited},
    agreed::{MAX_JUMP_MS, Trust},
    gains::Gains,
    skips::Skips,
};
use crate::{
    codec::{Input, Malformed, put_option, put_varint},
    level::FormatLevel,
    types::{Term, TimestampMs},
};

/// How much of the time before an election counts as age by default, milliseconds. Time also passes
/// while a group has no leader.
pub const GRANT_MS: u64 = 10 * 60 * 1000;

/// The term of a clock that has not seen a tenure yet. Every entry counts as a new leader's first and corrects
/// the clock, so the time before the first tenure is not lost.
pub(crate) const UNSETTLED: Term = Term(0);

/// What an entry says about the time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamp {
    /// The time as its leader knew it.
    pub time: TimestampMs,
    /// `None` below [`FormatLevel::V0_7`].
    pub tenure: Option<Tenure>,
    /// Present if a majority of the nodes agreed on `time`, from [`FormatLevel::V0_10`] on.
    pub trust: Option<Trust>,
}

/// What an entry has done to the clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Step {
    /// How much time has passed for leases since the last entry.
    pub led_ms: u64,
    /// By how much more the clock advanced in order to catch up, in tenths of a millisecond.
    pub gained_tenths: u64,
    /// So many milliseconds before the clock's new time count in no age.
    pub skipped_ms: u64,
}

/// How long the leader had led its term when it made an entry, measured on its clock since boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tenure {
    /// The term that it led. The entry may be appended in a later one.
    pub term: Term,
    /// Milliseconds.
    pub ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupClock {
    /// Tenths of a millisecond, so that nothing is lost between two entries.
    tenths: u64,
    /// Of the last entry, or [`UNSETTLED`].
    term: Term,
    /// The last known tenure of its leader; `None` while no entry of the term has one.
    tenure_ms: Option<u64>,
    /// The last entry had an agreed time, and the clock has reached it.
    is_on_time: bool,
    /// What the clock has gained on its leaders' tenures, and no skip covers yet.
    unskipped_tenths: u64,
}

impl GroupClock {
    /// A clock that starts at `now` in `term`.
    #[must_use]
    pub fn starting(now: TimestampMs, term: Term) -> Self {
        Self { tenths: now.0.saturating_mul(10), term, ..Self::default() }
    }

    #[must_use]
    pub fn now(&self) -> TimestampMs {
        TimestampMs(self.tenths / 10)
    }

    /// The term of the last entry.
    pub(crate) fn term(&self) -> Term {
        self.term
    }

    /// The term of an entry with this stamp, if its leader appended it at once.
    pub(crate) fn term_of(&self, stamp: Stamp) -> Term {
        stamp.tenure.map_or(self.term, |tenure| tenure.term)
    }

    /// Follows an entry of `term`, by the rule of the group's level.
    pub(crate) fn advance(&mut self, level: FormatLevel, term: Term, stamp: Stamp) -> Step {
        let before = self.tenths;
        let step = if level >= FormatLevel::V0_10 {
            self.follow_agreed(term, stamp)
        } else {
            self.follow(term, stamp.time, stamp.tenure)
        };
        assert!(self.tenths >= before, "the group's clock never goes back");
        step
    }

    /// Records an entry's term and tenure, and returns how long the group was led since the last entry.
    fn count_tenure(&mut self, term: Term, tenure: Option<Tenure>) -> u64 {
        let tenure_ms = tenure.filter(|tenure| tenure.term == term).map(|tenure| tenure.ms);
        if term == self.term {
            // Without a tenure no time has passed: the next entry counts from here.
            let both = self.tenure_ms.zip(tenure_ms);
            self.tenure_ms = tenure_ms.or(self.tenure_ms);
            return both.map_or(0, |(then, now)| now.saturating_sub(then));
        }
        self.tenure_ms = tenure_ms;
        if self.term != UNSETTLED || tenure_ms.is_some() {
            self.term = term;
        }
        tenure_ms.unwrap_or(0)
    }

    /// Appends the stored form for a group of `level`.
    pub(crate) fn encode_to(&self, level: FormatLevel, out: &mut Vec<u8>) {
        put_varint(out, self.tenths);
        put_varint(out, self.term.0);
        put_option(out, self.tenure_ms);
        if level >= FormatLevel::V0_10 {
            out.push(u8::from(self.is_on_time));
            put_varint(out, self.unskipped_tenths);
        }
    }

    /// Reads the stored form.
    pub(crate) fn decode(level: FormatLevel, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let mut this = Self {
            tenths: input.varint()?,
            term: Term(input.varint()?),
            tenure_ms: input.option()?,
            ..Self::default()
        };
        if level >= FormatLevel::V0_10 {
            this.is_on_time = input.flag()?;
            this.unskipped_tenths = input.varint()?;
        }
        Ok(this)
    }
}
