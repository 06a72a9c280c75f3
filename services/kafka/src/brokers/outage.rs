//! Continuing without a lease, while the group that keeps the leases has no majority.
//!
//! No lease begins or expires during that time, so all gateways keep their last list of brokers. A
//! gateway needs the cluster's word that the group is missing. If it is only cut off itself, it has
//! a successor, and the two would keep fencing each other.

use std::time::Duration;

/// A report outlasts two further requests for one, which may go to nodes that hang.
const REPORT_COUNTS: Duration = Duration::from_secs(15);

/// After a pause of this length, the group may be back and the lease may have ended. The gateway
/// then has to refuse the commits that have waited in its sockets.
const PAUSE: Duration = Duration::from_secs(3);

/// What a gateway knows about an outage. All times are since boot.
#[derive(Default)]
pub(super) struct Outage {
    /// When the gateway asked for the last report that the group is missing.
    reported: Option<Duration>,
    ticked: Duration,
    /// When the last pause ended.
    resumed: Duration,
}

impl Outage {
    /// To be called several times a second, which shows that the gateway is not paused.
    pub fn tick(&mut self, now: Duration) {
        if now >= self.ticked + PAUSE {
            self.resumed = now;
        }
        self.ticked = now;
    }

    /// For a gateway that starts during the outage.
    pub fn begin(&mut self, now: Duration) {
        self.tick(now);
        self.report(now);
    }

    pub fn report(&mut self, asked: Duration) {
        self.reported = Some(asked);
    }

    pub fn end(&mut self) {
        self.reported = None;
    }

    pub fn continues(&self, now: Duration) -> bool {
        now < self.ticked + PAUSE
            && self.reported.is_some_and(|at| at >= self.resumed && now < at + REPORT_COUNTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_expires_and_does_not_outlast_a_pause() {
        let at = Duration::from_secs;
        let mut outage = Outage::default();
        outage.report(at(100));
        for second in 100..120 {
            outage.tick(at(second));
            assert_eq!(outage.continues(at(second)), second < 115, "{second}");
        }
        outage.report(at(119));
        assert!(!outage.continues(at(123)), "a request may run before the next tick");
        outage.tick(at(123));
        assert!(!outage.continues(at(123)));
        outage.report(at(123));
        assert!(outage.continues(at(124)));
        outage.end();
        assert!(!outage.continues(at(124)));
    }
}
