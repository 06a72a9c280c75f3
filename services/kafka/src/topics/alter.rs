//! AlterConfigs and IncrementalAlterConfigs.

use std::collections::HashSet;

use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_request, alter_configs_response,
    incremental_alter_configs_request, incremental_alter_configs_response,
};
use quorate_client::topic::{self, Edit, Operation, TopicError, check_name};

use super::{
    changed, defaults,
    describe::{BROKER, GROUP, TOPIC, unsupported},
    each::{each_once, error_of, malformed},
    topics_to_change,
};
use crate::{call::Call, refusal::Refusal};

/// Kafka's numbers for the operations on a setting.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// What a request asks for one resource.
struct Change<'a> {
    resource: (i8, &'a str),
    /// Settings that aren't named get their defaults.
    replaces: bool,
    /// A setting, an operation and its value.
    edits: Vec<(&'a str, i8, Option<&'a str>)>,
}

impl<'a> Change<'a> {
    fn replacing(resource: &'a alter_configs_request::AlterConfigsResource) -> Self {
        let edits = resource.configs.iter().map(|to| (to.name.as_str(), SET, to.value.as_deref()));
        let resource = (resource.resource_type, resource.resource_name.as_str());
        Self { resource, replaces: true, edits: edits.collect() }
    }

    fn incremental(resource: &'a incremental_alter_configs_request::AlterConfigsResource) -> Self {
        let edits = resource
            .configs
            .iter()
            .map(|to| (to.name.as_str(), to.config_operation, to.value.as_deref()));
        let resource = (resource.resource_type, resource.resource_name.as_str());
        Self { resource, replaces: false, edits: edits.collect() }
    }

    /// The same change in the SDK's terms.
    fn decoded(&self) -> Result<topic::Change, Refusal> {
        let mut named = HashSet::new();
        let mut edits = Vec::new();
        for &(name, operation, value) in &self.edits {
            let operation = match (operation, value) {
                _ if !named.insert(name) => Err(malformed(format!("{name:.100} is changed twice"))),
                (DELETE, _) => Ok(Operation::Reset),
                (SET, Some(value)) => Ok(Operation::Set(value.to_owned())),
                (APPEND, Some(value)) => Ok(Operation::Append(value.to_owned())),
                (SUBTRACT, Some(value)) => Ok(Operation::Subtract(value.to_owned())),
                (SET | APPEND | SUBTRACT, None) => {
                    Err(malformed(format!("{name:.100} needs a value")))
                }
                _ => Err(malformed(format!("there is no operation {operation} on settings"))),
            }?;
            edits.push(Edit { name: name.to_owned(), operation });
        }
        Ok(topic::Change { replaces: self.replaces, edits })
    }
}

pub(crate) async fn alter_configs(
    call: &Call,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let changes: Vec<_> = request.resources.iter().map(Change::replacing).collect();
    let results = alter_each(call, &changes, request.validate_only).await;
    let responses = request.resources.iter().zip(results).map(|(resource, result)| {
        let (code, message) = error_of(&result);
        alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

pub(crate) async fn incremental_alter_configs(
    call: &Call,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let changes: Vec<_> = request.resources.iter().map(Change::incremental).collect();
    let results = alter_each(call, &changes, request.validate_only).await;
    let responses = request.resources.iter().zip(results).map(|(resource, result)| {
        let (code, message) = error_of(&result);
        incremental_alter_configs_response::AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(code)
            .with_error_message(message)
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

async fn alter_each(
    call: &Call,
    changes: &[Change<'_>],
    validate_only: bool,
) -> Vec<Result<(), Refusal>> {
    each_once(changes, |change| change.resource, |change| alter(call, change, validate_only)).await
}

async fn alter(call: &Call, change: &Change<'_>, validate_only: bool) -> Result<(), Refusal> {
    let name = match change.resource {
        (TOPIC, name) => name,
        (BROKER, "") => return defaults::alter(call, &change.decoded()?, validate_only).await,
        (BROKER, _) => {
            let message = "all brokers have the same settings; change them with --entity-default, \
                           which is the broker with the empty name";
            return Err(TopicError::InvalidSetting(message.to_owned()).into());
        }
        (GROUP, group) => {
            return defaults::alter_group(call, group, &change.decoded()?, validate_only).await;
        }
        (other, _) => return Err(unsupported(other)),
    };
    check_name(name)?;
    let change = change.decoded()?;
    let topics = topics_to_change(call, name).await?.dry_run(validate_only);
    let result =
        if change.replaces || change.edits.iter().any(|edit| edit.operation == Operation::Reset) {
            let defaults = defaults::current(&call.gateway).await;
            topics.configure_inheriting(name, &change, &defaults).await
        } else {
            topics.configure(name, &change).await
        };
    changed(call, name, result)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::ResponseError::InvalidRequest;

    use super::*;

    #[test]
    fn malformed_edits_are_refused() {
        for edits in [
            vec![("flush.ms", SET, Some("1")), ("flush.ms", SET, Some("2"))],
            vec![("flush.ms", SET, None)],
            vec![("flush.ms", 4, Some("1"))],
        ] {
            let change = Change { resource: (TOPIC, "t"), replaces: false, edits };
            assert_eq!(change.decoded().unwrap_err().error, InvalidRequest, "{:?}", change.edits);
        }
    }
}
