//! The clocks, behind a trait: simulations and tests provide their own.
//!
//! Records are dated by the [time on which the nodes agree](AgreedClock). Ages are proven on CLOCK_BOOTTIME, which keeps running while the
//! machine is suspended: with a clock that stops, an old answer would look young.
//!
//! While a *virtual* machine is suspended, all its clocks stop. Afterwards its host or a time
//! service corrects its wall clock, and [`SuspendDetector`] notices that.

mod agreed;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use self::agreed::{AgreedClock, Agreement, Question};

/// Time since boot, suspended time included. Only comparable within one machine and boot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BootInstant(Duration);

impl BootInstant {
    /// The moment `since_boot` after boot.
    #[must_use]
    pub fn at(since_boot: Duration) -> Self {
        Self(since_boot)
    }

    /// `span` earlier, but not before boot.
    #[must_use]
    pub fn before(self, span: Duration) -> Self {
        Self(self.0.saturating_sub(span))
    }

    /// `span` later.
    #[must_use]
    pub fn after(self, span: Duration) -> Self {
        Self(self.0.saturating_add(span))
    }

    /// Time from `earlier` to `self`; zero if `earlier` is the later one.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

/// Where time comes from.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since the Unix epoch. May jump in both directions. It stamps records; for
    /// proofs of age it serves only to detect a suspended machine ([`SuspendDetector`]).
    fn wall_ms(&self) -> u64;
    /// Now, on the clock that proves ages.
    fn boot(&self) -> BootInstant;

    /// The wall clock minus the time since boot. It changes only when the wall clock is set: a time
    /// service that speeds a clock up or slows it down does so with both.
    fn clock_offset(&self) -> ClockOffset {
        ClockOffset::between(self.boot(), self.wall_ms(), self.boot())
    }
}

/// Bounds of [`Clock::clock_offset`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockOffset {
    least_ms: i64,
    most_ms: i64,
}

impl ClockOffset {
    /// The two clocks can't be read at the same moment, and the thread may be paused in between.
    fn between(before: BootInstant, wall_ms: u64, after: BootInstant) -> Self {
        let ms = |at: BootInstant| at.0.as_millis() as i64;
        Self { least_ms: wall_ms as i64 - ms(after), most_ms: wall_ms as i64 + 1 - ms(before) }
    }

    /// The least by which the wall clock was set between the two readings, in either direction.
    fn step_ms(self, other: Self) -> u64 {
        let gap_ms = self.least_ms.max(other.least_ms) - self.most_ms.min(other.most_ms);
        gap_ms.try_into().unwrap_or(0)
    }
}

/// A wall clock that moves forward by no more than this counts as corrected. So a suspension of
/// this length may go unnoticed.
pub const CORRECTION: Duration = Duration::from_millis(100);

/// Notices that a virtual machine was suspended: its boot clock missed that time, and its wall
/// clock jumps forward afterwards.
#[derive(Debug, Default)]
pub struct SuspendDetector {
    /// An upper bound of the lowest offset since the last suspension. The lowest, because a wall
    /// clock that is set back must not hide a later suspension, and small steps have to add up.
    offset_ms: Option<i64>,
}

impl SuspendDetector {
    /// Whether the boot clock may have missed time since the last call. To be called often.
    pub fn check(&mut self, offset: ClockOffset) -> bool {
        let known = self.offset_ms.unwrap_or(offset.most_ms);
        let suspended = offset.least_ms.saturating_sub(known) > CORRECTION.as_millis() as i64;
        self.offset_ms = Some(if suspended { offset.most_ms } else { known.min(offset.most_ms) });
        suspended
    }
}

/// The machine's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn wall_ms(&self) -> u64 {
        #[expect(clippy::disallowed_methods, reason = "this is the seam")]
        let now = SystemTime::now();
        // A clock set before 1970 counts as 1970; apply keeps timestamps monotonic anyway.
        now.duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)
    }

    fn boot(&self) -> BootInstant {
        // Through libc, not rustix: the fault suite skews clocks with LD_PRELOAD.
        let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: `now` is a valid timespec for the call to fill.
        let failed = unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &mut now) };
        assert_eq!(failed, 0, "CLOCK_BOOTTIME exists on every Linux since 2.6.39");
        BootInstant(Duration::new(now.tv_sec as u64, now.tv_nsec as u32))
    }
}

#[cfg(test)]
pub(crate) use self::manual::ManualClock;

#[cfg(test)]
mod manual {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::{BootInstant, Clock, Duration};

    /// A clock that a test moves.
    #[derive(Debug, Default)]
    pub struct ManualClock {
        wall_ms: AtomicU64,
        boot_ms: AtomicU64,
    }

    impl ManualClock {
        /// Sets the wall clock.
        pub fn set_wall_ms(&self, ms: u64) {
            self.wall_ms.store(ms, Ordering::Release);
        }

        /// Lets time pass, on both clocks.
        pub fn advance(&self, by: Duration) {
            self.boot_ms.fetch_add(by.as_millis() as u64, Ordering::AcqRel);
            self.wall_ms.fetch_add(by.as_millis() as u64, Ordering::AcqRel);
        }
    }

    impl Clock for ManualClock {
        fn wall_ms(&self) -> u64 {
            self.wall_ms.load(Ordering::Acquire)
        }

        fn boot(&self) -> BootInstant {
            BootInstant(Duration::from_millis(self.boot_ms.load(Ordering::Acquire)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_since_boot_moves_forward() {
        let first = SystemClock.boot();
        let second = SystemClock.boot();
        assert!(second >= first && second.since(first) < Duration::from_secs(60));
        assert_eq!(first.since(first), Duration::ZERO);
        assert!(SystemClock.wall_ms() > 1_600_000_000_000);
    }

    #[test]
    fn only_a_wall_clock_that_is_put_forward_shows_a_suspension() {
        let clock = ManualClock::default();
        clock.set_wall_ms(1_700_000_000_000);
        let mut detector = SuspendDetector::default();
        // Time that passes on both clocks, a step of the wall clock, and whether that is a
        // suspension.
        for (what, passes_ms, step_ms, expected) in [
            ("the first check", 0, 0, false),
            ("an hour", 3_600_000, 0, false),
            ("a correction", 1_000, 90, false),
            ("another, and they add up", 1_000, 90, true),
            ("a virtual machine that was suspended for a minute", 5, 60_000, true),
            ("the same suspension", 5, 0, false),
            ("a clock that is put back", 1_000, -60_000, false),
            ("a suspension right after that, shorter than it", 5, 10_000, true),
            ("a correction back", 1_000, -90, false),
            ("and forth", 1_000, 90, false),
        ] {
            clock.advance(Duration::from_millis(passes_ms));
            clock.set_wall_ms(clock.wall_ms().checked_add_signed(step_ms).unwrap());
            assert_eq!(detector.check(clock.clock_offset()), expected, "{what}");
        }
    }

    /// A thread that is paused between reading one clock and the other.
    #[test]
    fn reading_the_clocks_slowly_is_no_suspension() {
        let offset = |(least_ms, most_ms)| ClockOffset { least_ms, most_ms };
        let mut detector = SuspendDetector::default();
        for read in [(1_000, 1_001), (200, 1_001), (1_000, 1_900), (1_000, 1_001)] {
            assert!(!detector.check(offset(read)), "{read:?}");
        }
        assert!(detector.check(offset((1_102, 1_900))));
    }
}
