//! What a cluster knows about its archives: their last reports, and which logs are read from them.

pub(crate) mod commands;
mod scope;
pub(crate) mod standing;

pub use self::scope::Patterns;
use crate::{
    codec::{Input, Malformed, Output, list, put_text, put_varint},
    types::TimestampMs,
};

/// The names of archivers' cursors begin with this. Such a cursor holds records, but is no consumer.
pub const CURSOR_PREFIX: &str = "_archive.";

const FORM: u8 = 1;
/// A report with more than the first five fields, and a row that has such a report.
const FORM_LONG: u8 = 2;
/// The same with a fingerprint.
const FORM_FINGERPRINT: u8 = 3;
/// The same with missing groups.
const FORM_MISSING_GROUPS: u8 = 4;

/// An archiver's last report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Where the archive is, for people; at most 255 bytes.
    pub location: Box<str>,
    /// What was acknowledged before this wall-clock time is in the archive, or in a gap.
    pub complete_until: TimestampMs,
    /// How long ago that may be without an alarm; 0: any time.
    pub max_exposure_ms: u64,
    /// Gaps that nobody has accepted.
    pub gaps: u64,
    pub damaged: bool,
    /// Topics of which the archive covers only some partitions.
    pub partial_topics: u64,
    /// The archiver can't read back what it has stored.
    pub unverified: bool,
    /// The archive has no cursors that hold records.
    pub holds_nothing: bool,
    pub scope: Patterns,
    /// Lets a later archiver recognize the archive's place; 0: none.
    pub fingerprint: u64,
    /// The groups of which the last round has left out some or all logs.
    pub missing_groups: Vec<u32>,
}

impl Report {
    fn form(&self) -> u8 {
        let has_flags = self.unverified || self.holds_nothing;
        if !self.missing_groups.is_empty() {
            FORM_MISSING_GROUPS
        } else if self.fingerprint != 0 {
            FORM_FINGERPRINT
        } else if self.partial_topics > 0 || has_flags || !self.scope.is_empty() {
            FORM_LONG
        } else {
            FORM
        }
    }

    fn encode(&self, out: &mut impl Output) {
        out.push(self.form());
        put_text(out, &self.location);
        for number in [self.complete_until.0, self.max_exposure_ms, self.gaps] {
            put_varint(out, number);
        }
        out.push(u8::from(self.damaged));
        if self.form() >= FORM_LONG {
            put_varint(out, self.partial_topics);
            out.push(u8::from(self.unverified));
            out.push(u8::from(self.holds_nothing));
            self.scope.encode(out);
        }
        if self.form() >= FORM_FINGERPRINT {
            put_varint(out, self.fingerprint);
        }
        if self.form() >= FORM_MISSING_GROUPS {
            put_varint(out, self.missing_groups.len() as u64);
            self.missing_groups.iter().for_each(|group| put_varint(out, (*group).into()));
        }
    }

    fn read(input: &mut Input<'_>, highest_form: u8) -> Result<Self, Malformed> {
        let form = input.version_up_to(highest_form)?;
        Ok(Self {
            location: input.text()?.into(),
            complete_until: TimestampMs(input.varint()?),
            max_exposure_ms: input.varint()?,
            gaps: input.varint()?,
            damaged: input.flag()?,
            partial_topics: if form >= FORM_LONG { input.varint()? } else { 0 },
            unverified: form >= FORM_LONG && input.flag()?,
            holds_nothing: form >= FORM_LONG && input.flag()?,
            scope: if form >= FORM_LONG { Patterns::read(input)? } else { Patterns::default() },
            fingerprint: if form >= FORM_FINGERPRINT { input.varint()? } else { 0 },
            missing_groups: if form >= FORM_MISSING_GROUPS {
                list(input, group)?
            } else {
                Vec::new()
            },
        })
    }
}

fn group(input: &mut Input<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?).map_err(|_| Malformed("no number of a group"))
}

/// The row with all reports, sorted by name.
pub(crate) mod row {
    use super::{FORM, FORM_MISSING_GROUPS, Input, Malformed, Report, put_text};
    use crate::cursor::CursorName;

    pub(crate) fn encode(reports: &[(CursorName, Report)]) -> Vec<u8> {
        let mut out = vec![reports.iter().map(|(_, report)| report.form()).fold(FORM, u8::max)];
        for (name, report) in reports {
            put_text(&mut out, name.as_str());
            report.encode(&mut out);
        }
        out
    }

    pub(crate) fn decode(row: Option<&[u8]>) -> Result<Vec<(CursorName, Report)>, Malformed> {
        let (mut input, mut reports) = (Input(row.unwrap_or(&[FORM])), Vec::new());
        let form = input.version_up_to(FORM_MISSING_GROUPS)?;
        while !input.0.is_empty() {
            reports.push((super::name(&mut input)?, Report::read(&mut input, form)?));
        }
        Ok(reports)
    }
}

fn name(input: &mut Input<'_>) -> Result<crate::cursor::CursorName, Malformed> {
    crate::cursor::CursorName::new(input.text()?).map_err(|_| Malformed("no name of an archive"))
}
