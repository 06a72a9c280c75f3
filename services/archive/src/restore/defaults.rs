//! The defaults for topics. They are attributes of the log with the leases of Kafka's gateways, which stays behind.
//!
//! A restored topic has its own copy of what it has inherited, so its retention doesn't depend on this.

use quorate_client::{
    Attributes, Client, Error, LogInfo, LogOptions, attributes_of,
    topic::{Defaults, Topic},
};
use quorate_kit::output::Output;
use quorate_proto::reserved::{BROKERS_LOG, DEFAULT_ATTRIBUTE_PREFIX, DEFAULTS_CHANGED_MS};

use super::{RestoreArgs, plan::Log, target::Target};

/// The archived defaults, if they are to be restored. A note says whether they are.
pub(super) fn plan(
    logs: &[Log],
    args: &RestoreArgs,
    target: &Target,
    notes: &mut Vec<String>,
) -> Option<Defaults> {
    // A log that is named is restored like any other.
    let is_named = args.logs.iter().any(|pattern| pattern == BROKERS_LOG);
    let brokers = logs.iter().find(|log| log.info.name == BROKERS_LOG && !is_named)?;
    let (archived, _) = Defaults::of(&brokers.info);
    let existing = target.logs.get(BROKERS_LOG);
    let current = existing.map(|log| Defaults::of(log).0).unwrap_or_default();
    if archived.iter().next().is_none() || archived.iter().eq(current.iter()) {
        return None;
    }
    let follows = |log: &LogInfo| {
        Topic::of(log.clone())
            .is_ok_and(|topic| topic.has_inheritance() && topic.is_adopted(&current))
    };
    let obstacle = if !args.selects("*") || !args.prefix().is_empty() {
        Some("this restore is not one of all logs under their own names")
    } else if existing.is_some_and(has_own_defaults) {
        Some("the target has its own")
    } else if target.logs.values().any(follows) {
        Some("topics of the target would follow them, and could lose records")
    } else {
        None
    };
    notes.push(match obstacle {
        Some(why) => left_behind(&archived, why),
        None => format!("the defaults for topics are restored too: {}", listed(&archived)),
    });
    obstacle.is_none().then_some(archived)
}

/// Whether somebody has set defaults here, even if they were deleted again.
fn has_own_defaults(brokers: &LogInfo) -> bool {
    let (attributes, _) = attributes_of(brokers);
    attributes
        .keys()
        .any(|name| name == DEFAULTS_CHANGED_MS || name.starts_with(DEFAULT_ATTRIBUTE_PREFIX))
}

fn listed(defaults: &Defaults) -> String {
    let values: Vec<_> = defaults.iter().map(|(name, value)| format!("{name}={value}")).collect();
    values.join(" ")
}

fn left_behind(defaults: &Defaults, why: &str) -> String {
    format!(
        "the defaults for topics are not restored, because {why}. Restored topics keep their values. To \
         set the defaults, use Kafka's kafka-configs.sh --entity-type brokers --entity-default: {}",
        listed(defaults)
    )
}

/// The logs are complete, so a failure is only a warning.
pub(super) async fn write(client: &Client, defaults: &Defaults, output: Output) {
    let why = match store(client, defaults).await {
        Ok(true) => return,
        Ok(false) => "the target has got its own meanwhile".to_owned(),
        Err(error) => format!("storing them has failed: {error}"),
    };
    output.note(&format!("warning: {}", left_behind(defaults, &why)));
}

/// They get no time of change, so a gateway with two sites prefers whatever was set at the other one.
async fn store(client: &Client, defaults: &Defaults) -> Result<bool, Error> {
    let options = LogOptions { if_absent: true, ..LogOptions::default() };
    let log =
        client.create_log_with_attributes(BROKERS_LOG, &options, &Attributes::new()).await?.log;
    if has_own_defaults(&log) {
        return Ok(false);
    }
    let (mut attributes, version) = attributes_of(&log);
    for (name, value) in defaults.iter() {
        attributes.insert(format!("{DEFAULT_ATTRIBUTE_PREFIX}{name}"), value.to_owned());
    }
    client.set_attributes(BROKERS_LOG, &attributes, Some(log.incarnation), Some(version)).await?;
    Ok(true)
}
