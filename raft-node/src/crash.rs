//! Crash points: places between two steps of the durability protocol where a test can make the
//! process die, as with `kill -9`.
//!
//! `QUORATE_CRASH_AT=<point>[:<n>]` kills the process when it reaches the point for the n-th time
//! (default 1). Every build has them, so that tests use the released program. Without the variable,
//! a point costs two loads.

use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use rustix::process::{Signal, getpid, kill_process};

/// The environment variable.
pub const VARIABLE: &str = "QUORATE_CRASH_AT";

/// Every crash point, for tests that use all of them.
pub const POINTS: &[&str] = &[
    "log.append.queued",
    "log.append.written",
    "log.append.synced",
    "log.vote.synced",
    "log.truncate.written",
    "log.purge.written",
    "log.segment.rolled",
    "apply.begin",
    "apply.written",
    "snapshot.build.begin",
    "snapshot.build.checkpointed",
    "snapshot.build.sealed",
    "snapshot.receive.file",
    "snapshot.receive.complete",
    "snapshot.install.prepared",
    "snapshot.install.adopted",
    "snapshot.install.switched",
    "split.begin",
    "split.checkpointed",
    "split.forked",
    "split.voted",
    "split.started",
    "move.created",
    "move.added",
    "move.exchanged",
    "move.recorded",
    "move.stopped",
    "move.cleared",
    "restore.absorbed",
    "restore.cleared",
    "restore.continued",
];

static ARMED: AtomicBool = AtomicBool::new(false);
static TARGET: OnceLock<(String, AtomicU64)> = OnceLock::new();

/// Reads the environment variable. Must be called once, at the start.
///
/// # Errors
/// The variable names an unknown crash point, or its count is not a positive number.
pub fn arm_from_environment() -> Result<(), String> {
    let value = std::env::var(VARIABLE).unwrap_or_default();
    // An empty variable counts as not set.
    if value.is_empty() {
        return Ok(());
    }
    let (point, count) = parse(&value)?;
    TARGET.get_or_init(|| (point, AtomicU64::new(count)));
    ARMED.store(true, Ordering::Release);
    tracing::warn!(%value, "crash point armed: this process will kill itself");
    Ok(())
}

fn parse(value: &str) -> Result<(String, u64), String> {
    let (point, count) = value.split_once(':').unwrap_or((value, "1"));
    if !POINTS.contains(&point) {
        return Err(format!("{VARIABLE}: no crash point {point:?}; there are: {POINTS:?}"));
    }
    match count.parse() {
        Ok(count) if count > 0 => Ok((point.to_owned(), count)),
        _ => Err(format!("{VARIABLE}: {count:?} is not a positive number")),
    }
}

/// Crash points in simulations. A simulation may unwind from one, which ends only the tasks of one
/// simulated node.
pub mod simulated {
    use std::cell::Cell;

    thread_local! {
        static HOOK: Cell<Option<fn(&'static str)>> = const { Cell::new(None) };
    }

    /// Makes every crash point on this thread call `hook`.
    pub fn set_hook(hook: fn(&'static str)) {
        HOOK.set(Some(hook));
    }

    pub(super) fn pass(point: &'static str) {
        if let Some(hook) = HOOK.get() {
            hook(point);
        }
    }
}

/// Called at a crash point, by [`crate::crash_point!`].
pub fn pass(point: &'static str) {
    debug_assert!(POINTS.contains(&point), "{point} is missing in crash::POINTS");
    simulated::pass(point);
    if !ARMED.load(Ordering::Relaxed) {
        return;
    }
    let Some((target, left)) = TARGET.get() else { return };
    if target == point && left.fetch_sub(1, Ordering::AcqRel) == 1 {
        kill_process(getpid(), Signal::KILL).expect("a process may signal itself");
        // The signal also ends this thread.
        loop {
            std::thread::park();
        }
    }
}

/// Marks a step of the durability protocol at which a test may kill the process.
#[macro_export]
macro_rules! crash_point {
    ($name:literal) => {
        $crate::crash::pass($name)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_is_checked() {
        assert_eq!(parse("apply.begin"), Ok(("apply.begin".to_owned(), 1)));
        assert_eq!(parse("apply.begin:7"), Ok(("apply.begin".to_owned(), 7)));
        assert!(parse("nowhere").unwrap_err().contains("no crash point"));
        assert!(parse("apply.begin:0").is_err() && parse("apply.begin:x").is_err());
    }
}
