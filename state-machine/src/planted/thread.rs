//! A fault for one thread, for simulations: each run has its own thread.

use std::{cell::Cell, time::Duration};

thread_local! {
    static FAULT: Cell<Option<&'static str>> = const { Cell::new(None) };
    static UNSEEN: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Sets the fault of this thread.
pub fn plant(fault: Option<&'static str>) {
    FAULT.set(fault);
}

pub(super) fn planted() -> Option<&'static str> {
    FAULT.get()
}

/// Sets how long the simulated process of this thread has been stopped in all. A clock that doesn't
/// count such times is late by as much.
pub fn set_unseen(stopped: Duration) {
    UNSEEN.set(stopped);
}

pub(super) fn unseen() -> Duration {
    UNSEEN.get()
}
