//! The alarm `clock_wrong`: this node, or a group that it leads, is far from the agreed time, or there is none.

use quorate_proto::{groups::name_groups, time::WRONG_MS};
use quorate_state_machine::clock::Stamp;
use quorate_tls::material::date;

use super::{alarm::AlarmKind, archives::rounded, rules::About};
use crate::{
    clock::{AgreedClock, Agreement},
    member::NodeId,
    raft::group::Group,
};

/// Why a group dates its records wrongly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// Most clocks were ahead once.
    Ahead,
    /// The jump is too long for the nodes to decide.
    AwaitsOperator,
}

pub(super) fn of_node(me: NodeId, clock: &AgreedClock) -> Option<(About, String)> {
    match clock.agreement() {
        Agreement::Agreed { correction_ms } if correction_ms.unsigned_abs() > WRONG_MS => {
            let text = format!(
                "The clock of node {me} is {} {} the time on which most nodes agree, so the node uses theirs.",
                about(correction_ms.unsigned_abs()),
                if correction_ms < 0 { "ahead of" } else { "behind" }
            );
            Some(((AlarmKind::ClockWrong, Some(me), None), text))
        }
        Agreement::Disputed => {
            let opinions = clock.opinions();
            let (first, earliest) = opinions.iter().min_by_key(|(_, time)| time.earliest_ms)?;
            let (last, latest) = opinions.iter().max_by_key(|(_, time)| time.earliest_ms)?;
            let text = format!(
                "No majority of the voters agrees on the time: the clock of node {last} is {} ahead \
                 of that of node {first}. Dates continue from each group's last entry.",
                about(latest.distance_ms(*earliest))
            );
            // All nodes name the same one, so that the cluster has one alarm.
            Some(((AlarmKind::ClockWrong, Some(*last), None), text))
        }
        // If too few nodes answer, other alarms say so.
        Agreement::Agreed { .. } | Agreement::Unknown => None,
    }
}

/// One alarm for the groups that this node leads, about the cause that is most urgent. Reads from the disk.
pub(super) fn of_groups(led: &[(Group, Stamp)]) -> Option<(About, String)> {
    let wrong = led.iter().filter_map(|(group, stamp)| Some((group.id, error(group, *stamp)?)));
    let wrong: Vec<_> = wrong.collect();
    let (cause, error_ms) = wrong.iter().map(|(_, error)| *error).max()?;
    let ids = || wrong.iter().filter(|(_, error)| error.0 == cause).map(|(id, _)| *id);
    let groups = name_groups(ids().map(|id| id.0).collect::<Vec<_>>());
    let error = about(error_ms);
    let text = match cause {
        Cause::Ahead => format!(
            "New records in {groups} are dated {error} too late, because clocks were ahead earlier. \
             Dates can't go back, so they advance at half speed until they are right."
        ),
        Cause::AwaitsOperator => format!(
            "The nodes agree that it is {}, which is {error} after the dates of new records in \
             {groups}. If the nodes are right, run `quorate clock accept`.",
            date((led[0].1.time.0 / 1000).cast_signed())
        ),
    };
    Some(((AlarmKind::ClockWrong, None, ids().min()), text))
}

/// How far the date of an entry with this stamp would be from the stamp's time, if that matters.
fn error(group: &Group, stamp: Stamp) -> Option<(Cause, u64)> {
    // Without an agreed time, or before the raise, no entry would correct the clock.
    if stamp.trust.is_none() || group.state().is_below_floor() {
        return None;
    }
    let view = match group.view() {
        Ok(view) => view,
        Err(error) => {
            tracing::warn!(group = group.id.0, %error, "can't read the group's clock");
            return None;
        }
    };
    let clock = view.clock_after(stamp);
    let cause = if clock > stamp.time { Cause::Ahead } else { Cause::AwaitsOperator };
    let error_ms = clock.0.abs_diff(stamp.time.0);
    (error_ms > WRONG_MS).then_some((cause, error_ms))
}

/// A duration in words. A clock that is 8 hours and a few milliseconds off must not read as 9 hours.
fn about(ms: u64) -> String {
    rounded(ms - ms / 10_000)
}
