//! The switch that makes a node's code fit for a simulation (`jepsen/sim`).
//!
//! While it is on, a store is an [image](crate::image), and the node does all its work on the
//! calling thread. The switch belongs to one thread, and no setting or environment variable turns
//! it on. So a server never has it, although it is built from the same libraries.

use std::cell::Cell;

thread_local! {
    static IS_ON: Cell<bool> = const { Cell::new(false) };
}

/// Makes the calling thread part of a simulation, until the thread ends.
pub fn switch_on() {
    IS_ON.set(true);
}

/// Whether the calling thread is part of a simulation.
#[must_use]
#[inline]
pub fn is_on() -> bool {
    IS_ON.get()
}
