//! Partitions whose retention is not that of partition 0.
//!
//! `quorate log retention` and a restore change single logs, and a topic's settings describe only its first.

use std::{fmt, time::Duration};

use futures::future::BoxFuture;

use super::{
    Partition, Topic, Topics,
    definition::stored_settings,
    limits, logs,
    settings::{RETENTION_BYTES, RETENTION_MS, Settings},
};
use crate::Consistency;

/// How long a comparison waits for a partition whose group may be down.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The settings that delete records.
const COMPARED: [&str; 2] = [RETENTION_MS, RETENTION_BYTES];

/// A setting in which some partitions differ from partition 0; from [`Topics::differences`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// `retention.ms` or `retention.bytes`.
    pub setting: &'static str,
    /// Its value in partition 0, which is reported as the topic's. -1 is no limit.
    pub first: i64,
    /// Each partition with another value, and that value.
    pub others: Vec<(u32, i64)>,
}

impl Difference {
    /// Without the partitions that already have the value in `wanted`. `None`: no other one differs.
    #[must_use]
    pub fn apart_from(mut self, wanted: &Settings) -> Option<Self> {
        let wanted = value(wanted, self.setting);
        self.others.retain(|(_, own)| *own != wanted);
        (!self.others.is_empty()).then_some(self)
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is {} in partition 0", self.setting, self.first)?;
        if let Some((index, value)) = self.others.first() {
            write!(f, ", but {value} in partition {index}")?;
        }
        if self.others.len() > 1 {
            write!(f, ", and differs in {} more", self.others.len() - 1)?;
        }
        Ok(())
    }
}

/// Every negative value is no limit.
fn value(settings: &Settings, name: &str) -> i64 {
    settings.number(name).max(-1)
}

impl Topic {
    /// Whether partition 0 of several has another retention than the topic's stored settings ask for.
    pub fn has_own_retention(&self) -> bool {
        let stored = stored_settings(&self.log);
        let real = limits::in_effect(self);
        self.partitions > 1
            && COMPARED.iter().any(|name| value(&stored, name) != value(&real, name))
    }

    /// Compares the retention of these partitions with that of partition 0.
    pub fn differences(&self, partitions: &[Partition]) -> Vec<Difference> {
        let first = limits::in_effect(self);
        let new =
            |setting| Difference { setting, first: value(&first, setting), others: Vec::new() };
        let mut differences = Vec::from(COMPARED.map(new));
        for Partition { index, log } in partitions {
            let Ok(log) = log else { continue };
            let real = limits::in_effect(&Self { log: log.clone(), ..self.clone() });
            for difference in &mut differences {
                let own = value(&real, difference.setting);
                difference.others.extend((own != difference.first).then_some((*index, own)));
            }
        }
        differences.retain(|difference| !difference.others.is_empty());
        differences
    }
}

impl Topics {
    /// Compares the retention of all partitions with that of partition 0. It leaves out those that don't answer
    /// within two seconds.
    pub fn differences<'a>(&'a self, topic: &'a Topic) -> BoxFuture<'a, Vec<Difference>> {
        Box::pin(async move {
            let quick = self.client.with_timeout(TIMEOUT.min(self.client.timeout())).topics();
            topic.differences(&quick.partitions(topic).await)
        })
    }

    /// Like [`Self::differences`], but a partition that is down counts as a remaining replica knows it.
    pub async fn last_known_differences(&self, topic: &Topic) -> Vec<Difference> {
        let quick = &self.client.with_timeout(TIMEOUT.min(self.client.timeout()));
        let recall = |index| async move {
            let log = match quick.topics().inspect(topic, index).await {
                Err(error) if error.is_outage() => {
                    let described =
                        quick.describe_log(&topic.log_name(index), &Consistency::eventual()).await;
                    described.map(|(log, _)| log).map_err(|_| error)
                }
                log => log,
            };
            Partition { index, log }
        };
        topic.differences(&logs::read_each(topic.partitions, recall).await)
    }
}
