//! The progress bar of long commands, on stderr if that is a terminal.

use std::{io::IsTerminal, time::Duration};

use indicatif::{ProgressBar, ProgressStyle};

use super::{Output, units};

/// A progress bar, or a spinner if the total is unknown. indicatif limits how often it is drawn.
pub struct Progress(ProgressBar);

impl Progress {
    /// A bar for `total` bytes of input. Hidden with `--output json`, and unless stderr is a terminal.
    #[must_use]
    pub fn bytes(output: Output, total: Option<u64>) -> Self {
        if output.is_json() || !std::io::stderr().is_terminal() {
            return Self(ProgressBar::hidden());
        }
        let bar = match total {
            Some(total) => ProgressBar::new(total).with_style(style(
                "{bar:32} {percent:>3}%  {binary_bytes} of {binary_total_bytes}  {msg}  \
                 {binary_bytes_per_sec}  {eta} left",
            )),
            None => ProgressBar::new_spinner()
                .with_style(style("{spinner} {binary_bytes}  {msg}  {binary_bytes_per_sec}")),
        };
        bar.enable_steady_tick(Duration::from_millis(200));
        Self(bar)
    }

    /// No bar, for input that the user types: it would be drawn over the text.
    #[must_use]
    pub fn none() -> Self {
        Self(ProgressBar::hidden())
    }

    /// A bar that counts `what`; otherwise as [`Self::bytes`].
    #[must_use]
    pub fn counting(output: Output, what: &str) -> Self {
        if output.is_json() || !std::io::stderr().is_terminal() {
            return Self(ProgressBar::hidden());
        }
        let template = format!("{{bar:32}} {{percent:>3}}%  {{human_pos}} of {{human_len}} {what}");
        let bar = ProgressBar::new(0).with_style(style(&template));
        bar.enable_steady_tick(Duration::from_millis(200));
        Self(bar)
    }

    /// Updates a counting bar; the total may grow.
    pub fn reached(&self, position: u64, total: u64) {
        self.0.set_length(total);
        self.0.set_position(position);
    }

    /// Shows how many bytes and records are acknowledged.
    pub fn at(&self, bytes: u64, records: u64) {
        if self.0.is_hidden() {
            return;
        }
        self.0.set_position(bytes);
        self.0.set_message(format!("{} records", units::grouped(records)));
    }

    /// Shows how many bytes are done, and what the command is working on.
    pub fn moved(&self, bytes: u64, message: impl FnOnce() -> String) {
        if !self.0.is_hidden() {
            self.0.set_position(bytes);
            self.0.set_message(message());
        }
    }

    /// Moves on to `bytes` without counting them into the rate: they need not be sent.
    pub fn skipped(&self, bytes: u64) {
        self.0.set_position(bytes);
        self.0.reset_eta();
    }

    /// Writes a line above the bar.
    pub fn note(&self, output: Output, line: &str) {
        self.0.suspend(|| output.note(line));
    }

    /// Removes the bar.
    pub fn done(&self) {
        self.0.finish_and_clear();
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template)
        .expect("the templates above are valid")
        .progress_chars("━╸─")
}
