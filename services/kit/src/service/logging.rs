//! The log of a service, on stderr.
//!
//! It has two kinds of lines. A service's own notes and warnings go through
//! [`Output`](crate::output::Output), and keep their plain form unless `--log-format json` is given.
//! The events of the SDK and of other libraries come from `tracing`, with a time and a level.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    panic,
    sync::OnceLock,
    thread,
    time::Instant,
};

use quorate_logging::{Limits, Rate, Stream, WithoutRepeats};
use tracing::Level;
use tracing_subscriber::{
    Layer,
    filter::{LevelFilter, Targets},
    fmt,
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

use super::{LogFormat, ServiceArgs};
use crate::{exit::Failure, output::Output};

/// The target of a service's own lines. The names of all our crates begin with it.
const OWN: &str = "quorate";

/// The format of the service's own lines. Commands that aren't services leave it unset.
static OWN_FORMAT: OnceLock<LogFormat> = OnceLock::new();

/// Installs the subscriber of this process.
pub(super) fn start(args: &ServiceArgs, output: Output) -> Result<(), Failure> {
    let filter = filter(args.log_level.as_deref().unwrap_or("info")).map_err(Failure::usage)?;
    // Programs that ask for JSON may parse each line of stderr.
    let is_json = args.log_format.map_or(output.is_json(), |format| format == LogFormat::Json);
    // A failed write to stderr would be reported on stderr, and that panics.
    let lines = fmt::layer().with_writer(|| Stream::Stderr).log_internal_errors(false);
    // The service's own lines have passed `Service::report` or a `Step`.
    let limits = Limits { rate: Rate::SERVICE, now: Instant::now, exempt_target: Some(OWN) };
    let lines = match is_json {
        true => {
            let lines = lines.json().flatten_event(true).with_span_list(false);
            lines.map_event_format(|json| WithoutRepeats::json(json, limits)).boxed()
        }
        false => {
            let text = fmt::format().with_ansi(output.color_stderr);
            let lines = lines.with_ansi(output.color_stderr);
            lines.event_format(WithoutRepeats::text(text, limits)).boxed()
        }
    };
    let subscriber = tracing_subscriber::registry().with(lines).with(filter);
    subscriber.try_init().map_err(|why| Failure::refused(format!("can't start logging: {why}")))?;
    OWN_FORMAT.get_or_init(|| args.log_format.unwrap_or(LogFormat::Text));
    Ok(())
}

/// Keeps the process from waiting for the readers of its output.
pub(super) fn start_queues() -> Result<(), Failure> {
    for stream in [Stream::Stderr, Stream::Stdout] {
        let started = stream.start_queue();
        started.map_err(|why| Failure::refused(format!("can't start logging: {why}")))?;
    }
    // The default hook writes to stderr directly.
    panic::set_hook(Box::new(|info| {
        let thread = thread::current();
        let mut text = format!("thread '{}' {info}", thread.name().unwrap_or("<unnamed>"));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            text += &format!("\n{backtrace}");
        }
        Stream::Stderr.line(&text);
        // The panic may end the process.
        quorate_logging::flush();
    }));
    Ok(())
}

/// Whether the service's own lines become JSON objects, which name their level themselves.
#[must_use]
pub fn logs_json() -> bool {
    OWN_FORMAT.get() == Some(&LogFormat::Json)
}

/// Offers one of the service's own lines to the log. Returns `false` if the caller has to print it
/// as it is.
pub(crate) fn takes(level: Level, line: &str) -> bool {
    match (OWN_FORMAT.get(), level) {
        (None, _) | (Some(LogFormat::Text), Level::ERROR) => return false,
        (Some(LogFormat::Text), Level::WARN) => return !tracing::enabled!(target: OWN, Level::WARN),
        (Some(LogFormat::Text), _) => return !tracing::enabled!(target: OWN, Level::INFO),
        (Some(LogFormat::Json), Level::ERROR) => tracing::error!(target: OWN, "{line}"),
        (Some(LogFormat::Json), Level::WARN) => tracing::warn!(target: OWN, "{line}"),
        (Some(LogFormat::Json), _) => tracing::info!(target: OWN, "{line}"),
    }
    true
}

/// The parser of `--log-level`.
pub(super) fn parse_level(text: &str) -> Result<String, String> {
    filter(text).map(|_| text.to_owned())
}

/// Other libraries log only warnings unless they are named: at lower levels, they write several
/// lines for each request, and may quote its headers.
pub(super) fn filter(text: &str) -> Result<Targets, String> {
    let level = |word: &str| match word.trim().parse::<LevelFilter>() {
        Ok(level) if !word.trim().is_empty() => Ok(level),
        _ => Err(format!(
            "{word:?} is not a level; use off, error, warn, info, debug, trace, or MODULE=LEVEL"
        )),
    };
    let mut general = None;
    let mut modules = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        match part.split_once('=') {
            Some((module, word)) => modules.push((module.trim().to_owned(), level(word)?)),
            None => general = Some(level(part)?),
        }
    }
    let general =
        general.ok_or("it has no level for all other modules; begin with one, such as info")?;
    let targets = Targets::new().with_default(general.min(LevelFilter::WARN));
    Ok(targets.with_target(OWN, general).with_targets(modules))
}
