//! Settings of a consumer, and opening it.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;

use super::{
    Consumer,
    keeper::Keeper,
    missed::{MissedRecords, OnMissed},
    outage::{OnOutage, Outage},
    size::ClaimSize,
    work::Work,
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

/// Describes how to work on a log; from [`Client::consume`]. [`Self::open`] starts it.
#[derive(Clone, Debug)]
#[must_use = "nothing is claimed before `open`"]
pub struct Consume {
    pub(super) client: Client,
    pub(super) log: String,
    pub(super) cursor: String,
    pub(super) claim: ClaimOptions,
    pub(super) mode: CursorMode,
    start: CursorPlace,
    pub(super) dead_letter: Option<(u32, String)>,
    /// `None`: the claim size adapts.
    pub(super) max_records: Option<u32>,
    on_missed: Option<OnMissed>,
    on_outage: Option<OnOutage>,
    pub(super) on_dead_letter: Option<OnDeadLetter>,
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
            on_missed: None,
            on_outage: None,
            on_dead_letter: None,
        }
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

    /// Sets how many records of a shared cursor this worker gets at a time, at most. By default, the number adapts
    /// between 1 and 1000 so that a claim takes about half a second.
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
    pub fn dead_letter(mut self, after: u32, log: &str) -> Self {
        self.dead_letter = Some((after, log.to_owned()));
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

    /// Maximum number of deliveries of a record. 0: no limit.
    pub(super) fn max_deliveries(&self) -> u32 {
        self.dead_letter.as_ref().map_or(0, |(after, _)| *after)
    }

    /// Starts. Returns when the cursor exists; the first records may come later.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the cursor has the other mode
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) while a node of the cluster runs an older release
    /// - any error of [`Client::check_dead_letter_log`]
    pub async fn open(self) -> Result<Consumer> {
        self.open_boxed().await
    }

    fn open_boxed(mut self) -> BoxFuture<'static, Result<Consumer>> {
        Box::pin(async move {
            if let Some((after, target)) = &self.dead_letter {
                if *after == 0 {
                    return Err(Error::invalid(
                        "a record needs at least 1 attempt before it is a dead letter",
                    ));
                }
                self.client.check_dead_letter_log(&self.log, &self.cursor, target).await?;
            }
            self.claim.create = Some((self.mode, self.start));
            let outage = Outage::new(self.on_outage.clone());
            let keeper =
                Keeper::start(&self.client, &self.log, &self.cursor, self.claim.lease, outage);
            let mut consumer = Consumer {
                keeper,
                work: Work::None,
                missed: MissedRecords::new(self.on_missed.clone()),
                claiming: false,
                state: Bytes::new(),
                incarnation: 0,
                burying: None,
                dead_letters: 0,
                size: ClaimSize::default(),
                producers: HashMap::new(),
                settings: self,
            };
            let claimed = consumer.claim().await?;
            // A cursor that is deleted later must not come back and repeat all records.
            consumer.settings.claim.create = None;
            consumer.begin(claimed).await?;
            Ok(consumer)
        })
    }
}
