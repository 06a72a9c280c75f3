//! The SDK's log, for Python's `logging`. A thread of Python's own collects it (`quorate/_log.py`),
//! so that no task of the runtime ever waits for the interpreter's lock.

use std::{
    collections::VecDeque,
    fmt::{self, Write},
    sync::{Condvar, Mutex},
    time::{Duration, Instant},
};

use pyo3::prelude::*;
use quorate_client::Waiting;
use tracing::{
    Event, Level, Metadata, Subscriber,
    field::{Field, Visit},
    level_filters::LevelFilter,
    span,
};

use crate::process::Process;

/// More entries than this are dropped while nobody collects them.
const MAX_ENTRIES: usize = 1000;

/// A call that takes longer than this is worth a warning...
const LONG: Duration = Duration::from_secs(2);

/// ...and another one after this long.
const REPEAT: Duration = Duration::from_secs(5);

/// The numbers of Python's levels.
const DEBUG: u8 = 10;
const INFO: u8 = 20;
const WARNING: u8 = 30;
const ERROR: u8 = 40;

#[derive(Default)]
struct State {
    entries: VecDeque<(u8, String)>,
    ended: bool,
}

/// The entries that were not collected yet.
#[derive(Default)]
pub struct Log {
    state: Mutex<State>,
    changed: Condvar,
}

impl Log {
    fn write(&self, level: u8, text: String) {
        let mut state = self.state.lock().expect("nothing panics while holding it");
        if state.entries.len() < MAX_ENTRIES && !state.ended {
            state.entries.push_back((level, text));
            self.changed.notify_one();
        }
    }

    /// Returns a listener for one client, which logs a warning when a call is slow.
    pub fn waiting(&self) -> impl Fn(&Waiting<'_>) {
        let warned = Mutex::new(None::<Instant>);
        move |waiting| {
            let mut warned = warned.lock().expect("nothing panics while holding it");
            if waiting.since < LONG || warned.is_some_and(|warned| warned.elapsed() < REPEAT) {
                return;
            }
            *warned = Some(Instant::now());
            let (rpc, log, seconds) = (waiting.rpc, waiting.log, waiting.since.as_secs());
            let text = format!("{rpc} {log:?} has been waiting for {seconds} s: {waiting}");
            self.write(WARNING, text);
        }
    }

    fn next(&self) -> Option<(u8, String)> {
        let state = self.state.lock().expect("nothing panics while holding it");
        let idle = |state: &mut State| state.entries.is_empty() && !state.ended;
        let state = self.changed.wait_while(state, idle);
        state.expect("nothing panics while holding it").entries.pop_front()
    }
}

/// Waits for an entry: its level and its text. `None` after `end_log`.
#[pyfunction]
pub fn next_log(py: Python<'_>) -> Option<(u8, String)> {
    let log = &Process::current(py).log;
    py.detach(|| log.next())
}

/// Ends the log of this process.
#[pyfunction]
pub fn end_log(py: Python<'_>) {
    let log = &Process::current(py).log;
    log.state.lock().expect("nothing panics while holding it").ended = true;
    log.changed.notify_all();
}

/// Collects what the SDK traces, from now on.
pub fn begin() {
    // It fails only if the module is initialised twice.
    let _ = tracing::subscriber::set_global_default(Tracing);
}

struct Tracing;

impl Subscriber for Tracing {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
            && *metadata.level() <= Level::DEBUG
            && metadata.target().starts_with("quorate")
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::DEBUG)
    }

    fn event(&self, event: &Event<'_>) {
        let Some(process) = Process::known() else { return };
        let level = match *event.metadata().level() {
            Level::ERROR => ERROR,
            Level::WARN => WARNING,
            Level::INFO => INFO,
            _ => DEBUG,
        };
        let mut text = Text::default();
        event.record(&mut text);
        process.log.write(level, text.message + &text.fields);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// An event as text: `message, field=value, field=value`.
#[derive(Default)]
struct Text {
    message: String,
    fields: String,
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string can't fail.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, ", {name}={value:?}"),
        };
    }
}
