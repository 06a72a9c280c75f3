//! Settings of a consumer, and opening it.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;

use super::{
    Consumer, RetryDelay, Source, TopicEvent, claimant::Claimant, missed::OnMissed,
    outage::OnOutage, partitions::Partitions,
};
use crate::{
    client::Client,
    cursors::{ClaimOptions, CursorMode, CursorPlace, Missed},
    dead_letter::DeadLetter,
    errors::{Error, Result},
};

/// A callback of the program.
pub(super) struct Callback<F: ?Sized>(pub Arc<F>);

impl<F: ?Sized> Clone for Callback<F> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<F: ?Sized> std::fmt::Debug for Callback<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Callback")
    }
}

type OnDeadLetter = Callback<dyn Fn(&DeadLetter) + Send + Sync>;
type OnTopicEvent = Callback<dyn Fn(&TopicEvent) + Send + Sync>;

/// Describes how to work on a log; from [`Client::consume`]. [`Self::open`] starts it.
#[derive(Clone, Debug)]
#[must_use = "nothing is claimed before `open`"]
pub struct Consume {
    pub(super) client: Client,
    pub(super) log: String,
    pub(super) cursor: String,
    pub(super) claim: ClaimOptions,
    pub(super) mode: CursorMode,
    pub(super) start: CursorPlace,
    pub(super) dead_letter: Option<(u32, String)>,
    /// `None`: the claim size adapts.
    pub(super) max_records: Option<u32>,
    pub(super) retry_delay: RetryDelay,
    pub(super) job_timeout: Option<Duration>,
    pub(super) on_full: Option<Callback<dyn Fn() + Send + Sync>>,
    pub(super) on_missed: Option<OnMissed>,
    pub(super) on_outage: Option<OnOutage>,
    pub(super) on_dead_letter: Option<OnDeadLetter>,
    on_topic_event: Option<OnTopicEvent>,
    pub(super) is_topic: bool,
}

impl Client {
    /// Works on the records of a log and tracks the progress in a named cursor. The cursor is
    /// created if there is none.
    ///
    /// By default it is ordered: one worker at a time gets everything in order, and others take over when
    /// it stops. With [`Consume::shared`], many workers divide the records among them. Every record is delivered
    /// until it is acknowledged, so it may arrive twice if a worker dies. To have results appended
    /// exactly once, use [`Consumer::append`].
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// # async fn work(client: Client) -> Result<(), quorate_client::Error> {
    /// let mut orders = client.consume("orders", "billing").worker("billing-1").open().await?;
    /// loop {
    ///     let delivery = orders.next().await?;
    ///     for record in delivery.records() {
    ///         println!("bill {:?}", record?.record.value);
    ///     }
    ///     orders.done(&delivery);
    /// }
    /// # }
    /// ```
    pub fn consume(&self, log: &str, cursor: &str) -> Consume {
        Consume {
            client: self.clone(),
            log: log.to_owned(),
            cursor: cursor.to_owned(),
            claim: ClaimOptions::default(),
            mode: CursorMode::default(),
            start: CursorPlace::default(),
            dead_letter: None,
            max_records: None,
            retry_delay: RetryDelay::default(),
            job_timeout: None,
            on_full: None,
            on_missed: None,
            on_outage: None,
            on_dead_letter: None,
            on_topic_event: None,
            is_topic: false,
        }
    }

    /// Works on the records of a topic, in order for each key. Workers with the same cursor name
    /// share the partitions evenly, including those that are added later. In a compacted topic, they
    /// also get the records that compaction has kept, so offsets may have gaps.
    ///
    /// Each partition has an ordered cursor. Its next delivery comes only when the previous one is
    /// acknowledged or given back, so a program may work on all its deliveries concurrently.
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// # async fn work(client: Client) -> Result<(), quorate_client::Error> {
    /// let mut orders = client.consume_topic("orders", "billing").open().await?;
    /// loop {
    ///     let delivery = orders.next().await?;
    ///     for record in delivery.records() {
    ///         println!("partition {}: {:?}", delivery.partition(), record?.record.key);
    ///     }
    ///     orders.done(&delivery);
    /// }
    /// # }
    /// ```
    pub fn consume_topic(&self, topic: &str, cursor: &str) -> Consume {
        Consume { is_topic: true, ..self.single_logs().consume(topic, cursor) }
    }
}

impl Consume {
    /// Shares the records with other workers of this cursor.
    pub fn shared(mut self) -> Self {
        self.mode = CursorMode::Shared;
        self
    }

    /// Sets where a new cursor begins. Default: at the oldest record.
    pub fn start_at(mut self, place: CursorPlace) -> Self {
        self.start = place;
        self
    }

    /// Sets this worker's name in `quorate cursor show`. At most 64 bytes.
    pub fn worker(mut self, name: &str) -> Self {
        name.clone_into(&mut self.claim.worker);
        self
    }

    /// Sets how long the cluster waits for a silent worker before others may take over. Default: 30 s.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.claim.lease = lease;
        self
    }

    /// Sets how many records of a shared cursor or a topic this worker gets at a time, at most. By default, the
    /// number adapts between 1 and 1000 so that a claim takes about half a second.
    pub fn max_records(mut self, records: u32) -> Self {
        self.max_records = Some(records);
        self
    }

    /// Moves a record that was delivered `after` times and never acknowledged to another log, and
    /// acknowledges it in the same step. Both logs must be in one group: see [`Client::append_multi`].
    /// The dead letter gets [`DeadLetter::HEADERS`]. Report failures with [`Consumer::fail`] to include the error.
    ///
    /// If `after` is at least 2, a record is alone in its last delivery, so it can't fail because of
    /// another one.
    ///
    /// A topic's dead-letter log may be in any group: see [`Client::move_dead_letter_in_steps`].
    pub fn dead_letter(mut self, after: u32, log: &str) -> Self {
        self.dead_letter = Some((after, log.to_owned()));
        self
    }

    /// Sets how long a record waits after [`Consumer::retry`], or after it has exceeded its time limit.
    pub fn retry_delay(mut self, delay: RetryDelay) -> Self {
        self.retry_delay = delay;
        self
    }

    /// Limits the time from when the program gets a record until it acknowledges it or gives it back. After that, the
    /// attempt has failed, and the record comes again after [`Self::retry_delay`]. An ordered cursor's claim is lost.
    ///
    /// The consumer can't stop the job, so give that a timeout of its own. Default: no limit.
    pub fn job_timeout(mut self, limit: Duration) -> Self {
        self.job_timeout = Some(limit);
        self
    }

    /// Calls `report` when a shared cursor has reached one of its limits, and hands out no new records. The consumer
    /// continues with retries, and with new records once the cursor has space.
    pub fn on_full(mut self, report: impl Fn() + Send + Sync + 'static) -> Self {
        self.on_full = Some(Callback(Arc::new(report)));
        self
    }

    /// Calls `on_missed` with records that were trimmed before they were acknowledged, from [`Self::open`] and
    /// [`Consumer::next`]. Unlike [`Consumer::missed`], it does not have to wait until there are other records.
    pub fn on_missed(mut self, on_missed: impl Fn(&Missed) + Send + Sync + 'static) -> Self {
        self.on_missed = Some(Callback(Arc::new(on_missed)));
        self
    }

    /// Calls `report` for each record that this worker moves to the dead-letter log.
    pub fn on_dead_letter(mut self, report: impl Fn(&DeadLetter) + Send + Sync + 'static) -> Self {
        self.on_dead_letter = Some(Callback(Arc::new(report)));
        self
    }

    /// Calls `report` with the first error when the cluster becomes unavailable, and with `None` when it answers
    /// again. The consumer waits in between, without a time limit.
    pub fn on_outage(mut self, report: impl Fn(Option<&Error>) + Send + Sync + 'static) -> Self {
        self.on_outage = Some(Callback(Arc::new(report)));
        self
    }

    /// Calls `report` with what happens to the partitions of a [topic](Client::consume_topic).
    pub fn on_topic_event(mut self, report: impl Fn(&TopicEvent) + Send + Sync + 'static) -> Self {
        self.on_topic_event = Some(Callback(Arc::new(report)));
        self
    }

    pub(super) fn report(&self, event: &TopicEvent) {
        if let Some(Callback(report)) = self.on_topic_event.as_ref().filter(|_| self.is_topic) {
            report(event);
        }
    }

    /// Maximum number of deliveries of a record. 0: no limit.
    pub(super) fn max_deliveries(&self) -> u32 {
        self.dead_letter.as_ref().map_or(0, |(after, _)| *after)
    }

    /// Starts. Returns when the cursor exists; the first records may come later. With
    /// [several sites](crate::ClientBuilder::other_site), it first waits until one writes the log.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the cursor has the other mode
    /// - any error of [`Client::check_dead_letter_log`]
    pub async fn open(self) -> Result<Consumer> {
        self.open_boxed().await
    }

    fn open_boxed(self) -> BoxFuture<'static, Result<Consumer>> {
        Box::pin(async move {
            if let Some((0, _)) = self.dead_letter {
                return Err(Error::invalid(
                    "a record needs at least 1 attempt before it is a dead letter",
                ));
            }
            if self.job_timeout.is_some_and(|limit| limit.is_zero()) {
                return Err(Error::invalid("the time limit of a job must be above zero"));
            }
            self.client.await_writing_site(&self.log).await?;
            let source = match self.is_topic {
                true => Source::Topic(Partitions::open(self.clone()).await?),
                false => Source::Log(Box::new(self.clone().open_log().await?)),
            };
            Ok(Consumer { settings: self, source, state: Bytes::new(), producers: HashMap::new() })
        })
    }

    async fn open_log(mut self) -> Result<Claimant> {
        if let Some((_, target)) = &self.dead_letter {
            self.client.check_dead_letter_log(&self.log, &self.cursor, target).await?;
        }
        self.claim.create = Some((self.mode, self.start));
        let mut claimant = Claimant::new(self, 0);
        let claimed = claimant.claim().await?;
        // A cursor that is deleted later must not come back and repeat all records.
        claimant.settings.claim.create = None;
        claimant.begin(claimed).await?;
        Ok(claimant)
    }
}
