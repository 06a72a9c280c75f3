//! How long each member has not answered the leaders of group 0.
//!
//! The leader sends its list with each survey, and every node returns the last list that it got.
//! A new leader continues from the newest one, so that elections don't postpone a repair.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::raft::v1 as pb;

use super::{Placement, Survey};
use crate::{
    member::NodeId,
    runtime::{self, Instant},
};

/// An older list is discarded, because its nodes may have been up since.
const VALID_FOR: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
struct Silence {
    /// When this leader first missed the node.
    noticed: Instant,
    /// How long earlier leaders had missed it by then.
    inherited: Duration,
    /// The node's removal was requested during this silence.
    given_up: bool,
}

impl Silence {
    fn length(&self) -> Duration {
        self.inherited.saturating_add(self.noticed.elapsed())
    }
}

/// The leader's list.
#[derive(Debug, Default)]
pub(super) struct Silences {
    nodes: BTreeMap<NodeId, Silence>,
    /// False until this leader's first survey has returned the list of its predecessor.
    is_current: bool,
}

impl Silences {
    /// Notes which of the `members` have not answered a survey.
    pub fn update(&mut self, members: impl Iterator<Item = NodeId>, survey: &Survey) {
        let noticed = runtime::now();
        let lists = survey.nodes.values().filter_map(|report| report.silences.as_ref());
        if !self.is_current
            && let Some(newest) = lists.min_by_key(|list| list.age_ms)
        {
            for pb::Silence { node_id, silent_ms, given_up } in newest.nodes.iter().copied() {
                let inherited = Duration::from_millis(silent_ms.saturating_add(newest.age_ms));
                self.nodes.insert(node_id, Silence { noticed, inherited, given_up });
            }
        }
        self.is_current = true;
        let new = Silence { noticed, inherited: Duration::ZERO, given_up: false };
        let silent = members.filter(|id| !survey.nodes.contains_key(id));
        self.nodes = silent.map(|id| (id, self.nodes.get(&id).copied().unwrap_or(new))).collect();
    }

    /// Stops waiting for a node, until it answers again. Has no effect on one that answers.
    pub fn give_up(&mut self, node: NodeId) {
        self.nodes.entry(node).and_modify(|silence| silence.given_up = true);
    }

    pub fn is_given_up(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|silence| silence.given_up)
    }

    /// How long a node has been silent; `None` if it answers.
    pub fn of(&self, node: NodeId) -> Option<Duration> {
        self.nodes.get(&node).map(Silence::length)
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The list to send with a survey.
    pub fn to_wire(&self) -> Option<pb::Silences> {
        let nodes = self.nodes.iter().map(|(id, silence)| pb::Silence {
            node_id: *id,
            silent_ms: silence.length().as_millis() as u64,
            given_up: silence.given_up,
        });
        self.is_current.then(|| pb::Silences { nodes: nodes.collect(), age_ms: 0 })
    }
}

impl Placement {
    /// The last list that this node got, unless it is too old.
    pub(super) fn known_silences(&self) -> Option<pb::Silences> {
        let (received, list) = self.silences.lock().clone()?;
        let age = received.elapsed();
        (age < VALID_FOR).then_some(pb::Silences { age_ms: age.as_millis() as u64, ..list })
    }

    /// How long the leaders of group 0 have missed a node. Zero without placement.
    #[must_use]
    pub fn silence_of(&self, node: NodeId) -> Duration {
        let list = self.known_silences().unwrap_or_default();
        let silence = list.nodes.iter().find(|silence| silence.node_id == node);
        Duration::from_millis(silence.map_or(0, |silence| silence.silent_ms))
    }
}
