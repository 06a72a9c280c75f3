//! A membership as JSON, which is readable across versions. It is small and rare.

use bytes::Bytes;
use openraft::Membership;

use super::{WireError, inconsistent};
use crate::member::{Listed, NodeId};

pub(super) fn encode(membership: &Membership<NodeId, Listed>) -> Bytes {
    // Maps with integer keys and plain structs can't fail.
    serde_json::to_vec(membership).expect("a membership serializes").into()
}

pub(super) fn decode(bytes: &[u8]) -> Result<Membership<NodeId, Listed>, WireError> {
    let membership = serde_json::from_slice(bytes)
        .map_err(|e| WireError::Undecodable { what: "membership", why: e.to_string() })?;
    check(&membership)?;
    Ok(membership)
}

/// Deserializing checks only that each voter has an address. Without a voter set, any set of nodes
/// would be a quorum.
pub(super) fn check(membership: &Membership<NodeId, Listed>) -> Result<(), WireError> {
    let configs = membership.get_joint_config();
    if configs.is_empty() || configs.iter().any(|voters| voters.is_empty()) {
        return inconsistent("the membership has an empty voter set");
    }
    Ok(())
}
