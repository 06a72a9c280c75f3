//! The time in which a group that was restored without a survivor gets its logs from an archive.
//!
//! The logs that are missing then have not been deleted. An archiver that believed so would take its rounds for
//! complete, and a gateway would skip the records of a decided commit.

use std::time::Duration;

use quorate_proto::v1::ErrorKind;
use quorate_state_machine::{
    limits::MAX_PAGE,
    outcome::LogDescription,
    store::ReadView,
    types::{GroupId, LogName},
    view::ViewError,
};

use super::{context::Context, errors::ApiError};
use crate::runtime;

/// A group that was restored without logs waits this long for them. After that it is meant to be empty.
const REFILLED_WITHIN: Duration = Duration::from_secs(600);

/// Passes on the result of a step of a decided commit, unless that reports a log as missing which may still come.
pub(super) fn review<T>(
    context: &Context,
    group: GroupId,
    log: &LogName,
    result: Result<T, ApiError>,
) -> Result<T, ApiError> {
    if result.as_ref().is_err_and(|error| error.0.kind() == ErrorKind::LogNotFound) {
        let view = context.replicas.get(group)?.group().view()?;
        check_finished(context, group, &view)?;
        // The restore may have finished since the step was refused.
        if runtime::in_place(|| view.log(log))?.is_some() {
            let why = format!("log {:?} has just been created; try again", log.as_str());
            return Err(ApiError::of(ErrorKind::Unavailable, why));
        }
    }
    result
}

/// Fails until the group has its logs.
pub(super) fn check_finished(
    context: &Context,
    group: GroupId,
    view: &ReadView,
) -> Result<(), ApiError> {
    let restore = context.replicas.placement().and_then(|map| map.restore_of(group.0).copied());
    let Some(restore) = restore.filter(|restore| restore.survivor_generation.is_none()) else {
        return Ok(());
    };
    let age = Duration::from_millis(context.access.wall_ms().saturating_sub(restore.time_ms));
    let is_refilled = runtime::in_place(|| -> Result<bool, ViewError> {
        // Logs that applications have created again don't count. Restored ones have a lineage.
        let has_begun =
            age >= REFILLED_WITHIN || has_log(view, |log| log.lineage.last().is_some())?;
        Ok(has_begun && !has_log(view, |log| log.copying.is_some())?)
    })?;
    if is_refilled {
        return Ok(());
    }
    let why = format!("the restore of group {group} from the archive is unfinished");
    Err(ApiError::of(ErrorKind::Unavailable, why))
}

fn has_log(view: &ReadView, is_wanted: fn(&LogDescription) -> bool) -> Result<bool, ViewError> {
    let mut page = view.list("", None, MAX_PAGE)?;
    while let Some(last) = page.last() {
        if page.iter().any(is_wanted) {
            return Ok(true);
        }
        page = view.list("", Some(last.name.as_str()), MAX_PAGE)?;
    }
    Ok(false)
}
