//! Keeps schedules from nodes before 0.10.0. Such a node would make an ordinary table of the copy,
//! whose rows expire without being delivered.

use std::time::Duration;

use quorate_proto::v1::ListCursorsRequest;

use super::CopyRequest;
use crate::{
    errors::{Effect, ErrorKind, Result},
    transport::{Endpoint, Transport},
};

/// The first schedule that the request creates or describes.
pub(super) fn first_in(request: &CopyRequest) -> Option<&String> {
    let restored = request.logs.iter().find(|log| {
        log.begin.as_ref().and_then(|begin| begin.table).is_some_and(|limits| limits.schedule)
    });
    let mirrored = request.mirror.iter().flat_map(|mirror| &mirror.logs).find(|log| {
        let info = log.state.as_ref().and_then(|state| state.info.as_ref());
        info.is_some_and(|info| info.schedule_target().is_some())
    });
    restored.map(|log| &log.name).or(mirrored.map(|log| &log.name))
}

/// Checks that a node knows schedules, by an invalid request for a call of the same release.
pub(super) async fn check_support(
    transport: &dyn Transport,
    to: &Endpoint,
    schedule: &str,
    timeout: Duration,
) -> Result<()> {
    let request = ListCursorsRequest {
        log_prefix: schedule.to_owned(),
        topic: schedule.to_owned(),
        ..Default::default()
    };
    match transport.list_cursors(to, request, timeout).await {
        Err(error) if error.kind() == ErrorKind::Unsupported => Err(error.with_message(format!(
            "schedule {schedule:?} can't be copied, because that needs version 0.10.0 on all nodes \
             of the target cluster; upgrade them"
        ))),
        Err(error) if error.kind() != ErrorKind::Invalid => Err(error.with_effect(Effect::None)),
        _ => Ok(()),
    }
}
