//! This node's recent activity: its alarms, the last 15 minutes, and the logs and cursors of the
//! groups that it leads.

use std::collections::BTreeMap;

use quorate_proto::{
    admin::v1::{self as wire, RecentResponse},
    reserved::BROKERS_LOG,
    v1::LogInfo,
};
use quorate_state_machine::{read::CursorDescription, types::LogName};

use super::{access::Caller, admin::Admin, errors::ApiError, kafka_gateways::gateways, logs};
use crate::{
    advice,
    alarms::{alarm::Alarm, leaders::LeaderChange},
    raft::group::{Group, Role},
    runtime,
};

/// Logs of each group that are examined: all, if there are no more than this; otherwise the most
/// recently changed and the first by name.
const LOGS: usize = 1000;

/// Cursors of a log that are counted. Any further ones are examined as part of [`MEASURED_CURSORS`].
const CURSORS: usize = 100;

/// Cursors whose lag one call measures, over all groups. Each takes a few lookups in the state.
const MEASURED_CURSORS: usize = 10_000;

/// Lagging cursors that are reported for each group.
const LAGGING_CURSORS: usize = 10;

fn lagging_cursor(log: &LogName, found: &CursorDescription) -> wire::LaggingCursor {
    let leased = found.cursor.claims.iter().filter(|claim| claim.expires_ms > found.now);
    wire::LaggingCursor {
        log: log.as_str().to_owned(),
        name: found.name.as_str().to_owned(),
        behind_records: found.records,
        behind_bytes: found.bytes,
        oldest_ms: found.oldest.map(|at| at.0),
        workers: leased.count() as u32,
    }
}

fn alarm(alarm: Alarm) -> wire::Alarm {
    wire::Alarm {
        name: alarm.kind.name().to_owned(),
        critical: alarm.kind.is_critical(),
        since_ms: alarm.since_ms,
        node_id: alarm.node.unwrap_or_default(),
        group: alarm.group.map(|group| group.0),
        text: alarm.text,
        action: advice::qualify(alarm.kind.action()),
    }
}

fn leader_change(change: LeaderChange) -> wire::LeaderChange {
    wire::LeaderChange {
        at_ms: change.at_ms,
        group: change.group.0,
        term: change.term.0,
        from: change.from.unwrap_or_default(),
        to: change.to,
        stood_still_ms: change.stood_still.map(|time| time.as_millis() as u64),
        handed_over: change.handed_over,
    }
}

/// A log and its first cursors.
struct Examined {
    log: LogInfo,
    cursors: Vec<CursorDescription>,
}

fn logs_of(group: &Group) -> Result<Vec<Examined>, ApiError> {
    let view = group.view()?;
    let listed = view.list("", None, LOGS)?;
    let mut changed = Vec::new();
    for log in group.recent().changed_lately(LOGS) {
        // It may be newer than the view, or deleted.
        changed.extend(view.log(&log.name)?);
    }
    let gateways = view.list(BROKERS_LOG, None, 1)?;
    let logs = listed.into_iter().chain(changed).chain(gateways);
    let logs: BTreeMap<_, _> = logs.map(|log| (log.incarnation, log)).collect();
    let mut examined = Vec::new();
    for log in logs.into_values() {
        let limit = if log.name.as_str() == BROKERS_LOG { MEASURED_CURSORS } else { CURSORS };
        let cursors = view.cursors(&log, None, limit)?;
        examined.push(Examined { log: logs::info(group.id, &log), cursors });
    }
    Ok(examined)
}

impl Admin {
    /// The active alarms.
    pub(super) fn alarms(&self) -> Vec<wire::Alarm> {
        let alarms = self.monitor.iter().flat_map(|monitor| monitor.alarms());
        // An alarm that names no node, such as one about the disk, may concern this node.
        let named = alarms.map(|alarm| match (alarm.node, alarm.group) {
            (None, None) if !alarm.kind.is_cluster_wide() => {
                Alarm { node: Some(self.context.node_id), ..alarm }
            }
            _ => alarm,
        });
        named.map(alarm).collect()
    }

    pub(super) async fn recent(&self, caller: &Caller) -> Result<RecentResponse, ApiError> {
        let Some(monitor) = &self.monitor else { return Ok(RecentResponse::default()) };
        let history = monitor.history();
        let mut led = self.context.replicas.local_groups();
        led.retain(|group| group.role() == Role::Leader);
        let limit = MEASURED_CURSORS / led.len().max(1);
        let (mut activity, mut cursors) = (Vec::new(), Vec::new());
        let may_see = |log: &str| self.context.access.may_see(&self.context, caller, log);
        let topics = runtime::in_place(|| self.topic_walks.shares(&led, may_see))?;
        let mut kafka_gateways = Vec::new();
        for group in led {
            cursors.push(self.group_cursors(caller, group.clone(), limit).await?);
            let idle_ms = self.context.access.wall_ms().saturating_sub(group.view()?.log_time().0);
            for Examined { log, cursors } in runtime::blocking(move || logs_of(&group)).await? {
                if !may_see(&log.name)? {
                    continue;
                }
                if log.name == BROKERS_LOG {
                    kafka_gateways.extend(gateways(&cursors, idle_ms));
                }
                let log = Some(LogInfo { attributes: None, ..log });
                let cursors = cursors.len().min(CURSORS) as u32;
                activity.push(wire::LogActivity { log, cursors });
            }
        }
        Ok(RecentResponse {
            until_ms: history.until_ms,
            series: history
                .series()
                .map(|(name, values)| wire::Series { name: name.to_owned(), values })
                .collect(),
            leader_changes: monitor.leader_changes().into_iter().map(leader_change).collect(),
            logs: activity,
            cursors,
            topics,
            kafka_gateways,
        })
    }

    async fn group_cursors(
        &self,
        caller: &Caller,
        group: Group,
        limit: usize,
    ) -> Result<wire::GroupCursors, ApiError> {
        let id = group.id;
        let measure = move || group.view()?.lagging_cursors(limit, LAGGING_CURSORS);
        let found = runtime::blocking(measure).await?;
        let mut lagging = Vec::new();
        for (log, cursor) in &found.worst {
            if self.context.access.may_see(&self.context, caller, log.as_str())? {
                lagging.push(lagging_cursor(log, cursor));
            }
        }
        let (measured, truncated) = (found.measured, found.truncated);
        Ok(wire::GroupCursors { group: id.0, measured, truncated, lagging })
    }
}
