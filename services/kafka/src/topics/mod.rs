//! Kafka's requests about topics. [`quorate_client::topic`] defines what a topic is.
//!
//! | module | holds |
//! |---|---|
//! | `cache` | the lookup for all other requests |
//! | `ids`, `identify` | topic ids; the lookups between names and ids |
//! | `metadata`, `create`, `delete`, `describe`, `alter` | the requests |
//! | `defaults`, `followers` | the settings of all brokers; the topics that follow them |
//! | `group_settings` | a group's own session timeout, which is stored with them |
//! | `partitions`, `placement`, `sizes` | the requests of tools about partitions |
//! | `survey` | the replicas that a partition is reported to have |
//! | `epochs`, `announced` | leader epochs, and those that Metadata announces |
//! | `copies` | a mirror's copies, and logs that are being restored |
//! | `upgrade` | cleanup policies that version 0.8.0 has only stored |
//! | `each` | the bounds on a request that names many topics |

mod alter;
mod announced;
mod cache;
mod copies;
mod create;
mod defaults;
mod delete;
mod describe;
mod each;
mod epochs;
mod followers;
mod group_settings;
mod identify;
mod ids;
mod metadata;
mod partitions;
mod placement;
mod sizes;
mod survey;
mod upgrade;

use kafka_protocol::ResponseError;
use quorate_client::topic::{self, Topic, TopicError};

pub(crate) use self::{
    alter::{alter_configs, incremental_alter_configs},
    announced::Announced,
    cache::{Partition, Topics},
    copies::{describe_log, level_of},
    create::{create_partitions, create_topics},
    defaults::{Defaults, configured_groups, maintain as maintain_defaults},
    delete::{delete_records, delete_topics},
    describe::describe_configs,
    epochs::{EpochEnd, Epochs, NO_EPOCH},
    identify::Identified,
    ids::unknown_id,
    metadata::{list, metadata},
    partitions::describe_topic_partitions,
    placement::{
        alter_partition_reassignments, alter_replica_log_dirs, elect_leaders,
        list_partition_reassignments,
    },
    sizes::describe_log_dirs,
    upgrade::Upgrades,
};
use crate::{call::Call, refusal::Refusal};

/// The log of a partition. A negative index results in a name that no partition has.
pub(crate) fn log_name(topic: &str, index: i32) -> String {
    topic::log_name(topic, index.cast_unsigned())
}

/// The cluster's topics, with the caller's permissions.
fn topics_of(call: &Call) -> topic::Topics {
    call.caller.client.topics()
}

/// The same for a change of the topic `name`, which must not go to a site that another one has replaced.
async fn topics_to_change(call: &Call, name: &str) -> Result<topic::Topics, Refusal> {
    if Box::pin(call.gateway.sites.await_writer(&call.caller.client, name)).await {
        return Ok(topics_of(call));
    }
    let message = format!(
        "another site has taken over the topic {name:?}, and the gateway has not reached it yet; \
         nothing was changed, so try again"
    );
    Err(Refusal::new(ResponseError::RequestTimedOut, message))
}

/// A topic whose name Kafka allows. That hides single partitions and internal logs.
async fn find(call: &Call, name: &str) -> Result<Topic, Refusal> {
    topic::check_name(name)?;
    if let Some(copy) = copies::describe_copy(call, name).await? {
        return Some(Topic::of(copy)?).filter(|topic| !topic.deleting).ok_or_else(|| unknown(name));
    }
    let topic = topics_of(call).find(name).await?;
    copies::check_restored(&topic.log)?;
    upgrade::consider(call, &topic);
    Ok(topic)
}

/// Passes on the result of a change, and drops what it has outdated in the cache.
fn changed<T>(call: &Call, name: &str, result: Result<T, TopicError>) -> Result<T, Refusal> {
    // During an outage, the last known state keeps the other partitions working.
    if result.is_ok() {
        call.gateway.topics.forget(name);
    }
    Ok(result?)
}

fn unknown(name: &str) -> Refusal {
    TopicError::unknown(name).into()
}
