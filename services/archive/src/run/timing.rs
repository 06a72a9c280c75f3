//! How often the archiver does what.

use std::time::Duration;

use quorate_client::Backoff;
use quorate_kit::{exit::Failure, output::units};

/// The longest time between two reports, and between two looks at the list of chains.
pub const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Between rounds.
    pub every: Duration,
    /// The exposure that raises an alarm.
    pub limit: Option<Duration>,
    /// Between reports.
    pub report: Duration,
    /// Between checks of the chains.
    pub upkeep: Duration,
    /// The longest wait after a failure.
    pub max_backoff: Duration,
}

impl Timing {
    pub fn new(
        every: Duration,
        alarm_after: Option<Duration>,
        keep: Option<Duration>,
        once: bool,
    ) -> Result<Self, Failure> {
        if !once && alarm_after.is_some_and(|limit| limit < 2 * every) {
            let what = format!(
                "--alarm-after must be at least twice --every, which is {}",
                units::duration(every)
            );
            return Err(Failure::usage(what).advise("raise --alarm-after, or lower --every"));
        }
        let limit = alarm_after.or((!once).then(|| (3 * MINUTE).max(3 * every + MINUTE)));
        // The cluster adds the time since the last report to the reported exposure, which can be
        // `every` plus the duration of a round. Reports get half of the margin, and rounds the rest.
        let margin = limit.filter(|_| !once).map(|limit| (limit - every) / 2);
        let upkeep = (12 * every).min(keep.map_or(MINUTE, |keep| keep / 4));
        Ok(Self {
            every,
            limit,
            report: margin.unwrap_or(MINUTE).min(MINUTE),
            upkeep: upkeep.clamp(Duration::from_millis(50), MINUTE),
            max_backoff: (2 * every).clamp(Duration::from_secs(1), MINUTE / 2),
        })
    }

    /// The wait after a refusal to show the principals. It is also how long a permission that was
    /// granted may go unnoticed.
    pub fn after_refusal(&self) -> Duration {
        self.upkeep.min(self.max_backoff)
    }
}

/// How long to wait after this many failures in a row.
pub fn backoff(failures: u32, max: Duration) -> Duration {
    Backoff::new(Duration::from_millis(100), max).doubled(failures)
}

pub fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_come_often_enough_for_the_limit() {
        let seconds = Duration::from_secs;
        // --every, --alarm-after, --once; the limit, and the time between reports
        for (every, alarm_after, once, limit, report) in [
            (5, None, false, Some(180), 60),
            (600, None, false, Some(1860), 60),
            (4, Some(10), false, Some(10), 3),
            (5, None, true, None, 60),
            (5, Some(1), true, Some(1), 60),
        ] {
            let timing = Timing::new(seconds(every), alarm_after.map(seconds), None, once).unwrap();
            assert_eq!((timing.limit, timing.report), (limit.map(seconds), seconds(report)));
        }
        assert!(Timing::new(seconds(5), Some(seconds(9)), None, false).is_err());
    }

    #[test]
    fn a_granted_permission_is_noticed_within_two_rounds() {
        let timing = Timing::new(Duration::from_secs(5), None, None, false).unwrap();
        assert_eq!(timing.after_refusal(), Duration::from_secs(10));
    }

    #[test]
    fn waits_double_up_to_a_maximum() {
        let waits = [1, 2, 3, 7, u32::MAX].map(|n| ms(backoff(n, Duration::from_secs(10))));
        assert_eq!(waits, [200, 400, 800, 10_000, 10_000]);
    }
}
