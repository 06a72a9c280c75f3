//! One scripted node: a `LogService` on the shared state.

mod appends;
pub mod identity;
pub mod lane;
mod reads;
mod tables;

use std::{pin::Pin, sync::Arc};

use appends::Done;
use futures::Stream;
use quorate_proto::v1::{self as wire, ErrorKind, log_service_server::LogService};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use crate::sdk::{
    cluster::{Fault, Shared, status},
    state::detail,
};

pub struct Node {
    pub at: usize,
    pub shared: Arc<Shared>,
}

type Out<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
type Sender<T> = mpsc::UnboundedSender<Result<T, Status>>;

fn out<T: Send + 'static>(receiver: mpsc::UnboundedReceiver<Result<T, Status>>) -> Out<T> {
    Box::pin(UnboundedReceiverStream::new(receiver))
}

fn cut() -> Status {
    Status::unknown("scripted: the connection broke")
}

impl Node {
    fn log_info(&self, name: &str) -> Result<(wire::LogInfo, wire::ReadHeader), wire::ErrorDetail> {
        let hint = self.shared.hint();
        let state = self.shared.state();
        let Some(log) = state.logs.get(name) else {
            return Err(detail(ErrorKind::LogNotFound));
        };
        let header = wire::ReadHeader {
            position: state.position(),
            term: state.term,
            applied_index: state.index,
            served_by: self.at as u64 + 1,
            leader: hint,
            start_offset: log.start,
            next_offset: log.next,
            incarnation: log.incarnation,
            ..Default::default()
        };
        let info = wire::LogInfo {
            name: name.to_owned(),
            incarnation: log.incarnation,
            start_offset: log.start,
            next_offset: log.next,
            writer_epoch: log.epoch,
            table: log.table.then(wire::TableInfo::default),
            ..Default::default()
        };
        Ok((info, header))
    }
}

/// Cursors are tested with real nodes (`raft-node/tests/service/cursors.rs`).
fn no_cursors() -> Status {
    Status::unimplemented("this node of a test has no cursors")
}

#[tonic::async_trait]
impl LogService for Node {
    async fn append(
        &self,
        request: Request<wire::AppendRequest>,
    ) -> Result<Response<wire::AppendResponse>, Status> {
        self.shared.check_up(self.at)?;
        self.held().await;
        match self.decide(&request.into_inner()) {
            Done::Answer(answer) => answer.map(Response::new).map_err(status),
            Done::Cut(_) | Done::Silent => Err(cut()),
            Done::Ended(why) => Err(status(why)),
            Done::Mute => std::future::pending().await,
        }
    }

    type AppendStreamStream = Out<wire::AppendStreamResponse>;

    async fn append_stream(
        &self,
        request: Request<Streaming<wire::AppendStreamRequest>>,
    ) -> Result<Response<Self::AppendStreamStream>, Status> {
        self.shared.check_up(self.at)?;
        let (sender, receiver) = mpsc::unbounded_channel();
        let node = Self { at: self.at, shared: self.shared.clone() };
        tokio::spawn(node.serve_appends(request.into_inner(), sender));
        Ok(Response::new(out(receiver)))
    }

    async fn append_multi(
        &self,
        request: Request<wire::AppendMultiRequest>,
    ) -> Result<Response<wire::AppendMultiResponse>, Status> {
        self.shared.check_up(self.at)?;
        let mut answer = wire::AppendMultiResponse::default();
        for part in request.into_inner().parts {
            let request = wire::AppendRequest { part: Some(part), ..Default::default() };
            match self.decide(&request) {
                Done::Answer(Ok(ok)) => {
                    answer.parts.extend(ok.part);
                    (answer.position, answer.stamp) = (ok.position, ok.stamp);
                }
                Done::Answer(Err(error)) | Done::Ended(error) => return Err(status(error)),
                Done::Cut(_) | Done::Silent | Done::Mute => return Err(cut()),
            }
        }
        Ok(Response::new(answer))
    }

    async fn create_log(
        &self,
        request: Request<wire::CreateLogRequest>,
    ) -> Result<Response<wire::CreateLogResponse>, Status> {
        self.shared.check_up(self.at)?;
        let name = request.get_ref().name.clone();
        self.shared.check_leader(self.at).map_err(status)?;
        let fault = self.shared.append_fault(self.at);
        let created = !self.shared.state().logs.contains_key(&name);
        if !created && !request.get_ref().if_absent {
            return Err(status(detail(ErrorKind::LogExists)));
        }
        if created {
            self.shared.state().create(&name);
        }
        if fault == Some(Fault::CutAfter) {
            return Err(cut());
        }
        let (log, _) = self.log_info(&name).map_err(status)?;
        let state = self.shared.state();
        let (position, stamp) = (state.position(), Some(state.stamp(None)));
        Ok(Response::new(wire::CreateLogResponse { log: Some(log), created, position, stamp }))
    }

    async fn set_read_level(
        &self,
        request: Request<wire::SetReadLevelRequest>,
    ) -> Result<Response<wire::SetReadLevelResponse>, Status> {
        self.shared.check_up(self.at)?;
        self.shared.check_leader(self.at).map_err(status)?;
        let (log, _) = self.log_info(&request.get_ref().name).map_err(status)?;
        let state = self.shared.state();
        let (position, stamp) = (state.position(), Some(state.stamp(None)));
        Ok(Response::new(wire::SetReadLevelResponse { log: Some(log), position, stamp }))
    }

    async fn claim(
        &self,
        _: Request<wire::ClaimRequest>,
    ) -> Result<Response<wire::ClaimResponse>, Status> {
        Err(no_cursors())
    }

    async fn acknowledge(
        &self,
        _: Request<wire::AcknowledgeRequest>,
    ) -> Result<Response<wire::AcknowledgeResponse>, Status> {
        Err(no_cursors())
    }

    async fn describe_cursors(
        &self,
        _: Request<wire::DescribeCursorsRequest>,
    ) -> Result<Response<wire::DescribeCursorsResponse>, Status> {
        Err(no_cursors())
    }

    async fn list_cursors(
        &self,
        _: Request<wire::ListCursorsRequest>,
    ) -> Result<Response<wire::ListCursorsResponse>, Status> {
        Err(no_cursors())
    }

    async fn set_cursor(
        &self,
        _: Request<wire::SetCursorRequest>,
    ) -> Result<Response<wire::SetCursorResponse>, Status> {
        Err(no_cursors())
    }

    async fn delete_cursor(
        &self,
        _: Request<wire::DeleteCursorRequest>,
    ) -> Result<Response<wire::DeleteCursorResponse>, Status> {
        Err(no_cursors())
    }

    async fn set_retention(
        &self,
        request: Request<wire::SetRetentionRequest>,
    ) -> Result<Response<wire::SetRetentionResponse>, Status> {
        self.shared.check_up(self.at)?;
        self.shared.check_leader(self.at).map_err(status)?;
        let (log, _) = self.log_info(&request.get_ref().name).map_err(status)?;
        let first_kept_offset = log.start_offset;
        let stamp = Some(self.shared.state().stamp(None));
        Ok(Response::new(wire::SetRetentionResponse {
            log: Some(log),
            first_kept_offset,
            stamp,
            ..Default::default()
        }))
    }

    async fn end_producer(
        &self,
        request: Request<wire::EndProducerRequest>,
    ) -> Result<Response<wire::EndProducerResponse>, Status> {
        self.shared.check_up(self.at)?;
        if !self.shared.control().ends_producers {
            return Err(Status::unimplemented("scripted: a refusal"));
        }
        self.shared.check_leader(self.at).map_err(status)?;
        let known = {
            let mut state = self.shared.state();
            let log = state.logs.get_mut(&request.get_ref().log);
            let log = log.ok_or_else(|| status(detail(ErrorKind::LogNotFound)))?;
            log.producers.remove(&request.get_ref().producer_id).is_some()
        };
        self.shared.bump();
        Ok(Response::new(wire::EndProducerResponse { known, ..Default::default() }))
    }

    async fn describe_log(
        &self,
        request: Request<wire::DescribeLogRequest>,
    ) -> Result<Response<wire::DescribeLogResponse>, Status> {
        self.shared.check_up(self.at)?;
        let (log, header) = self.log_info(&request.get_ref().name).map_err(status)?;
        Ok(Response::new(wire::DescribeLogResponse { log: Some(log), header: Some(header) }))
    }

    async fn list_logs(
        &self,
        _: Request<wire::ListLogsRequest>,
    ) -> Result<Response<wire::ListLogsResponse>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn trim_log(
        &self,
        request: Request<wire::TrimLogRequest>,
    ) -> Result<Response<wire::TrimLogResponse>, Status> {
        self.shared.check_up(self.at)?;
        self.shared.check_leader(self.at).map_err(status)?;
        let fault = self.shared.append_fault(self.at);
        let wire::TrimLogRequest { name, before_offset, .. } = request.into_inner();
        let mut state = self.shared.state();
        let log = state.logs.get_mut(&name).unwrap();
        log.start = log.start.max(before_offset);
        if fault == Some(Fault::CutAfter) {
            return Err(cut());
        }
        Ok(Response::new(wire::TrimLogResponse { start_offset: log.start, ..Default::default() }))
    }

    async fn delete_log(
        &self,
        request: Request<wire::DeleteLogRequest>,
    ) -> Result<Response<wire::DeleteLogResponse>, Status> {
        self.shared.check_up(self.at)?;
        self.shared.check_leader(self.at).map_err(status)?;
        let fault = self.shared.append_fault(self.at);
        if self.shared.state().logs.remove(&request.get_ref().name).is_none() {
            return Err(status(detail(ErrorKind::LogNotFound)));
        }
        if fault == Some(Fault::CutAfter) {
            return Err(cut());
        }
        Ok(Response::new(wire::DeleteLogResponse::default()))
    }

    async fn fence(
        &self,
        request: Request<wire::FenceRequest>,
    ) -> Result<Response<wire::FenceResponse>, Status> {
        self.shared.check_up(self.at)?;
        self.shared.check_leader(self.at).map_err(status)?;
        let mut state = self.shared.state();
        let log = state.logs.get_mut(&request.get_ref().log).unwrap();
        let epoch = log.epoch.map_or(1, |epoch| epoch + 1);
        log.epoch = Some(epoch);
        let (incarnation, next_offset) = (log.incarnation, log.next);
        let (position, stamp) = (state.position(), None);
        let writer_epoch = epoch;
        Ok(Response::new(wire::FenceResponse {
            writer_epoch,
            incarnation,
            next_offset,
            position,
            stamp,
        }))
    }

    type ReadStream = Out<wire::ReadResponse>;

    async fn read(
        &self,
        request: Request<wire::ReadRequest>,
    ) -> Result<Response<Self::ReadStream>, Status> {
        self.shared.check_up(self.at)?;
        self.serve_read(request.into_inner())
    }

    type ReadManyStream = Out<wire::ReadManyResponse>;

    async fn read_many(
        &self,
        request: Request<Streaming<wire::ReadManyRequest>>,
    ) -> Result<Response<Self::ReadManyStream>, Status> {
        let node = Self { at: self.at, shared: self.shared.clone() };
        Ok(node.serve_lane(request.into_inner()))
    }

    async fn get_keys(
        &self,
        request: Request<wire::GetKeysRequest>,
    ) -> Result<Response<wire::GetKeysResponse>, Status> {
        self.serve_get(request.get_ref()).map(Response::new)
    }

    type TailManyStream = Out<wire::TailManyResponse>;

    async fn tail_many(
        &self,
        _: Request<Streaming<wire::TailManyRequest>>,
    ) -> Result<Response<Self::TailManyStream>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    type ScanTableStream = Out<wire::ScanTableResponse>;

    async fn scan_table(
        &self,
        _: Request<wire::ScanTableRequest>,
    ) -> Result<Response<Self::ScanTableStream>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn set_table_limits(
        &self,
        _: Request<wire::SetTableLimitsRequest>,
    ) -> Result<Response<wire::SetTableLimitsResponse>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn delete_rows(
        &self,
        _: Request<wire::DeleteRowsRequest>,
    ) -> Result<Response<wire::DeleteRowsResponse>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn set_attributes(
        &self,
        _: Request<wire::SetAttributesRequest>,
    ) -> Result<Response<wire::SetAttributesResponse>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn assign_partition(
        &self,
        _: Request<wire::AssignPartitionRequest>,
    ) -> Result<Response<wire::AssignPartitionResponse>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn commit_cursor(
        &self,
        _: Request<wire::CommitCursorRequest>,
    ) -> Result<Response<wire::CommitCursorResponse>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    type TailStream = Out<wire::ReadResponse>;

    async fn tail(
        &self,
        request: Request<wire::TailRequest>,
    ) -> Result<Response<Self::TailStream>, Status> {
        self.shared.check_up(self.at)?;
        self.serve_tail(request.into_inner())
    }
}
