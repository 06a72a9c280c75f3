//! Gets the deliveries of a topic: starts a task for each partition, also for those that are added
//! later, and serves their deliveries in the order of their arrival.

use std::{
    convert::Infallible,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use tokio::sync::{mpsc, watch};

use super::{
    Consume, Delivery, PARTITION_TIMEOUT, builder::Callback, claimant::Claimant, keeper::Keeper,
    partition::Partition, turn::Turns,
};
use crate::{
    cursors::{CursorMode, Missed},
    dead_letter::DeadLetter,
    errors::{Error, Result},
    runtime,
    topic::{Candidate, REFRESH_INTERVAL, Topic, TopicError, log_name},
};

/// How often a worker asks about each partition, unless there are many or its lease is short.
const INTERVAL: Duration = Duration::from_secs(1);

/// With many partitions, a worker asks about one per this time.
const INTERVAL_PER_PARTITION: Duration = Duration::from_millis(10);

/// A worker that is silent for this many intervals loses its share.
const SILENT_INTERVALS: u32 = 5;

/// What happens to a topic's worker; see [`Consume::on_topic_event`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TopicEvent {
    /// Its share has changed.
    Assigned {
        /// Its partitions, in order. It stands by if there are none.
        partitions: Vec<u32>,
        /// How many partitions the topic has.
        total: u32,
    },
    /// Partitions were added, so keys have moved. A key's new records may be delivered before the
    /// older ones that still wait in its previous partition.
    Grown {
        /// How many partitions the topic has.
        total: u32,
    },
    /// Records were trimmed before they were acknowledged.
    Missed {
        /// Where they were.
        partition: u32,
        /// Their offsets.
        missed: Missed,
    },
    /// A record was moved to the dead-letter log.
    DeadLetter {
        /// Where it came from.
        partition: u32,
        /// The move.
        letter: DeadLetter,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    /// The tasks release their claims, and end.
    Closing,
    /// The tasks end, and their leases expire.
    Abandoned,
}

/// What the consumer knows of a partition's task.
struct Slot {
    keeper: Arc<Keeper>,
    assigned: watch::Sender<bool>,
}

type Deliveries = mpsc::UnboundedSender<Result<Delivery>>;

/// What the consumer and its tasks share.
pub(super) struct Shared {
    pub settings: Consume,
    /// The size of deliveries; 0 if it adapts.
    pub max_records: AtomicU32,
    member: [u8; 16],
    /// By partition.
    slots: Mutex<Vec<Slot>>,
    turns: Turns,
    phase: watch::Sender<Phase>,
    /// The first error that has ended a task.
    failure: watch::Sender<Option<Error>>,
    missed: watch::Sender<Option<Missed>>,
    /// How many partitions have an outage.
    outages: Arc<Mutex<usize>>,
}

pub(super) struct Partitions {
    shared: Arc<Shared>,
    /// It has at most one delivery for each claim.
    deliveries: mpsc::UnboundedReceiver<Result<Delivery>>,
}

impl Partitions {
    pub async fn open(mut settings: Consume) -> Result<Self> {
        if settings.mode == CursorMode::Shared {
            return Err(Error::invalid(
                "a topic's cursor can't be shared: its workers divide the partitions, not the records",
            ));
        }
        settings.client = settings.client.detached();
        let Consume { client, cursor, .. } = &settings;
        let topic =
            client.topics().find_available(&settings.log).await.map_err(TopicError::into_error)?;
        if let Some((_, target)) = &settings.dead_letter {
            client.check_dead_letter_log_in_any_group(topic.name(), target).await?;
        }
        client
            .topics()
            .start_cursor(&topic, cursor, settings.start)
            .await
            .map_err(TopicError::into_error)?;
        let shared = Arc::new(Shared {
            max_records: AtomicU32::new(settings.max_records.map_or(0, |most| most.max(1))),
            settings,
            member: *uuid::Uuid::new_v4().as_bytes(),
            slots: Mutex::default(),
            turns: Turns::default(),
            phase: watch::Sender::new(Phase::Running),
            failure: watch::Sender::new(None),
            missed: watch::Sender::new(None),
            outages: Arc::default(),
        });
        let (sender, deliveries) = mpsc::unbounded_channel();
        let mut this = Self { shared: shared.clone(), deliveries };
        let incarnation = topic.log.incarnation;
        let mut opening = shared.start_tasks(topic, &sender);
        runtime::spawn(async move {
            tokio::select! {
                _ = shared.stopped() => {}
                error = shared.follow_growth(incarnation, &sender) => shared.fail(error),
                never = shared.report_shares() => match never {},
            }
        });
        // A partition that takes longer reports its error from `next`.
        runtime::timeout(PARTITION_TIMEOUT, opening.recv()).await;
        let failure = this.shared.failure.borrow().clone();
        let Some(error) = failure else { return Ok(this) };
        // The first error is the cause of any other.
        let _ = this.close().await;
        Err(error)
    }

    /// It is cancel safe.
    pub async fn next(&mut self) -> Result<Delivery> {
        let mut failure = self.shared.failure.subscribe();
        loop {
            if let Some(error) = failure.borrow_and_update().clone() {
                return Err(error);
            }
            let received = tokio::select! {
                received = self.deliveries.recv() => received,
                _ = failure.changed() => continue,
            };
            let delivery =
                received.ok_or_else(|| Error::invalid("the consumer was suspended"))??;
            if self.keeper(delivery.partition()).take(delivery.claim, delivery.batch.offsets().end)
            {
                return Ok(delivery);
            }
        }
    }

    pub fn keeper(&self, partition: u32) -> Arc<Keeper> {
        let keeper = self.shared.slots().get(partition as usize).map(|slot| slot.keeper.clone());
        keeper.expect("a delivery is used only with the consumer that it came from")
    }

    pub fn keepers(&self) -> Vec<Arc<Keeper>> {
        self.shared.slots().iter().map(|slot| slot.keeper.clone()).collect()
    }

    pub fn assigned(&self) -> Vec<u32> {
        self.shared.assigned()
    }

    pub fn take_missed(&self) -> Option<Missed> {
        self.shared.missed.send_replace(None)
    }

    pub fn set_max_records(&self, records: u32) {
        self.shared.max_records.store(records.max(1), Ordering::Relaxed);
    }

    /// It does not wait for partitions that only have a lease to renew.
    pub async fn flush(&self) -> Result<()> {
        let flush = |keeper: Arc<Keeper>| async move {
            if keeper.has_unsent() {
                keeper.outage.wait_out(|| keeper.send_all()).await?;
            }
            keeper.refusal.send_replace(None).map_or(Ok(()), Err)
        };
        join_all(self.keepers().into_iter().map(flush)).await.into_iter().collect()
    }

    pub async fn close(&mut self) -> Result<()> {
        self.shared.stop(Phase::Closing);
        let mut closed = Ok(());
        while let Some(received) = self.deliveries.recv().await {
            closed = closed.and(received.map(drop));
        }
        closed
    }

    pub fn abandon(&self) {
        self.shared.stop(Phase::Abandoned);
    }
}

impl Drop for Partitions {
    fn drop(&mut self) {
        self.abandon();
    }
}

impl Shared {
    fn slots(&self) -> MutexGuard<'_, Vec<Slot>> {
        self.slots.lock().expect("nothing panics while holding it")
    }

    fn total(&self) -> u32 {
        self.slots().len() as u32
    }

    fn assigned(&self) -> Vec<u32> {
        let slots = self.slots();
        (0..slots.len() as u32).filter(|index| *slots[*index as usize].assigned.borrow()).collect()
    }

    pub fn interval(&self) -> Duration {
        INTERVAL.max(INTERVAL_PER_PARTITION * self.total()).min(self.settings.claim.lease / 3)
    }

    pub fn ttl(&self) -> Duration {
        (self.interval() * SILENT_INTERVALS).min(self.settings.claim.lease)
    }

    pub fn candidate(&self, partition: u32) -> Candidate {
        let log = log_name(&self.settings.log, partition);
        Candidate { log, cursor: self.settings.cursor.clone(), member: self.member, partition }
    }

    pub fn fail(&self, error: Error) {
        self.failure.send_modify(|first| *first = first.take().or(Some(error)));
    }

    fn stop(&self, next: Phase) {
        if *self.phase.borrow() == Phase::Running {
            self.phase.send_replace(next);
        }
    }

    pub async fn stopped(&self) -> Phase {
        let mut phase = self.phase.subscribe();
        *phase.wait_for(|phase| *phase != Phase::Running).await.expect("`self` has the sender")
    }

    /// Starts the partitions that have no task. The returned channel closes when all are prepared.
    fn start_tasks(
        self: &Arc<Self>,
        topic: Topic,
        deliveries: &Deliveries,
    ) -> mpsc::Receiver<Infallible> {
        let topic = Arc::new(topic);
        let (opening, opened) = mpsc::channel(1);
        for index in self.total()..topic.partitions {
            let mut claimant = Claimant::new(self.settings_of(index), index);
            claimant.turns = self.settings.dead_letter.is_some().then(|| self.turns.clone());
            let assigned = watch::Sender::new(false);
            self.slots().push(Slot { keeper: claimant.keeper.clone(), assigned: assigned.clone() });
            let partition = Partition {
                shared: self.clone(),
                topic: topic.clone(),
                index,
                claimant,
                assigned,
                opening: Some(opening.clone()),
                deliveries: deliveries.clone(),
            };
            runtime::spawn(partition.run());
        }
        opened
    }

    /// The settings of one partition, whose reports are combined with those of the others.
    fn settings_of(self: &Arc<Self>, partition: u32) -> Consume {
        let mut settings = self.settings.clone();
        settings.log = log_name(&settings.log, partition);
        // A builder may be cloned, and two workers with one attempt would get the same claim.
        settings.claim.attempt = *uuid::Uuid::new_v4().as_bytes();
        let shared = self.clone();
        let settings = settings.on_missed(move |missed| shared.note_missed(partition, missed));
        let Some(Callback(report)) = self.settings.on_outage.clone() else { return settings };
        let outages = self.outages.clone();
        settings.on_outage(move |error| {
            let mut outages = outages.lock().expect("nothing panics while holding it");
            *outages = outages.wrapping_add_signed(if error.is_some() { 1 } else { -1 });
            match error {
                Some(error) if *outages == 1 => {
                    let message = format!("partition {partition}: {}", error.message());
                    report(Some(&error.clone().with_message(message)));
                }
                None if *outages == 0 => report(None),
                _ => {}
            }
        })
    }

    fn note_missed(&self, partition: u32, missed: &Missed) {
        self.missed.send_modify(|sum| {
            let add = |sum: Missed| Missed {
                records: sum.records + missed.records,
                ..sum.and(missed.clone())
            };
            *sum = Some(sum.take().map_or_else(|| missed.clone(), add));
        });
        if let Some(Callback(report)) = &self.settings.on_missed {
            report(missed);
        }
        self.settings.report(&TopicEvent::Missed { partition, missed: missed.clone() });
    }

    /// Returns when the topic is gone, or can't be used.
    async fn follow_growth(self: &Arc<Self>, incarnation: u64, deliveries: &Deliveries) -> Error {
        let name = &self.settings.log;
        loop {
            runtime::sleep(REFRESH_INTERVAL).await;
            match self.settings.client.topics().find(name).await {
                Ok(topic) if topic.log.incarnation != incarnation => {
                    let message = format!("the topic {name:?} was deleted and created again");
                    return TopicError::Unknown(message).into();
                }
                Ok(topic) if topic.partitions > self.total() => {
                    let total = topic.partitions;
                    tracing::warn!(
                        topic = name,
                        total,
                        "partitions were added: a key's new records may overtake its waiting ones"
                    );
                    self.settings.report(&TopicEvent::Grown { total });
                    self.start_tasks(topic, deliveries);
                }
                Err(error) if !error.is_outage() => return error.into(),
                // The task of partition 0 reports an outage.
                _ => {}
            }
        }
    }

    /// Reports a share once it has lasted for an interval, because partitions move one by one.
    async fn report_shares(&self) -> Infallible {
        let mut seen = None;
        let mut reported = None;
        loop {
            runtime::sleep(self.interval()).await;
            let share = TopicEvent::Assigned { partitions: self.assigned(), total: self.total() };
            if seen.as_ref() == Some(&share) && reported != seen {
                self.settings.report(&share);
                reported = Some(share.clone());
            }
            seen = Some(share);
        }
    }
}
