//! Decides whether a node that joins by name gets an id, and which member it replaces. A pure
//! function of what the leader of group 0 knows.
//!
//! A node that comes back without its data has forgotten its votes, so it never gets its old id
//! again. It gets a new one, and the old one leaves the groups. That must not happen to a node that
//! still runs: somebody may have given two nodes one name. So either the old node must have been
//! silent for a long time, or its operator discards its data and the new node answers at its
//! addresses.

use std::time::Duration;

use uuid::Uuid;

use crate::{
    advice::{self, Destructive},
    member::{Joined, NodeAddress, NodeId},
    membership::change::{Members, Refusal},
};

/// A node without data that asks for its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Newcomer {
    /// Its setting `name`.
    pub name: String,
    /// Chosen by the node for this request and its retries.
    pub nonce: Uuid,
    /// Where it answers.
    pub address: NodeAddress,
    /// The operator is discarding the data of the node that this one replaces.
    pub rebuild: bool,
    /// The id of that node, if it is known.
    pub old: Option<NodeId>,
}

/// What the newcomer gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The id that it was already assigned: the answer was lost.
    Same(NodeId),
    /// An id that was never used.
    New {
        /// The node that it replaces. It has to leave all groups.
        instead_of: Option<NodeId>,
    },
}

/// What the leader of group 0 knows of other nodes.
pub trait Witness {
    /// For how long a member has been silent, as far as this leader can tell.
    fn silence(&self, node: NodeId) -> Duration;
    /// Whether a node ever ran under this id.
    fn has_run(&self, node: NodeId) -> bool;
}

/// Why the newcomer has to wait. It had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotYet {
    /// The node of this name was heard from too recently.
    #[error(
        "node {node} has the name {name:?} and was last heard from {} s ago. If its disk is lost, \
         this node replaces it in {} s (membership.replace_after_s). If it is still running, give \
         this node another name",
        silence.as_secs(),
        left.as_secs() + 1
    )]
    Heard {
        node: NodeId,
        name: String,
        /// How long it has been silent.
        silence: Duration,
        /// How much longer it has to stay silent.
        left: Duration,
    },
    /// Automatic replacement is turned off.
    #[error(
        "node {node} has the name {name:?}, and membership.replace_after_s is 0. If its disk is lost, \
         replace it with `{}`; then this node joins",
        advice::command(Destructive::MemberReplace, &.node.to_string())
    )]
    ByHand { node: NodeId, name: String },
    /// One replacement at a time.
    #[error(
        "node {other} is joining the cluster. No other node is replaced until it is a voter in \
         all groups"
    )]
    Another {
        /// The newcomer before this one.
        other: NodeId,
    },
    /// The address is taken.
    #[error(transparent)]
    Address(#[from] Refusal),
}

/// Whether a member that joined by name is not yet a voter in all groups, or a node that it
/// replaces is still in one.
#[must_use]
pub fn is_arriving(groups: &[Members], node: NodeId, joined: &Joined) -> bool {
    groups.iter().any(|group| {
        let votes = group.nodes.get(&node).is_some_and(|member| member.voter);
        !votes || joined.replaces.iter().any(|old| group.nodes.contains_key(old))
    })
}

/// Decides. `groups` are the members of all groups, those of group 0 first. `replace_after`: how
/// long a node has to be silent before it is replaced; zero: never replace it.
///
/// # Errors
/// [`NotYet`]
///
/// # Panics
/// If there are no groups.
pub fn decide(
    newcomer: &Newcomer,
    groups: &[Members],
    witness: &impl Witness,
    replace_after: Duration,
) -> Result<Decision, NotYet> {
    let members = groups.first().expect("invariant: there is a group 0");
    let named = |joined: &Joined| joined.name == newcomer.name;
    let before = newcomer.old.and_then(|old| members.nodes.get_key_value(&old));
    let before = before.or_else(|| {
        members.nodes.iter().find(|(_, member)| match &member.joined {
            Some(joined) => named(joined),
            // It has joined in another way, and nobody knows its name.
            None => member.address == newcomer.address,
        })
    });
    let mut others = members.clone();
    others.nodes.retain(|other, _| before.is_none_or(|(node, _)| node != other));
    others.learner(NodeId::MAX, &newcomer.address)?;
    let Some((&node, member)) = before else { return Ok(Decision::New { instead_of: None }) };
    if !member.voter {
        if member.joined.as_ref().is_some_and(|joined| joined.nonce == newcomer.nonce) {
            return Ok(Decision::Same(node));
        }
        // It got an id and was lost before it used it.
        if member.address == newcomer.address && !witness.has_run(node) {
            return Ok(Decision::New { instead_of: Some(node) });
        }
    }
    // The newcomer answers at both addresses, so the old node does not run there.
    let is_discarded = newcomer.rebuild && member.address == newcomer.address;
    if !is_discarded {
        let name = newcomer.name.clone();
        if replace_after.is_zero() {
            return Err(NotYet::ByHand { node, name });
        }
        let silence = witness.silence(node);
        if silence < replace_after {
            return Err(NotYet::Heard { node, name, silence, left: replace_after - silence });
        }
    }
    let arriving = others.nodes.iter().find(|(other, member)| {
        let arriving = |joined| is_arriving(groups, **other, joined);
        // A newcomer that was lost while joining doesn't block others.
        let is_lost = !replace_after.is_zero() && witness.silence(**other) >= replace_after;
        member.joined.as_ref().is_some_and(arriving) && !is_lost
    });
    match arriving {
        Some((&other, _)) => Err(NotYet::Another { other }),
        None => Ok(Decision::New { instead_of: Some(node) }),
    }
}

#[cfg(test)]
#[path = "newcomer_tests.rs"]
mod tests;
