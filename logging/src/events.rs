//! Writes a repeated `tracing` event once a minute, with the number of lines left out.
//!
//! Other machines cause log lines: a peer that is down, an unknown caller, a client that sends
//! invalid requests. None of them may fill the disk or keep the process busy. Libraries log such
//! lines, too, so the decision is made here, where all lines pass.

use std::{
    collections::HashMap,
    fmt::{self, Debug, Write as _},
    hash::{DefaultHasher, Hasher},
    time::Instant,
};

use parking_lot::Mutex;
use tracing::{
    Event, Level, Subscriber,
    callsite::Identifier,
    field::{Field, Visit},
};
use tracing_subscriber::{
    fmt::{FmtContext, FormatEvent, FormatFields, format::Writer},
    registry::LookupSpan,
};

use crate::{REMIND_EVERY, Rate, Repeats};

/// How a process limits its events.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// It applies to each place in the code separately.
    pub rate: Rate,
    /// The process's monotonic clock.
    pub now: fn() -> Instant,
    /// The target of lines that the process has limited itself.
    pub exempt_target: Option<&'static str>,
}

/// Formats lines with `F`, except those that are left out. Lines of `debug` and below are always
/// written.
pub struct WithoutRepeats<F> {
    lines: F,
    is_json: bool,
    limits: Limits,
    sites: Mutex<HashMap<Identifier, Repeats>>,
}

impl<F> WithoutRepeats<F> {
    /// For a format that writes text.
    pub fn text(lines: F, limits: Limits) -> Self {
        Self { lines, is_json: false, limits, sites: Mutex::default() }
    }

    /// For a format that writes a JSON object on each line.
    pub fn json(lines: F, limits: Limits) -> Self {
        Self { is_json: true, ..Self::text(lines, limits) }
    }

    /// If the event is written, returns how many of its place were left out before it.
    fn admit(&self, event: &Event<'_>) -> Option<u64> {
        let Limits { rate, now, exempt_target } = self.limits;
        let metadata = event.metadata();
        if *metadata.level() > Level::INFO || exempt_target == Some(metadata.target()) {
            return Some(0);
        }
        let mut line = Line(DefaultHasher::new());
        event.record(&mut line);
        let now = now();
        let mut sites = self.sites.lock();
        let site =
            sites.entry(metadata.callsite()).or_insert_with(|| Repeats::new(rate, REMIND_EVERY));
        site.admit_counting(line.0.finish(), now)
    }
}

/// Hashes the fields of a line.
struct Line(DefaultHasher);

impl fmt::Write for Line {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        // A value that can't be formatted is treated as empty.
        let _ = write!(self, "{}={value:?} ", field.name());
    }
}

impl<S, N, F> FormatEvent<S, N> for WithoutRepeats<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        match self.admit(event) {
            None => Ok(()),
            Some(0) => self.lines.format_event(context, writer, event),
            Some(left_out) => {
                let mut line = String::new();
                self.lines.format_event(context, Writer::new(&mut line), event)?;
                let line = line.trim_end();
                match self.is_json {
                    false => writeln!(writer, "{line} left_out={left_out}"),
                    true => {
                        let fields = line.strip_suffix('}').unwrap_or(line);
                        writeln!(writer, "{fields},\"left_out\":{left_out}}}")
                    }
                }
            }
        }
    }
}
