//! The duties of nodes in the map. Pure.
//!
//! Only an entry of the members list can add a node to group 0, so a change of members is recorded
//! there, as goals. The controller stores them in the map as duties before it plans anything else,
//! and then clears them. A leader that finds them again stores the same duties.

use quorate_proto::admin::v1::{NodeDuty, PlacedNode, PlacementMap};

use crate::{
    member::{Goal, NodeId},
    membership::change::Members,
};

/// Gives a node a duty, and lists the node if necessary.
pub(crate) fn assign(map: &mut PlacementMap, node_id: NodeId, duty: NodeDuty) {
    match map.nodes.binary_search_by_key(&node_id, |node| node.node_id) {
        Ok(at) => map.nodes[at].set_duty(duty),
        Err(at) => {
            map.nodes.insert(at, PlacedNode { node_id, zone: String::new(), duty: duty.into() });
        }
    }
}

/// The map with the duties that the goals of these `members` of group 0 ask for.
pub(crate) fn with_goals(stored: &PlacementMap, members: &Members) -> PlacementMap {
    let mut map = stored.clone();
    for (node, member) in &members.nodes {
        let duty = match member.goal {
            Some(Goal::Vote) => NodeDuty::Store,
            Some(Goal::Read) => NodeDuty::Read,
            Some(Goal::Leave | Goal::YieldTo(_)) => NodeDuty::Leave,
            Some(Goal::Withdrawn) | None => continue,
        };
        assign(&mut map, *node, duty);
    }
    map
}

/// The goal that asks for a duty.
pub(crate) fn goal_for(duty: NodeDuty) -> Goal {
    match duty {
        NodeDuty::Store => Goal::Vote,
        NodeDuty::Read => Goal::Read,
        NodeDuty::Leave => Goal::Leave,
    }
}
