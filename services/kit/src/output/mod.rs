//! What people and programs see.
//!
//! Data goes to stdout, and everything about it (progress, notes, errors) to stderr, so that stdout
//! can be piped. [`table`] aligns columns, [`units`] formats and parses quantities, [`moment`] parses
//! points in time, [`progress`] draws the progress bar, [`records`] prints records.
//!
//! Commands in answers for people, notes and errors get the options of their cluster ([`target`]).

pub mod moment;
pub mod progress;
pub mod records;
pub mod table;
pub mod units;

use std::io::{self, IsTerminal, Write};

use clap::ValueEnum;
use quorate_logging::Stream;
pub use quorate_logging::flush;
use serde::Serialize;
use tracing::Level;

pub use self::table::{Align, Cell, Style, Table};
use crate::{detail, exit::Failure, service::logging, target};

/// The format of the answer on stdout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Aligned text for people
    #[default]
    Table,
    /// JSON for programs, with stable field names
    Json,
}

/// When to use colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Color {
    /// On a terminal, unless NO_COLOR is set
    #[default]
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

impl Color {
    /// Whether to use colour on a stream, which may be a terminal.
    #[must_use]
    pub fn on(self, terminal: bool) -> bool {
        match self {
            Self::Always => true,
            Self::Never => false,
            // https://no-color.org: any non-empty value means no.
            Self::Auto => terminal && std::env::var_os("NO_COLOR").is_none_or(|v| v.is_empty()),
        }
    }
}

/// How a command answers.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    /// Table or JSON.
    pub format: Format,
    /// Colour on stdout.
    pub color: bool,
    /// Colour on stderr.
    pub color_stderr: bool,
}

impl Output {
    /// From the global options and the two streams.
    #[must_use]
    pub fn new(format: Format, color: Color) -> Self {
        Self {
            format,
            color: format == Format::Table && color.on(io::stdout().is_terminal()),
            color_stderr: color.on(io::stderr().is_terminal()),
        }
    }

    /// Whether the answer is for programs.
    #[must_use]
    pub fn is_json(self) -> bool {
        self.format == Format::Json
    }

    /// Writes `text` to stdout.
    ///
    /// # Errors
    /// Stdout can't be written to. If it is a closed pipe, the failure has no message.
    pub fn print(self, text: &str) -> Result<(), Failure> {
        self.bytes(text.as_bytes())
    }

    /// Writes `bytes` to stdout.
    ///
    /// # Errors
    /// As [`Output::print`].
    pub fn bytes(self, bytes: &[u8]) -> Result<(), Failure> {
        Stream::Stdout.write_all(bytes).map_err(|e| stdout_failed(&e))
    }

    /// Writes `value` as one indented JSON document.
    ///
    /// # Errors
    /// As [`Output::print`].
    pub fn json(self, value: &impl Serialize) -> Result<(), Failure> {
        self.print(&(json_text(value, true) + "\n"))
    }

    /// Writes the answer of a command: `document` for programs, `text` for people.
    ///
    /// # Errors
    /// As [`Output::print`].
    pub fn answer(
        self,
        document: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        self.answer_verbatim(document, || target::qualify(&text()))
    }

    /// Writes an answer whose text shows users' data without quotes, and advises no command.
    ///
    /// # Errors
    /// As [`Output::print`].
    pub fn answer_verbatim(
        self,
        document: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        if self.is_json() { self.json(document) } else { self.print(&text()) }
    }

    /// Writes a note for people to stderr; not with `--output json`.
    pub fn note(self, text: &str) {
        if !self.is_json() {
            log(Level::INFO, &target::qualify(text));
        }
    }

    /// Writes something that the user asked for to stderr, because stdout has the records.
    pub fn remark(self, text: &str) {
        log(Level::WARN, &target::qualify(text));
    }

    /// Writes the error of a failed command to stderr.
    pub fn fail(self, failure: &Failure) {
        if failure.is_quiet() {
            return;
        }
        let failure = &Failure {
            what: target::qualify(&failure.what),
            advice: failure.advice.as_deref().map(target::qualify),
            ..failure.clone()
        };
        if self.is_json() {
            note(&json_text(&detail::document(failure), false));
            return;
        }
        let advice =
            failure.advice.as_ref().map(|advice| format!("; {advice}")).unwrap_or_default();
        if logging::takes(Level::ERROR, &(without_error_numbers(&failure.what) + &advice)) {
            return;
        }
        let (red, bold, plain) =
            if self.color_stderr { ("\x1b[1;31m", "\x1b[1m", "\x1b[0m") } else { ("", "", "") };
        note(&format!("{red}error{plain}: {}", one_line(&without_error_numbers(&failure.what))));
        if let Some(advice) = &failure.advice {
            note(&format!("{bold} hint{plain}: {}", one_line(advice)));
        }
    }
}

/// Has to precede records or a token on stdout, which may be redirected to a file that everybody can read.
pub fn keep_stdout_private() {
    // The file may belong to another user, or be on a file system without permissions.
    if let Err(why) = quorate_tls::private::close_stdout() {
        log(Level::WARN, &format!("warning: other users can read the output file: {why}"));
    }
}

/// Writes a line to stderr, unless the log of a service reformats it or leaves it out.
fn log(level: Level, line: &str) {
    if !logging::takes(level, line) {
        note(line);
    }
}

/// Writes a line to stderr. If stderr is gone, there is no other place to report that.
fn note(line: &str) {
    Stream::Stderr.line(line);
}

/// JSON text. `value` must be one of our own output structures, whose serialization can't fail.
#[must_use]
pub fn json_text(value: &impl Serialize, indented: bool) -> String {
    let text =
        if indented { serde_json::to_string_pretty(value) } else { serde_json::to_string(value) };
    text.expect("output structures have string keys only, so they always serialize")
}

/// A message without the operating system's error numbers, such as ` (os error 2)`.
#[must_use]
pub fn without_error_numbers(message: &str) -> String {
    let mut parts = message.split(" (os error ");
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once(')') {
            Some((number, rest)) if number.parse::<u32>().is_ok() => text += rest,
            _ => text.extend([" (os error ", part]),
        }
    }
    text
}

/// Joins the lines of a message: those from servers may have several.
fn one_line(text: &str) -> String {
    text.split(['\n', '\r']).map(str::trim).filter(|l| !l.is_empty()).collect::<Vec<_>>().join("; ")
}

/// The failure if stdout can't be written to. If the reader of a pipe has ended
/// (`quorate read ... | head`), the program ends successfully and without a message.
#[must_use]
pub fn stdout_failed(error: &io::Error) -> Failure {
    if error.kind() == io::ErrorKind::BrokenPipe {
        return Failure::quiet();
    }
    Failure::refused(format!("can't write the output: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_one_line() {
        assert_eq!(one_line("a\n  b\r\n\nc"), "a; b; c");
    }

    #[test]
    fn error_numbers_are_removed() {
        for (message, want) in [
            ("a: No such file (os error 2); b (os error 111)", "a: No such file; b"),
            ("no quorum (os error x)", "no quorum (os error x)"),
            ("cut off (os error 2", "cut off (os error 2"),
        ] {
            assert_eq!(without_error_numbers(message), want);
        }
    }

    #[test]
    fn colour_choice() {
        assert!(Color::Always.on(false));
        assert!(!Color::Never.on(true));
        assert!(!Color::Auto.on(false));
    }
}
