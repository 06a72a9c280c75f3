//! openraft's settings, each with its reason.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy, StepDownPolicy};

/// Timing of heartbeats and elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The leader's heartbeat interval. An answer counts until the lease ends.
    pub heartbeat_ms: u64,
    /// Lower end of the randomized election timeout.
    pub election_min_ms: u64,
    /// Upper end of the election timeout, and the leader lease.
    pub election_max_ms: u64,
}

impl Timing {
    /// How often a leader offers its core a heartbeat, given the age of its latest confirmation.
    ///
    /// openraft has one heartbeat in flight to each follower. After the answer it sends the latest
    /// one that was offered, dated by the offer. So a confirmation gets as old as two round trips
    /// plus this interval. Frequent offers keep that within the lease on a long route, and send
    /// nothing more along it.
    #[must_use]
    pub fn offer_interval(self, quorum_ack_age: Option<Duration>) -> Duration {
        let heartbeat = Duration::from_millis(self.heartbeat_ms);
        let lease = Duration::from_millis(self.election_max_ms);
        let late = (heartbeat * 2).max(lease / 3)..lease;
        match quorum_ack_age {
            Some(age) if late.contains(&age) => heartbeat / 5,
            _ => heartbeat,
        }
    }
}

/// Most entries in one AppendEntries message. [`super::log_storage`] bounds its bytes; this only
/// avoids a huge vector of tiny entries.
const MAX_ENTRIES_PER_MESSAGE: u64 = 4096;

/// openraft's configuration for one group.
///
/// # Errors
/// openraft finds the settings inconsistent, for example the heartbeat and the election timeout.
pub fn openraft_config(
    cluster_name: &str,
    timing: Timing,
) -> Result<Config, openraft::ConfigError> {
    let Timing { heartbeat_ms, election_min_ms, election_max_ms } = timing;
    Config {
        cluster_name: cluster_name.to_owned(),
        heartbeat_interval: heartbeat_ms,
        election_timeout_min: election_min_ms,
        election_timeout_max: election_max_ms,

        // By default a leader that restarts begins an election at once, without a pre-vote and even
        // if elections are turned off. That would disturb the election of its successor.
        enable_leader_restore: Some(false),

        // Off by default. Without it an isolated node raises its term again and again, and deposes
        // a healthy leader when it returns.
        enable_pre_vote: Some(true),
        // A follower whose log got shorter has lost acknowledged entries. That must not be hidden:
        // `peer::confirmed` reports it, and keeps openraft from retrying without a pause.
        allow_log_reversion: None,
        // A leader without a quorum stops sending for a while, so that its followers can elect
        // another one. Must be at least leader lease + election_timeout_max.
        quorum_loss_probe_interval: Some(2 * election_max_ms),
        removed_leader_step_down: StepDownPolicy::After(150),

        // `compaction` decides about snapshots and purges.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        // A follower gets a snapshot only if the entries that it needs are purged.
        replication_lag_threshold: u64::MAX,
        // The transfer has its own deadlines for progress. A short limit for the whole transfer
        // would end healthy ones.
        install_snapshot_timeout: 30 * 60 * 1000,

        max_payload_entries: MAX_ENTRIES_PER_MESSAGE,
        // This counts messages. Their bytes are bounded by admission (`write::admission`).
        api_channel_size: Some(4096),
        // The first retry is early, because a restarting peer is back within tens of milliseconds.
        backoff: Some("20ms 50ms 100ms ...500ms".to_owned()),
        ..Config::default()
    }
    .validate()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsuitable_defaults_are_replaced() {
        let timing = Timing { heartbeat_ms: 100, election_min_ms: 500, election_max_ms: 1000 };
        let config = openraft_config("c", timing).unwrap();
        assert_eq!(config.enable_leader_restore, Some(false));
        assert_eq!(config.enable_pre_vote, Some(true));
        assert_eq!(config.allow_log_reversion, None);
        assert!(config.quorum_loss_probe_interval.unwrap() >= 2 * timing.election_max_ms);
    }

    #[test]
    fn the_default_lease_outlasts_two_round_trips_of_200_ms() {
        let crate::config::Raft { heartbeat_ms, election_min_ms, election_max_ms, .. } =
            crate::config::Raft::default();
        let timing = Timing { heartbeat_ms, election_min_ms, election_max_ms };
        let interval_ms =
            |age_ms| timing.offer_interval(Some(Duration::from_millis(age_ms))).as_millis();
        assert_eq!([0, 80, 200, 400, 500].map(interval_ms), [75, 75, 15, 15, 75]);
        assert!(2 * 200 + interval_ms(400) < election_max_ms.into());
    }

    #[test]
    fn inconsistent_timing_is_refused() {
        let timing = Timing { heartbeat_ms: 1000, election_min_ms: 500, election_max_ms: 400 };
        assert!(openraft_config("c", timing).is_err());
    }
}
