//! A read by a shared tail: its records up to its second header, which the same checkers examine.

use std::time::Duration;

use futures::{StreamExt, stream};
use quorate_proto::v1::{
    self as wire, log_service_server::LogService, tail_answer::Result as Answer,
};
use quorate_raft_node::api::errors::ApiError;
use tonic::Status;

use crate::{
    rpc::{self, Failure, Shown},
    world::{self, HostId},
};

/// Long enough for some appends, and well below a reader's timeout.
const HEADER_INTERVAL_MS: u64 = 30;

pub(super) async fn read(
    to: HostId,
    read: wire::ReadRequest,
    limit: Duration,
) -> Result<Shown, Failure> {
    let tail = wire::TailRequest {
        log: read.log,
        from: read.from,
        consistency: read.consistency,
        header_interval_ms: HEADER_INTERVAL_MS,
        ..Default::default()
    };
    let open = vec![wire::TaggedTail { tag: 1, tail: Some(tail) }];
    let requests = stream::iter([wire::TailManyRequest { open, ..Default::default() }]);
    rpc::call(to, limit, move |logs| async move {
        // Another task makes the headers, so all that is known is that it does so later.
        let served = world::moment();
        let request = rpc::request(rpc::streaming(requests), limit);
        let mut messages = logs.tail_many(request).await?.into_inner();
        let mut headers: Vec<wire::ReadHeader> = Vec::new();
        let mut batches = Vec::new();
        while let Some(message) = messages.next().await {
            for answer in message?.answers {
                match answer.result.expect("an answer has a result") {
                    Answer::Ok(message) => {
                        headers.extend(message.header);
                        batches.extend(message.batches.into_iter().map(rpc::visible));
                    }
                    Answer::Quiet(_) | Answer::Proof(_) => panic!("the tail accepts no proofs"),
                    Answer::Error(detail) => return Err(ApiError(Box::new(detail)).into_status()),
                }
            }
            if let Some(header) = headers.get(1)
                && batches.last().is_none_or(|last| last.next_offset().0 >= header.next_offset)
            {
                // A read shows one state, and the log may have been trimmed since the first header.
                let offsets = header.start_offset..header.next_offset;
                batches.retain(|batch| offsets.contains(&batch.first_offset.0));
                return Ok(Shown { header: header.clone(), batches, served });
            }
        }
        Err(Status::internal("a tail ended without an error"))
    })
    .await
}
