//! Only nodes write the attributes that define a topic. They finish the changes that those describe without asking who
//! has begun them.

use quorate_proto::{
    topics::{self, PREFIX},
    v1::ErrorKind,
};
use quorate_state_machine::{
    attributes::Attributes, command::SetAttributes, level::FormatLevel, types::LogName,
};

use super::places;
use crate::api::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    logs, read,
};

fn applies(context: &Context, caller: &Caller, log: &str) -> bool {
    let topic = topics::split_name(log).map_or(log, |(topic, _)| topic);
    topics::is_topic_name(topic)
        && !topics::is_internal(log)
        && !caller.is_topic_step
        && context.levels.of_cluster() >= FormatLevel::V0_11
}

fn of_topic(attributes: Option<&Attributes>) -> Vec<(&String, &String)> {
    let entries = attributes.into_iter().flat_map(|attributes| attributes.entries());
    entries.filter(|(name, _)| name.starts_with(PREFIX)).collect()
}

fn refusal() -> ApiError {
    ApiError::invalid(format!(
        "the attributes whose names begin with {PREFIX:?} define a topic, and only nodes write them; nothing was \
         changed. Use the calls for topics, with an SDK, a command line or a gateway of 0.11.0 or later"
    ))
}

/// Checks a client's creation of a log. Returns the attributes to create it with.
pub(in crate::api) async fn check_creation(
    context: &Context,
    caller: &Caller,
    name: &LogName,
    attributes: Option<Attributes>,
    deadline: Deadline,
) -> Result<Option<Attributes>, ApiError> {
    if of_topic(attributes.as_ref()).is_empty() {
        places::check(context, caller, name, deadline).await?;
        return Ok(attributes);
    }
    if !applies(context, caller, name.as_str()) {
        return Ok(attributes);
    }
    let (_, group) = context.locate(name.as_str())?;
    if read::view(context, group, None, deadline).await?.state.log(name)?.is_some() {
        // Apply answers for a log that exists.
        return Ok(None);
    }
    if topics::split_name(name.as_str()).is_none() {
        return Err(refusal());
    }
    // A producer of 0.10.0 creates a partition that it misses during a growth. It finds it when it tries again.
    Err(ApiError::of(ErrorKind::Unavailable, refusal().0.message))
}

/// Checks a change of a log's attributes, and ties it to the attributes that were checked. Returns whether it has added
/// a version, so that a conflict is not the caller's.
pub(in crate::api) async fn check_change(
    context: &Context,
    caller: &Caller,
    command: &mut SetAttributes,
    deadline: Deadline,
) -> Result<bool, ApiError> {
    let name = command.name.as_str();
    if caller.is_topic_step {
        context.unfinished_topics.note(name);
    }
    if !applies(context, caller, name) {
        return Ok(false);
    }
    let (_, group) = context.locate(name)?;
    let view = read::view(context, group, None, deadline).await?.state;
    let log = view.log(&command.name)?.ok_or_else(|| ApiError::log_not_found(name))?;
    let log = view.with_attributes(log)?;
    let (stored, wanted) = (of_topic(log.attributes.as_ref()), of_topic(Some(&command.attributes)));
    let is_repair =
        wanted.is_empty() && quorate_client::topic::Topic::of(logs::info(group, &log)).is_err();
    let is_current = command.expected_version.is_none_or(|it| it == log.attributes_version);
    if is_current && stored != wanted && !is_repair {
        return Err(refusal());
    }
    let adds_version = command.expected_version.is_none();
    // No attributes get the highest version, so apply reports the conflict.
    command.expected_version = Some(if is_current { log.attributes_version } else { u64::MAX });
    command.incarnation.get_or_insert(log.shown());
    Ok(adds_version)
}
