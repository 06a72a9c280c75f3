//! Gives one log the limits and the cleanup policy of its topic.

use quorate_proto::v1::{self as wire, Cleanup, CleanupPolicy};

use super::{Topic, limits::Limits, settings::MIN_COMPACTION_LAG_MS};
use crate::{
    Attributes, Client, CreatedLog, Error, LogInfo, LogOptions, RetentionPolicy,
    call::{Call, rpc},
    retry::Safety,
};

/// Creates a log with the topic's limits, unless one of its kind has the name.
pub(super) async fn create(
    client: &Client,
    topic: &Topic,
    name: &str,
    attributes: &Attributes,
) -> Result<CreatedLog, Error> {
    let options = LogOptions { if_absent: true, ..LogOptions::default() };
    let Limits { retention, table, cleanup } = Limits::wanted(topic, &topic.log);
    let default_ttl_ms = topic.log.table.and_then(|table| table.limits?.default_ttl_ms);
    let table =
        table.map(|limits| wire::TableLimits { cleanup, default_ttl_ms, ..limits.to_wire() });
    client.create(name, &options, retention.as_ref(), table, attributes).await
}

/// Changes a log's limits.
pub(super) async fn limit(client: &Client, topic: &Topic, log: &LogInfo) -> Result<(), Error> {
    let has = Limits::of(log);
    let wanted = Limits::wanted(topic, log);
    // A policy makes such a table keep its replaced rows, as those of all other topics do.
    let is_lagged = topic.is_foreign_table() && topic.settings.number(MIN_COMPACTION_LAG_MS) > 0;
    let differs = !topic.is_foreign_table() && wanted.table.is_some() && wanted != has;
    if is_lagged || differs {
        return set_policy(client, log, wanted).await;
    }
    let incarnation = Some(log.incarnation);
    if let Some(limits) = wanted.table.filter(|_| wanted.table != has.table) {
        client.set_table_limits(&log.name, &limits, incarnation).await?;
    }
    if wanted.retention != has.retention {
        client.set_retention_policy(&log.name, wanted.retention.as_ref(), incarnation).await?;
    }
    Ok(())
}

/// Sets the policy and the retention in one step, so that no retention that is meant to compact
/// ever deletes.
async fn set_policy(client: &Client, log: &LogInfo, wanted: Limits) -> Result<(), Error> {
    let compact = Cleanup { policy: CleanupPolicy::Compact.into(), ..Cleanup::default() };
    let request = wire::SetTableLimitsRequest {
        expiry: None,
        name: log.name.clone(),
        limits: wanted.table.map(|limits| limits.to_wire()),
        incarnation: Some(log.incarnation),
        cleanup: Some(wire::CleanupChange {
            cleanup: Some(wanted.cleanup.unwrap_or(compact)),
            retention: wanted.retention.map(RetentionPolicy::to_wire),
        }),
    };
    let call = Call::write("SetTableLimits", &log.name, Safety::Repeatable);
    let (answer, endpoint) = client.call(call, rpc!(set_table_limits, request)).await?;
    client.confirm(&log.name, &endpoint, answer.stamp.as_ref());
    Ok(())
}
