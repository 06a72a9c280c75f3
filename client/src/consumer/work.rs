//! Claiming records, and reading those that were claimed.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use super::{
    Consume, Delivery, Origin, builder::Callback, claimant::Claimant, keeper::Back,
    progress::Progress,
};
use crate::{
    consistency::Consistency,
    cursors::{Claimed, CursorMode, Handed},
    errors::{Effect, Error, ErrorKind, Result},
    notice::NoticeKind,
    reader::Reader,
    runtime::{self, Instant},
    stored::ReadBatch,
    tailer::{OnTrimmed, TailEvent, Tailer},
};

/// Records of an ordered cursor that are delivered one by one, starting with a record's last delivery. A
/// crash counts against the first unacknowledged record, but a later one may have caused it.
const SUSPECTS: u64 = 1000;

/// Longest pause before another attempt to get records. New records end it.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// The same while another worker holds a partition that it should hand over.
const HANDOVER_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for something to do. `retry`: when there may be something at the earliest.
fn poll_interval(retry: Option<Duration>) -> Duration {
    retry.unwrap_or(LOOK_AGAIN).clamp(Duration::from_millis(5), LOOK_AGAIN)
}

/// Where the next records come from.
pub(super) enum Work {
    /// Something has to be claimed first.
    None,
    /// Everything, in order.
    Ordered {
        claim: u64,
        tailer: Box<Tailer>,
        /// The offset of the record that has been delivered `deliveries` times.
        first: u64,
        deliveries: u32,
        /// Nothing has been read yet, so `first` may be in a gap that compaction has left.
        is_new: bool,
        /// Records below this offset are delivered one by one.
        suspects_end: u64,
        /// Read, and not delivered yet.
        unread: Option<ReadBatch>,
        progress: Progress,
    },
    /// What was handed to this worker.
    Shared {
        claim: u64,
        position: crate::Position,
        handed: VecDeque<Handed>,
        /// With what it still has to return.
        reader: Option<(Box<Reader>, Handed)>,
        /// When the program got the first records, and how many it has got.
        delivered: Option<(Instant, u32)>,
        progress: Progress,
    },
}

impl Claimant {
    pub(super) async fn claim(&mut self) -> Result<Claimed> {
        self.settings.claim.max_records = self.settings.max_records.unwrap_or(self.size.get());
        let Consume { client, log, cursor, claim, .. } = &self.settings;
        self.claiming = true;
        // A limit of deliveries would tell the cluster that a partition and its dead letters must stay in one group.
        let claimed = if self.settings.is_topic {
            client.claim_compacted(log, cursor, claim).await
        } else {
            client.claim_with_notes(log, cursor, claim, self.settings.max_deliveries()).await
        };
        self.claiming = claimed.as_ref().is_err_and(|error| error.effect() != Effect::None);
        let (claimed, notes) = claimed?;
        self.keeper.outage.note(None);
        self.keeper.begin(&claimed);
        if notes.skips_compacted && self.settings.is_topic {
            client.shared.notices.give(log, "consume", NoticeKind::SkipsCompacted);
        }
        if notes.is_full && !self.is_full {
            tracing::warn!(log, cursor, "the cursor is full, and hands out no new records");
            self.settings.on_full.iter().for_each(|Callback(report)| report());
        }
        let has_new_records = claimed.handed.iter().any(|handed| handed.deliveries == 1);
        self.is_full = notes.is_full || self.is_full && !has_new_records;
        self.state = claimed.state.clone();
        self.missed.claimed(claimed.missed.clone());
        Ok(claimed)
    }

    /// Begins with what was claimed. False: there is nothing yet.
    pub(super) async fn begin(&mut self, claimed: Claimed) -> Result<bool> {
        let (Some(claim), Some(first)) = (claimed.claim, claimed.handed.first()) else {
            self.size.idle();
            return Ok(false);
        };
        self.origin = Arc::new(Origin {
            log: self.settings.log.clone(),
            partition: self.origin.partition,
            incarnation: claimed.incarnation,
        });
        let Consume { client, log, .. } = &self.settings;
        let progress = self.keeper.progress(claim);
        self.work = match first.to_offset {
            None => {
                let consistency = Consistency::eventual().at_least(claimed.position.clone());
                let tail = client
                    .single_logs()
                    .tail(log)
                    .from_offset(first.from_offset)
                    .consistency(consistency);
                let tail = tail.incarnation(claimed.incarnation).on_trimmed(OnTrimmed::Skip);
                let tail = if self.settings.is_topic {
                    tail.shared().compacted()
                } else {
                    tail.uncompacted()
                };
                let is_last = self.is_last(first);
                Work::Ordered {
                    claim,
                    tailer: Box::new(tail.resume_timeout(None).open().await?),
                    first: first.from_offset,
                    deliveries: first.deliveries,
                    is_new: true,
                    suspects_end: if is_last { first.from_offset + SUSPECTS } else { 0 },
                    unread: None,
                    progress,
                }
            }
            Some(_) => Work::Shared {
                claim,
                position: claimed.position,
                handed: claimed.handed.into(),
                reader: None,
                delivered: None,
                progress,
            },
        };
        // The next claim is another one.
        self.settings.claim.attempt = *uuid::Uuid::new_v4().as_bytes();
        Ok(true)
    }

    /// Whether the first of these records has failed before, and has no further attempt.
    fn is_last(&self, handed: &Handed) -> bool {
        handed.deliveries > 1 && handed.deliveries == self.settings.max_deliveries()
    }

    /// Goes on with another claim.
    pub(super) fn stop(&mut self, lost: u64) {
        if matches!(&self.work, Work::Ordered { claim, .. } | Work::Shared { claim, .. } if *claim == lost)
        {
            self.work = Work::None;
        }
    }

    pub(super) async fn step(&mut self) -> Result<Option<Delivery>> {
        if let Work::Ordered { claim, .. } = self.work
            && self.keeper.flag(claim).get()
        {
            self.work = Work::None;
        }
        match &mut self.work {
            Work::None => {
                // What is done must not be handed out again.
                self.keeper.flush().await?;
                self.turn = None;
                let turn = match &self.turns {
                    Some(turns) if !self.keeper.outage.is_ongoing() => Some(turns.take().await),
                    _ => None,
                };
                let claimed = self.claim().await?;
                let is_last = claimed.handed.first().is_some_and(|first| self.is_last(first));
                let lease = self.settings.claim.lease;
                self.turn = turn.filter(|_| is_last).inspect(|turn| turn.extend(lease));
                let next = claimed.next_offset;
                let retry = match claimed.holder {
                    Some(_) if self.settings.is_topic => Some(HANDOVER_INTERVAL),
                    _ => claimed.retry_after,
                };
                if !self.begin(claimed).await? {
                    match self.settings.mode {
                        // Another worker holds the cursor, or a redelivery delay is running, so new records change
                        // nothing.
                        CursorMode::Ordered => runtime::sleep(poll_interval(retry)).await,
                        CursorMode::Shared => self.wait_for(next, poll_interval(retry)).await,
                    }
                }
            }
            Work::Ordered {
                claim,
                tailer,
                first,
                deliveries,
                is_new,
                suspects_end,
                unread,
                progress,
            } => {
                let Some(rest) = unread else {
                    match tailer.next().await? {
                        TailEvent::Batch(batch) => {
                            if std::mem::take(is_new) {
                                let start = batch.offsets().start;
                                if *suspects_end > *first {
                                    *suspects_end = start + SUSPECTS;
                                }
                                *first = start;
                            }
                            *unread = Some(batch);
                        }
                        TailEvent::Gap(offsets) => {
                            *is_new = false;
                            self.missed.skipped(offsets);
                        }
                        TailEvent::Header(_) => {}
                        TailEvent::Rows(_) | TailEvent::Advanced(_) => {
                            unreachable!("the tail is for all records")
                        }
                    }
                    return Ok(None);
                };
                let (mut batch, start) = (rest.clone(), rest.offsets().start);
                if start < *suspects_end {
                    self.keeper.outage.wait_out(|| self.keeper.flush()).await?;
                    batch.hide_from(start + 1);
                } else if self.settings.is_topic {
                    // A long delivery would delay the other partitions, and a handover.
                    let most = self.settings.max_records.unwrap_or(self.size.get());
                    batch.hide_from(batch.offsets().end.min(start + u64::from(most)));
                }
                rest.hide_before(batch.offsets().end);
                unread.take_if(|rest| rest.offsets().is_empty());
                let deliveries = if start == *first { *deliveries } else { 1 };
                let (claim, lost) = (*claim, self.keeper.flag(*claim));
                if !progress.reserve(&batch.offsets()) {
                    // The claim is about to end, because an earlier record has exceeded its time limit.
                    self.work = Work::None;
                    return Ok(None);
                }
                return Ok(Some(Delivery {
                    batch,
                    deliveries,
                    claim,
                    ordered: true,
                    lost,
                    origin: self.origin.clone(),
                    progress: progress.clone(),
                    state: self.state.clone(),
                }));
            }
            Work::Shared { claim, position, handed, reader, delivered, progress } => {
                let lost = self.keeper.flag(*claim);
                if lost.get() {
                    (*handed, *reader) = (VecDeque::new(), None);
                }
                let Some((open, rest)) = reader else {
                    let Some(next) = handed.front_mut() else {
                        if let Some((since, records)) = *delivered {
                            let records = records.saturating_sub(progress.unused() as u32);
                            self.size.worked(records.max(1), since.elapsed());
                        }
                        self.work = Work::None;
                        return Ok(None);
                    };
                    let end = next.to_offset.unwrap_or(u64::MAX);
                    let at_least = Consistency::eventual().at_least(position.clone());
                    let read = self.settings.client.single_logs().read(&self.settings.log);
                    let read = read.uncompacted().from_offset(next.from_offset).to_offset(end);
                    match read
                        .consistency(at_least)
                        .incarnation(self.origin.incarnation)
                        .open()
                        .await
                    {
                        Ok(open) => {
                            *reader = Some((Box::new(open), *next));
                            handed.pop_front();
                        }
                        Err(error) => {
                            let first = error.start_offset().map(|first| first.min(end));
                            match first.filter(|_| error.kind() == ErrorKind::Trimmed) {
                                Some(first) if first > next.from_offset => {
                                    // The next claim names them.
                                    let gone = next.from_offset..first;
                                    let back =
                                        Back { span: gone, delay: Duration::ZERO, untried: false };
                                    self.keeper.back(*claim, back);
                                    next.from_offset = first;
                                }
                                _ => return Err(error),
                            }
                            if next.from_offset == end {
                                handed.pop_front();
                            }
                        }
                    }
                    return Ok(None);
                };
                let claim = *claim;
                match open.next_batch().await {
                    Ok(Some(batch)) if !progress.reserve(&batch.offsets()) => {
                        (*handed, *reader) = (VecDeque::new(), None);
                    }
                    Ok(Some(batch)) => {
                        let deliveries = rest.deliveries;
                        rest.from_offset = batch.offsets().end;
                        let (_, records) = delivered.get_or_insert_with(|| (runtime::now(), 0));
                        *records += (batch.offsets().end - batch.offsets().start) as u32;
                        return Ok(Some(Delivery {
                            batch,
                            deliveries,
                            claim,
                            ordered: false,
                            lost,
                            origin: self.origin.clone(),
                            progress: progress.clone(),
                            state: self.state.clone(),
                        }));
                    }
                    Ok(None) => *reader = None,
                    // The rest is read again: after an outage, or from where the log begins now.
                    Err(error) => {
                        if Some(rest.from_offset) != rest.to_offset {
                            handed.push_front(*rest);
                        }
                        *reader = None;
                        if error.kind() != ErrorKind::Trimmed {
                            return Err(error);
                        }
                    }
                }
            }
        }
        Ok(None)
    }

    /// Waits for a new record from `next` on, but not longer than `timeout`.
    async fn wait_for(&self, next: u64, timeout: Duration) {
        let tail = self.settings.client.single_logs().tail(&self.settings.log).from_offset(next);
        let record = async {
            let mut tailer = tail.uncompacted().consistency(Consistency::eventual()).open().await?;
            while !matches!(tailer.next().await?, TailEvent::Batch(_)) {}
            Ok::<_, Error>(())
        };
        let began = runtime::now();
        if let Some(Err(_)) = runtime::timeout(timeout, record).await {
            // The replica does not have the end of the log yet, or is gone.
            let left = timeout.saturating_sub(began.elapsed());
            runtime::sleep(left.min(Duration::from_millis(100))).await;
        }
    }
}
