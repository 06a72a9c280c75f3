//! DescribeConfigs, of topics and of brokers.

use kafka_protocol::{
    messages::{
        DescribeConfigsRequest, DescribeConfigsResponse,
        describe_configs_request::DescribeConfigsResource,
        describe_configs_response::{
            DescribeConfigsResourceResult as Entry, DescribeConfigsResult, DescribeConfigsSynonym,
        },
    },
    protocol::StrBytes,
};
use quorate_client::topic::{
    DescribedDefault, Topic,
    settings::{DEFINITIONS, Kind, Settings},
};

use super::{
    defaults,
    each::{each, error_of, malformed},
    find,
    survey::find_if_down,
    topics_of,
};
use crate::{brokers::Address, call::Call, refusal::Refusal};

/// Kafka's numbers for the types of resources.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// Kafka's numbers for where a value comes from.
const FROM_TOPIC: i8 = 1;
const FROM_ALL_BROKERS: i8 = 3;
const FROM_OPTIONS: i8 = 4;
const FROM_DEFAULT: i8 = 5;

pub(crate) async fn describe_configs(
    call: &Call,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let results = each(&request.resources, |resource| describe(call, resource)).await;
    let results = request.resources.iter().zip(results).map(|(resource, result)| {
        let (code, message) = error_of(&result);
        let mut entries = result.unwrap_or_default();
        if let Some(keys) = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty()) {
            entries.retain(|entry| keys.contains(&entry.name));
        }
        if request.include_synonyms {
            entries.iter_mut().for_each(add_synonyms);
        }
        DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(code)
            .with_error_message(message)
            .with_configs(entries)
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

pub(super) fn unsupported(resource_type: i8) -> Refusal {
    malformed(format!(
        "only topics and brokers have settings, not resources of type {resource_type}"
    ))
}

async fn describe(call: &Call, resource: &DescribeConfigsResource) -> Result<Vec<Entry>, Refusal> {
    let name = resource.resource_name.as_str();
    match resource.resource_type {
        TOPIC => {
            let topic = match find_if_down(call, name).await {
                Some(topic) => topic,
                None => find(call, name).await?,
            };
            let mut entries: Vec<Entry> = entries(&topic.settings_in_effect()).collect();
            report_differences(call, &topic, &mut entries).await;
            Ok(entries)
        }
        // Only the settings that were changed for all brokers.
        BROKER if name.is_empty() => {
            let mut entries = of_all_brokers(call).await;
            entries.retain(|entry| entry.config_source == FROM_ALL_BROKERS);
            Ok(entries)
        }
        BROKER => {
            let id = name.parse().map_err(|_| malformed("a broker's name is its id"))?;
            let mut entries = of_all_brokers(call).await;
            entries.extend(fixed(id));
            entries.extend(listeners(call, id));
            Ok(entries)
        }
        // Nothing can be set for these, so nothing differs from a default.
        BROKER_LOGGER | CLIENT_METRICS | GROUP => Ok(Vec::new()),
        other => Err(unsupported(other)),
    }
}

/// A setting has one value in Kafka's protocol. If partition 0 was changed on its own, the setting's documentation and
/// the gateway's log say which partitions have another. Other topics cost no further call.
async fn report_differences(call: &Call, topic: &Topic, entries: &mut [Entry]) {
    if !topic.has_own_retention() {
        return;
    }
    for difference in topics_of(call).differences(topic).await {
        let text = format!("in the topic {:?}, {difference}", topic.name());
        call.gateway.service.remind(&format!("warning: {text}"));
        if let Some(entry) =
            entries.iter_mut().find(|entry| entry.name.as_str() == difference.setting)
        {
            entry.documentation = Some(text.into());
        }
    }
}

fn entry(name: &'static str, kind: Kind, value: StrBytes, source: i8) -> Entry {
    let config_type = match kind {
        Kind::Boolean => 1,
        Kind::OneOf(_) => 2,
        Kind::Int(..) => 3,
        Kind::Long(_) => 5,
        Kind::Ratio => 6,
        Kind::List(_) => 7,
    };
    Entry::default()
        .with_name(name.into())
        .with_value(Some(value))
        .with_config_source(source)
        .with_config_type(config_type)
        .with_documentation(None)
}

/// Every setting of a topic.
pub(super) fn entries(settings: &Settings) -> impl Iterator<Item = Entry> {
    DEFINITIONS.iter().map(|&(name, kind, default)| match settings.given(name) {
        Some(value) => entry(name, kind, value.to_owned().into(), FROM_TOPIC),
        None => entry(name, kind, default.into(), FROM_DEFAULT),
    })
}

/// Tools read these to learn what a new topic gets.
async fn of_all_brokers(call: &Call) -> Vec<Entry> {
    let described = |DescribedDefault { name, kind, default, given, .. }| match given {
        Some(value) => entry(name, kind, value.into(), FROM_ALL_BROKERS),
        None => entry(name, kind, default.into(), FROM_DEFAULT),
    };
    defaults::current(&call.gateway).await.describe().into_iter().map(described).collect()
}

/// A broker's settings that can't be changed.
fn fixed(id: i32) -> [Entry; 4] {
    let number = Kind::Int(0, i32::MAX.into());
    let settings = [
        ("broker.id", number, id.to_string().into()),
        ("default.replication.factor", number, "1".into()),
        ("delete.topic.enable", Kind::Boolean, "true".into()),
        ("node.id", number, id.to_string().into()),
    ];
    settings.map(|(name, kind, value)| entry(name, kind, value, FROM_DEFAULT).with_read_only(true))
}

/// Where clients reach a broker that is alive. All gateways have the same security options.
fn listeners(call: &Call, id: i32) -> Option<Entry> {
    let live = call.gateway.brokers.live();
    let broker = live.iter().find(|broker| broker.id == id)?;
    let address = Address { host: broker.host.clone(), port: broker.port };
    let value = format!("{}://{address}", call.gateway.security_protocol);
    let listeners = entry("advertised.listeners", Kind::List(&[]), value.into(), FROM_OPTIONS);
    Some(listeners.with_read_only(true))
}

/// The value itself, and the default that it overrides.
fn add_synonyms(entry: &mut Entry) {
    let synonym = |value, source| {
        DescribeConfigsSynonym::default()
            .with_name(entry.name.clone())
            .with_value(value)
            .with_source(source)
    };
    let mut synonyms = vec![synonym(entry.value.clone(), entry.config_source)];
    if entry.config_source == FROM_TOPIC {
        let default = Settings::default().value(&entry.name).to_owned();
        synonyms.push(synonym(Some(default.into()), FROM_DEFAULT));
    }
    entry.synonyms = synonyms;
}
