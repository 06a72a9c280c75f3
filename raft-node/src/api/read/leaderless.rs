//! How long a read waits for its group to have a leader.
//!
//! With placement, one group can lack its majority while the nodes are healthy. A stream's caller
//! sends no deadline, so it would only see its own timeout, and never learn which group is missing.

use std::{pin::Pin, time::Duration};

use quorate_proto::v1::{Effect, ErrorKind};

use crate::{
    api::{context::Deadline, errors::ApiError},
    raft::group::Role,
    replicas::Replica,
    runtime,
};

/// Longer than an election, and shorter than the 3 s that the SDKs allow for an attempt.
const WITHOUT_LEADER: Duration = Duration::from_millis(2500);

/// Waits for `grant` until the deadline. With `may_give_up`, also fails once the read has waited for
/// [`WITHOUT_LEADER`] without any sign of a leader.
pub(super) async fn wait<T>(
    replica: &Replica,
    mut grant: Pin<&mut impl Future<Output = Result<T, ApiError>>>,
    deadline: Deadline,
    may_give_up: bool,
) -> Result<T, ApiError> {
    while may_give_up && deadline.left() > WITHOUT_LEADER {
        if let Ok(granted) = runtime::timeout(WITHOUT_LEADER, grant.as_mut()).await {
            return granted;
        }
        let is_silent = replica.contact.age().is_none_or(|age| age >= WITHOUT_LEADER);
        if is_silent && replica.group().role() != Role::Leader {
            let why = "this replica has no leader, so the group may have lost its majority";
            return Err(ApiError::of(ErrorKind::Unavailable, why));
        }
    }
    deadline.run(grant, Effect::None).await
}
