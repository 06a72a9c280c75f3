//! AlterConfigs and IncrementalAlterConfigs.

use std::collections::HashSet;

use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_request, alter_configs_response,
    incremental_alter_configs_request, incremental_alter_configs_response,
};
use quorate_client::Client;

use super::{
    describe::{BROKER, TOPIC, unsupported},
    each::{each_once, error_of, malformed},
    limits::{self, Limits},
    logs,
    permission::{self, Action},
    settings::{POLICY, Settings, invalid},
    topic::{Topic, stored_settings, unknown},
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

    /// The topic after the change.
    fn applied_to(&self, topic: &Topic) -> Result<Topic, Refusal> {
        let mut settings = if self.replaces { Settings::default() } else { topic.settings.clone() };
        let mut named = HashSet::new();
        for &(name, operation, value) in &self.edits {
            match (operation, value) {
                _ if !named.insert(name) => Err(malformed(format!("{name:.100} is changed twice"))),
                (DELETE, _) => settings.reset(name),
                (SET, Some(value)) => settings.set(name, value),
                (APPEND, Some(value)) => settings.append(name, value),
                (SUBTRACT, Some(value)) => settings.subtract(name, value),
                (SET | APPEND | SUBTRACT, None) => {
                    Err(malformed(format!("{name:.100} needs a value")))
                }
                _ => Err(malformed(format!("there is no operation {operation} on settings"))),
            }?;
        }
        if topic.is_table() {
            if settings.given(POLICY).is_some_and(|policy| policy != "compact") {
                return Err(invalid(format!(
                    "{POLICY} must stay compact, because the topic is a table, whose rows don't \
                     expire; create another topic"
                )));
            }
            settings.set_compact();
        }
        settings.check()?;
        let mut changed = Topic { settings, ..topic.clone() };
        // Naming a setting applies it even if the first log has it already, because the others may not.
        changed.applying |= named.iter().any(|name| limits::depend_on(topic, name))
            || Limits::wanted(&changed, &topic.log) != Limits::wanted(topic, &topic.log);
        Ok(changed)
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
    let client = &call.caller.client;
    let name = match change.resource {
        (TOPIC, name) => name,
        (BROKER, _) => {
            return Err(invalid("a broker's settings are fixed; change those of a topic"));
        }
        (other, _) => return Err(unsupported(other)),
    };
    loop {
        let changed = change.applied_to(&logs::find(client, name).await?)?;
        if changed.applying {
            permission::check(&call.caller, Action::Configure, name, changed.partitions - 1)
                .await?;
        }
        if validate_only {
            return permission::check(&call.caller, Action::Configure, name, 0).await;
        }
        if let Some(stored) = logs::store(client, &changed).await? {
            call.gateway.topics.forget(name);
            return if changed.applying { apply(client, stored).await } else { Ok(()) };
        }
    }
}

/// Gives all logs the limits of the stored settings. If another request changes those meanwhile, the writes of the two
/// can arrive in any order, so each begins again until its settings were the stored ones throughout.
async fn apply(client: &Client, mut topic: Topic) -> Result<(), Refusal> {
    loop {
        // The first log is last, because DescribeConfigs reports its limits.
        logs::for_partitions(1..topic.partitions, |index| limit(client, &topic, index)).await?;
        limit(client, &topic, 0).await?;
        topic.applying = false;
        if logs::store(client, &topic).await?.is_some() {
            return Ok(());
        }
        let newer = logs::find(client, topic.name()).await?;
        if newer.log.incarnation != topic.log.incarnation {
            return Err(unknown(topic.name()));
        }
        // The first log's limits may be this request's outdated ones.
        let settings = stored_settings(&newer.log);
        topic = Topic { settings, ..newer };
    }
}

async fn limit(client: &Client, topic: &Topic, index: i32) -> Result<(), Refusal> {
    let log = logs::partition(client, topic, index).await?;
    let (has, wanted) = (Limits::of(&log), Limits::wanted(topic, &log));
    let incarnation = Some(log.incarnation);
    if let Some(limits) = wanted.table.filter(|_| wanted.table != has.table) {
        client.set_table_limits(&log.name, &limits, incarnation).await?;
    }
    if wanted.retention != has.retention {
        client.set_retention_policy(&log.name, wanted.retention.as_ref(), incarnation).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kafka_protocol::ResponseError::{InvalidConfig, InvalidRequest};

    use super::*;

    #[test]
    fn a_change_is_checked_as_a_whole_and_touches_the_logs_only_if_it_concerns_them() {
        let topic = |name, value| {
            let mut settings = Settings::default();
            settings.set(name, value).unwrap();
            Topic::new("t", 2, settings)
        };
        let (log, table) = (topic("retention.ms", "5"), topic(POLICY, "compact"));
        let set = |name, value| (name, SET, Some(value));
        for (topic, replaces, edits, applying) in [
            (&log, false, vec![set("segment.ms", "1")], Ok(false)),
            (&log, true, vec![set("segment.ms", "1")], Ok(true)),
            (&log, false, vec![set("retention.ms", "5")], Ok(true)),
            (&log, false, vec![set("flush.ms", "1"), set("flush.ms", "2")], Err(InvalidRequest)),
            (&log, false, vec![("flush.ms", SET, None)], Err(InvalidRequest)),
            (&log, false, vec![("flush.ms", 4, Some("1"))], Err(InvalidRequest)),
            (&log, false, vec![("flush.days", DELETE, None)], Err(InvalidConfig)),
            (
                &log,
                false,
                vec![set("min.compaction.lag.ms", "2"), set("max.compaction.lag.ms", "1")],
                Err(InvalidConfig),
            ),
            (&table, false, vec![set("segment.ms", "1")], Ok(true)),
            (&table, false, vec![set("retention.ms", "1")], Ok(false)),
            (&table, true, vec![], Ok(false)),
            (&table, false, vec![set(POLICY, "delete")], Err(InvalidConfig)),
            (&table, false, vec![(POLICY, APPEND, Some("delete"))], Err(InvalidConfig)),
        ] {
            let change = Change { resource: (TOPIC, "t"), replaces, edits };
            let changed = change.applied_to(topic).map(|changed| changed.applying);
            assert_eq!(changed.map_err(|refusal| refusal.error), applying, "{:?}", change.edits);
        }
    }
}
