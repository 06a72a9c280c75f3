//! Refuses large appends that exceed a storage quota before they are replicated.
//!
//! Apply enforces the quotas. But what only apply refuses has already been sent to all replicas and synced there, so a
//! tenant at its quota could keep the disks busy for all others.

use quorate_state_machine::{command::Command, outcome::Outcome};

use super::errors::ApiError;
use crate::raft::group::{Group, Role};

/// A smaller append costs the replicas about as much as any other refused request.
const LARGE_BYTES: usize = 16 << 10;

/// The outcome of a command that need not be proposed.
pub(super) fn refusal(group: &Group, command: &Command) -> Result<Option<Outcome>, ApiError> {
    let Command::As { principal, command: inner } = command else { return Ok(None) };
    let Command::Append(parts) = &**inner else { return Ok(None) };
    if command.plain_len() < LARGE_BYTES {
        return Ok(None);
    }
    let standing = group.standing();
    let (Role::Leader, Some(leader)) = (standing.role, standing.leader) else { return Ok(None) };
    let view = group.view()?;
    // A new leader may not have applied the trim, or the higher quota, that its predecessor has acknowledged.
    if view.applied().is_none_or(|applied| applied.term != leader.term) {
        return Ok(None);
    }
    Ok(view.refusal_for_quota(principal, parts)?)
}
