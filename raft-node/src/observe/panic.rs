//! A panic ends the process (docs/adr/0002).
//!
//! tokio catches a task's panic and continues. A node whose apply task has died would keep its
//! leadership, its connections and its clients; a node that has exited is replaced within one
//! election.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    panic::{self, PanicHookInfo},
    process, thread,
};

use quorate_logging::Stream;

/// Makes a panic anywhere in the process log a line and abort it. Called once, after logging has
/// started.
pub fn abort_on_panic() {
    panic::set_hook(Box::new(|info| {
        report(info);
        quorate_logging::flush();
        // Not exit, which would run destructors while other threads go on: nothing may touch the
        // data.
        process::abort();
    }));
}

fn report(info: &PanicHookInfo<'_>) {
    let payload = info.payload();
    let message = payload
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| payload.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("the payload is not text");
    let current = thread::current();
    let thread = current.name().unwrap_or("unnamed");
    let location = info.location().map_or_else(|| "unknown".to_owned(), ToString::to_string);
    // Captured only if RUST_BACKTRACE is set.
    let backtrace = Backtrace::capture();
    let backtrace = (backtrace.status() == BacktraceStatus::Captured).then_some(backtrace);
    if tracing::enabled!(tracing::Level::ERROR) {
        let backtrace = backtrace.as_ref().map(tracing::field::display);
        tracing::error!(thread, %location, backtrace, "panic, aborting: {message}");
    } else {
        // Logging is off, or logging itself panicked.
        Stream::Stderr
            .line(&format!("panic in thread {thread} at {location}, aborting: {message}"));
        if let Some(backtrace) = backtrace {
            Stream::Stderr.line(&backtrace.to_string());
        }
    }
}
