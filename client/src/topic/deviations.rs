//! Where the effect of a setting differs from its value.

use super::{
    Topic,
    settings::{
        COMPRESSION_TYPE, DOWNCONVERSION, FORMAT_VERSION, MAX_DECOMPRESSED_BYTES,
        MAX_MESSAGE_BYTES, MIN_INSYNC_REPLICAS, Settings, TIMESTAMP_TYPE,
    },
};
use crate::{MAX_RECORD_BYTES, WhoAmIResponse};

/// The name under which a [`Deviation`] reports the replication factor, which is not a setting in Kafka.
const REPLICATION_FACTOR: &str = "replication.factor";

/// What Kafka's default for `max.message.bytes` allows in addition to a round size.
const BATCH_OVERHEAD_BYTES: usize = 12;

const DEFAULT_LEVELS: &str = "gateways compress at Kafka's default levels";
const NO_REASSIGNMENTS: &str = "there are no reassignments to throttle";
const ONE_FORMAT: &str = "clients get only the record format of Kafka 0.11 and later";

/// These behave like their defaults, whatever they are set to, and the reason.
const FIXED: &[(&str, &str)] = &[
    ("compression.gzip.level", DEFAULT_LEVELS),
    ("compression.lz4.level", DEFAULT_LEVELS),
    ("compression.zstd.level", DEFAULT_LEVELS),
    ("errors.deadletterqueue.group.enable", "there are no share groups"),
    ("follower.replication.throttled.replicas", NO_REASSIGNMENTS),
    ("leader.replication.throttled.replicas", NO_REASSIGNMENTS),
    (DOWNCONVERSION, ONE_FORMAT),
    (FORMAT_VERSION, ONE_FORMAT),
    ("min.cleanable.dirty.ratio", "compaction doesn't wait for a ratio"),
    ("remote.storage.enable", "records stay on the nodes; an archive keeps them elsewhere"),
    ("unclean.leader.election.enable", "only a replica with all acknowledged records can lead"),
];

/// How many copies of a record the cluster keeps. The default is the least: one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durability {
    /// 0: unknown.
    voters: u32,
}

impl Durability {
    /// What a node has reported. `None` if it doesn't know.
    #[must_use]
    pub fn of(answer: &WhoAmIResponse) -> Option<Self> {
        (answer.voters > 0).then_some(Self { voters: answer.voters })
    }

    /// The number of voters that store each partition.
    #[must_use]
    pub fn replicas(self) -> u32 {
        self.voters.max(1)
    }

    /// The number of them that have a record on disk before it is acknowledged.
    #[must_use]
    pub fn majority(self) -> u32 {
        self.replicas() / 2 + 1
    }

    /// The value that Kafka's tools read back: the stated one, unless that would promise more copies than exist.
    #[must_use]
    pub fn reported(self, setting: &str, stated: &str) -> String {
        let promises_more = |count: u32| count > self.majority();
        match setting == MIN_INSYNC_REPLICAS && stated.parse().is_ok_and(promises_more) {
            true => self.majority().to_string(),
            false => stated.to_owned(),
        }
    }
}

/// A value that is accepted, but has another effect; from [`Topic::deviations`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deviation {
    /// The setting's name, or `replication.factor`.
    pub setting: &'static str,
    /// The value that was declared or inherited.
    pub stated: String,
    /// The value that describes what happens.
    pub real: String,
    /// Why the two differ.
    pub reason: &'static str,
}

impl Deviation {
    /// Whether its real value depends on the cluster's [`Durability`].
    #[must_use]
    pub fn concerns_replicas(&self) -> bool {
        [REPLICATION_FACTOR, MIN_INSYNC_REPLICAS].contains(&self.setting)
    }
}

impl std::fmt::Display for Deviation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { setting, stated, real, reason } = self;
        let real = if real.is_empty() { "empty" } else { real };
        write!(f, "{setting} is {real} in effect, not {}: {reason}", stated.escape_debug())
    }
}

impl Settings {
    /// Replaces each value that can't be honoured with the one that describes what happens. It knows no cluster, so
    /// `min.insync.replicas` becomes 1; see [`Self::real_with`].
    #[must_use]
    pub fn real(self) -> Self {
        self.real_with(Durability::default())
    }

    /// Like [`Self::real`], in a cluster with this durability.
    #[must_use]
    pub fn real_with(mut self, durability: Durability) -> Self {
        for Deviation { setting, real, .. } in self.deviations(durability) {
            self.put(setting, Some(&real));
        }
        self
    }

    /// The given settings whose effect differs from their value, sorted by name.
    pub fn deviations(&self, durability: Durability) -> Vec<Deviation> {
        let deviation = |(setting, stated): (&'static str, &str)| {
            let (real, reason) = self.effect(setting, durability)?;
            (real != stated).then(|| Deviation { setting, stated: stated.to_owned(), real, reason })
        };
        self.iter().filter_map(deviation).collect()
    }

    /// The real value and its reason. `None` if the setting is honoured, or has no effect that a client could observe.
    fn effect(&self, setting: &str, durability: Durability) -> Option<(String, &'static str)> {
        let at_most = |bytes: usize| {
            let real = self.number(setting).min(bytes as i64);
            Some((real.to_string(), "a record has at most 10 MiB"))
        };
        match setting {
            MAX_DECOMPRESSED_BYTES => at_most(MAX_RECORD_BYTES),
            MAX_MESSAGE_BYTES => at_most(MAX_RECORD_BYTES + BATCH_OVERHEAD_BYTES),
            MIN_INSYNC_REPLICAS => {
                let reason = "every append waits for a majority of the voters";
                Some((durability.majority().to_string(), reason))
            }
            COMPRESSION_TYPE => {
                // Records without their producer's times are stored plain. Gateways compress only those of tables.
                let is_plain = !self.compacts() && self.value(TIMESTAMP_TYPE) == "LogAppendTime";
                let reason = "records with LogAppendTime are stored and served uncompressed";
                (is_plain && self.value(setting) != "producer")
                    .then(|| ("uncompressed".to_owned(), reason))
            }
            _ => {
                let (_, reason) = FIXED.iter().find(|(fixed, _)| *fixed == setting)?;
                Some((Self::default().value(setting).to_owned(), reason))
            }
        }
    }
}

impl Topic {
    /// The settings, and the replication factor, whose effect differs from what was declared or inherited.
    pub fn deviations(&self, durability: Durability) -> Vec<Deviation> {
        let mut deviations = self.settings.deviations(durability);
        let real = durability.replicas();
        let factor = self.replicas.filter(|stated| *stated != real).map(|stated| Deviation {
            setting: REPLICATION_FACTOR,
            stated: stated.to_string(),
            real: real.to_string(),
            reason: "each voter of a partition's Raft group has a replica",
        });
        deviations.extend(factor);
        deviations
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: Durability = Durability { voters: 3 };

    #[test]
    fn a_value_that_is_not_honoured_is_replaced_with_the_real_one() {
        for (name, value, real) in [
            (MAX_MESSAGE_BYTES, "2147483647", "10485772"),
            (MAX_MESSAGE_BYTES, "10485760", "10485760"),
            (MAX_DECOMPRESSED_BYTES, "2147483639", "10485760"),
            (MIN_INSYNC_REPLICAS, "1", "2"),
            (MIN_INSYNC_REPLICAS, "2", "2"),
            (MIN_INSYNC_REPLICAS, "3", "2"),
            (DOWNCONVERSION, "true", "false"),
            (COMPRESSION_TYPE, "gzip", "gzip"),
            ("retention.ms", "5", "5"),
        ] {
            let mut settings = Settings::default();
            settings.set(name, value).unwrap();
            assert_eq!(settings.deviations(THREE).is_empty(), value == real, "{name}={value}");
            assert_eq!(settings.real_with(THREE).iter().collect::<Vec<_>>(), [(name, real)]);
        }
    }

    #[test]
    fn the_default_for_compressed_records_is_the_limit_of_every_log() {
        assert_eq!(Settings::default().number(MAX_DECOMPRESSED_BYTES), MAX_RECORD_BYTES as i64);
    }

    #[test]
    fn tools_never_read_back_more_copies_than_an_append_waits_for() {
        for (voters, stated, reported) in [
            (0, "2", "1"),
            (1, "2", "1"),
            (3, "1", "1"),
            (3, "2", "2"),
            (3, "3", "2"),
            (5, "3", "3"),
        ] {
            assert_eq!(Durability { voters }.reported(MIN_INSYNC_REPLICAS, stated), reported);
        }
        assert_eq!(THREE.reported("retention.ms", "7"), "7");
    }
}
