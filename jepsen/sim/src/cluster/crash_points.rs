//! Crashes at the steps of the durability protocol.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
};

use crate::world::{self, HostId};

thread_local! {
    /// Hosts that die at the end of this tick.
    pub(super) static DYING: RefCell<BTreeSet<HostId>> = const { RefCell::new(BTreeSet::new()) };
    static PASSED: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
    /// The host that dies, at which crash point, after passing it this many times.
    pub(super) static ARMED: Cell<Option<(HostId, &'static str, u32)>> = const { Cell::new(None) };
}

/// The host dies at the end of this tick.
pub fn die(id: HostId) {
    DYING.with_borrow_mut(|dying| dying.insert(id));
}

/// A node has met an error at which the server exits. Only a crash point may cause that.
pub fn exits(id: HostId, why: &str) {
    if !DYING.with_borrow(|dying| dying.contains(&id)) {
        super::FAILED.set(Some(format!("n{id} exits: {why}")));
    }
}

/// The payload that unwinds the tasks of a dying node.
struct Died;

/// How often each crash point was passed.
#[must_use]
pub fn passed() -> BTreeMap<&'static str, u64> {
    PASSED.with_borrow(Clone::clone)
}

pub(super) fn at_crash_point(point: &'static str) {
    let me = world::current();
    PASSED.with_borrow_mut(|passed| *passed.entry(point).or_default() += 1);
    if !DYING.with_borrow(|dying| dying.contains(&me)) {
        let Some((host, at, left)) = ARMED.get() else { return };
        if (host, at) != (me, point) {
            return;
        }
        if left > 0 {
            ARMED.set(Some((host, at, left - 1)));
            return;
        }
        ARMED.set(None);
        world::trace(format_args!("n{me} dies at {point}"));
        DYING.with_borrow_mut(|dying| dying.insert(me));
    }
    // Unlike a panic, this calls no hook. Every task that reaches a crash point ends here.
    std::panic::resume_unwind(Box::new(Died));
}
