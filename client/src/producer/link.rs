//! The stream from a producer to the leader, and its states.

use futures::{StreamExt, future::BoxFuture};
use quorate_proto::v1 as wire;
use tokio::sync::mpsc;

use crate::{
    append::AckLevel,
    batch::Batch,
    errors::{Error, Result},
    position::ProducerId,
    runtime::{self, Instant},
    transport::Answers,
    trunk::{self, Branch},
};

/// The stream to the leader.
pub(super) enum Link {
    /// There is none, and none is needed.
    Idle,
    /// It broke. The next attempt is at this time.
    Pausing(Instant),
    /// It is being opened. Requests can be sent already.
    Opening(Sender, Opening),
    Open(Sender, Answers<wire::AppendStreamResponse>),
    /// Other producers use it too.
    Shared(Branch),
}

pub(super) type Opening = BoxFuture<'static, Result<Answers<wire::AppendStreamResponse>>>;

pub(super) type Sender = mpsc::UnboundedSender<wire::AppendStreamRequest>;

#[expect(clippy::large_enum_variant, reason = "almost all events are answers")]
pub(super) enum Event {
    Paused,
    Opened(Result<Answers<wire::AppendStreamResponse>>),
    /// `None` if the node ended the stream.
    Answer(Option<Result<wire::AppendStreamResponse>>),
    /// The error's effect is that of all unanswered requests.
    TrunkEnded(Error),
}

impl Link {
    pub(super) fn has_stream(&self) -> bool {
        !matches!(self, Self::Idle | Self::Pausing(_))
    }

    /// If the stream has ended, its next event says why, and everything is sent again.
    pub(super) fn send(&self, request: wire::AppendStreamRequest) {
        match self {
            Self::Opening(requests, _) | Self::Open(requests, _) => drop(requests.send(request)),
            Self::Shared(branch) => branch.send(request),
            Self::Idle | Self::Pausing(_) => unreachable!("only a link with a stream sends"),
        }
    }

    /// Waits for the next event. Cancel safe.
    pub(super) async fn event(&mut self) -> Event {
        match self {
            Self::Idle => std::future::pending().await,
            Self::Pausing(until) => {
                runtime::sleep_until(*until).await;
                Event::Paused
            }
            Self::Opening(_, opening) => Event::Opened(opening.await),
            Self::Open(_, answers) => Event::Answer(answers.next().await),
            Self::Shared(branch) => match branch.event().await {
                trunk::Event::Answer(answer) => Event::Answer(Some(Ok(answer))),
                trunk::Event::Ended { error, .. } => Event::TrunkEnded(error),
            },
        }
    }
}

/// When and how the node answers an append.
#[derive(Clone, Copy)]
pub(super) struct Acknowledge {
    pub(super) ack: AckLevel,
    pub(super) receipt: bool,
    pub(super) timeout_ms: u64,
}

/// The request for a batch.
pub(super) fn request(
    log: &str,
    id: ProducerId,
    sequence: u64,
    batch: &Batch,
    conditions: &wire::AppendConditions,
    Acknowledge { ack, receipt, timeout_ms }: Acknowledge,
) -> wire::AppendStreamRequest {
    let producer = wire::Producer { id: id.0.to_vec().into(), sequence, counts_records: None };
    let conditions = wire::AppendConditions { producer: Some(producer), ..conditions.clone() };
    wire::AppendStreamRequest {
        tag: sequence,
        append: Some(wire::AppendRequest {
            part: Some(batch.clone().into_part(log, conditions)),
            ack: ack.to_wire(),
            receipt,
            timeout_ms,
        }),
        redirect: false,
    }
}
