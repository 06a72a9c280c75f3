//! Copies of logs, for archivers and restores: [`Client::export`] gives consistent cuts of a group, and
//! [`Client::copier`] writes them into another cluster. `copy.proto` documents the messages.

mod copier;
mod export;

pub use quorate_proto::copy::v1::{
    ArchiveReport, BeginCopy, CopyRequest, CursorState, Cut, CutEnd, DeliveredSpan, ExportResponse,
    FinishCopy, KnownLog, LogChange, LogCopy, LogState, Open, Opened, Salvaged, Unconfirmed,
    Voters,
};
use quorate_proto::{
    copy::v1::{ReportArchiveRequest, SetArchiveReadsRequest},
    route::AUDIT_LOG,
};

pub use self::{copier::Copier, export::Export};
use crate::{
    batch::MAX_BATCH_BYTES,
    call::{Call, rpc},
    client::Client,
    errors::Result,
    logs::{LogInfo, present},
    retry::Safety,
};

/// The largest [`CopyRequest`], encoded. About 1 MiB is the fastest size.
pub const MAX_REQUEST_BYTES: usize = MAX_BATCH_BYTES + 256 * 1024;

impl Client {
    /// Tells the cluster how current an archive is, so that it can raise alarms. `None`: it forgets the archive.
    ///
    /// # Errors
    /// [`NotAllowed`](crate::ErrorKind::NotAllowed) without `configure` on all logs.
    pub async fn report_archive(&self, name: &str, report: Option<ArchiveReport>) -> Result<()> {
        let request = ReportArchiveRequest { name: name.to_owned(), report };
        // Reports go to the leader of group 0, which is the audit log's.
        let call = Call::write("ReportArchive", AUDIT_LOG, Safety::Repeatable);
        self.call(call, rpc!(report_archive, request)).await.map(drop)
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
        let request = SetArchiveReadsRequest { name: log.to_owned(), enabled, incarnation };
        let call = Call::write("SetArchiveReads", log, Safety::Repeatable);
        let (answer, _) = self.call(call, rpc!(set_archive_reads, request)).await?;
        present(answer.log, "log")
    }
}
