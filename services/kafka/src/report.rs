//! Lines for the operator, on stderr. Clients can cause them, so their rate is limited.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_kit::output::Output;

const PERIOD: Duration = Duration::from_secs(10);
const LINES_PER_PERIOD: u32 = 20;
const REMIND_EVERY: Duration = Duration::from_secs(60);
/// More different lines than this are limited only by their rate.
const MAX_REMINDERS: usize = 256;

pub(crate) struct Reporter {
    output: Output,
    /// When the period began, and how many lines were reported in it, shown or not.
    period: Mutex<(Instant, u32)>,
    /// When each lasting problem was last reported.
    reminders: Mutex<HashMap<String, Instant>>,
}

impl Reporter {
    pub fn new(output: Output) -> Self {
        Self { output, period: Mutex::new((Instant::now(), 0)), reminders: Mutex::default() }
    }

    /// For a problem that lasts, and that clients keep running into: reports it once a minute.
    pub fn remind(&self, text: &str) {
        let mut reminders = self.reminders.lock();
        reminders.retain(|_, reported| reported.elapsed() < REMIND_EVERY);
        if reminders.contains_key(text) {
            return;
        }
        if reminders.len() < MAX_REMINDERS {
            reminders.insert(text.to_owned(), Instant::now());
        }
        drop(reminders);
        self.report(text);
    }

    pub fn report(&self, text: &str) {
        let mut period = self.period.lock();
        if period.0.elapsed() >= PERIOD {
            *period = (Instant::now(), 0);
        }
        period.1 = period.1.saturating_add(1);
        let lines = period.1;
        drop(period);
        if lines <= LINES_PER_PERIOD {
            // The text may quote a client.
            self.output.remark(&text.replace(char::is_control, " "));
        }
        if lines == LINES_PER_PERIOD {
            self.output.remark("too many messages: the next ones are left out for a few seconds");
        }
    }
}
