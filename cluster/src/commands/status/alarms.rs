//! The alarms of the cluster.

use jiff::Timestamp;
use quorate_proto::admin::v1::Alarm;
use serde::Serialize;

/// An alarm in JSON.
#[derive(Serialize)]
pub(super) struct AlarmView {
    name: String,
    critical: bool,
    since_ms: u64,
    node_id: Option<u64>,
    group: Option<u32>,
    text: String,
    action: String,
}

impl From<Alarm> for AlarmView {
    fn from(alarm: Alarm) -> Self {
        let Alarm { name, critical, since_ms, node_id, group, text, action } = alarm;
        let node_id = Some(node_id).filter(|id| *id != 0);
        Self { name, critical, since_ms, node_id, group, text, action }
    }
}

/// A line for people.
pub(super) fn line(alarm: &Alarm) -> String {
    let level = if alarm.critical { "critical" } else { "warning" };
    let at = i64::try_from(alarm.since_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let since = at.map_or_else(String::new, |at| format!(" since {}", at.strftime("%F %H:%M UTC")));
    format!("{level}{since}: {} {}\n", alarm.text, alarm.action)
}
