//! Log lines. They go to stderr; a node writes no log files.
//!
//! The setting `log_output.level` decides what is logged, or the environment variable `QUORATE_LOG`
//! if it is set: a level for everything (`info`), and optionally others for single modules,
//! separated by commas (`info,quorate_raft_node::peer=debug`). Libraries log at `warn` and above
//! unless they are named: openraft alone writes several lines for each entry at `debug`.
//!
//! A line that repeats is written once a minute, and no caller waits for stderr
//! ([`quorate_logging`]).

use std::{
    env,
    io::{self, IsTerminal, Write},
    str::FromStr,
    thread::{self, ThreadId},
};

use parking_lot::Mutex;
use quorate_logging::{Limits, Rate, Stream, WithoutRepeats};
use serde::{Deserialize, Serialize};
use tracing_subscriber::{EnvFilter, filter::LevelFilter, fmt, fmt::format::JsonFields};

use crate::runtime;

/// Overrides `log_output.level`.
pub const ENVIRONMENT: &str = "QUORATE_LOG";

/// The most detailed level of each library, unless the level names the library. openraft's
/// heartbeats and replication warn at every attempt to reach a peer that is down, many times a
/// second; `crate::peer` logs that once.
const CAPPED: [(&str, LevelFilter); 10] = [
    ("openraft", LevelFilter::WARN),
    // It logs each call that arrives during a clean stop as an error, which the caller also gets.
    ("openraft::raft::raft_inner", LevelFilter::OFF),
    ("openraft::core::heartbeat", LevelFilter::ERROR),
    ("openraft::engine::handler::replication_handler", LevelFilter::ERROR),
    ("openraft::replication", LevelFilter::ERROR),
    ("h2", LevelFilter::WARN),
    ("hyper", LevelFilter::WARN),
    ("hyper_util", LevelFilter::WARN),
    ("tonic", LevelFilter::WARN),
    ("tower", LevelFilter::WARN),
];

/// Format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    #[default]
    Text,
    /// For machines: one JSON object a line.
    Json,
}

impl FromStr for Format {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        match s {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            other => Err(format!("'{other}' is not a log format; use text or json")),
        }
    }
}

/// Why logging can't start: a mistake in the configuration or the environment.
#[derive(Debug, thiserror::Error)]
#[error("{source_name}: {why}")]
pub struct LoggingError {
    /// The setting or the environment variable with the mistake.
    source_name: &'static str,
    why: String,
}

/// Starts logging for this process. `level` is the setting `log_output.level`.
///
/// # Errors
/// `level` or [`ENVIRONMENT`] is invalid, or logging has been started before.
pub fn start(format: Format, level: &str) -> Result<(), LoggingError> {
    let from_environment = env::var_os(ENVIRONMENT).map(|v| v.to_string_lossy().into_owned());
    let filter = match &from_environment {
        Some(spec) if !spec.is_empty() => named(ENVIRONMENT, spec)?,
        _ => named("log_output.level", level)?,
    };
    let lines = fmt()
        .with_env_filter(filter)
        .with_writer(|| Lines)
        // A failed write to stderr would be reported on stderr, and that panics: a closed pipe must
        // not end the node.
        .log_internal_errors(false);
    let now = || runtime::now().into_std();
    let limits = Limits { rate: Rate::NODE, now, exempt_target: None };
    let started = match format {
        Format::Text => {
            let text = fmt::format().with_ansi(colours());
            lines.with_ansi(colours()).event_format(WithoutRepeats::text(text, limits)).try_init()
        }
        Format::Json => {
            let json = fmt::format().json().flatten_event(true).with_span_list(false);
            lines
                .fmt_fields(JsonFields::new())
                .event_format(WithoutRepeats::json(json, limits))
                .try_init()
        }
    };
    let failed = |why: String| LoggingError { source_name: "logging", why };
    started.map_err(|error| failed(error.to_string()))?;
    Stream::Stderr.start_queue().map_err(|error| failed(error.to_string()))
}

/// The only thread that may still log; `None`: all may.
static LAST_LOGGER: Mutex<Option<ThreadId>> = Mutex::new(None);

/// Silences all other threads, so that the last line of a process that ends with an error gives the
/// cause, not what other threads notice of its end.
pub fn silence_other_threads() {
    *LAST_LOGGER.lock() = Some(thread::current().id());
}

/// stderr, unless another thread has silenced this one.
struct Lines;

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Held while the line is queued, so that no other line ends after the last one.
        let logger = LAST_LOGGER.lock();
        if logger.is_some_and(|logger| logger != thread::current().id()) {
            return Ok(bytes.len());
        }
        Stream::Stderr.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Stream::Stderr.flush()
    }
}

/// Checks a level.
///
/// # Errors
/// What is wrong with it.
pub fn check(spec: &str) -> Result<(), String> {
    filter(spec).map(|_| ())
}

fn colours() -> bool {
    io::stderr().is_terminal() && env::var_os("NO_COLOR").is_none_or(|v| v.is_empty())
}

fn named(source_name: &'static str, spec: &str) -> Result<EnvFilter, LoggingError> {
    filter(spec).map_err(|why| LoggingError { source_name, why })
}

fn filter(spec: &str) -> Result<EnvFilter, String> {
    let directives = capped(spec)?;
    EnvFilter::builder().parse(&directives).map_err(|e| format!("'{spec}': {e}"))
}

/// `spec` after the levels of libraries: where both name the same module, the last one wins.
fn capped(spec: &str) -> Result<String, String> {
    let mut everything = None;
    // The parser accepts no spaces.
    let parts: Vec<&str> = spec.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    for part in &parts {
        if part.contains(['=', '[']) {
            continue;
        }
        // The parser would mistake an unknown word for a module, and log everything of it and nothing else.
        let level = LevelFilter::from_str(part).map_err(|_| {
            format!(
                "'{part}' is not a level; use off, error, warn, info, debug, trace, or module=level"
            )
        })?;
        everything = Some(level);
    }
    let Some(everything) = everything else {
        return Err(format!("'{spec}' has no level for all other modules; write info,{spec}"));
    };
    let mut directives = String::new();
    for (module, cap) in CAPPED.iter().filter(|(_, cap)| everything > *cap) {
        let library = module.split(':').next().unwrap_or(module);
        // Naming a library also lifts the lower limits of its modules.
        let named = |part: &&str| part.strip_prefix(library).is_some_and(|p| p.starts_with('='));
        if library == *module || !parts.iter().any(named) {
            directives += &format!("{module}={cap},");
        }
    }
    Ok(directives + &parts.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_log_little_unless_named() {
        let repeated = "openraft::raft::raft_inner=off,openraft::core::heartbeat=error,\
            openraft::engine::handler::replication_handler=error,openraft::replication=error,";
        let others = "h2=warn,hyper=warn,hyper_util=warn,tonic=warn,tower=warn,";
        assert_eq!(capped("info"), Ok(format!("openraft=warn,{repeated}{others}info")));
        assert_eq!(capped("warn"), Ok(format!("{repeated}warn")));
        let all_of_it = "debug,openraft=debug";
        assert_eq!(capped(all_of_it), Ok(format!("openraft=warn,{others}{all_of_it}")));
        let one = "info,openraft::replication=warn";
        assert_eq!(capped(one), Ok(format!("openraft=warn,{repeated}{others}{one}")));
        assert_eq!(capped("off"), Ok("off".to_owned()));
        for quiet in ["error", "ERROR,quorate_raft_node=info"] {
            assert_eq!(
                capped(quiet),
                Ok(format!("openraft::raft::raft_inner=off,{quiet}")),
                "libraries never log more than asked for"
            );
        }
    }

    #[test]
    fn the_filter_has_the_levels_of_libraries() {
        let shown = |spec: &str| filter(spec).unwrap().to_string();
        let has = |spec: &str, directive: &str| shown(spec).split(',').any(|d| d == directive);
        assert!(has("info", "openraft=warn"), "{}", shown("info"));
        assert!(has("info,openraft=debug", "openraft=debug"), "{}", shown("info,openraft=debug"));
        assert!(!has("info,openraft=debug", "openraft=warn"), "replaced, not doubled");
        assert!(has("info", "info"));
    }

    #[test]
    fn mistakes_are_named() {
        let why = |spec: &str| check(spec).unwrap_err();
        assert!(
            why("inof").starts_with("'inof' is not a level; use off, error"),
            "{}",
            why("inof")
        );
        assert!(why("info,peer").starts_with("'peer' is not a level"));
        assert!(why("info,openraft=loud").contains("openraft=loud"));
        assert!(why("").contains("no level for all other modules"));
        assert!(why("openraft=debug").contains("write info,openraft=debug"));
        assert!(check("info, quorate_raft_node::peer=trace").is_ok());
        assert_eq!("json".parse(), Ok(Format::Json));
        assert_eq!(
            "yaml".parse::<Format>().unwrap_err(),
            "'yaml' is not a log format; use text or json"
        );
    }
}
