//! Copies of logs, for archivers, restores and mirrors: [`Client::export`] gives consistent cuts of a group, and
//! [`Client::copier`] writes them into another cluster. `copy.proto` documents the messages.

mod archives;
mod copier;
#[cfg(test)]
mod copier_tests;
mod export;
mod links;

pub use quorate_proto::{
    admin::v1::{LinkContact, LinkNotice, LinkRole, LinkStatus, RunnerStatus},
    copy::v1::{
        ArchiveReport, BeginCopy, ChangeLinkResponse, Confirm, CopyRequest, CreateLink,
        CursorState, Cut, CutEnd, DeleteLink, DeliveredSpan, ExportResponse, ExtendLink,
        FinishCopy, FollowPeer, Fork, HistoryPoint, HoldNewLogsRequest, HoldingArchive,
        InspectRequest, InspectResponse, KeptRows, KnownLog, LinkKey, LinkLimits,
        ListLinksResponse, ListRevocationsResponse, LogChange, LogCopy, LogProbe, LogState,
        LogUpdate, LowerFork, MirrorLogs, Open, OpenLink, Opened, ProbedLog, ProveRequest,
        ProveResponse, ProvenGroup, Refill, Rows, Salvaged, StartRun, Unconfirmed, Voters,
        WrittenKeys, change_link_request::Change,
    },
    v1::{Ancestor, Row, TableLimits},
};
use quorate_proto::{copy::v1::SetArchiveReadsRequest, v1::StoredBatch};

pub use self::{copier::Copier, export::Export};
use crate::{
    client::Client,
    errors::Result,
    logs::{LogInfo, present},
    stored::ReadBatch,
};

/// The largest [`CopyRequest`], encoded with plain batches. About 1 MiB is the fastest size.
pub const MAX_REQUEST_BYTES: usize = quorate_packing::MAX_LARGE_BATCH_BYTES + 256 * 1024;

/// The highest format level whose fields this release passes on in a copy.
pub const FORMAT_LEVEL: u32 = 16;

/// The name under which a group's leader is remembered. No log has it.
fn route_to(group: u32) -> String {
    format!("group {group}")
}

/// Gives access to the records of an exported batch.
///
/// # Errors
/// [`Corrupt`](crate::ErrorKind::Corrupt) if its checksum doesn't match.
pub fn read_batch(batch: StoredBatch) -> Result<ReadBatch> {
    ReadBatch::from_wire(batch, true)?.unpacked()
}

impl Client {
    /// Tells the cluster how current an archive is, so that it can raise alarms. `None`: it forgets the archive.
    ///
    /// # Errors
    /// [`NotAllowed`](crate::ErrorKind::NotAllowed) without `configure` on all logs.
    pub async fn report_archive(&self, name: &str, report: Option<ArchiveReport>) -> Result<()> {
        self.report_archive_of(name, &[], report).await
    }

    /// Sets whether reads below a log's start offset are served from the archive.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation
    pub async fn set_archive_reads(
        &self,
        log: &str,
        enabled: bool,
        incarnation: Option<u64>,
    ) -> Result<LogInfo> {
        let request = SetArchiveReadsRequest {
            name: log.to_owned(),
            enabled,
            incarnation,
            single_log: self.names_single_logs(),
        };
        let (answer, _) = self.call_leader(log, &request).await?;
        present(answer.log, "log")
    }
}
