//! Decides when a node creates the cluster. A pure function of what this node knows.
//!
//! Only the configured node with the lowest id creates a group, and only if every other configured
//! node has just answered its Hello, lists the same nodes, and like itself has neither vote nor
//! entry of the group. All other nodes wait to be called.
//!
//! Why each group gets at most one history:
//! - Different lists could have different lowest ids. So all lists must be equal.
//! - A node that has lost its disk has no history, but the others do, so it creates nothing. (They
//!   also refuse its new disk, and it stops: `crate::peer`.) It proves nothing that the others know
//!   its new disk: the first Hello pins it.
//! - A node that creates a group writes it to its own disk before it calls any other. So if it dies
//!   half-way, it finds the group there, and continues with those that no node has.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use quorate_state_machine::types::GroupId;

use crate::member::NodeId;

/// The result of the last Hello to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It accepts this node.
    Welcome {
        /// The groups of which its disk holds neither vote nor entry.
        fresh: BTreeSet<GroupId>,
        /// The first members, as configured there.
        nodes: BTreeSet<NodeId>,
    },
    /// It has pinned another disk for this node's id.
    ReplacedDisk(String),
    /// It does not answer, or one of the two configurations is wrong. This node waits until that is
    /// fixed.
    Failed(String),
}

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Every group of this node has a history, so there is nothing to do.
    Done,
    /// Ask again later.
    Wait(Waiting),
    /// Create these groups. Harmless if repeated.
    Create(BTreeSet<GroupId>),
    /// This node must stop, for this reason.
    Refuse(String),
}

/// The nodes that don't fulfil the conditions, with their addresses and the reasons.
pub type Missing = BTreeMap<NodeId, (String, String)>;

/// What a node waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// For this node to create the cluster, as soon as no other is missing.
    Creator(NodeId, Missing),
    /// For a cluster that exists to call or add this node. These nodes have a history of a group of
    /// which this node has none.
    Cluster(Vec<NodeId>),
    /// For other nodes; then this one creates the cluster.
    Others(Missing),
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Creator(node, missing) => {
                write!(f, "node {node} has the lowest id and creates it when all nodes are up")?;
                write_missing(f, missing)
            }
            Self::Cluster(nodes) => {
                let (node, have) =
                    if nodes.len() == 1 { ("node", "has") } else { ("nodes", "have") };
                write!(
                    f,
                    "{node} {} {have} a cluster, which has to call or add this node",
                    list(nodes)
                )
            }
            Self::Others(missing) => {
                f.write_str("all nodes have to be up and agree")?;
                write_missing(f, missing)
            }
        }
    }
}

fn write_missing(f: &mut fmt::Formatter<'_>, missing: &Missing) -> fmt::Result {
    missing.iter().try_for_each(|(node, (at, why))| write!(f, "; node {node} at {at}: {why}"))
}

fn list<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let ids: Vec<String> = nodes.into_iter().map(NodeId::to_string).collect();
    ids.join(", ")
}

/// Decides. `fresh` are the groups of which this node's disk has neither vote nor entry;
/// `configured` are the first members with their peer addresses, including this node (`me`).
/// `answers` must be of the last round of Hellos: older ones may be outdated.
///
/// # Panics
/// If `me` is not in `configured`, which loading a configuration rules out.
#[must_use]
pub fn step(
    me: NodeId,
    fresh: &BTreeSet<GroupId>,
    configured: &BTreeMap<NodeId, String>,
    answers: &BTreeMap<NodeId, Answer>,
) -> Step {
    assert!(configured.contains_key(&me), "invariant: a node is in its own list");
    if fresh.is_empty() {
        return Step::Done;
    }
    // Checked first: whichever node creates the cluster, this one must not take part.
    if let Some(why) = answers.values().find_map(replaced) {
        return Step::Refuse(why.to_owned());
    }
    let ahead = answers.iter().filter(|(_, answer)| has_more(answer, fresh));
    let ahead: Vec<NodeId> = ahead.map(|(id, _)| *id).collect();
    if !ahead.is_empty() {
        return Step::Wait(Waiting::Cluster(ahead));
    }
    let nodes: BTreeSet<NodeId> = configured.keys().copied().collect();
    let others = configured.iter().filter(|(id, _)| **id != me);
    let missing = others.filter_map(|(id, at)| {
        let why = lacks(answers.get(id), &nodes)?;
        Some((*id, (at.clone(), why)))
    });
    let missing: Missing = missing.collect();
    match nodes.first() {
        Some(creator) if *creator != me => Step::Wait(Waiting::Creator(*creator, missing)),
        _ if missing.is_empty() => Step::Create(fresh.clone()),
        _ => Step::Wait(Waiting::Others(missing)),
    }
}

fn replaced(answer: &Answer) -> Option<&str> {
    match answer {
        Answer::ReplacedDisk(why) => Some(why),
        _ => None,
    }
}

/// Whether the peer has a history of a group of which this node has none.
fn has_more(answer: &Answer, mine: &BTreeSet<GroupId>) -> bool {
    matches!(answer, Answer::Welcome { fresh, .. } if !mine.is_subset(fresh))
}

/// Why this answer does not allow the cluster to be created.
fn lacks(answer: Option<&Answer>, configured: &BTreeSet<NodeId>) -> Option<String> {
    match answer {
        None => Some("not asked yet".to_owned()),
        Some(Answer::ReplacedDisk(why) | Answer::Failed(why)) => Some(why.clone()),
        Some(Answer::Welcome { nodes, .. }) if nodes != configured => Some(format!(
            "its configuration lists nodes {}, this one's {}; the list must be the same everywhere",
            list(nodes),
            list(configured)
        )),
        Some(Answer::Welcome { .. }) => None,
    }
}

#[cfg(test)]
#[path = "bootstrap_tests.rs"]
mod tests;
