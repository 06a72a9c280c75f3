//! The messages about the groups and logs that a round has left out.

use quorate_archive::Point;
use quorate_kit::{exit::Failure, listing::unavailable};
use quorate_proto::groups::name_groups;

use super::{archiver::Archiver, problem::warn};
use crate::groups::name_logs;

/// The groups of which a stored round has left out some or all logs.
pub fn lacking_groups(point: &Point) -> Vec<u32> {
    point.header().lacking().map(|missing| missing.group).collect()
}

/// Reports when groups go missing, and when they return.
pub fn note_missing(archiver: &Archiver, missing: &[u32], is_first: bool) {
    let mut earlier = archiver.missing_groups.replace(missing.to_vec());
    if !missing.is_empty() && (is_first || earlier != missing) && !archiver.args.once {
        warn(archiver.output, &incomplete(missing).what);
    }
    earlier.retain(|group| !missing.contains(group));
    if !earlier.is_empty() && !is_first {
        archiver.output.note(&format!("The archiver copies {} again.", name_groups(earlier)));
    }
}

/// The failure of a round that lacks these groups.
pub fn incomplete(missing: &[u32]) -> Failure {
    unavailable(missing, "only the logs of the other groups are archived")
        .advise("quorate status shows whether the group lacks a majority or has damaged data")
}

/// Reports when logs become unreadable, and when they continue.
pub fn note_unreadable(archiver: &Archiver, logs: &[String]) {
    let mut earlier = archiver.unreadable_logs.replace(logs.to_vec());
    if !logs.is_empty() && earlier != logs && !archiver.args.once {
        warn(archiver.output, &damaged(logs).what);
    }
    earlier.retain(|log| !logs.contains(log));
    if !earlier.is_empty() && archiver.missing_groups.borrow().is_empty() {
        archiver.output.note(&format!("Damage no longer holds up {}.", name_logs(&earlier)));
    }
}

/// The failure of a round that lacks these logs.
pub fn damaged(logs: &[String]) -> Failure {
    Failure::refused(format!(
        "can't archive {}, because records there have no intact copy; the other logs are archived",
        name_logs(logs)
    ))
    .advise("quorate status shows how to repair those records, or give them up")
}
