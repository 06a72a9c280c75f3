//! Scheduled records that are due, and that their logs can't take.

use quorate_state_machine::{clock::Stamp, read::Expiries, view::ViewError};

use super::{alarm::AlarmKind, rules::About};
use crate::raft::group::Group;

/// A check ends after this many tables that are not blocked. Blocked ones have been due for longer.
const READY_TABLES: usize = 64;

fn describe(group: &Group, stamp: Stamp) -> Result<Option<String>, ViewError> {
    let view = group.view()?;
    let Expiries { blocked, .. } = view.expiries(view.clock_after(stamp), stamp, READY_TABLES)?;
    let Some((schedule, refused)) = blocked.first() else { return Ok(None) };
    let others = match blocked.len() - 1 {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Ok(Some(format!("Records of the schedule {schedule:?}{others} are overdue: {refused}.")))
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
