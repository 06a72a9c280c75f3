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
    settings::{DEFINITIONS, Kind, Settings, is_obsolete},
};

use super::{
    defaults::{self, BrokerSettings},
    each::{each, error_of, malformed},
    find,
    group_settings::SESSION_TIMEOUT,
    survey::find_if_down,
    topics_of,
};
use crate::{brokers::Address, call::Call, refusal::Refusal};

/// Kafka's numbers for the types of resources.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// Kafka's numbers for where a value comes from.
const FROM_TOPIC: i8 = 1;
const FROM_ALL_BROKERS: i8 = 3;
const FROM_OPTIONS: i8 = 4;
const FROM_DEFAULT: i8 = 5;
const FROM_GROUP: i8 = 8;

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
            entries.iter_mut().for_each(|entry| add_synonyms(call, resource.resource_type, entry));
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
        "only topics, brokers and groups have settings, not resources of type {resource_type}"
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
            let mut entries = entries(call, &topic, &topic.stated_settings());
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
        GROUP => Ok(vec![session_timeout(call, name).await]),
        // Nothing can be set for these, so nothing differs from a default.
        BROKER_LOGGER | CLIENT_METRICS => Ok(Vec::new()),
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

/// Every setting of a topic, with the value that was declared or inherited, which tools compare with their files. If
/// the effect differs, the setting's documentation says so.
pub(super) fn entries(call: &Call, topic: &Topic, settings: &Settings) -> Vec<Entry> {
    let defaults = call.gateway.defaults.last_known();
    let durability = call.gateway.health.durability();
    let deviations = settings.deviations(durability);
    let described = DEFINITIONS.iter().filter_map(|&(name, kind, default)| {
        let Some(value) = settings.given(name) else {
            return (!is_obsolete(name)).then(|| entry(name, kind, default.into(), FROM_DEFAULT));
        };
        let source =
            if topic.inherits(name, Some(&defaults)) { FROM_ALL_BROKERS } else { FROM_TOPIC };
        let deviation = deviations.iter().find(|deviation| deviation.setting == name);
        let entry = entry(name, kind, durability.reported(name, value).into(), source);
        Some(entry.with_documentation(deviation.map(|deviation| deviation.to_string().into())))
    });
    described.collect()
}

/// Tools read these to learn what a new topic gets.
async fn of_all_brokers(call: &Call) -> Vec<Entry> {
    let durability = call.gateway.health.durability();
    let described = |DescribedDefault { name, kind, default, given, of_topic, .. }| match given {
        Some(value) => {
            let value = durability.reported(of_topic.unwrap_or(name), &value);
            Some(entry(name, kind, value.into(), FROM_ALL_BROKERS))
        }
        None if of_topic.is_some_and(is_obsolete) => None,
        None => Some(entry(name, kind, default.into(), FROM_DEFAULT)),
    };
    defaults::current(&call.gateway).await.describe().into_iter().filter_map(described).collect()
}

async fn session_timeout(call: &Call, group: &str) -> Entry {
    let gateway = &call.gateway;
    defaults::current(gateway).await;
    let (timeout, source) = match gateway.defaults.session_timeout_of(group) {
        Some(own) => (own, FROM_GROUP),
        None => (gateway.groups.session_timeout, FROM_DEFAULT),
    };
    let number = Kind::Int(0, i32::MAX.into());
    entry(SESSION_TIMEOUT, number, timeout.as_millis().to_string().into(), source)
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

/// Where the clients of the caller's listener reach a broker that is alive.
fn listeners(call: &Call, id: i32) -> Option<Entry> {
    let live = call.gateway.brokers.zones(&call.listener).live;
    let broker = live.iter().find(|broker| broker.id == id)?;
    let address = Address { host: broker.host.clone(), port: broker.port };
    let value = format!("{}://{address}", call.listener.kafka_name());
    let listeners = entry("advertised.listeners", Kind::List(&[]), value.into(), FROM_OPTIONS);
    Some(listeners.with_read_only(true))
}

/// The value itself, and for a topic the defaults that it overrides, in the order of their precedence.
fn add_synonyms(call: &Call, resource_type: i8, entry: &mut Entry) {
    let synonym = |name: StrBytes, value: Option<StrBytes>, source| {
        DescribeConfigsSynonym::default().with_name(name).with_value(value).with_source(source)
    };
    let own = synonym(entry.name.clone(), entry.value.clone(), entry.config_source);
    if resource_type != TOPIC || entry.config_source == FROM_DEFAULT {
        entry.synonyms = vec![own];
        return;
    }
    let setting = entry.name.as_str();
    let name = BrokerSettings::name_for(setting).map_or(entry.name.clone(), StrBytes::from);
    let mut synonyms = Vec::new();
    if entry.config_source == FROM_ALL_BROKERS {
        synonyms.push(own.with_name(name.clone()));
    } else {
        synonyms.push(own);
        if let Some(value) = call.gateway.defaults.last_known().for_topics().given(setting) {
            let value = call.gateway.health.durability().reported(setting, value);
            synonyms.push(synonym(name.clone(), Some(value.into()), FROM_ALL_BROKERS));
        }
    }
    let built_in = Settings::default().value(setting).to_owned();
    synonyms.push(synonym(name, Some(built_in.into()), FROM_DEFAULT));
    entry.synonyms = synonyms;
}
