//! The service for archivers, restores and mirrors.
//!
//! - `export`: the conversation of `Export`; `cut`: the difference between a caller's logs and a view.
//! - `past`: how a caller's past relates to this group's; `rest`: the rows and batches that it lacks.
//! - `probe`: questions about single logs.
//! - `import`: `Copy`; `mirror`: a mirror's requests on it.
//! - `cursors`, `ties`, `handover`: those on the wire, in both directions.
//! - `archive`: archivers' reports, and the setting for reads from an archive.
mod archive;
mod cursors;
mod cut;
mod export;
mod handover;
mod import;
mod mirror;
pub(super) mod past;
mod probe;
mod rest;
mod ties;
mod unreadable;

use std::sync::Arc;

use futures::stream::BoxStream;
use quorate_proto::{
    copy::v1::{self as wire, copy_service_server::CopyService},
    schedules,
};
use quorate_state_machine::{access::Action, command::CopyLogs};
use tonic::{Request, Response, Status, Streaming};

use super::{
    access::{Credentials, Need, Needs, needs},
    context::{Context, open, unary},
    links,
};

/// `quorate.copy.v1.CopyService` on this node.
pub struct Copies {
    /// Shared with the other services.
    pub context: Arc<Context>,
}

#[tonic::async_trait]
impl CopyService for Copies {
    unary! {
        report_archive(ReportArchiveRequest) -> ReportArchiveResponse = archive::report;
        hold_new_logs(HoldNewLogsRequest) -> HoldNewLogsResponse = archive::hold_new_logs;
        inspect(InspectRequest) -> InspectResponse = archive::inspect;
        set_archive_reads(SetArchiveReadsRequest) -> SetArchiveReadsResponse = archive::set_reads;
        change_link(ChangeLinkRequest) -> ChangeLinkResponse = links::change;
        list_links(ListLinksRequest) -> ListLinksResponse = links::list;
        list_forks(ListForksRequest) -> ListForksResponse = links::forks;
        prove(ProveRequest) -> ProveResponse = links::prove;
        list_revocations(ListRevocationsRequest) -> ListRevocationsResponse = links::revocations::list;
        carry_revocations(CarryRevocationsRequest) -> CarryRevocationsResponse = links::revocations::carry;
    }

    type ExportStream = BoxStream<'static, Result<wire::ExportResponse, Status>>;

    async fn export(
        &self,
        request: Request<Streaming<wire::ExportRequest>>,
    ) -> Result<Response<Self::ExportStream>, Status> {
        let credentials = Credentials::of(&request);
        let connection = request.extensions().get::<crate::connections::ClientInfo>();
        let progress = connection.map(|info| info.progress.clone()).unwrap_or_default();
        Ok(Response::new(export::serve(
            self.context.clone(),
            credentials,
            progress,
            request.into_inner(),
        )))
    }

    type CopyStream = BoxStream<'static, Result<wire::CopyResponse, Status>>;

    async fn copy(
        &self,
        request: Request<Streaming<wire::CopyRequest>>,
    ) -> Result<Response<Self::CopyStream>, Status> {
        let credentials = Credentials::of(&request);
        Ok(Response::new(import::serve(self.context.clone(), credentials, request.into_inner())))
    }
}

needs! {
    wire::SetArchiveReadsRequest => Configure on name, is_forwarded;
}

/// A rule contains the text of a pattern exactly if it covers all logs that match. So an export is never silently
/// incomplete.
impl Needs for wire::Open {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.extend(self.patterns.iter().map(|pattern| (Action::View, Some(pattern.as_str()))));
    }

    fn instead(&self) -> Option<Action> {
        Some(Action::Replicate)
    }

    fn only_reads(&self) -> bool {
        true
    }
}

/// Without a log it is refused as malformed by its handler.
impl Needs for wire::CopyRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        for log in &self.logs {
            needs.extend(CopyLogs::ACTIONS.map(|action| (action, Some(log.name.as_str()))));
            if log.begin.as_ref().is_some_and(|begin| begin.replaces_empty.is_some()) {
                needs.push((Action::Delete, Some(log.name.as_str())));
            }
        }
        let mirrored = self.mirror.iter().flat_map(|mirror| &mirror.logs);
        // A link selects a schedule with its target, so apply decides about such names.
        let named = mirrored.filter(|log| schedules::target_of(&log.name).is_none());
        needs.extend(named.map(|log| (Action::Replicate, Some(log.name.as_str()))));
    }
}
