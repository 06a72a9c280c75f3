//! Topics as logs. Partition 0 of topic `T` is the log `T`, and partition n is `T/n`.
//!
//! | module | holds |
//! |---|---|
//! | `topic` | names, and what the attributes of a topic's logs mean |
//! | `settings`, `limits` | Kafka's settings; the retention that they give a log |
//! | `logs`, `permission` | finding, creating and removing a topic's logs; asking what the caller may do |
//! | `cache` | the lookup for all other requests |
//! | `metadata`, `create`, `delete`, `describe`, `alter` | the requests |
//! | `each` | the bounds on a request that names many topics |
//!
//! Every change is decided by one conditional write to `T`. The other logs follow in steps that anybody may repeat.

mod alter;
mod cache;
mod create;
mod delete;
mod describe;
mod each;
mod limits;
mod logs;
mod metadata;
mod permission;
mod settings;
mod topic;

pub(crate) use self::{
    alter::{alter_configs, incremental_alter_configs},
    cache::{Partition, Topics},
    create::{create_partitions, create_topics},
    delete::{delete_records, delete_topics},
    describe::describe_configs,
    metadata::metadata,
    topic::log_name,
};
