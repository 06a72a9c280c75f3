//! The service for clients: the handler of each RPC, and the permissions that it needs.

use std::sync::Arc;

use quorate_proto::{
    route::LOCK_PREFIX,
    schedules,
    v1::{self as wire, log_service_server::LogService},
};
use quorate_state_machine::{
    access::Action,
    cursor::{KAFKA_PREFIX, PROGRESS_PREFIX, TRANSACTION_PREFIX},
};
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use super::{
    access::{Credentials, Need, Needs, needs},
    answers::Held,
    append, append_stream, assignments, attributes,
    context::{Context, Deadline, at_leader, open, open_stream},
    cursor_list, cursors, logs, metadata, read,
    relay::{reads as relay, unmet},
    retention, tables,
};
use crate::connections::{Backlog, ClientInfo};

/// `quorate.v1.LogService` on this node.
pub struct Logs {
    /// Shared with the other services.
    pub context: Arc<Context>,
}

/// The backlog of the request's connection. In a simulation there is none, and each request gets
/// its own.
fn backlog<T>(request: &Request<T>) -> Backlog {
    request.extensions().get::<ClientInfo>().map(|info| info.backlog.clone()).unwrap_or_default()
}

/// An answer with the most important parts of its header as metadata.
fn with_metadata<T>(answer: T, metadata: MetadataMap) -> Response<T> {
    let mut response = Response::new(answer);
    *response.metadata_mut() = metadata;
    response
}

/// A stream whose header names something that it accepts.
fn announcing<T>(header: &'static str, answers: T) -> Response<T> {
    let mut response = Response::new(answers);
    response
        .metadata_mut()
        .insert(header, tonic::metadata::AsciiMetadataValue::from_static("true"));
    response
}

#[tonic::async_trait]
impl LogService for Logs {
    at_leader! {
        create_log(CreateLogRequest) -> CreateLogResponse = logs::create;
        trim_log(TrimLogRequest) -> TrimLogResponse = logs::trim;
        delete_log(DeleteLogRequest) -> DeleteLogResponse = logs::delete;
        fence(FenceRequest) -> FenceResponse = logs::fence;
        set_read_level(SetReadLevelRequest) -> SetReadLevelResponse = logs::set_read_level;
        set_retention(SetRetentionRequest) -> SetRetentionResponse = retention::set;
        set_table_limits(SetTableLimitsRequest) -> SetTableLimitsResponse = tables::set_limits;
        delete_rows(DeleteRowsRequest) -> DeleteRowsResponse = tables::delete_rows;
        set_attributes(SetAttributesRequest) -> SetAttributesResponse = attributes::set;
        end_producer(EndProducerRequest) -> EndProducerResponse = logs::end_producer;
        append(AppendRequest) -> AppendResponse = append::append;
        append_multi(AppendMultiRequest) -> AppendMultiResponse = append::append_multi;
        claim(ClaimRequest) -> ClaimResponse = cursors::claim;
        acknowledge(AcknowledgeRequest) -> AcknowledgeResponse = cursors::acknowledge;
        assign_partition(AssignPartitionRequest) -> AssignPartitionResponse = assignments::assign;
        set_cursor(SetCursorRequest) -> SetCursorResponse = cursors::set;
        commit_cursor(CommitCursorRequest) -> CommitCursorResponse = cursors::commit;
        delete_cursor(DeleteCursorRequest) -> DeleteCursorResponse = cursors::delete;
    }

    async fn describe_log(
        &self,
        request: Request<wire::DescribeLogRequest>,
    ) -> Result<Response<wire::DescribeLogResponse>, Status> {
        if let Some(group) = relay::elsewhere(&self.context, request.get_ref()) {
            return relay::unary(&self.context, group, request).await;
        }
        let (credentials, request, deadline) = open_stream(&self.context, request).await?;
        let answer = match logs::describe(&self.context, request.clone(), deadline).await {
            Err(error) if unmet::applies(request.consistency.as_ref(), &error) => {
                Box::pin(unmet::forward(&self.context, &credentials, request, deadline, error))
                    .await?
                    .0
            }
            answer => answer?,
        };
        let metadata = metadata::of(answer.header.as_slice());
        Ok(with_metadata(answer, metadata))
    }

    async fn list_logs(
        &self,
        request: Request<wire::ListLogsRequest>,
    ) -> Result<Response<wire::ListLogsResponse>, Status> {
        let (caller, request, deadline) = open(&self.context, request).await?;
        let answer = logs::list(&self.context, &caller, request, deadline).await?;
        let metadata = metadata::of(&answer.headers);
        Ok(with_metadata(answer, metadata))
    }

    type AppendStreamStream = append_stream::ResponseStream;

    async fn append_stream(
        &self,
        request: Request<Streaming<wire::AppendStreamRequest>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        let (context, backlog) = (self.context.clone(), backlog(&request));
        let credentials = Credentials::of(&request);
        let requests = request.into_inner();
        let answers = append_stream::serve(context, credentials, requests, backlog);
        Ok(announcing(quorate_proto::ACCEPTS_PACKED, answers))
    }

    async fn describe_cursors(
        &self,
        request: Request<wire::DescribeCursorsRequest>,
    ) -> Result<Response<wire::DescribeCursorsResponse>, Status> {
        if let Some(group) = relay::elsewhere(&self.context, request.get_ref()) {
            return relay::unary(&self.context, group, request).await;
        }
        let (_, request, deadline) = open(&self.context, request).await?;
        let answer = cursors::describe(&self.context, request, deadline).await?;
        let metadata = metadata::of(answer.header.as_slice());
        Ok(with_metadata(answer, metadata))
    }

    async fn list_cursors(
        &self,
        request: Request<wire::ListCursorsRequest>,
    ) -> Result<Response<wire::ListCursorsResponse>, Status> {
        let (caller, request, deadline) = open(&self.context, request).await?;
        let answer = cursor_list::list(&self.context, &caller, request, deadline).await?;
        let metadata = metadata::of(&answer.headers);
        Ok(with_metadata(answer, metadata))
    }

    type ReadStream = read::ResponseStream;

    async fn read(
        &self,
        request: Request<wire::ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        if let Some(group) = relay::elsewhere(&self.context, request.get_ref()) {
            return relay::stream(self.context.clone(), group, request).await;
        }
        let bypass = request.extensions().get().cloned();
        let (credentials, request, deadline) = open_stream(&self.context, request).await?;
        let (stream, header) =
            read::read(self.context.clone(), &credentials, &request, deadline).await?;
        Ok(with_metadata(read::Bypass::take(bypass, stream), metadata::of(&[header])))
    }

    type ReadManyStream = read::ManyAnswers;

    async fn read_many(
        &self,
        request: Request<Streaming<wire::ReadManyRequest>>,
    ) -> Result<Response<Self::ReadManyStream>, Status> {
        let (context, backlog) = (self.context.clone(), backlog(&request));
        let credentials = Credentials::of(&request);
        let answers = read::many(context, credentials, request.into_inner(), backlog);
        Ok(announcing(quorate_proto::ACCEPTS_CALLS, answers))
    }

    async fn get_keys(
        &self,
        request: Request<wire::GetKeysRequest>,
    ) -> Result<Response<wire::GetKeysResponse>, Status> {
        if let Some(group) = relay::elsewhere(&self.context, request.get_ref()) {
            return relay::unary(&self.context, group, request).await;
        }
        let (credentials, request, deadline) = open_stream(&self.context, request).await?;
        let found = read::get_within(&self.context, &credentials, &request, deadline).await;
        let (answer, held) = match found {
            Err(error) if unmet::applies(request.consistency.as_ref(), &error) => {
                let forwarded =
                    unmet::forward(&self.context, &credentials, request, deadline, error);
                (Box::pin(forwarded).await?.0, Held::default())
            }
            found => found?,
        };
        let metadata = metadata::of(answer.header.as_slice());
        Ok(held.until_encoded(with_metadata(answer, metadata)))
    }

    type ScanTableStream = read::Scan;

    async fn scan_table(
        &self,
        request: Request<wire::ScanTableRequest>,
    ) -> Result<Response<Self::ScanTableStream>, Status> {
        if let Some(group) = relay::elsewhere(&self.context, request.get_ref()) {
            return relay::stream(self.context.clone(), group, request).await;
        }
        let (credentials, request, deadline) = open_stream(&self.context, request).await?;
        let (stream, header) =
            read::scan(self.context.clone(), credentials, request, deadline).await?;
        Ok(with_metadata(stream, metadata::of(&[header])))
    }

    type TailManyStream = read::TailAnswers;

    async fn tail_many(
        &self,
        request: Request<Streaming<wire::TailManyRequest>>,
    ) -> Result<Response<Self::TailManyStream>, Status> {
        let connection = request.extensions().get::<ClientInfo>().cloned().unwrap_or_default();
        let credentials = Credentials::of(&request);
        let requests = request.into_inner();
        Ok(Response::new(read::tail_many(self.context.clone(), credentials, requests, connection)))
    }

    type TailStream = read::ResponseStream;

    async fn tail(
        &self,
        request: Request<wire::TailRequest>,
    ) -> Result<Response<Self::TailStream>, Status> {
        if let Some(group) = relay::elsewhere(&self.context, request.get_ref()) {
            return relay::stream(self.context.clone(), group, request).await;
        }
        let bypass = request.extensions().get().cloned();
        // The caller's deadline ends the tail as a whole. Its first view has the default one.
        let (credentials, request, _) = open_stream(&self.context, request).await?;
        let deadline = Deadline::default_for_streams();
        let (stream, header) =
            read::tail(self.context.clone(), credentials, request, deadline).await?;
        Ok(with_metadata(read::Bypass::take(bypass, stream), metadata::of(&[header])))
    }
}

needs! {
    wire::TrimLogRequest => Trim on name;
    wire::DeleteLogRequest => Delete on name;
    wire::FenceRequest => Fence on log;
    wire::SetReadLevelRequest => Configure on name;
    wire::SetRetentionRequest => Configure on name;
    wire::SetAttributesRequest => Configure on name;
    wire::EndProducerRequest => Append on log;
    wire::ReadRequest => View on log, only_reads;
    wire::TailRequest => View on log;
    wire::GetKeysRequest => View on log, only_reads;
    wire::ScanTableRequest => View on log, only_reads;
    wire::SetTableLimitsRequest => Configure on name;
    wire::DescribeCursorsRequest => View on log, only_reads;
    wire::AssignPartitionRequest => Read on log;
}

/// Whoever may append to a log may create its schedule. Whoever may take a lock may create it again.
/// Apply checks that the log has nothing but a lock's defaults.
impl Needs for wire::CreateLogRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        let is_schedule = self.table.is_some_and(|limits| limits.schedule);
        needs.push(match schedules::target_of(&self.name).filter(|_| is_schedule) {
            Some(target) => (Action::Append, Some(target)),
            None => (Action::Create, Some(self.name.as_str())),
        });
    }

    fn instead(&self) -> Option<Action> {
        self.name.starts_with(LOCK_PREFIX).then_some(Action::Fence)
    }
}

impl Needs for wire::SetCursorRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.push((Action::Configure, Some(self.log.as_str())));
    }

    fn cursor(&self) -> Option<&str> {
        Some(&self.cursor)
    }
}

impl Needs for wire::CommitCursorRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.push((Action::Read, Some(self.log.as_str())));
    }

    fn publishes(&self) -> bool {
        self.decided.is_some()
    }

    fn cursor(&self) -> Option<&str> {
        Some(&self.cursor)
    }
}

/// Readers commit the offsets of their Kafka groups, and may delete them. Writers may delete the progress of their
/// Kafka transactions.
impl Needs for wire::DeleteCursorRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.push((Action::Configure, Some(self.log.as_str())));
    }

    fn instead(&self) -> Option<Action> {
        if self.cursor.starts_with(KAFKA_PREFIX) {
            Some(Action::Read)
        } else if self.cursor.starts_with(TRANSACTION_PREFIX) {
            Some(Action::Append)
        } else {
            None
        }
    }

    fn publishes(&self) -> bool {
        self.cursor.starts_with(TRANSACTION_PREFIX)
    }

    fn cursor(&self) -> Option<&str> {
        Some(&self.cursor)
    }
}

/// A cursor that keeps a writer's progress belongs to those who may append.
fn on_cursor<'a>(log: &'a str, cursor: &str) -> Need<'a> {
    let is_progress = cursor.starts_with(PROGRESS_PREFIX);
    (if is_progress { Action::Append } else { Action::Read }, Some(log))
}

impl Needs for wire::ClaimRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.push(on_cursor(&self.log, &self.cursor));
    }

    fn publishes(&self) -> bool {
        self.cursor.starts_with(TRANSACTION_PREFIX)
    }

    fn cursor(&self) -> Option<&str> {
        Some(&self.cursor)
    }
}

/// A writer has to know the log's incarnation, and gets its offsets with each answer.
impl Needs for wire::DescribeLogRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.push((Action::View, Some(self.name.as_str())));
    }

    fn instead(&self) -> Option<Action> {
        Some(Action::Append)
    }

    fn only_reads(&self) -> bool {
        true
    }
}

/// The answer leaves out the logs that the caller may not view.
impl Needs for wire::ListLogsRequest {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}

    fn only_reads(&self) -> bool {
        true
    }
}

/// The answer leaves out the logs that the caller may not view.
impl Needs for wire::ListCursorsRequest {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}

    fn only_reads(&self) -> bool {
        true
    }
}

/// The answer reveals keys. Without a log it is refused as malformed by its handler, which is how a
/// copier finds out that this release knows expiry.
impl Needs for wire::DeleteRowsRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        if !self.log.is_empty() {
            needs.extend(
                [Action::Append, Action::Read].map(|action| (action, Some(self.log.as_str()))),
            );
        }
    }
}

/// A key condition tells whether the key has a row.
impl Needs for wire::AppendPart {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        if !tables::is_guard(self) {
            needs.push((Action::Append, Some(self.log.as_str())));
        }
        if self.conditions.as_ref().is_some_and(|conditions| !conditions.keys.is_empty()) {
            needs.push((Action::Read, Some(self.log.as_str())));
        }
    }
}

/// Without a log it is refused as malformed by its handler.
impl Needs for wire::AppendRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        self.part.iter().for_each(|part| part.needs(needs));
    }
}

impl Needs for wire::AppendMultiRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        self.parts.iter().for_each(|part| part.needs(needs));
        needs.extend(self.acknowledgements.iter().map(|ack| on_cursor(&ack.log, &ack.cursor)));
    }

    /// Apply checks the exact form.
    fn publishes(&self) -> bool {
        self.acknowledgements.iter().any(|ack| ack.cursor.starts_with(TRANSACTION_PREFIX))
    }
}

/// Without an acknowledgement it is refused as malformed by its handler.
impl Needs for wire::AcknowledgeRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        let acks = self.acknowledgement.iter();
        needs.extend(acks.map(|ack| on_cursor(&ack.log, &ack.cursor)));
    }
}

impl Needs for wire::AppendStreamRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        self.append.iter().for_each(|append| append.needs(needs));
    }
}
