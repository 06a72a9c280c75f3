//! Dead letters: records that failed too often, and are moved to another log.
//! [`Consume::dead_letter`](crate::Consume::dead_letter) uses these calls for you.

use std::time::Duration;

use futures::future::BoxFuture;
use quorate_proto::{topics::split_name, v1 as wire};
use sha2::{Digest as _, Sha256};

use crate::{
    append::{AppendOptions, AppendPart},
    batch::{Batch, BatchBuilder, Record, RecordDetails},
    client::Client,
    consistency::Consistency,
    cursors::Acknowledgement,
    errors::{Effect, Error, ErrorKind, Result},
    position::ProducerId,
    retention::{OnFull, Retention},
    stored::ReadBatch,
};

/// The longest error text in a header.
const MAX_ERROR_BYTES: usize = 1024;

/// How long a dead-letter log in another group may delay the start of a worker.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// The move of a record to a dead-letter log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The record's offset in the log that it came from.
    pub offset: u64,
    /// The dead-letter log.
    pub log: String,
    /// How often the record was tried.
    pub attempts: u32,
    /// Why the last attempt failed.
    pub error: String,
}

impl DeadLetter {
    /// The headers that a dead letter gets: the log, offset and cursor that it came from, the number of attempts, and
    /// the last error.
    pub const HEADERS: [&str; 5] = [
        "dead-letter-log",
        "dead-letter-offset",
        "dead-letter-cursor",
        "dead-letter-attempts",
        "dead-letter-error",
    ];

    /// A record that is found with more deliveries than it may have, because its worker died or gave it back.
    /// `deliveries` includes the current one.
    #[must_use]
    pub fn unacknowledged(offset: u64, log: &str, deliveries: u32) -> Self {
        let (log, error) = (log.to_owned(), "it was not acknowledged".to_owned());
        Self { offset, log, attempts: deliveries.saturating_sub(1), error }
    }

    /// The append of the record, with a producer by which the log recognises a repetition: the hash of `step`.
    fn part(&self, claim: &Acknowledgement, batch: &ReadBatch, step: &str) -> Result<AppendPart> {
        let Self { offset, log, .. } = self;
        let mut batch = batch.clone();
        batch.hide_before(*offset);
        let read =
            batch.detailed_records().next().transpose()?.filter(|(read, _)| read.offset == *offset);
        let (read, details) =
            read.ok_or_else(|| Error::invalid(format!("the batch has no offset {offset}")))?;
        let hash = Sha256::digest(step);
        let producer = ProducerId(*hash.first_chunk().expect("a hash has 32 bytes"));
        Ok(AppendPart {
            log: log.clone(),
            batch: self.batch(claim, read.record, details)?,
            options: AppendOptions { producer: Some((producer, 0)), ..AppendOptions::default() },
        })
    }

    fn acknowledgement(&self, claim: &Acknowledgement) -> wire::Acknowledgement {
        wire::Acknowledgement {
            done: vec![wire::OffsetSpan { from_offset: self.offset, to_offset: self.offset + 1 }],
            dead_letter_log: self.log.clone(),
            ..claim.to_wire()
        }
    }

    fn explain(&self, error: Error) -> Error {
        let Self { offset, log, .. } = self;
        let why = error.message();
        let message =
            format!("offset {offset} can't be moved to the dead-letter log {log:?}: {why}");
        error.with_message(message)
    }

    /// The record with its headers. One that is close to a limit loses the error, or else all five: it must be moved
    /// in any case.
    fn batch(
        &self,
        from: &Acknowledgement,
        mut record: Record,
        mut details: RecordDetails,
    ) -> Result<Batch> {
        details.remove_headers(&mut record, &Self::HEADERS);
        // A dead letter must not expire, and only a table would accept that.
        details.ttl_ms = None;
        let fits = |(at, c): &(usize, char)| at + c.len_utf8() <= MAX_ERROR_BYTES;
        let values = [
            from.log.clone(),
            self.offset.to_string(),
            from.cursor.clone(),
            self.attempts.to_string(),
            self.error.char_indices().take_while(fits).map(|(_, c)| c).collect(),
        ];
        let with = |count: usize| {
            let mut record = record.clone();
            let added = Self::HEADERS.iter().zip(&values).take(count);
            record
                .headers
                .extend(added.map(|(name, value)| ((*name).to_owned(), value.clone().into())));
            let mut batch = BatchBuilder::new();
            batch.push_detailed(record, &details)?;
            batch.build()
        };
        with(values.len()).or_else(|_| with(values.len() - 1)).or_else(|_| with(0))
    }
}

impl Client {
    /// Checks that workers of `cursor` on `log` can move dead letters to `target`. It changes nothing.
    ///
    /// # Errors
    /// Whatever a move would fail with: `target` is missing, in another group, fenced or full, or the caller may not
    /// append to it. [`Invalid`](ErrorKind::Invalid) if it is `log` itself, or is deleted when idle.
    pub async fn check_dead_letter_log(&self, log: &str, cursor: &str, target: &str) -> Result<()> {
        self.check_target(log, Some(cursor), target).await
    }

    /// Like [`Self::check_dead_letter_log`], for [`Self::move_dead_letter_in_steps`] from the partitions of `topic`.
    /// It succeeds if the group of `target` is down, so that workers can start without it.
    ///
    /// # Errors
    /// The same, and [`Invalid`](ErrorKind::Invalid) if `target` has the name of one of the partitions.
    pub async fn check_dead_letter_log_in_any_group(
        &self,
        topic: &str,
        target: &str,
    ) -> Result<()> {
        let is_partition = split_name(target).is_some_and(|(owner, _)| owner == topic);
        let source = if is_partition { target } else { topic };
        match self.with_timeout(CHECK_TIMEOUT).check_target(source, None, target).await {
            Err(error) if error.is_retryable() => Ok(()),
            checked => checked,
        }
    }

    /// With `cursor`, the target must be in the group of `log`.
    async fn check_target(&self, log: &str, cursor: Option<&str>, target: &str) -> Result<()> {
        self.try_dead_letter_log(log, cursor, target).await.map_err(|error| {
            let why = error.message();
            let message = format!("the dead-letter log {target:?} can't be used: {why}");
            let error = error.with_effect(Effect::None);
            // An outage says nothing about the log.
            if error.is_retryable() { error } else { error.with_message(message) }
        })
    }

    fn try_dead_letter_log<'a>(
        &'a self,
        log: &'a str,
        cursor: Option<&'a str>,
        target: &'a str,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            if target == log {
                return Err(Error::invalid("it is the log that the records come from"));
            }
            // No log ends at this offset, and the cluster checks permissions, groups and fencing before it.
            let options = AppendOptions {
                expected_offset: Some(u64::MAX),
                producer: Some((ProducerId::random(), 0)),
                ..AppendOptions::default()
            };
            let part = AppendPart { log: target.to_owned(), batch: Batch::of([""])?, options };
            let ack = cursor.map(|cursor| Acknowledgement {
                log: log.to_owned(),
                cursor: cursor.to_owned(),
                ..Acknowledgement::default()
            });
            match self.append_and_acknowledge(vec![part], ack.as_slice()).await {
                // Full disks say nothing about the log, and a worker may be what frees space.
                Err(error)
                    if !matches!(
                        error.kind(),
                        ErrorKind::OffsetMismatch | ErrorKind::StorageFull
                    ) =>
                {
                    return Err(error);
                }
                _ => {}
            }
            let target = match self.describe_log(target, &Consistency::linearizable()).await {
                Ok((target, _)) => target,
                // A worker needs only the permission to append.
                Err(error) if error.kind() == ErrorKind::NotAllowed => return Ok(()),
                Err(error) => return Err(error),
            };
            let limits = Retention::of(&target).unwrap_or_default();
            let records = target.next_offset.saturating_sub(target.start_offset);
            let is_full = limits.max_records.is_some_and(|max| records >= max)
                || limits
                    .max_bytes
                    .is_some_and(|max| target.sent_bytes.unwrap_or(target.stored_bytes) >= max);
            if is_full && limits.on_full == OnFull::RefuseAppends {
                return Err(Error::of(ErrorKind::LogFull, "it is full, and refuses appends"));
            }
            match limits.delete_idle {
                Some(_) => {
                    Err(Error::invalid("its retention deletes it when it is empty and idle"))
                }
                None => Ok(()),
            }
        })
    }

    /// Appends the record at `letter.offset` of `batch` to the dead-letter log, with [`DeadLetter::HEADERS`], and
    /// acknowledges it in the same step. `claim` names the log, cursor and claim; its `done` is ignored. Repeating
    /// the call moves nothing twice.
    ///
    /// # Errors
    /// The same as [`Self::append_and_acknowledge`].
    pub async fn move_dead_letter(
        &self,
        claim: &Acknowledgement,
        batch: &ReadBatch,
        letter: &DeadLetter,
    ) -> Result<()> {
        let step = format!(
            "{} {:?} {} {} {}",
            claim.log, claim.incarnation, claim.cursor, claim.claim, letter.offset
        );
        let part = letter.part(claim, batch, &step).map_err(|error| letter.explain(error))?;
        let client = self.single_logs();
        let moved =
            client.append_step(vec![part], vec![letter.acknowledgement(claim)], false).await;
        moved.map(drop).map_err(|error| letter.explain(error))
    }

    /// Like [`Self::move_dead_letter`], for a dead-letter log in any group. It checks the claim, appends the record,
    /// and then acknowledges it. If the claim ends between the last two steps, the log recognises the next worker's
    /// copy by its origin, for a day.
    ///
    /// # Errors
    /// Those of [`Self::acknowledge`] and [`Self::append_with`]. Repeating the call appends nothing twice.
    pub fn move_dead_letter_in_steps<'a>(
        &'a self,
        claim: &'a Acknowledgement,
        batch: &'a ReadBatch,
        letter: &'a DeadLetter,
    ) -> BoxFuture<'a, Result<()>> {
        let steps = async move {
            self.acknowledge(&Acknowledgement { done: Vec::new(), ..claim.clone() }).await?;
            // All SDKs use this text, so that they recognise each other's dead letters.
            let incarnation = claim.incarnation.unwrap_or(0);
            let origin = format!("{} {incarnation} {} {}", claim.log, claim.cursor, letter.offset);
            let part = letter.part(claim, batch, &origin)?;
            let appended =
                self.single_logs().append_with(&part.log, part.batch, &part.options).await;
            // An earlier worker's copy has another number of attempts, or another error.
            if let Err(error) = appended
                && error.kind() != ErrorKind::SequenceReused
            {
                return Err(error);
            }
            let acknowledged = self.send_acknowledgement(letter.acknowledgement(claim)).await;
            acknowledged.map(drop).map_err(|error| error.with_effect(Effect::Unknown))
        };
        Box::pin(async move { steps.await.map_err(|error| letter.explain(error)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{MAX_HEADERS, MAX_RECORD_BYTES, Records};

    #[test]
    fn a_record_near_a_limit_loses_the_error_first_and_is_always_moved() {
        let from = Acknowledgement { log: "l".into(), cursor: "c".into(), ..Default::default() };
        let letter =
            DeadLetter { offset: 7, log: "d".into(), attempts: 2, error: "€".repeat(999) };
        let headers = |record| {
            let batch = letter.batch(&from, record, RecordDetails::default()).unwrap();
            Records::of(batch.bytes().clone()).next().unwrap().unwrap().headers
        };
        let again = headers(Record::new("x").with_header("dead-letter-log", "earlier"));
        let values: Vec<_> = again.iter().map(|(_, value)| value.as_ref()).collect();
        assert_eq!(values, ["l", "7", "c", "2", &"€".repeat(341)].map(str::as_bytes));
        assert_eq!(headers(Record::new(vec![0; MAX_RECORD_BYTES - 200])).len(), 4);
        assert_eq!(headers(Record::new(vec![0; MAX_RECORD_BYTES])).len(), 0);
        let many = (0..MAX_HEADERS).fold(Record::new("x"), |record, _| record.with_header("h", ""));
        assert_eq!(headers(many).len(), MAX_HEADERS + 5);
    }
}
