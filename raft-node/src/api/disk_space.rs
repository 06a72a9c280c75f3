//! Which commands a leader accepts while its voters can't store more.

use std::sync::atomic::Ordering;

use quorate_proto::v1::ErrorKind;
use quorate_state_machine::{command::Command, limits::REMOVAL_KEY_BYTES, types::LogName};

use super::errors::ApiError;
use crate::{
    raft::group::{Group, Role},
    write::admission::DiskAdmission,
};

/// Refuses a command that stores records, unless they all delete keys of tables. In another log, a
/// deletion frees nothing.
pub(super) fn check(
    disk: &DiskAdmission,
    group: &Group,
    command: &Command,
) -> Result<(), ApiError> {
    if !needs_disk_space(command) {
        return Ok(());
    }
    if group.state().damage.refuses_appends.load(Ordering::Acquire) && group.role() == Role::Leader
    {
        let why = format!(
            "too many replicas of group {} wait for a repair; the request had no effect. \
             `quorate status` shows what they need",
            group.id
        );
        return Err(ApiError::of(ErrorKind::Unavailable, why));
    }
    let Err(full) = disk.check(group) else { return Ok(()) };
    let Some(logs) = deletes_from(command) else { return Err(full.into()) };
    let view = group.view()?;
    for name in logs {
        if view.log(name)?.is_none_or(|log| log.table.is_none()) {
            return Err(full.into());
        }
    }
    if disk.admit_deletions(group, deletion_bytes(command) as u64) {
        return Ok(());
    }
    let message = format!(
        "{full}. Too little of the reserve is left for these deletions, which had no effect; \
         try again shortly, with fewer keys"
    );
    Err(ApiError::of(ErrorKind::StorageFull, message))
}

/// Whether a command stores records. All other commands still work when disks are full, and some
/// free space.
fn needs_disk_space(command: &Command) -> bool {
    match command {
        Command::Append(_) | Command::DeleteRows(_) => true,
        Command::Step { parts, .. } => !parts.is_empty(),
        Command::CopyLogs(copy) => copy.logs.iter().any(|log| !log.batches.is_empty()),
        Command::MirrorLogs(mirror) => mirror.logs.iter().any(|log| !log.batches.is_empty()),
        Command::As { command, .. } => needs_disk_space(command),
        _ => false,
    }
}

/// The logs that get records from a command, if all of these are deletions.
fn deletes_from(command: &Command) -> Option<Vec<&LogName>> {
    match command {
        Command::Append(parts) | Command::Step { parts, .. } => {
            parts.iter().map(|part| part.batch.body.only_deletes().then_some(&part.log)).collect()
        }
        Command::MirrorLogs(mirror) => {
            let updates = mirror.logs.iter().filter(|log| !log.batches.is_empty());
            let names = updates.map(|log| {
                log.batches.iter().all(|copied| copied.body().only_deletes()).then_some(&log.name)
            });
            names.collect()
        }
        Command::DeleteRows(delete) => Some(vec![&delete.name]),
        Command::As { command, .. } => deletes_from(command),
        _ => None,
    }
}

/// About how many bytes the deletions of a command can have.
fn deletion_bytes(command: &Command) -> usize {
    match command {
        Command::DeleteRows(_) => REMOVAL_KEY_BYTES,
        Command::As { command, .. } => deletion_bytes(command),
        _ => command.encoded_len(),
    }
}
