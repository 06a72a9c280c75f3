//! Settings of a consumer, and opening it.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;

use super::{
    Consumer,
    keeper::Keeper,
    missed::{MissedRecords, OnMissed},
    work::Work,
};
use crate::{
    client::Client,
    cursors::{ClaimOptions, CursorMode, CursorPlace, Missed},
    errors::Result,
};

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
    on_missed: Option<OnMissed>,
}

impl Client {
    /// Works on the records of a log and remembers the place, under the name of a cursor. The cursor is
    /// created if there is none.
    ///
    /// By default it is ordered: one worker at a time gets everything in order, and others take over when
    /// it stops. With [`Consume::shared`], many workers get some records each. Every record is delivered
    /// until somebody acknowledges it, so it may come twice if a worker dies. To have results appended
    /// exactly once, use [`Consumer::append`].
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// # async fn work(client: Client) -> Result<(), quorate_client::Error> {
    /// let mut orders = client.consume("orders", "billing").worker("billing-1").open().await?;
    /// loop {
    ///     let delivery = orders.next().await?;
    ///     for record in delivery.batch.records() {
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
            on_missed: None,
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

    /// Sets what this worker is called in `quorate cursor show`. At most 64 bytes.
    pub fn worker(mut self, name: &str) -> Self {
        name.clone_into(&mut self.claim.worker);
        self
    }

    /// Sets how long the cluster waits for a worker that says nothing, before others may take over.
    /// Default: 30 s.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.claim.lease = lease;
        self
    }

    /// Sets how many records of a shared cursor this worker gets at a time. Default: 1000.
    pub fn max_records(mut self, records: u32) -> Self {
        self.claim.max_records = records;
        self
    }

    /// Moves a record that was delivered `after` times and never acknowledged to another log, and
    /// acknowledges it in the same step. Both logs must be in one group: see [`Client::append_multi`].
    ///
    /// If `after` is at least 2, a record is alone in its last delivery, so it can't fail because of
    /// another one.
    pub fn dead_letter(mut self, after: u32, log: &str) -> Self {
        self.dead_letter = Some((after, log.to_owned()));
        self
    }

    /// Calls `on_missed` with records that went before anybody acknowledged them, from [`Self::open`] and
    /// [`Consumer::next`]. Unlike [`Consumer::missed`], it does not have to wait until there are other records.
    pub fn on_missed(mut self, on_missed: impl Fn(&Missed) + Send + Sync + 'static) -> Self {
        self.on_missed = Some(OnMissed(Arc::new(on_missed)));
        self
    }

    /// How often a record is delivered at most. 0: there is no limit.
    pub(super) fn max_deliveries(&self) -> u32 {
        self.dead_letter.as_ref().map_or(0, |(after, _)| *after)
    }

    /// Starts. Returns when the cursor exists; the first records may come later.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the cursor has the other mode
    /// - [`Unsupported`](crate::ErrorKind::Unsupported) while a node of the cluster runs an older release
    pub async fn open(mut self) -> Result<Consumer> {
        self.claim.create = Some((self.mode, self.start));
        let keeper = Keeper::start(&self.client, &self.log, &self.cursor, self.claim.lease);
        let mut consumer = Consumer {
            keeper,
            work: Work::None,
            missed: MissedRecords::new(self.on_missed.clone()),
            claiming: false,
            state: Bytes::new(),
            incarnation: 0,
            burying: None,
            producers: HashMap::new(),
            settings: self,
        };
        let claimed = consumer.claim().await?;
        consumer.begin(claimed).await?;
        Ok(consumer)
    }
}
