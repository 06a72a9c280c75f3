//! Reads: their required consistency and their results.

use bytes::Bytes;
use quorate_jepsen_core::{
    ids::{Incarnation, Node, Offset},
    op::{Answer, Batch},
};
use quorate_proto::v1::{
    Consistency, Level, OnUnmet, ReadAnswer, ReadFrom, ReadHeader, ReadManyRequest, ReadRequest,
    ReadResponse, TaggedRead, read_answer::Result as OnStream, read_from::From as WireFrom,
};
use tonic::Status;

use super::{Direct, Failure, LATE};
use crate::wire::{batch_of, header_stamp};

/// The required consistency of a read.
#[derive(Clone, Debug)]
pub struct Asked {
    /// The read level.
    pub level: Level,
    /// The staleness bound of the bounded level.
    pub bound_ms: Option<u64>,
    /// The read must reflect at least this position.
    pub at_least: Option<Bytes>,
    /// What the node does if it can't meet the requirement.
    pub on_unmet: OnUnmet,
}

impl Asked {
    /// A linearizable read.
    #[must_use]
    pub fn linearizable() -> Self {
        let (level, on_unmet) = (Level::Linearizable, OnUnmet::Wait);
        Self { level, bound_ms: None, at_least: None, on_unmet }
    }

    pub(super) fn consistency(&self) -> Consistency {
        Consistency {
            level: self.level.into(),
            max_staleness_ms: self.bound_ms,
            at_least: self.at_least.iter().cloned().collect(),
            on_unmet: self.on_unmet.into(),
            bookmark: None,
        }
    }
}

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Shown {
    /// The first offset.
    pub from: Offset,
    /// The end of the log in the state that was read.
    pub next_offset: Offset,
    /// The answer for the history.
    pub answer: Answer,
    /// The node that answered.
    pub node: Node,
    /// The age that it reported.
    pub age_ms: Option<u64>,
    /// The position of the state that was read.
    pub position: Bytes,
    /// The incarnation of the log.
    pub incarnation: Option<Incarnation>,
}

impl Shown {
    pub(super) fn new(header: ReadHeader, from: Offset, answer: Answer) -> Self {
        Self {
            from,
            next_offset: Offset(header.next_offset),
            answer,
            node: Node(header.served_by),
            age_ms: header.age_ms,
            position: header.position,
            incarnation: Some(Incarnation(header.incarnation)),
        }
    }
}

impl Direct {
    /// Reads the last records of a log.
    ///
    /// # Errors
    /// The failure.
    pub async fn read_last(
        &mut self,
        log: &str,
        records: u64,
        asked: &Asked,
    ) -> Result<Shown, Failure> {
        let message = ReadRequest {
            log: log.to_owned(),
            from: Some(ReadFrom { from: Some(WireFrom::Last(records)) }),
            consistency: Some(asked.consistency()),
            ..ReadRequest::default()
        };
        match self.read(message).await {
            Ok(read) => Ok(read),
            Err(failure) => Err(self.learn(failure)),
        }
    }

    /// Reads records from an offset on, at most this many (0: all), from whatever state the node has. If the first of them
    /// is gone, the answer is where the log begins.
    ///
    /// # Errors
    /// The failure.
    pub async fn read_from(
        &mut self,
        log: &str,
        from: Offset,
        most: u64,
        at_least: &Bytes,
    ) -> Result<Answer, Failure> {
        let at_least = Some(at_least).filter(|position| !position.is_empty());
        let message = ReadRequest {
            log: log.to_owned(),
            from: Some(ReadFrom { from: Some(WireFrom::Offset(from.0)) }),
            max_records: most,
            consistency: Some(Consistency {
                level: Level::Eventual.into(),
                at_least: at_least.cloned().into_iter().collect(),
                ..Consistency::default()
            }),
            ..ReadRequest::default()
        };
        match self.read(message).await {
            Ok(Shown { answer: Answer::Read { batches, stamp, .. }, .. }) => {
                // It ends with its last record, not with the log.
                let next_offset = batches.last().map_or(from, Batch::next_offset);
                Ok(Answer::Read { batches, next_offset, stamp })
            }
            Ok(shown) => Ok(shown.answer),
            Err(failure) => match failure.gone() {
                Some((start, stamp)) => Ok(Answer::Trimmed { start, stamp }),
                None => Err(self.learn(failure)),
            },
        }
    }

    /// Reads on a stream of reads and with a call of its own, in turns, as the SDK does both.
    async fn read(&mut self, message: ReadRequest) -> Result<Shown, Failure> {
        let read = TaggedRead { read: Some(message.clone()), ..TaggedRead::default() };
        let shown = match self.sometimes_on_stream(read).await? {
            Some(OnStream::Ok(whole)) => shown(vec![whole]),
            Some(other) => return Err(Failure::unexpected(&other)),
            None => self.read_by_call(message).await.and_then(shown),
        };
        shown.map_err(|status| Failure::of(&status))
    }

    async fn read_by_call(&self, message: ReadRequest) -> Result<Vec<ReadResponse>, Status> {
        let mut stream = self.client().read(self.request(message)).await?.into_inner();
        let mut messages = Vec::new();
        while let Some(message) = stream.message().await? {
            messages.push(message);
        }
        Ok(messages)
    }

    /// Sends every second read on a stream. Returns `None` for the others, and if the node wants a separate call.
    pub(super) async fn sometimes_on_stream(
        &mut self,
        read: TaggedRead,
    ) -> Result<Option<OnStream>, Failure> {
        const TAG: u64 = 7;
        self.reads += 1;
        if !self.reads.is_multiple_of(2) {
            return Ok(None);
        }
        let timeout_ms = self.deadline.as_millis().try_into().unwrap_or(u64::MAX);
        let reads = vec![TaggedRead { tag: TAG, timeout_ms, ..read }];
        let answered = async {
            let requests = futures::stream::iter([ReadManyRequest { reads }]);
            let mut stream = self.client().read_many(requests).await?.into_inner();
            // The node is stopping.
            let ended = || Status::unavailable("the stream ended");
            stream.message().await?.filter(|message| !message.answers.is_empty()).ok_or_else(ended)
        };
        match <[ReadAnswer; 1]>::try_from(self.in_time(answered).await?.answers) {
            Ok([ReadAnswer { tag: TAG, result: Some(result) }]) => match result {
                OnStream::Error(detail) => Err(Failure::stated(detail)),
                OnStream::CallRead(_) => Ok(None),
                answer => Ok(Some(answer)),
            },
            other => Err(Failure::unexpected(&other)),
        }
    }

    /// Limits the time for the messages of a stream, because a paused node sends none.
    pub(super) async fn in_time<T>(
        &self,
        answer: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Failure> {
        let late = |_| Err(Status::deadline_exceeded("no answer on a stream"));
        let answer = tokio::time::timeout(self.deadline + LATE, answer).await.unwrap_or_else(late);
        answer.map_err(|status| Failure::of(&status))
    }
}

/// Combines the messages of a read.
fn shown(messages: Vec<ReadResponse>) -> Result<Shown, Status> {
    let (mut batches, mut first) = (Vec::new(), None);
    for message in messages {
        first = first.or(message.header);
        for stored in message.batches {
            batches.push(batch_of(stored).map_err(|why| Status::data_loss(why.to_string()))?);
        }
    }
    let header = first.ok_or_else(|| Status::data_loss("a read without a header"))?;
    let next_offset = Offset(header.next_offset);
    let from = batches.first().map_or(next_offset, |batch| batch.first_offset);
    let stamp = header_stamp(&header);
    Ok(Shown::new(header, from, Answer::Read { batches, next_offset, stamp: Some(stamp) }))
}
