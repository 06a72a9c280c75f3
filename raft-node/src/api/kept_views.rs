//! When a slow read has to give up its view, which keeps the disk space of everything that its group deletes later.

use std::time::Duration;

use quorate_proto::v1::ErrorKind;
use quorate_state_machine::types::Offset;

use super::{context::Context, errors::ApiError};
use crate::{replicas::Replica, runtime};

/// A slow read replaces its view this often, or checks that it may keep it.
pub(super) const RENEW_VIEW: Duration = Duration::from_secs(5);

/// Whether a slow read at `next` may go on keeping its view, and with it whatever was deleted since.
pub(super) fn may_keep_view(
    context: &Context,
    replica: &Replica,
    next: Offset,
) -> Result<(), ApiError> {
    replica.check_present()?;
    if context.disk.reserve.is_full() { Err(ended_for_space(next)) } else { Ok(()) }
}

/// Resolves when a read that waits has to give up its view.
pub(super) async fn view_revoked(context: &Context, replica: &Replica, next: Offset) -> ApiError {
    loop {
        runtime::sleep(RENEW_VIEW).await;
        if let Err(why) = may_keep_view(context, replica, next) {
            return why;
        }
    }
}

/// It is retryable, because only a new read finds out whether the records were deleted, archived or moved.
fn ended_for_space(next: Offset) -> ApiError {
    let why = format!(
        "this node's disk is full, so it has ended a slow read that kept deleted records there. \
         Read again from offset {next}"
    );
    ApiError::of(ErrorKind::Unavailable, why)
}
