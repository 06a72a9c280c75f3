//! Calls from this node to itself. They are not encoded, and don't depend on its advertised address.

use std::sync::Arc;

use futures::future::BoxFuture;
use quorate_proto::{
    copy::v1::copy_service_server::CopyService,
    rpc::{AnyAnswer, AnyRequest},
    v1::{log_service_server::LogService, topic_service_server::TopicService},
};
use tonic::{Request, Response, Status};

use crate::api::{context::Context, copy::Copies, service::Logs, topics::Topics};

/// Marks a request as this node's own. No header can add it.
#[derive(Clone, Copy)]
pub(in crate::api) struct InProcess;

macro_rules! serving {
    ($($rpc:ident => $service:ident.$handler:ident;)+) => {
        pub(super) fn serve(
            context: Arc<Context>,
            request: Request<AnyRequest>,
        ) -> BoxFuture<'static, Result<Response<AnyAnswer>, Status>> {
            let (metadata, mut extensions, message) = request.into_parts();
            extensions.insert(InProcess);
            Box::pin(async move {
                match message {
                    $(AnyRequest::$rpc(message) => {
                        let request = Request::from_parts(metadata, extensions, message);
                        Ok($service { context }.$handler(request).await?.map(AnyAnswer::from))
                    })+
                    other => Err(Status::unimplemented(other.method().name)),
                }
            })
        }
    };
}

serving! {
    CreatePartition => Topics.create_partition;
    DescribeLog => Logs.describe_log;
    ListLogs => Logs.list_logs;
    DeleteLog => Logs.delete_log;
    Fence => Logs.fence;
    SetReadLevel => Logs.set_read_level;
    SetRetention => Logs.set_retention;
    SetTableLimits => Logs.set_table_limits;
    SetAttributes => Logs.set_attributes;
    SetArchiveReads => Copies.set_archive_reads;
    DescribeCursors => Logs.describe_cursors;
    ListCursors => Logs.list_cursors;
    SetCursor => Logs.set_cursor;
    DeleteCursor => Logs.delete_cursor;
}
