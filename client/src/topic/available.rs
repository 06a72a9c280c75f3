//! How producers and workers learn a topic's partitions, also while the group of partition 0 is
//! down.

use std::time::Duration;

use super::{Pending, Topic, Topics};
use crate::{Consistency, runtime};

/// How often they check whether partitions were added.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// How long they wait for a linearizable answer before any replica's is enough.
const PROOF_TIMEOUT: Duration = Duration::from_secs(2);

impl Topics {
    /// Like [`Self::find`]. If the first partition's group has no majority, a remaining replica
    /// answers, which may not know of the latest growth.
    ///
    /// # Errors
    /// The same as [`Self::find`].
    pub fn find_available<'a>(&'a self, name: &'a str) -> Pending<'a, Topic> {
        let from_replica = async move {
            runtime::sleep(PROOF_TIMEOUT.min(self.client.timeout() / 2)).await;
            let described = self.client.describe_log(name, &Consistency::eventual()).await.ok()?;
            Topic::of(described.0).ok().filter(|topic| !topic.deleting)
        };
        Box::pin(async move {
            tokio::select! {
                biased;
                found = self.find(name) => found,
                Some(topic) = from_replica => Ok(topic),
            }
        })
    }
}
