//! What an archiver asks of a cluster, in addition to exports.

use quorate_proto::{
    copy::v1::{HoldNewLogsRequest, InspectRequest, InspectResponse, ReportArchiveRequest},
    route::AUDIT_LOG,
};

use super::ArchiveReport;
use crate::{Consistency, client::Client, errors::Result};

impl Client {
    /// Like [`Client::report_archive`], for an archive of the logs that match `patterns`.
    ///
    /// # Errors
    /// [`NotAllowed`](crate::ErrorKind::NotAllowed) without `configure` on these patterns, and on
    /// those of the archive's last report.
    pub async fn report_archive_of(
        &self,
        name: &str,
        patterns: &[String],
        report: Option<ArchiveReport>,
    ) -> Result<()> {
        let request =
            ReportArchiveRequest { name: name.to_owned(), report, patterns: patterns.to_vec() };
        // Reports go to the leader of group 0, which is the audit log's.
        self.call_leader(AUDIT_LOG, &request).await.map(drop)
    }

    /// Has a group give an archive's cursor to each log that is created with a retention.
    ///
    /// # Errors
    /// - [`NotAllowed`](crate::ErrorKind::NotAllowed) without `configure` on the patterns
    pub async fn hold_new_logs(&self, request: HoldNewLogsRequest) -> Result<()> {
        let route = super::route_to(request.group);
        self.call_leader(&route, &request).await.map(drop)
    }

    /// Returns one node's time, the archives that it knows, and the principals' rules if they are
    /// asked for. To choose the node, use [`Client::pinned_to`].
    ///
    /// # Errors
    /// - [`NotAllowed`](crate::ErrorKind::NotAllowed) unless the caller may export the patterns,
    ///   and for the rules, read the audit log
    pub async fn inspect_for_archive(&self, request: InspectRequest) -> Result<InspectResponse> {
        let any = Consistency::eventual();
        Ok(self.call_replica(AUDIT_LOG, &any, &request).await?.0)
    }
}
