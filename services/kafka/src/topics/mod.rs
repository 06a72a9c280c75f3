//! Kafka's requests about topics. [`quorate_client::topic`] defines what a topic is.
//!
//! | module | holds |
//! |---|---|
//! | `cache` | the lookup for all other requests |
//! | `metadata`, `create`, `delete`, `describe`, `alter` | the requests |
//! | `upgrade` | cleanup policies that version 0.8.0 has only stored |
//! | `each` | the bounds on a request that names many topics |

mod alter;
mod cache;
mod create;
mod delete;
mod describe;
mod each;
mod metadata;
mod upgrade;

use quorate_client::topic::{self, Topic, TopicError};

pub(crate) use self::{
    alter::{alter_configs, incremental_alter_configs},
    cache::{Partition, Topics},
    create::{create_partitions, create_topics},
    delete::{delete_records, delete_topics},
    describe::describe_configs,
    metadata::metadata,
    upgrade::Upgrades,
};
use crate::{call::Call, refusal::Refusal};

/// The log of a partition. A negative index results in a name that no partition has.
pub(crate) fn log_name(topic: &str, index: i32) -> String {
    topic::log_name(topic, index.cast_unsigned())
}

/// The cluster's topics, with the caller's permissions.
fn topics_of(call: &Call) -> topic::Topics {
    call.caller.client.topics().administrator(call.caller.administrator)
}

/// A topic whose name Kafka allows. That hides single partitions and internal logs.
async fn find(call: &Call, name: &str) -> Result<Topic, Refusal> {
    topic::check_name(name)?;
    let topic = topics_of(call).find(name).await?;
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
