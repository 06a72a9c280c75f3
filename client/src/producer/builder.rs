//! Settings of a producer, and opening it.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use futures::future::BoxFuture;
use tokio::sync::{Semaphore, mpsc, watch};

use super::{
    Failure, MAX_BATCHES_IN_FLIGHT, Producer, Shared,
    driver::{Driver, MAX_AGE},
    window::Window,
};
use crate::{
    append::AppendOptions,
    batch::MAX_BATCH_BYTES,
    client::Client,
    consistency::Consistency,
    errors::{Error, ErrorKind, Result},
    logs::LogInfo,
    position::ProducerId,
    runtime,
};

/// Settings for a new [`Producer`]; from [`Client::producer`]. [`Self::open`] starts it.
#[derive(Clone, Debug)]
#[must_use = "nothing is appended before `open`"]
pub struct ProducerBuilder {
    client: Client,
    log: String,
    id: Option<ProducerId>,
    next_sequence: u64,
    writer_epoch: Option<u64>,
    incarnation: Option<u64>,
    max_bytes: usize,
    max_batches: usize,
    target_batch_bytes: usize,
    delivery_timeout: Option<Duration>,
    trunk_group: Option<u32>,
}

impl Client {
    /// Starts to build a producer for one log. Use a producer if one writer has many records that
    /// must stay in order, or if you need a writer epoch. For everything else, [`Client::append`]
    /// is simpler.
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// # async fn only_writer(client: Client) -> Result<(), quorate_client::Error> {
    /// // Become the only writer of the log.
    /// let fenced = client.fence("orders", None, None).await?;
    /// let producer = client.producer("orders").writer_epoch(fenced.writer_epoch).open().await?;
    /// producer.append(["first"]).await?.await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn producer(&self, log: &str) -> ProducerBuilder {
        ProducerBuilder {
            client: self.clone(),
            log: log.to_owned(),
            id: None,
            next_sequence: 0,
            writer_epoch: None,
            incarnation: None,
            max_bytes: 8 * 1024 * 1024,
            max_batches: MAX_BATCHES_IN_FLIGHT,
            target_batch_bytes: 512 * 1024,
            delivery_timeout: Some(Duration::from_secs(120)),
            trunk_group: None,
        }
    }
}

impl ProducerBuilder {
    /// Uses the producer id `id`, and `next_sequence` for the next batch. For programs that
    /// continue after a crash, see [`Producer::append_batch`]. Default: a new random id and
    /// sequence 0.
    pub fn resume(mut self, id: ProducerId, next_sequence: u64) -> Self {
        self.id = Some(id);
        self.next_sequence = next_sequence;
        self
    }

    /// Appends with this writer epoch, as returned by [`Client::fence`]. Required if the log was
    /// fenced.
    pub fn writer_epoch(mut self, epoch: u64) -> Self {
        self.writer_epoch = Some(epoch);
        self
    }

    /// Appends only to this incarnation of the log. Default: the one that exists when the producer
    /// is opened. A producer never continues in a log that was created again under the same name.
    pub fn incarnation(mut self, incarnation: u64) -> Self {
        self.incarnation = Some(incarnation);
        self
    }

    /// Limits the bytes of unanswered appends. When the limit is reached, [`Producer::append`]
    /// waits. Default: 8 MiB.
    pub fn max_bytes_in_flight(mut self, bytes: usize) -> Self {
        self.max_bytes = bytes;
        self
    }

    /// Limits the number of unanswered batches, from 1 to [`MAX_BATCHES_IN_FLIGHT`], which is the
    /// default.
    pub fn max_batches_in_flight(mut self, batches: usize) -> Self {
        self.max_batches = batches;
        self
    }

    /// Sets up to which size, in bytes, waiting records are combined into one batch. Default: 512
    /// KiB.
    pub fn target_batch_bytes(mut self, bytes: usize) -> Self {
        self.target_batch_bytes = bytes;
        self
    }

    /// Sets how long an append may take until it is acknowledged. After that the producer fails,
    /// because skipping a batch would change the order. `None`: 12 hours, which is half of the time
    /// after which a log forgets a producer. Default: 2 minutes.
    pub fn delivery_timeout(mut self, timeout: Option<Duration>) -> Self {
        self.delivery_timeout = timeout;
        self
    }

    /// Looks up the log and starts the producer.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`Invalid`](crate::ErrorKind::Invalid) if a setting is out of range
    /// - another kind if no node answers in time
    pub async fn open(self) -> Result<Producer> {
        self.open_boxed().await
    }

    /// Sends on the client's trunk for the log's group, instead of a stream of its own.
    pub(crate) fn on_trunk(self, group: u32) -> Self {
        Self { trunk_group: Some(group), ..self }
    }

    fn open_boxed(self) -> BoxFuture<'static, Result<Producer>> {
        Box::pin(async move {
            if !(1..=MAX_BATCHES_IN_FLIGHT).contains(&self.max_batches) {
                let message =
                    format!("max_batches_in_flight must be from 1 to {MAX_BATCHES_IN_FLIGHT}");
                return Err(Error::invalid(message));
            }
            if self.max_bytes == 0 || u32::try_from(self.max_bytes).is_err() {
                return Err(Error::invalid(
                    "max_bytes_in_flight must be at least 1 and less than 4 GiB",
                ));
            }
            if !(1..=MAX_BATCH_BYTES).contains(&self.target_batch_bytes) {
                let message = format!("target_batch_bytes must be from 1 to {MAX_BATCH_BYTES}");
                return Err(Error::invalid(message));
            }
            let (incarnation, found, table) = match self.incarnation {
                Some(incarnation) => (incarnation, None, false),
                None => {
                    let log = describe_unless_cut_off(&self.client, &self.log).await?;
                    (log.incarnation, Some(log.next_offset), log.table.is_some())
                }
            };
            let id = self.id.unwrap_or_else(ProducerId::random);
            let (sender, commands) = mpsc::unbounded_channel();
            let (running, ended) = watch::channel(());
            let shared = Arc::new(Shared {
                log: self.log.clone(),
                incarnation,
                found: if self.id.is_some() { found } else { Some(0) },
                table,
                bytes: Arc::new(Semaphore::new(self.max_bytes)),
                max_bytes: self.max_bytes,
                acknowledged: Arc::new(AtomicU64::new(self.next_sequence)),
                failure: Failure::default(),
                failed_attempts: Arc::default(),
                commands: sender,
                ended,
            });
            let driver = Driver {
                client: self.client.detached(),
                log: self.log,
                id,
                renewable: self.id.is_none(),
                options: AppendOptions {
                    writer_epoch: self.writer_epoch,
                    incarnation: Some(incarnation),
                    ..AppendOptions::default()
                },
                delivery_timeout: self.delivery_timeout.unwrap_or(MAX_AGE).min(MAX_AGE),
                trunk_group: self.trunk_group,
                window: Window::new(self.next_sequence, self.max_batches, self.target_batch_bytes),
                commands,
                acknowledged: shared.acknowledged.clone(),
                failure: shared.failure.clone(),
                failed_attempts: shared.failed_attempts.clone(),
                _running: running,
            };
            runtime::spawn(driver.run());
            Ok(Producer { id, shared })
        })
    }
}

/// How long a linearizable description may take before the producer checks whether the log is a mirror's copy.
const PROOF_WAIT: Duration = Duration::from_millis(500);

/// The log as it is now. A copy that is cut off from its source can't prove that, and would refuse appends anyway.
async fn describe_unless_cut_off(client: &Client, log: &str) -> Result<LogInfo> {
    let (newest, any) = (Consistency::linearizable(), Consistency::eventual());
    let link = async {
        crate::runtime::sleep(PROOF_WAIT).await;
        // Endpoints of both sites may lead to the writer.
        client.sort_if_mirrored(log).await;
        match client.describe_log(log, &any).await {
            // The log may only be between two sites.
            _ if client.follows_sites() => std::future::pending::<String>().await,
            Ok((info, _)) if !info.mirror.is_empty() => describe_link(client, &info.mirror).await,
            // The linearizable call reports any failure.
            _ => std::future::pending::<String>().await,
        }
    };
    tokio::select! {
        biased;
        described = client.describe_log(log, &newest) => Ok(described?.0),
        link = link => {
            let message = format!("log {log:?} is a read-only copy here, through {link}");
            Err(Error::of(ErrorKind::ReadOnly, message))
        }
    }
}

/// The link's name, and its other site if a node reports that in time.
async fn describe_link(client: &Client, name: &str) -> String {
    let answer = client.with_timeout(PROOF_WAIT).who_am_i().await;
    let link = answer.into_iter().flat_map(|answer| answer.links).find(|link| link.name == name);
    match link.and_then(|link| uuid::Uuid::from_slice(&link.peer_cluster_id).ok()) {
        Some(peer) => format!("link {name:?}. The other site is cluster {peer}"),
        None => format!("link {name:?}"),
    }
}
