//! `ReadMany` of a scripted node: the answers of its `Read`, for many reads on one stream.

use futures::StreamExt;
use prost::Message;
use quorate_proto::v1::{
    self as wire, CallRead, ErrorKind, log_service_server::LogService,
    read_answer::Result as Answer, read_from::From,
};
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use super::{Node, Out, Sender, out};
use crate::sdk::{cluster::status, state::detail};

/// What a node does with reads that share a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Lane {
    /// It answers all of them, the last one first.
    #[default]
    Serves,
    /// It asks for a call of its own for each read.
    SendsOff,
    /// It does not answer.
    Mute,
    /// It ends the stream at the first read, like a node that stops.
    Ends,
    /// It can't read a request that has a read from this offset, and ends the stream.
    CannotRead(u64),
}

impl Node {
    pub(super) fn serve_lane(
        self,
        requests: Streaming<wire::ReadManyRequest>,
    ) -> Response<Out<wire::ReadManyResponse>> {
        self.shared.control().lanes += 1;
        let (sender, receiver) = mpsc::unbounded_channel();
        tokio::spawn(self.lane(requests, sender));
        Response::new(out(receiver))
    }

    async fn lane(
        self,
        mut requests: Streaming<wire::ReadManyRequest>,
        sender: Sender<wire::ReadManyResponse>,
    ) {
        while let Some(Ok(request)) = requests.next().await {
            let mut answers = Vec::new();
            let lane = self.shared.control().lane;
            self.shared.control().packed.push(request.reads.len());
            if let Lane::CannotRead(offset) = lane
                && request.reads.iter().any(|read| begins_at(read, offset))
            {
                let why = detail(ErrorKind::Invalid);
                let _ = sender.send(Err(status(why)));
                return;
            }
            for wire::TaggedRead { tag, read, timeout_ms, get, .. } in request.reads {
                assert!(timeout_ms > 0, "a client always has a deadline");
                let result = match lane {
                    Lane::Serves | Lane::CannotRead(_) => match get {
                        Some(get) => self.serve_get(&get).map(Answer::Rows).or_else(refusal),
                        None => self.whole(read.unwrap()).await,
                    },
                    Lane::SendsOff => Ok(Answer::CallRead(CallRead::Large.into())),
                    Lane::Mute => continue,
                    Lane::Ends => return,
                };
                match result {
                    Ok(result) => answers.push(wire::ReadAnswer { tag, result: Some(result) }),
                    Err(broken) => {
                        let _ = sender.send(Err(broken));
                        return;
                    }
                }
            }
            answers.reverse();
            if !answers.is_empty() && sender.send(Ok(wire::ReadManyResponse { answers })).is_err() {
                return;
            }
        }
    }

    /// All messages as one. An error without a detail means that the connection broke.
    async fn whole(&self, read: wire::ReadRequest) -> Result<Answer, Status> {
        let mut messages = match self.read(Request::new(read)).await {
            Ok(messages) => messages.into_inner(),
            Err(status) => return refusal(status),
        };
        let mut whole = wire::ReadResponse::default();
        while let Some(message) = messages.next().await {
            match message {
                Ok(message) => {
                    whole.header = whole.header.or(message.header);
                    whole.batches.extend(message.batches);
                }
                Err(status) => return refusal(status),
            }
        }
        Ok(Answer::Ok(whole))
    }
}

fn begins_at(read: &wire::TaggedRead, offset: u64) -> bool {
    let from = read.read.as_ref().and_then(|read| read.from.as_ref());
    from.and_then(|from| from.from.as_ref()) == Some(&From::Offset(offset))
}

fn refusal(status: Status) -> Result<Answer, Status> {
    let packed = tonic_types::pb::Status::decode(status.details()).unwrap_or_default();
    match packed.details.first() {
        Some(any) => Ok(Answer::Error(wire::ErrorDetail::decode(&*any.value).unwrap())),
        None => Err(status),
    }
}
