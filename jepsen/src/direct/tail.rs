//! Tails: on a shared stream and with a call of their own, in turns, as the SDK does both.

use std::time::Duration;

use quorate_jepsen_core::{
    ids::Offset,
    op::{Answer, Batch},
};
use quorate_proto::v1::{
    Consistency, ErrorKind, Level, ReadFrom, ReadResponse, TaggedTail, TailCredit, TailManyRequest,
    TailRequest, read_from::From as WireFrom, tail_answer::Result as OnStream,
};
use tonic::Status;

use super::{Direct, Failure};
use crate::wire::{batch_of, header_stamp};

impl Direct {
    /// Follows a log from an offset on for some time. Returns what came; if nothing did because the first record
    /// is gone, where the log begins.
    ///
    /// # Errors
    /// The failure, if nothing came before it.
    pub async fn tail(
        &mut self,
        log: &str,
        from: Offset,
        time: Duration,
    ) -> Result<Answer, Failure> {
        let message = TailRequest {
            log: log.to_owned(),
            from: Some(ReadFrom { from: Some(WireFrom::Offset(from.0)) }),
            consistency: Some(Consistency {
                level: Level::Eventual.into(),
                ..Consistency::default()
            }),
            ..TailRequest::default()
        };
        self.reads += 1;
        let mut messages = Vec::new();
        let following = async {
            if self.reads.is_multiple_of(2) {
                self.tail_on_stream(message.clone(), &mut messages).await?;
            }
            self.tail_by_call(message, &mut messages).await.map_err(|status| Failure::of(&status))
        };
        let ended = tokio::time::timeout(time, following).await.unwrap_or(Ok(()));
        let stamp = messages.iter().find_map(|message| message.header.as_ref()).map(header_stamp);
        let batches = messages.into_iter().flat_map(|message| message.batches).map(batch_of);
        let batches: Result<Vec<_>, _> = batches.collect();
        let batches = batches.map_err(|why| Failure::of(&Status::data_loss(why.to_string())))?;
        let next_offset = batches.last().map_or(from, Batch::next_offset);
        match ended {
            // What came before the end of the stream is right all the same.
            Err(failure) if batches.is_empty() => match failure.gone() {
                Some((start, stamp)) => Ok(Answer::Trimmed { start, stamp }),
                None => Err(self.learn(failure)),
            },
            _ => Ok(Answer::Read { batches, next_offset, stamp }),
        }
    }

    async fn tail_by_call(
        &self,
        request: TailRequest,
        messages: &mut Vec<ReadResponse>,
    ) -> Result<(), Status> {
        let mut stream = self.client().tail(request).await?.into_inner();
        while let Some(message) = stream.message().await? {
            messages.push(message);
        }
        Ok(())
    }

    /// Returns without a failure if the node wants a call, as a relay does.
    async fn tail_on_stream(
        &self,
        request: TailRequest,
        messages: &mut Vec<ReadResponse>,
    ) -> Result<(), Failure> {
        let (requests, unsent) = futures::channel::mpsc::unbounded();
        // If the stream has ended, its answers give the reason.
        let send = |request: TailManyRequest| drop(requests.unbounded_send(request));
        let open = vec![TaggedTail { tag: 1, tail: Some(request) }];
        send(TailManyRequest { open, ..Default::default() });
        let opened = self.client().tail_many(unsent).await;
        let mut stream = opened.map_err(|status| Failure::of(&status))?.into_inner();
        while let Some(message) = stream.message().await.map_err(|status| Failure::of(&status))? {
            for answer in message.answers {
                match answer.result {
                    Some(OnStream::Ok(message)) => messages.push(message),
                    Some(OnStream::Error(why)) if why.kind() == ErrorKind::Unsupported => {
                        return Ok(());
                    }
                    Some(OnStream::Error(why)) => return Err(Failure::stated(why)),
                    other => return Err(Failure::unexpected(&other)),
                }
                let credits = vec![TailCredit { tag: answer.tag, bytes: answer.cost_bytes }];
                send(TailManyRequest { credits, ..Default::default() });
            }
        }
        Err(Failure::of(&Status::unavailable("the stream ended")))
    }
}
