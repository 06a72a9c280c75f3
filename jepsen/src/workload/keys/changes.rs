//! Fences a second topic and changes its retention, while it grows. A change that has returned must hold in every
//! partition.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Result, ensure};
use quorate_client::{
    AppendOptions, Client, LogInfo, Retention,
    topic::{Settings, Topic, TopicError},
};
use tokio::time::sleep;

use crate::{finding::Finding, record::Recorder};

const FIRST_PARTITIONS: u32 = 3;
const MOST_PARTITIONS: u32 = 40;
const PAUSE: Duration = Duration::from_millis(250);

/// The client that changes the topic.
#[derive(Clone, Debug)]
pub struct Changer {
    pub client: Client,
    pub topic: String,
    pub recorder: Recorder,
    /// The changes that were checked in all partitions.
    pub checked: Arc<AtomicU64>,
    /// The epoch of the last fence that has returned.
    pub fenced: Arc<AtomicU64>,
    /// Rounds between two growths.
    pub rounds_to_grow: u32,
}

impl Changer {
    pub fn new(client: Client, topic: String, recorder: &Recorder) -> Self {
        let (checked, fenced) = Default::default();
        Self { client, topic, recorder: recorder.clone(), checked, fenced, rounds_to_grow: 8 }
    }

    pub async fn create(&self) -> Result<()> {
        let topic = Topic::new(&self.topic, FIRST_PARTITIONS, Settings::default());
        match self.client.topics().create(&topic).await {
            Ok(_) | Err(TopicError::Exists(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Runs until the first finding. Other errors are those of faults.
    pub async fn run(self) {
        let mut unanswered = BTreeSet::new();
        for round in 1.. {
            let grown = FIRST_PARTITIONS + round as u32 / self.rounds_to_grow;
            let topics = self.client.topics();
            let change = async {
                match round % 2 {
                    0 => self.fence().await,
                    _ => self.retain(round, &mut unanswered).await,
                }
            };
            let (changed, _) =
                tokio::join!(change, topics.grow(&self.topic, grown.min(MOST_PARTITIONS)));
            match changed.map_err(anyhow::Error::downcast) {
                Ok(()) => _ = self.checked.fetch_add(1, Ordering::Relaxed),
                Err(Ok(finding)) => return self.recorder.found(&finding),
                Err(Err(_)) => {}
            }
            sleep(PAUSE).await;
        }
    }

    async fn partitions(&self) -> Result<Vec<LogInfo>> {
        let topics = self.client.topics();
        let topic = topics.find(&self.topic).await?;
        let mut logs = Vec::new();
        for index in 0..topic.partitions {
            logs.push(topics.partition(&topic, index).await?);
        }
        Ok(logs)
    }

    async fn fence(&self) -> Result<()> {
        let epoch = self.client.fence(&self.topic, None, None).await?.writer_epoch;
        self.fenced.store(epoch, Ordering::Relaxed);
        self.check_last_fence().await
    }

    /// Fails also if a partition is missing.
    pub async fn check_last_fence(&self) -> Result<()> {
        let epoch = self.fenced.load(Ordering::Relaxed);
        for log in self.partitions().await? {
            // The writer that this partition would still accept, if the fence had missed it.
            let earlier = log.writer_epoch.filter(|own| *own < epoch);
            let options = AppendOptions { writer_epoch: earlier, ..AppendOptions::default() };
            let appended = self.client.append_with(&log.name, ["stale"], &options).await;
            let what = format!("{} took the epoch {earlier:?} after a fence to {epoch}", log.name);
            ensure!(appended.is_err(), Finding { name: "topic-fence-passed", what });
        }
        Ok(())
    }

    /// An earlier change that got no answer may still take effect.
    async fn retain(&self, records: u64, unanswered: &mut BTreeSet<u64>) -> Result<()> {
        let limits = Retention { max_records: Some(records), ..Retention::default() };
        unanswered.insert(records);
        self.client.set_retention(&self.topic, Some(&limits), None).await?;
        unanswered.remove(&records);
        for log in self.partitions().await? {
            let found = Retention::of(&log).and_then(|limits| limits.max_records);
            let is_right = found.is_some_and(|it| it == records || unanswered.contains(&it));
            let what = format!("{} keeps {found:?} records after a change to {records}", log.name);
            ensure!(is_right, Finding { name: "topic-changed-in-part", what });
        }
        Ok(())
    }
}
