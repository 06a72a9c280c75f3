//! Topics. The leader of partition 0 makes every change, one at a time.
//!
//! It authorizes the whole change, and decides it with one conditional write to the attributes of partition 0, as the
//! caller. That write sets a flag. The node then takes the steps in the other partitions in its own name, and clears the
//! flag. Every step can be repeated, so whichever node leads partition 0 can finish the change.
//!
//! - `service`: the RPCs; `describe`: those that only read.
//! - `job`: what the changes share; `turns`: one at a time; `errors`: their failures, as callers see them.
//! - `create`, `configure`, `delete`, `recreate`: the changes.
//! - `partitions`, `limits`, `saved`: the steps that create partitions, give them limits, and copy the settings.
//! - `controller`: finishes the changes that were interrupted.
//! - `whole`, `spread`: a call about a log that names a topic, such as a fence.
//! - `guard`, `places`: keep clients from writing a topic's attributes, and from taking a partition's name.

mod configure;
mod controller;
mod create;
mod delete;
mod describe;
mod errors;
pub(super) mod guard;
mod job;
mod limits;
mod partitions;
mod places;
mod recreate;
mod saved;
mod service;
mod spread;
mod turns;
mod whole;

use quorate_client::topic::Topic;
use quorate_proto::{
    topics::{self, ID},
    v1::ErrorReason,
};
use quorate_state_machine::level::FormatLevel;

pub use self::{
    controller::{Unfinished, finish_changes},
    service::Topics,
    turns::Turns,
};
pub(super) use self::{delete::delete_by_log_name, whole::Whole};
use super::{context::Context, errors::ApiError, logs};

/// The topic that begins with this log, as this node has applied it. The nodes of the previous release accept no write on
/// behalf of a principal, so there is none below this release's level.
fn applied_topic(context: &Context, name: &str) -> Result<Option<Topic>, ApiError> {
    if !topics::is_topic_name(name) || context.levels.of_cluster() < FormatLevel::V0_11 {
        return Ok(None);
    }
    let (name, group) = context.locate(name)?;
    let view = context.replicas.get(group)?.group().view()?;
    let Some(log) = view.log(&name)?.filter(|log| log.attributes_version > 0) else {
        return Ok(None);
    };
    let log = logs::info(group, &view.with_attributes(log)?);
    // A log with invalid attributes has no known partitions, and must remain deletable.
    Ok(topics::attribute(&log, ID).is_some().then(|| Topic::of(log).ok()).flatten())
}

/// Refuses a request that makes sense for only one partition, if `name` has several. `why` completes the message.
pub(super) fn refuse_several(context: &Context, name: &str, why: &str) -> Result<(), ApiError> {
    let Some(topic) = applied_topic(context, name)?.filter(|topic| topic.partitions > 1) else {
        return Ok(());
    };
    let partitions = topic.partitions;
    let message = format!(
        "{name:?} is a topic with {partitions} partitions, and {why}; nothing was changed. Name the partition"
    );
    let mut error = ApiError::invalid(message).with_reason(ErrorReason::Partitioned);
    error.0.log = name.to_owned();
    error.0.partitions = partitions;
    Err(error)
}
