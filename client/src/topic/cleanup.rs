//! Gives one log the limits and the cleanup policy of its topic.

use quorate_proto::v1::{self as wire, Cleanup, CleanupPolicy};

use super::{Pending, Topic, Topics, limits::Limits, settings::MIN_COMPACTION_LAG_MS};
use crate::{
    Attributes, Client, Error, LimitKind, LogInfo, Retention, RetentionChange, RetentionPolicy,
    attributes, retention::unset_to_wire, table::TableLimits,
};

impl Topic {
    /// For nodes: the request that creates a log with the topic's limits, unless one of its kind has the name.
    #[doc(hidden)]
    pub fn creation_of(&self, name: String, attributes: &Attributes) -> wire::CreateLogRequest {
        let Limits { retention, table, cleanup } = Limits::wanted(self, &self.log);
        let default_ttl_ms = self.log.table.and_then(|table| table.limits?.default_ttl_ms);
        let table =
            table.map(|limits| wire::TableLimits { cleanup, default_ttl_ms, ..limits.to_wire() });
        wire::CreateLogRequest {
            name,
            if_absent: true,
            read_level: self.log.read_level,
            retention: retention.map(|policy| policy.to_wire()),
            table,
            attributes: attributes::to_wire(attributes),
        }
    }
}

impl Topics {
    /// For nodes: gives a partition the limits that follow from its topic's settings.
    #[doc(hidden)]
    pub fn limit<'a>(&'a self, topic: &'a Topic, log: &'a LogInfo) -> Pending<'a, ()> {
        Box::pin(async move { Ok(limit(&self.client, topic, log).await?) })
    }
}

async fn limit(client: &Client, topic: &Topic, log: &LogInfo) -> Result<(), Error> {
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
        // The topic's settings decide no other limit of a table.
        let limits = TableLimits { max_bytes: None, ..limits };
        client.set_table_limits(&log.name, &limits, incarnation).await?;
    }
    if wanted.retention != has.retention {
        let old = has.retention.unwrap_or_default().limits;
        let new = wanted.retention.unwrap_or_default().limits;
        client.change_retention(&log.name, &change_between(old, new), incarnation).await?;
    }
    Ok(())
}

/// Names only the limits that differ, so that it undoes no concurrent change of the others. A topic's
/// settings never affect more than these three.
fn change_between(old: Retention, new: Retention) -> RetentionChange {
    let set = Retention {
        max_age: new.max_age.filter(|_| new.max_age != old.max_age),
        max_bytes: new.max_bytes.filter(|_| new.max_bytes != old.max_bytes),
        max_records: new.max_records.filter(|_| new.max_records != old.max_records),
        ..Retention::default()
    };
    let removed = [
        (LimitKind::MaxAge, old.max_age.is_some() && new.max_age.is_none()),
        (LimitKind::MaxBytes, old.max_bytes.is_some() && new.max_bytes.is_none()),
        (LimitKind::MaxRecords, old.max_records.is_some() && new.max_records.is_none()),
    ];
    let unset = removed.into_iter().filter_map(|(limit, is_removed)| is_removed.then_some(limit));
    RetentionChange { set: set.into(), unset: unset.collect() }
}

/// Sets the policy and the retention in one step, so that no retention that is meant to compact
/// ever deletes. The policy decides what the age and the size mean, so the change always names both.
async fn set_policy(client: &Client, log: &LogInfo, wanted: Limits) -> Result<(), Error> {
    let old = Limits::of(log).retention.unwrap_or_default().limits;
    let new = wanted.retention.unwrap_or_default().limits;
    let set = Retention { max_age: new.max_age, max_bytes: new.max_bytes, ..Retention::default() };
    let removed = [
        (LimitKind::MaxAge, new.max_age.is_none()),
        (LimitKind::MaxBytes, new.max_bytes.is_none()),
        (LimitKind::MaxRecords, old.max_records.is_some() && new.max_records.is_none()),
    ];
    let unset: Vec<_> =
        removed.into_iter().filter_map(|(limit, is_removed)| is_removed.then_some(limit)).collect();
    let compact = Cleanup { policy: CleanupPolicy::Compact.into(), ..Cleanup::default() };
    let request = wire::SetTableLimitsRequest {
        expiry: None,
        unset: None,
        name: log.name.clone(),
        limits: wanted.table.map(|limits| limits.to_wire()),
        incarnation: Some(log.incarnation),
        cleanup: Some(wire::CleanupChange {
            cleanup: Some(wanted.cleanup.unwrap_or(compact)),
            retention: Some(RetentionPolicy::from(set).to_wire()),
            unset: Some(unset_to_wire(&unset)),
        }),
        single_log: true,
        revive: false,
    };
    let (answer, endpoint) = client.call_leader(&log.name, &request).await?;
    client.confirm(&log.name, &endpoint, answer.stamp.as_ref());
    Ok(())
}
