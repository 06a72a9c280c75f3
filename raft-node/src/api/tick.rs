//! Moves a group's clock to the present, for a read that depends on it. The clock moves only with
//! entries, and an idle group may have had none for a minute.

use std::time::Duration;

use quorate_proto::{
    raft::v1::{Tick, leadership_call::Request},
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{
    command::{Command, Seal},
    types::GroupId,
};

use super::{
    context::{Context, Deadline},
    errors::ApiError,
    leadership,
};

/// This is shorter than an attempt of the SDKs, so that they can ask another node.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns once the group's leader, which may be another node, has committed a new entry.
pub(super) async fn request(
    context: &Context,
    group: GroupId,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let deadline = Deadline::within(deadline.left().min(TIMEOUT));
    let leader = context.replicas.get(group)?.group().leader_address();
    let committed = match leader {
        Some((node, _)) if node != context.node_id => {
            let tick = Request::Tick(Tick { group: group.0 });
            leadership::pass_on::<()>(context, node, tick, deadline).await
        }
        _ => commit(context, group, deadline).await,
    };
    committed.map_err(|error| {
        let why = format!(
            "a row may have expired, but group {group} could not commit the time that decides it. \
             Try again. The cause: {}",
            error.0.message
        );
        ApiError::of(ErrorKind::Unavailable, why)
    })
}

/// Commits an entry in a group that this node leads. It has a seal, because that changes nothing.
pub(super) async fn commit(
    context: &Context,
    group: GroupId,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let replica = context.replicas.get(group)?;
    let applied = replica.group().watch_applied().borrow().index;
    let seal = Command::Seal(Seal { upto: applied });
    let permit = context.admit(seal.encoded_len())?;
    let answer = replica.proposer.submit(seal, permit);
    let committed = async {
        let answer = answer.await.map_err(|_| ApiError::write_lost("its core is gone"))?;
        answer.map(drop).map_err(ApiError::from)
    };
    deadline.run(committed, Effect::None).await
}
