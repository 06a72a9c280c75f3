//! Scheduled records that are due, and that their logs can't take.

use quorate_state_machine::{
    clock::Stamp, outcome::Refused, read::Expiries, types::LogName, view::ViewError,
};

use super::{alarm::AlarmKind, rules::About};
use crate::raft::group::Group;

/// A check ends after this many tables that are not blocked. Blocked ones have been due for longer.
const READY_TABLES: usize = 64;

/// The most schedules that an alarm names.
const NAMED: usize = 3;

fn describe(group: &Group, stamp: Stamp) -> Result<Option<String>, ViewError> {
    let view = group.view()?;
    let Expiries { blocked, .. } = view.expiries(view.clock_after(stamp), stamp, READY_TABLES)?;
    let sentence = |(schedule, refused): &(LogName, Refused)| {
        format!("Records of the schedule {schedule:?} are overdue: {refused}.")
    };
    let mut sentences: Vec<String> = blocked.iter().take(NAMED).map(sentence).collect();
    if blocked.len() > NAMED {
        sentences.push(format!("Other blocked schedules: {}.", blocked.len() - NAMED));
    }
    Ok((!sentences.is_empty()).then(|| sentences.join(" ")))
}

/// One alarm for each of the groups that this node leads. Reads from the disk.
pub(super) fn blocked(groups: &[(Group, Stamp)]) -> Vec<(About, String)> {
    let mut found = Vec::new();
    for (group, stamp) in groups {
        let about = (AlarmKind::ScheduleBlocked, None, Some(group.id));
        match describe(group, *stamp) {
            Ok(text) => found.extend(text.map(|text| (about, text))),
            Err(error) => tracing::warn!(%error, group = group.id.0, "can't check the schedules"),
        }
    }
    found
}
