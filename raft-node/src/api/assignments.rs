//! `AssignPartition`: advises the workers of a topic which of them should claim a partition.

use std::time::Duration;

use quorate_proto::v1::{AssignPartitionRequest, AssignPartitionResponse, Effect, ErrorKind};
use quorate_state_machine::{access::Action, command::CursorId, cursor::CursorName};

use super::{
    access::Caller,
    context::{Context, Deadline},
    cursors::at_most,
    errors::ApiError,
    rosters::Member,
};
use crate::{raft::group::Role, runtime};

const DEFAULT_TTL_MS: u64 = 5_000;
const MAX_TTL_MS: u64 = 600_000;

/// Only the leader answers, so that all workers meet at one node. It does not confirm its
/// leadership, because wrong advice can only delay work.
pub(super) async fn assign(
    context: &Context,
    caller: Caller,
    request: AssignPartitionRequest,
    _: Deadline,
) -> Result<AssignPartitionResponse, ApiError> {
    let (log, group) = context.locate(&request.log)?;
    let cursor = CursorName::new(&request.cursor)?;
    let member: Member = request.member.as_ref().try_into().map_err(|_| {
        ApiError::invalid(format!("`member` must have 16 bytes, not {}", request.member.len()))
    })?;
    at_most("ttl_ms", request.ttl_ms, MAX_TTL_MS)?;
    let standing = context.replicas.get(group)?.group().standing();
    if standing.role != Role::Leader {
        return Err(ApiError::not_leader(standing.leader, Effect::None).in_group(group));
    }
    // A worker that can't claim the cursor would keep partitions from those that can.
    if let Some(name) = caller.name() {
        let id = CursorId { log: log.clone(), incarnation: None, name: cursor.clone() };
        let view = context.replicas.get(group)?.group().view()?;
        if let Some(refused) = runtime::in_place(|| view.cursor_refusal(&id, name))? {
            let error = ApiError::of(ErrorKind::NotAllowed, refused.to_string());
            return Err(error.with_missing_rule(name, Action::Own, Some(log.as_str())));
        }
    }
    let ttl = Duration::from_millis(match request.ttl_ms {
        _ if request.leave => 0,
        0 => DEFAULT_TTL_MS,
        ttl_ms => ttl_ms,
    });
    let mut rosters = context.rosters.lock();
    let rank = rosters.renew(log, cursor, member, ttl, runtime::now());
    let assigned = match rank.index {
        Some(index) => request.partition as usize % rank.members == index,
        // A worker that found no space competes for the claim, so the partition is not left idle.
        None => !request.leave && rank.members == 0,
    };
    Ok(AssignPartitionResponse { assigned, workers: rank.members as u32 })
}
