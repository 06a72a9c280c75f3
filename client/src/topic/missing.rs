//! Whether a missing partition is lost, or has yet to be created.
//!
//! The write that creates or grows a topic sets [`Topic::creating`], and the node clears it once all partitions exist.

use std::time::Duration;

use uuid::Uuid;

use super::{Pending, TopicError, Topics, definition::partition_of, log_name, logs};
use crate::LogInfo;

/// How long the search for the remains of a topic may delay the answer that there is no topic.
const REMAINS_TIMEOUT: Duration = Duration::from_secs(1);

impl Topics {
    /// Decides about a partition after the first, whose log was just found missing. `None`: the node is creating it.
    pub(super) fn examine<'a>(
        &'a self,
        name: &'a str,
        id: Option<Uuid>,
        index: u32,
    ) -> Pending<'a, Option<LogInfo>> {
        Box::pin(async move {
            // A deletion marks the topic first. So if it is unmarked after the log was missing, no
            // deletion removed the log.
            let topic = logs::find(&self.client, name).await?;
            if topic.id != id || !(1..topic.partitions).contains(&index) {
                return Err(TopicError::unknown(name));
            }
            if topic.is_copy() {
                return Err(TopicError::NotReady(format!(
                    "partition {index} of {name:?} has not been copied to this cluster yet"
                )));
            }
            if topic.creating && index >= topic.created {
                return Ok(None);
            }
            // The creation may have finished since the log was missing.
            match logs::describe(&self.client, &topic.log_name(index)).await? {
                Some(log) if topic.owns(&log) => Ok(Some(log)),
                Some(log) => Err(TopicError::Blocked(format!(
                    "partition {index} of the topic {name:?} is lost, and another log has its name \
                     {:?}. Save that log's records and delete it; then restore the partition, or \
                     recreate it with `quorate topic recreate {name} --partition {index}`",
                    log.name
                ))),
                None => Err(TopicError::Lost { topic: name.to_owned(), partition: index }),
            }
        })
    }

    /// Checks that a topic whose first log was not found has left no other partitions, as far as
    /// the caller can see in the groups that answer. Call it before you create a topic implicitly.
    ///
    /// # Errors
    /// [`TopicError::Lost`] for partition 0.
    pub fn check_not_lost<'a>(&'a self, name: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            let quick = self.client.with_timeout(REMAINS_TIMEOUT).topics();
            let prefix = format!("{name}/");
            // A list omits the logs to which the caller may only append.
            let second = log_name(name, 1);
            let (listed, second) =
                futures::join!(quick.logs_below(&prefix), logs::peek(&quick.client, &second));
            let listed = listed.into_iter().flat_map(|listed| listed.logs);
            let remains =
                listed.chain(second.ok().flatten()).any(|log| partition_of(name, &log).is_some());
            // The partitions may belong to a topic that was created meanwhile.
            if remains && self.lookup(name).await?.is_none() {
                return Err(TopicError::Lost { topic: name.to_owned(), partition: 0 });
            }
            Ok(())
        })
    }
}
