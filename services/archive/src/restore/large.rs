//! Refuses a plan with records that its target is too old to store.

use futures::StreamExt;
use quorate_client::copy::LargeRecord;
use quorate_kit::exit::Failure;

use super::{
    archived::Archived,
    parts::{self, Kind},
    plan::Log,
    target::Target,
};
use crate::store_args::failure;

/// It reads only the archive's few large blocks. A survivor's records are checked while they are written.
pub(super) async fn check(
    logs: &[Log],
    archived: &Archived,
    target: &Target,
) -> Result<(), Failure> {
    if target.format_level >= LargeRecord::FORMAT_LEVEL {
        return Ok(());
    }
    let archive = &archived.archive;
    for pass in parts::passes(logs, |_| true) {
        let Some(round) = pass.round else { continue };
        let point = &archived.points[&round];
        let mut blocks = match pass.kind {
            Kind::StoredRows => archive.large_stored_rows(point, pass.spans()),
            Kind::RowRecords | Kind::Records => archive.large_batches(point, pass.spans()),
        };
        while let Some(block) = blocks.next().await {
            let block = match block {
                Ok(block) => block,
                // The restore reports damage itself, and may find the records in another chain.
                Err(error) if error.damage().is_some() => continue,
                Err(error) => return Err(failure(error)),
            };
            let name = &logs[pass.members[&*block.log].log].info.name;
            if let Some(record) = LargeRecord::first_of(name, &block.rows, &block.batches) {
                return Err(Failure::refused(format!("{record}; nothing was written"))
                    .advise("upgrade the target, or leave this log out of --logs"));
            }
        }
    }
    Ok(())
}
