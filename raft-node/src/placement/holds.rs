//! When moves have to wait although they are possible.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::admin::v1::{MoveReason, NodeDuty, PlacementMap};

use super::plan::{Health, Node};
use crate::{member::NodeId, runtime::Instant};

/// `ChangePlacement` marks nodes that are removed together one after the other. Their replicas stay
/// for this long after the last one, so that none moves to a node that is about to leave.
const MORE_REMOVALS_WITHIN: Duration = Duration::from_secs(1);

/// A value, and since when it has been the same.
#[derive(Debug, Default)]
struct Steady<T> {
    value: T,
    since: Option<Instant>,
}

impl<T: PartialEq> Steady<T> {
    /// Notes the current value, and returns its age.
    fn age(&mut self, value: T, now: Instant) -> Duration {
        if value != self.value {
            *self = Self { value, since: None };
        }
        now.duration_since(*self.since.get_or_insert(now))
    }
}

/// When the cluster last changed.
#[derive(Debug, Default)]
pub(super) struct Changes {
    answering: Steady<Vec<NodeId>>,
    leaving: Steady<Vec<NodeId>>,
    groups: Steady<u32>,
}

impl Changes {
    /// The holds of this round. Balancing waits until nothing has changed for the time `calm`.
    pub fn holds(
        &mut self,
        map: &PlacementMap,
        nodes: &BTreeMap<NodeId, Node>,
        calm: Duration,
        now: Instant,
    ) -> Holds {
        let ids = |wanted: fn(&Node) -> bool| -> Vec<NodeId> {
            nodes.iter().filter(|(_, node)| wanted(node)).map(|(id, _)| *id).collect()
        };
        let nodes_age = self.answering.age(ids(|node| node.health < Health::Down), now);
        let groups_age = self.groups.age(map.group_count(), now);
        let leaving = ids(|node| node.duty == NodeDuty::Leave);
        let has_leaving = !leaving.is_empty();
        let leaving_age = self.leaving.age(leaving, now);
        let away = ids(|node| {
            node.duty == NodeDuty::Store && matches!(node.health, Health::Down | Health::Drained)
        });
        Holds {
            is_paused: map.paused,
            expects_removals: has_leaving && leaving_age < MORE_REMOVALS_WITHIN.min(calm),
            away: away.first().copied(),
            awaited_calm: (nodes_age.min(groups_age) < calm).then_some(calm),
        }
    }
}

/// What moves have to wait for in one round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Holds {
    is_paused: bool,
    expects_removals: bool,
    /// A node that is down or drained.
    away: Option<NodeId>,
    awaited_calm: Option<Duration>,
}

impl Holds {
    /// Why moves for this reason have to wait.
    pub fn of(self, reason: MoveReason) -> Option<String> {
        if self.is_paused {
            Some("placement is paused".to_owned())
        } else if self.expects_removals {
            Some("a removal was just requested, and more may follow".to_owned())
        } else if !matches!(reason, MoveReason::Balance | MoveReason::Zones) {
            None
        } else if let Some(id) = self.away {
            Some(format!("nothing is balanced while node {id} is down or drained"))
        } else {
            let seconds = self.awaited_calm?.as_secs();
            Some(format!("balancing begins {seconds} s after the last change of nodes or groups"))
        }
    }
}
