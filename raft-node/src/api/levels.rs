//! Format levels at the edge: which level a call needs, what holds a group back, and raising a
//! level by hand.

use std::time::Duration;

use quorate_proto::{
    admin::v1::{HeldBackBy, RaiseLevelRequest, RaiseLevelResponse},
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{
    level::FormatLevel,
    limits::{MAX_SMALL_MULTI_BYTES, MAX_SMALL_RECORD_BYTES},
    types::GroupId,
};

use super::{
    access::Caller,
    admin::Admin,
    context::{Context, Deadline},
    errors::ApiError,
};
use crate::{
    advice,
    raft::group::Role,
    runtime,
    write::levels::{GroupLevel, HeldBack, NotRaised, list},
};

/// How long a call waits for a level that no member is known to refuse: a cluster raises its level in the
/// first moments after its first start and after an upgrade.
const RISES_WITHIN: Duration = Duration::from_secs(5);
const CHECK_EVERY: Duration = Duration::from_millis(20);

/// Refuses a call whose command the group's format level does not allow yet. `what` names the
/// feature for the message.
///
/// # Errors
/// `NOT_LEADER` on other nodes, as the leader may know of a higher level; else `UNSUPPORTED` with
/// the members that hold the group back.
pub(super) async fn needs(
    context: &Context,
    id: GroupId,
    level: FormatLevel,
    what: &str,
) -> Result<(), ApiError> {
    let replica = context.replicas.get(id)?;
    let group = replica.group();
    let until = runtime::now() + RISES_WITHIN;
    loop {
        if group.state().level() >= level {
            return Ok(());
        }
        let vitals = group.vitals();
        if vitals.role != Role::Leader {
            return Err(ApiError::not_leader(vitals.leader, Effect::None));
        }
        let standing = context.levels.of(group);
        let rises = standing.held_back_by.iter().all(|held| may_accept(held, level));
        if !rises || runtime::now() >= until {
            return Err(held_back(id, &standing, &format!("{what} needs level {level}")));
        }
        runtime::sleep(CHECK_EVERY).await;
    }
}

/// [`needs`] for a record over [`MAX_SMALL_RECORD_BYTES`]. The refusal has that limit.
pub(super) async fn needs_for_large_record(context: &Context, id: GroupId) -> Result<(), ApiError> {
    let reached = needs(context, id, FormatLevel::SERVICE, "a record of more than 1 MiB").await;
    reached.map_err(|error| match error.0.kind() {
        ErrorKind::Unsupported => error.limited_by("record_bytes", MAX_SMALL_RECORD_BYTES as u64),
        _ => error,
    })
}

/// [`needs`] for a command whose batches have `bytes` together.
pub(super) async fn needs_for_bytes(
    context: &Context,
    id: GroupId,
    bytes: usize,
) -> Result<(), ApiError> {
    if bytes <= MAX_SMALL_MULTI_BYTES {
        return Ok(());
    }
    let what = format!("a request with more than {MAX_SMALL_MULTI_BYTES} bytes of batches");
    // Boxed, so that the futures of ordinary requests don't grow.
    Box::pin(needs(context, id, FormatLevel::SERVICE, &what)).await
}

fn may_accept(member: &HeldBack, level: FormatLevel) -> bool {
    member.build.as_ref().is_none_or(|build| build.accepted >= level)
}

/// Waits until a new group has the level that its members accept. At the first level, a wrong clock
/// makes a group forget its producers. Only the creation of a log has to wait here: every other
/// write needs a log or a higher level.
///
/// # Errors
/// `NOT_LEADER` on other nodes, and `UNAVAILABLE` while a founder's release is unknown.
pub(super) async fn founded(
    context: &Context,
    id: GroupId,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let replica = context.replicas.get(id)?;
    let group = replica.group();
    let until = runtime::now() + RISES_WITHIN.min(deadline.left() / 2);
    while context.levels.is_new(group) {
        let standing = group.standing();
        if standing.role != Role::Leader {
            return Err(ApiError::not_leader(standing.leader, Effect::None));
        }
        let mut members = context.levels.of(group).held_back_by;
        if !members.iter().all(|member| may_accept(member, FormatLevel::PRODUCERS)) {
            break;
        }
        if runtime::now() >= until {
            members.retain(|member| member.build.is_none());
            let advice = match &members[..] {
                [] => "Try again in a moment".to_owned(),
                silent => format!("Start all members: {}", list(silent)),
            };
            let why = format!(
                "the log was not created, because the members of this new cluster have not agreed \
                 on a format level yet. {advice}"
            );
            return Err(ApiError::of(ErrorKind::Unavailable, why));
        }
        runtime::sleep(CHECK_EVERY).await;
    }
    Ok(())
}

fn held_back(id: GroupId, standing: &GroupLevel, why: &str) -> ApiError {
    let by = match &standing.held_back_by[..] {
        [] => "the group is about to reach it; try again in a moment".to_owned(),
        by if by.iter().all(HeldBack::by_choice) => {
            let finish = advice::qualify("`quorate upgrade finish`");
            format!("{}. If you won't go back to an earlier release, run {finish}", list(by))
        }
        by => format!("{}. All members must run a release that supports it", list(by)),
    };
    ApiError::unsupported(format!(
        "group {id} has format level {}, but {why}: {by}",
        standing.level
    ))
}

/// A member that holds a group back, on the wire.
pub(super) fn wire(held: HeldBack) -> HeldBackBy {
    let (node_id, hold) = (held.node, held.by_choice());
    let Some(build) = held.build else { return HeldBackBy { node_id, ..Default::default() } };
    HeldBackBy { node_id, version: build.version, supported_level: build.supported.0, hold }
}

impl Admin {
    pub(super) async fn raise(
        &self,
        caller: Caller,
        request: RaiseLevelRequest,
        deadline: Deadline,
    ) -> Result<RaiseLevelResponse, ApiError> {
        let group = &self.group(request.group)?;
        let asked = async { Ok(self.context.levels.raise(group).await) };
        let command = match deadline.run(asked, Effect::None).await? {
            Ok(command) => command,
            Err(NotRaised::NotNow) => {
                let vitals = group.vitals();
                return Err(match vitals.role {
                    Role::Leader => ApiError::of(
                        ErrorKind::Unavailable,
                        "the level can't be raised while the group's members change; try again in \
                         a moment",
                    ),
                    _ => ApiError::not_leader(vitals.leader, Effect::None),
                });
            }
            Err(NotRaised::HeldBack(standing)) if standing.held_back_by.is_empty() => {
                return Ok(RaiseLevelResponse { level: standing.level.0 });
            }
            Err(NotRaised::HeldBack(standing)) => {
                return Err(held_back(
                    group.id,
                    &standing,
                    "every member must support a higher one",
                ));
            }
        };
        let (_, level) = self.context.execute(group.id, caller.asks(command), deadline).await?;
        Ok(RaiseLevelResponse { level: level.0 })
    }
}
