//! Format levels at the edge: the checks that keep calls from a group below the cluster's level, and new
//! commands from an older one; what holds a group back; and raising a level by hand.

use std::{sync::Arc, time::Duration};

use quorate_proto::{
    admin::v1::{HeldBackBy, RaiseLevelRequest, RaiseLevelResponse},
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{command::Command, level::FormatLevel, types::GroupId};

use super::{
    access::Caller,
    admin::Admin,
    context::{Context, Deadline},
    errors::{self, ApiError},
};
use crate::{
    raft::group::{Group, Role},
    replicas::Replica,
    runtime,
    write::levels::{GroupLevel, HeldBack, NotRaised, list},
};

/// How long a call waits for its group to reach the cluster's level. That covers the first election.
const RISES_WITHIN: Duration = Duration::from_secs(3);
const CHECK_EVERY: Duration = Duration::from_millis(10);

impl Context {
    /// Whether the group is below the level that this node reports to callers, who rely on its rules.
    pub(crate) fn lacks_level(&self, group: &Group) -> bool {
        let level = group.state().level();
        level < FormatLevel::HIGHEST && level < self.levels.of_cluster()
    }

    /// The level that this node reports to callers.
    pub(super) async fn served_level(&self) -> FormatLevel {
        match self.salvaged.get() {
            // It only reads, and its copy can't rise.
            Some(_) => FormatLevel::HIGHEST,
            None => self.levels.of_cluster_once_risen().await,
        }
    }

    /// The replica that serves a call. Every read and every write finds it here.
    ///
    /// # Errors
    /// There is none, or its level is still too low after a short wait.
    pub(super) async fn serving(
        &self,
        id: GroupId,
        deadline: Deadline,
    ) -> Result<Arc<Replica>, ApiError> {
        let replica = self.replicas.get(id)?;
        // A salvaged state was raised, or stands in for a group that its node lacks.
        if self.lacks_level(replica.group()) && self.salvaged.get().is_none() {
            // Boxed, so that the futures of ordinary calls don't grow.
            Box::pin(self.await_level(&replica, deadline)).await?;
        }
        Ok(replica)
    }

    /// [`Self::serving`] for a write. A follower that is catching up names its leader at once.
    pub(super) async fn await_writable(
        &self,
        id: GroupId,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        let replica = self.replicas.get(id)?;
        if !self.lacks_level(replica.group()) {
            return Ok(());
        }
        match replica.group().leader() {
            Some(leader) if leader.id != self.node_id => {
                Err(ApiError::not_leader(Some(leader), Effect::None).in_group(id))
            }
            _ => self.serving(id, deadline).await.map(drop),
        }
    }

    /// Half of the time is left for another replica.
    async fn await_level(&self, replica: &Replica, deadline: Deadline) -> Result<(), ApiError> {
        let group = replica.group();
        let reached = replica.while_present(async {
            while self.lacks_level(group) {
                runtime::sleep(CHECK_EVERY).await;
            }
        });
        let limit = RISES_WITHIN.min(deadline.left() / 2);
        if let Ok(reached) = runtime::timeout(limit, reached).await {
            return Ok(reached?);
        }
        let why = format!(
            "group {} is not ready on this node: after its first start or an upgrade, it has to \
             elect a leader and raise its format level. Try again; if this lasts, check that a \
             majority of the nodes is running",
            group.id
        );
        let mut error = ApiError::of(ErrorKind::Unavailable, why).in_group(group.id);
        error.0.leader = group.leader().filter(|it| it.id != self.node_id).map(errors::hint);
        Err(error)
    }
}

/// Refuses a command that the group's level doesn't allow. A member of the previous release would
/// stop at its entry.
pub(super) fn check_command(group: &Group, command: &Command) -> Result<(), ApiError> {
    let level = group.state().level();
    if level == FormatLevel::HIGHEST || command.level() <= level {
        return Ok(());
    }
    let why = format!(
        "this call needs format level {}, but group {} has {level}; finish the cluster's upgrade first",
        command.level(),
        group.id
    );
    Err(ApiError::of(ErrorKind::Unavailable, why))
}

fn held_back(id: GroupId, standing: &GroupLevel) -> ApiError {
    ApiError::unsupported(format!(
        "group {id} has format level {}, but every member must support a higher one: {}. All \
         members must run a release that supports it",
        standing.level,
        list(&standing.held_back_by)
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
        self.context.await_writable(group.id, deadline).await?;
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
            Err(NotRaised::HeldBack(standing)) => return Err(held_back(group.id, &standing)),
        };
        let (_, level) = self.context.execute(group.id, caller.asks(command), deadline).await?;
        Ok(RaiseLevelResponse { level: level.0 })
    }
}
