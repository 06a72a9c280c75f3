//! The commands about archives.

use super::{FORM, FORM_FINGERPRINT, FORM_LONG, FORM_MISSING_GROUPS, Patterns, Report, row, scope};
use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session, or_refuse},
    attributes,
    codec::{Input, Malformed, Output, put_option, put_text},
    command::{Kinds, Replicated, answer},
    cursor::CursorName,
    keys,
    level::FormatLevel,
    logs,
    outcome::LogDescription,
    types::{Incarnation, LogName},
    view::{View, ViewError},
};

const REPORT: u8 = 28;
const SET_READS: u8 = 29;
/// [`REPORT`], with a scope and the long form of a report.
const REPORT_LONG: u8 = 63;
/// [`REPORT_LONG`], with a report that has a fingerprint or missing groups.
const REPORT_FINGERPRINT: u8 = 80;

/// Records an archiver's report. Only group 0 gets these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportArchive {
    pub name: CursorName,
    /// `None` forgets the archive.
    pub report: Option<Report>,
    /// The logs for which the caller speaks. A report has the same.
    pub scope: Patterns,
}

answer!(ReportArchive => ArchiveReported(known: bool));

impl Replicated for ReportArchive {
    const KINDS: Kinds = &[
        (REPORT, FormatLevel::V0_8),
        (REPORT_LONG, FormatLevel::V0_9),
        (REPORT_FINGERPRINT, FormatLevel::V0_10),
    ];

    fn encode(&self, out: &mut impl Output) {
        let kind = match self.report.as_ref().map_or(FORM, Report::form) {
            FORM_FINGERPRINT | FORM_MISSING_GROUPS => REPORT_FINGERPRINT,
            FORM if self.scope.is_empty() => REPORT,
            _ => REPORT_LONG,
        };
        out.push(kind);
        put_text(out, self.name.as_str());
        out.push(u8::from(self.report.is_some()));
        self.report.iter().for_each(|report| report.encode(out));
        if kind != REPORT {
            self.scope.encode(out);
        }
    }

    fn decode(kind: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let name = super::name(input)?;
        let form = match kind {
            REPORT_FINGERPRINT => FORM_MISSING_GROUPS,
            REPORT_LONG => FORM_LONG,
            _ => FORM,
        };
        let report = input.flag()?.then(|| Report::read(input, form)).transpose()?;
        let scope = if kind == REPORT { Patterns::default() } else { Patterns::read(input)? };
        Ok(Self { name, report, scope })
    }

    fn permission(&self) -> Permission<'_> {
        self.scope.permission()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, context: Context<'_>) -> Applied<Self> {
        let stored = session.row(&keys::archives())?;
        let reports = row::decode(stored.as_deref());
        let mut reports = reports.map_err(ViewError::damaged("the row about archives"))?;
        let last =
            reports.iter().position(|(name, _)| *name == self.name).map(|at| reports.remove(at));
        let known = last.is_some();
        let last_scope = last.as_ref().map(|(_, report)| &report.scope);
        let count = if self.report.is_some() { reports.len() + 1 } else { 0 };
        if let Some(refused) = scope::refusal(session, context.principal, last_scope, count)? {
            return Ok(Done::refused(None, refused));
        }
        reports.extend(self.report.clone().map(|report| (self.name.clone(), report)));
        reports.sort_by(|(a, _), (b, _)| a.cmp(b));
        session.set_row(keys::archives(), Some(row::encode(&reports).into()));
        Ok(Done::accepted(None, known))
    }
}

/// Sets whether reads below a log's start are served from the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetArchiveReads {
    pub name: LogName,
    pub enabled: bool,
    /// Refuse if the name belongs to another incarnation.
    pub incarnation: Option<Incarnation>,
}

answer!(SetArchiveReads => ArchiveReadsSet(log: LogDescription));

impl Replicated for SetArchiveReads {
    const KINDS: Kinds = &[(SET_READS, FormatLevel::V0_8)];

    fn encode(&self, out: &mut impl Output) {
        out.push(SET_READS);
        put_text(out, self.name.as_str());
        out.push(u8::from(self.enabled));
        put_option(out, self.incarnation.map(|i| i.0));
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (name, enabled) = (input.log_name()?, input.flag()?);
        Ok(Self { name, enabled, incarnation: input.option()?.map(Incarnation) })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_log(Action::Configure, &self.name)
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let name = self.name.as_str();
        let mut log = or_refuse!(logs::find(session, name, self.incarnation)?);
        log.archive_reads = self.enabled;
        session.set_log(name, Some(log.clone()));
        Ok(Done::accepted(Some(&log), attributes::describe(session, &self.name, &log)?))
    }
}
