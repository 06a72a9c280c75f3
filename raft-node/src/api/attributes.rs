//! A log's attributes on the wire, and the call that changes them.

use std::collections::BTreeMap;

use quorate_proto::v1 as wire;
use quorate_state_machine::{
    attributes::{Attributes, Versioned},
    command::SetAttributes,
    outcome::LogDescription,
    types::Incarnation,
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    logs,
    topics::guard,
};

pub(super) fn from_wire(wire: wire::Attributes) -> Result<Attributes, ApiError> {
    let mut entries = BTreeMap::new();
    for wire::Attribute { name, value } in wire.entries {
        if entries.insert(name, value).is_some() {
            return Err(ApiError::invalid("two attributes have the same name; send only one"));
        }
    }
    Ok(Attributes::new(entries)?)
}

/// The attributes of a log in another cluster.
pub(super) fn copied(wire: wire::Attributes) -> Result<Versioned, ApiError> {
    Ok(Versioned { version: wire.version.max(1), attributes: from_wire(wire)? })
}

/// `None` if the log never had any, or if they were not read.
pub(super) fn to_wire(log: &LogDescription) -> Option<wire::Attributes> {
    let entries = log.attributes.as_ref()?.entries().clone().into_iter();
    let entries = entries.map(|(name, value)| wire::Attribute { name, value }).collect();
    Some(wire::Attributes { entries, version: log.attributes_version })
}

pub(super) async fn set(
    context: &Context,
    caller: Caller,
    request: wire::SetAttributesRequest,
    deadline: Deadline,
) -> Result<wire::SetAttributesResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    let command = SetAttributes {
        name,
        attributes: from_wire(request.attributes.unwrap_or_default())?,
        incarnation: request.incarnation.map(Incarnation),
        expected_version: request.expected_version,
    };
    let (outcome, log) = loop {
        let mut command = command.clone();
        let is_tied = guard::check_change(context, &caller, &mut command, deadline).await?;
        match context.execute(group, caller.asks(command), deadline).await {
            Err(error) if is_tied && error.0.kind() == wire::ErrorKind::Conflict => {}
            done => break done?,
        }
    };
    let (position, stamp) = context.receipt(group, &outcome, log.incarnation);
    Ok(wire::SetAttributesResponse { position, stamp, log: Some(logs::info(group, &log)) })
}
