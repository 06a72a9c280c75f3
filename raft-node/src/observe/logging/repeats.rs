//! Writes a repeated line once a minute, with the number of lines left out.
//!
//! Other machines cause log lines: a peer that is down, an unknown caller, a client that sends
//! invalid requests. None of them may fill this node's disk or keep it busy. Libraries log such
//! lines, too, so the decision is made here, where all lines pass.

use std::{
    collections::HashMap,
    fmt::{self, Debug, Write as _},
    hash::{DefaultHasher, Hasher},
    time::Duration,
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

use super::Format;
use crate::runtime::{self, Instant};

/// The same line is written at most once in this time.
const AGAIN: Duration = Duration::from_secs(60);

/// How many different lines one site in the code may write at once. When all leaders change, there
/// is one for each group.
const AT_ONCE: u32 = 1024;

/// After that, the site may write one more line each time this has passed.
const ONE_MORE: Duration = Duration::from_secs(10);

/// The lines that one site in the code has written.
struct CallSite {
    /// Hash of each line of the last minute, and when it was written.
    written: HashMap<u64, Instant>,
    /// How many different lines may still be written at once.
    allowance: u32,
    /// When `allowance` was last increased.
    filled: Instant,
    left_out: u64,
}

impl CallSite {
    fn new(now: Instant) -> Self {
        Self { written: HashMap::new(), allowance: AT_ONCE, filled: now, left_out: 0 }
    }

    /// Decides whether `line` is written. If so, returns how many lines of this site were left out
    /// before it.
    fn admit(&mut self, line: u64, now: Instant) -> Option<u64> {
        let more = (now.duration_since(self.filled).as_secs() / ONE_MORE.as_secs()) as u32;
        if more > 0 {
            self.allowance = self.allowance.saturating_add(more).min(AT_ONCE);
            self.filled = now;
        }
        let repeated =
            self.written.get(&line).is_some_and(|written| now.duration_since(*written) < AGAIN);
        if repeated || self.allowance == 0 {
            self.left_out += 1;
            return None;
        }
        self.allowance -= 1;
        self.written.retain(|_, written| now.duration_since(*written) < AGAIN);
        self.written.insert(line, now);
        Some(std::mem::take(&mut self.left_out))
    }
}

/// Formats lines with `F`, except those that are left out. Lines of `debug` and below are always
/// written.
pub(super) struct WithoutRepeats<F> {
    lines: F,
    format: Format,
    sites: Mutex<HashMap<Identifier, CallSite>>,
}

impl<F> WithoutRepeats<F> {
    pub(super) fn new(lines: F, format: Format) -> Self {
        Self { lines, format, sites: Mutex::default() }
    }

    fn admit(&self, event: &Event<'_>) -> Option<u64> {
        if *event.metadata().level() > Level::INFO {
            return Some(0);
        }
        let mut line = Line(DefaultHasher::new());
        event.record(&mut line);
        let now = runtime::now();
        let mut sites = self.sites.lock();
        let site = sites.entry(event.metadata().callsite()).or_insert_with(|| CallSite::new(now));
        site.admit(line.0.finish(), now)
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
                match self.format {
                    Format::Text => writeln!(writer, "{line} left_out={left_out}"),
                    Format::Json => {
                        let fields = line.strip_suffix('}').unwrap_or(line);
                        writeln!(writer, "{fields},\"left_out\":{left_out}}}")
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_same_line_is_written_once_a_minute() {
        let mut site = CallSite::new(runtime::now());
        let mut written = Vec::new();
        for _ in 0..1250 {
            written.extend(site.admit(7, runtime::now()));
            runtime::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(written, [0, 599, 599], "in 125 s");
        assert_eq!(site.admit(8, runtime::now()), Some(49), "another line is written at once");
    }

    #[tokio::test(start_paused = true)]
    async fn lines_that_always_differ_are_bounded_too() {
        let mut site = CallSite::new(runtime::now());
        let mut admitted = |lines: std::ops::Range<u64>| {
            lines.filter(|line| site.admit(*line, runtime::now()).is_some()).count()
        };
        assert_eq!(admitted(0..5000), AT_ONCE as usize);
        runtime::sleep(ONE_MORE * 3).await;
        assert_eq!(admitted(5000..9000), 3);
        assert_eq!(admitted(0..5000), 0);
    }
}
