//! Gives one log the limits and the cleanup policy of its topic.
//!
//! Policies need format level 14. During an upgrade, a log keeps at least what its policy keeps, and
//! [`Topic::awaits_policy`] shows what is left to do.

use quorate_proto::v1::{self as wire, Cleanup, CleanupPolicy};

use super::{
    Topic, TopicError,
    limits::Limits,
    settings::{MIN_COMPACTION_LAG_MS, POLICY, invalid},
};
use crate::{
    Attributes, Client, CreatedLog, Error, ErrorKind, LogInfo, LogOptions, RetentionPolicy,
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
    match client.create(name, &options, retention.as_ref(), table, attributes).await {
        Err(error) if error.kind() == ErrorKind::Unsupported && cleanup.is_some() => {
            let retention = Limits::until_compacted(topic, &topic.log);
            client.create(name, &options, retention.as_ref(), None, attributes).await
        }
        created => created,
    }
}

/// Changes a log's limits. Returns whether it has the topic's policy afterwards. With `defers`, it
/// is treated like a log whose cluster has no policies yet.
pub(super) async fn limit(
    client: &Client,
    topic: &Topic,
    log: &LogInfo,
    defers: bool,
) -> Result<bool, TopicError> {
    let has = Limits::of(log);
    let mut wanted = Limits::wanted(topic, log);
    // A policy makes such a table keep its replaced rows, as those of all other topics do.
    let is_lagged = topic.is_foreign_table() && topic.settings.number(MIN_COMPACTION_LAG_MS) > 0;
    let differs = !topic.is_foreign_table() && wanted.table.is_some() && wanted != has;
    let is_deferred = defers && has.cleanup.is_none();
    if (is_lagged || differs) && !is_deferred && set_policy(client, log, wanted).await? {
        return Ok(true);
    }
    let has_policy = (wanted.table.is_some(), wanted.cleanup) == (has.table.is_some(), has.cleanup);
    if has.table.is_none() {
        wanted = Limits { retention: Limits::until_compacted(topic, log), ..has };
    } else if !has_policy && !topic.settings.compacts() {
        return Err(invalid(format!(
            "the log {:?} stays compacted, because another {POLICY} needs version 0.9.0 on all \
             nodes. Upgrade them and repeat the change, or set {POLICY}=compact again",
            log.name
        )));
    }
    let incarnation = Some(log.incarnation);
    if let Some(limits) = wanted.table.filter(|_| wanted.table != has.table) {
        client.set_table_limits(&log.name, &limits, incarnation).await?;
    }
    if wanted.retention != has.retention {
        client.set_retention_policy(&log.name, wanted.retention.as_ref(), incarnation).await?;
    }
    Ok(has_policy)
}

/// Sets the policy and the retention in one step, so that no retention that is meant to compact
/// ever deletes. Returns whether the cluster has policies.
async fn set_policy(client: &Client, log: &LogInfo, wanted: Limits) -> Result<bool, Error> {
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
    // A node of version 0.8.0 ignores the policy of a table, and refuses the call for another log.
    match client.call(call, rpc!(set_table_limits, request)).await {
        Ok((answer, endpoint)) => {
            client.confirm(&log.name, &endpoint, answer.stamp.as_ref());
            Ok(answer.log.and_then(|log| log.table?.limits?.cleanup).is_some())
        }
        Err(error) if error.kind() == ErrorKind::Invalid && log.table.is_none() => Ok(false),
        Err(error)
            if error.kind() == ErrorKind::Unsupported && Limits::of(log).cleanup.is_none() =>
        {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}
