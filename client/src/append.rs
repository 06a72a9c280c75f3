//! Single appends: with conditions, or to several logs at once. [`Client::append`] and
//! [`Producer`](crate::Producer) are in `producer`.

use std::sync::atomic::{AtomicU32, Ordering};

use futures::future::BoxFuture;
use quorate_proto::v1 as wire;

use crate::{
    batch::{Batch, Record},
    bookmark::Bookmark,
    call::Call,
    client::Client,
    errors::{Effect, Result, Stamp},
    logs::present,
    position::{Position, ProducerId},
    retry::Safety,
};

/// Everything that can be appended: a [`Batch`], or any collection of [`Record`]s or of values that
/// convert into records, such as `["first", "second"]`.
pub trait IntoBatch {
    /// Converts it into a batch.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if there is no record, or if a limit is exceeded.
    fn into_batch(self) -> Result<Batch>;
}

impl IntoBatch for Batch {
    fn into_batch(self) -> Result<Batch> {
        Ok(self)
    }
}

impl<I: IntoIterator<Item: Into<Record>>> IntoBatch for I {
    fn into_batch(self) -> Result<Batch> {
        Batch::of(self)
    }
}

/// How many copies an acknowledgement means. See [`Client::with_acknowledgement`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AckLevel {
    /// A quorum of voters has the records on disk.
    #[default]
    Quorum,
    /// Every voter has them on disk.
    All,
    /// Every voter has them on disk, and every member shows them: any read anywhere finds them.
    AllApplied,
}

impl AckLevel {
    pub(crate) fn to_wire(self) -> i32 {
        match self {
            Self::Quorum => wire::Ack::Quorum.into(),
            Self::All => wire::Ack::All.into(),
            Self::AllApplied => wire::Ack::AllApplied.into(),
        }
    }
}

/// Conditions of an append. They are checked at the moment the append takes effect. If one of them
/// does not hold, nothing is appended.
///
/// ```no_run
/// # use quorate_client::{AppendOptions, Client, ErrorKind};
/// # async fn decide(client: Client, next_offset: u64) -> Result<(), quorate_client::Error> {
/// // Append only if nobody else has appended since we read up to `next_offset`.
/// let unchanged =
///     AppendOptions { expected_offset: Some(next_offset), ..AppendOptions::default() };
/// match client.append_with("orders", ["paid"], &unchanged).await {
///     Err(error) if error.kind() == ErrorKind::OffsetMismatch => println!("read again and decide"),
///     result => drop(result?),
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppendOptions {
    /// The log must end here: its next offset must be this one.
    pub expected_offset: Option<u64>,
    /// Must be the log's current writer epoch, as returned by [`Client::fence`].
    pub writer_epoch: Option<u64>,
    /// The producer's id and the sequence of this batch: 0 for its first batch in the log, and one
    /// more for each further batch. The log recognises a retry by them, so the append is safe
    /// to retry.
    pub producer: Option<(ProducerId, u64)>,
    /// Must be the log's incarnation. Guards against a log that was deleted and created again.
    pub incarnation: Option<u64>,
}

impl AppendOptions {
    pub(crate) fn to_wire(&self) -> wire::AppendConditions {
        wire::AppendConditions {
            expected_offset: self.expected_offset,
            writer_epoch: self.writer_epoch,
            producer: self.producer.map(|(id, sequence)| wire::Producer {
                id: id.0.to_vec().into(),
                sequence,
                counts_records: None,
            }),
            incarnation: self.incarnation,
            ..Default::default()
        }
    }
}

/// The result of an append: where the records are.
#[derive(Clone, Debug, PartialEq)]
pub struct Appended {
    /// Offset of the first record.
    pub first_offset: u64,
    /// One more than the offset of the last record.
    pub next_offset: u64,
    /// The leader's time for the batch, in milliseconds since the Unix epoch.
    pub timestamp_ms: u64,
    /// The log already had this batch, from the same producer with the same sequence. The offsets
    /// are the original ones. It may have been this very call that appended it, because the client
    /// sends a batch again when an answer is lost. To find out whether an earlier run appended it,
    /// use [`Producer::was_there`](crate::Producer::was_there).
    pub deduplicated: bool,
    /// The log's incarnation.
    pub incarnation: u64,
    /// Pass it to a read ([`Consistency::at_least`](crate::Consistency::at_least)) to get an answer
    /// that includes this append.
    pub position: Position,
    /// The position of the append in the history of the log's group.
    pub stamp: Option<Stamp>,
}

impl Appended {
    /// Returns the bookmark after these records. A read with it
    /// ([`Consistency::bookmark`](crate::Consistency::bookmark)) includes them, at any site.
    #[must_use]
    pub fn bookmark(&self) -> Bookmark {
        Bookmark { incarnation: self.incarnation, next_offset: self.next_offset }
    }

    pub(crate) fn from_wire(answer: wire::AppendResponse) -> Result<Self> {
        let part = present(answer.part, "part")?;
        Ok(Self {
            first_offset: part.first_offset,
            next_offset: part.next_offset,
            timestamp_ms: part.timestamp_ms,
            deduplicated: part.deduplicated,
            incarnation: part.incarnation,
            position: Position::from_bytes(answer.position),
            stamp: answer.stamp,
        })
    }
}

/// Where an append was stored; from [`Client::append_with_receipt`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipt {
    /// The ids of the voters that had the records on disk when the leader answered, in ascending order.
    pub durable_on: Vec<u64>,
}

/// What [`Client::append_multi`] appends to one of the logs.
#[derive(Clone, Debug)]
pub struct AppendPart {
    /// The log.
    pub log: String,
    /// The records.
    pub batch: Batch,
    /// The conditions for this log.
    pub options: AppendOptions,
}

impl Client {
    /// Appends one batch if the conditions hold.
    ///
    /// The call is retried only when that is safe: if the failed attempt had no effect, or if
    /// `options.producer` is set. Otherwise a lost answer is an error with
    /// [`Effect::Unknown`](crate::Effect::Unknown), and you have to find out yourself whether the
    /// records were appended. [`Self::append_once`] avoids that.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - A condition does not hold: [`OffsetMismatch`](crate::ErrorKind::OffsetMismatch),
    ///   [`Fenced`](crate::ErrorKind::Fenced),
    ///   [`EpochNotGranted`](crate::ErrorKind::EpochNotGranted),
    ///   [`LogRecreated`](crate::ErrorKind::LogRecreated)
    /// - The producer's sequence is wrong: [`SequenceGap`](crate::ErrorKind::SequenceGap),
    ///   [`SequenceStale`](crate::ErrorKind::SequenceStale),
    ///   [`SequenceReused`](crate::ErrorKind::SequenceReused),
    ///   [`ProducerUnknown`](crate::ErrorKind::ProducerUnknown)
    pub async fn append_with(
        &self,
        log: &str,
        batch: impl IntoBatch,
        options: &AppendOptions,
    ) -> Result<Appended> {
        Ok(self
            .append_counted(log, batch.into_batch()?, options, false, &AtomicU32::new(0))
            .await?
            .0)
    }

    /// Appends one batch exactly once if the conditions hold, and reports which nodes have it on disk.
    /// If `options` has no producer, the client chooses one for this call.
    ///
    /// # Errors
    /// The same as [`Self::append_with`].
    pub async fn append_with_receipt(
        &self,
        log: &str,
        batch: impl IntoBatch,
        options: &AppendOptions,
    ) -> Result<(Appended, Receipt)> {
        let batch = batch.into_batch()?;
        match options.producer {
            Some(_) => self.append_counted(log, batch, options, true, &AtomicU32::new(0)).await,
            None => self.append_as_new_producer(log, batch, options, true).await,
        }
    }

    /// [`Self::append_with`], counting the attempts. The receipt is empty unless it is requested.
    pub(crate) fn append_counted<'a>(
        &'a self,
        log: &'a str,
        batch: Batch,
        options: &'a AppendOptions,
        receipt: bool,
        copies: &'a AtomicU32,
    ) -> BoxFuture<'a, Result<(Appended, Receipt)>> {
        Box::pin(async move {
            let part = batch.into_part(log, self.conditions(options));
            let ack = self.acknowledgement().to_wire();
            let request = wire::AppendRequest { part: Some(part), ack, receipt, timeout_ms: 0 };
            let call = append_call("Append", log, options.producer.is_some());
            let (answer, endpoint) = self
                .call(call, |transport, to, timeout| {
                    copies.fetch_add(1, Ordering::Relaxed);
                    let request = request.clone();
                    async move { transport.call(&to, request, timeout).await }
                })
                .await?;
            self.confirm(log, &endpoint, answer.stamp.as_ref());
            let receipt = Receipt { durable_on: answer.durable_on.clone() };
            Ok((Appended::from_wire(answer)?, receipt))
        })
    }

    /// Appends to several logs in one atomic step: to all of them, or to none. Returns one result
    /// for each part, in the same order.
    ///
    /// All logs must be in one group. To make sure of that, put the same `{tag}` into their names,
    /// such as `{tenant-7}/orders` and `{tenant-7}/payments`. After a lost answer, the call is
    /// retried only if every part has a producer.
    ///
    /// # Errors
    /// The same as [`Self::append_with`], and [`CrossGroup`](crate::ErrorKind::CrossGroup) if the
    /// logs are not in one group.
    pub async fn append_multi(&self, parts: Vec<AppendPart>) -> Result<Vec<Appended>> {
        Ok(self.append_step(parts, Vec::new(), false).await?.0)
    }

    /// Appends like [`Self::append_multi`], and reports which nodes have the records on disk.
    ///
    /// # Errors
    /// The same as [`Self::append_multi`].
    pub async fn append_multi_with_receipt(
        &self,
        parts: Vec<AppendPart>,
    ) -> Result<(Vec<Appended>, Receipt)> {
        self.append_step(parts, Vec::new(), true).await
    }

    pub(crate) async fn append_step(
        &self,
        parts: Vec<AppendPart>,
        acknowledgements: Vec<wire::Acknowledgement>,
        receipt: bool,
    ) -> Result<(Vec<Appended>, Receipt)> {
        let encode =
            |part: AppendPart| part.batch.into_part(&part.log, self.conditions(&part.options));
        let parts = parts.into_iter().map(encode).collect();
        self.append_parts(parts, acknowledgements, receipt, &AtomicU32::new(0)).await
    }

    /// [`Self::append_step`], counting the attempts that may have reached the logs.
    pub(crate) fn append_parts<'a>(
        &'a self,
        parts: Vec<wire::AppendPart>,
        acknowledgements: Vec<wire::Acknowledgement>,
        receipt: bool,
        copies: &'a AtomicU32,
    ) -> BoxFuture<'a, Result<(Vec<Appended>, Receipt)>> {
        Box::pin(async move {
            let Some(log) = parts.first().map(|part| part.log.clone()) else {
                return Err(crate::Error::invalid("an atomic append needs at least one part"));
            };
            let repeatable = parts
                .iter()
                .filter(|part| !part.batch.is_empty())
                .all(|part| part.conditions.as_ref().is_some_and(|c| c.producer.is_some()));
            let requested = parts.len();
            let request = wire::AppendMultiRequest {
                parts,
                ack: self.acknowledgement().to_wire(),
                acknowledgements,
                receipt,
            };
            let call = append_call("AppendMulti", &log, repeatable);
            let (answer, endpoint) = self
                .call(call, |transport, to, timeout| {
                    let request = request.clone();
                    async move { count_copy(copies, transport.call(&to, request, timeout).await) }
                })
                .await?;
            self.confirm(&log, &endpoint, answer.stamp.as_ref());
            present((answer.parts.len() == requested).then_some(()), "answer to every part")?;
            let (position, stamp) = (answer.position, answer.stamp);
            let each = |part| {
                Appended::from_wire(wire::AppendResponse {
                    part: Some(part),
                    position: position.clone(),
                    stamp,
                    durable_on: Vec::new(),
                    accepts_packed: false,
                })
            };
            let appended = answer.parts.into_iter().map(each).collect::<Result<_>>()?;
            Ok((appended, Receipt { durable_on: answer.durable_on }))
        })
    }
}

/// Counts the attempt that had this result, unless it certainly had no effect.
pub(crate) fn count_copy<T>(copies: &AtomicU32, result: Result<T>) -> Result<T> {
    if !result.as_ref().is_err_and(|error| error.effect() == Effect::None) {
        copies.fetch_add(1, Ordering::Relaxed);
    }
    result
}

fn append_call<'a>(rpc: &'static str, log: &'a str, producer: bool) -> Call<'a> {
    let safety = if producer { Safety::Repeatable } else { Safety::Once };
    Call { producer, ..Call::write(rpc, log, safety) }
}
