//! Ending producers, so that logs forget them at once. Otherwise a log remembers each of them for a
//! day, and charges it to a storage quota.
//!
//! A log may forget a producer only if all its appends are answered and no copy of the first one is
//! still on its way: the log would append that copy again.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use quorate_proto::v1 as wire;
use tokio::sync::oneshot;

use crate::{
    append::{AppendOptions, Appended, IntoBatch, Receipt},
    batch::Batch,
    client::Client,
    errors::{Error, Result},
    position::ProducerId,
    runtime,
};

/// How long closing a producer waits for the log. Longer than a quorum that works well needs to
/// answer.
const WAIT: Duration = Duration::from_millis(250);

/// How long to keep trying in the background. Nothing depends on it.
const TRY: Duration = Duration::from_secs(5);

impl Client {
    /// Makes a log forget a producer at once, instead of a day after its last append. Returns
    /// whether the log knew the producer.
    ///
    /// You need this only for ids that you have chosen yourself
    /// ([`ProducerBuilder::resume`](crate::ProducerBuilder::resume), [`AppendOptions::producer`]).
    /// Call it when everything appended under the id has been acknowledged and nothing will be
    /// repeated: the log could append a retry as new records.
    ///
    /// # Errors
    /// The log's leader does not answer. The log then forgets the producer after a day.
    pub async fn end_producer(
        &self,
        log: &str,
        id: ProducerId,
        incarnation: Option<u64>,
    ) -> Result<bool> {
        let request = wire::EndProducerRequest {
            log: log.to_owned(),
            producer_id: id.0.to_vec().into(),
            incarnation,
        };
        let (answer, _) = self.call_leader(log, &request).await?;
        Ok(answer.known)
    }

    /// Does the same in the background, for an id that this client has chosen. If it fails, the log
    /// forgets the producer after a day. The returned future waits a moment for the result; the
    /// caller may drop it.
    pub(crate) fn end_in_background(
        &self,
        log: &str,
        id: ProducerId,
        incarnation: Option<u64>,
    ) -> impl Future<Output = ()> + use<> {
        let (client, log) = (self.detached().with_timeout(TRY), log.to_owned());
        let (said, known) = oneshot::channel::<()>();
        self.shared.ending_producers.send_modify(|ending_producers| *ending_producers += 1);
        runtime::spawn(async move {
            if let Err(error) = client.end_producer(&log, id, incarnation).await {
                tracing::debug!(log, producer = %id, %error, "could not end a producer");
            }
            client.shared.ending_producers.send_modify(|ending_producers| *ending_producers -= 1);
            drop(said);
        });
        async move {
            let _ = runtime::timeout(WAIT, known).await;
        }
    }

    /// Appends one batch exactly once if the conditions hold. Use it for single appends with
    /// conditions, such as [`AppendOptions::expected_offset`]. For many appends, a
    /// [`Producer`](crate::Producer) is cheaper.
    ///
    /// The client chooses a producer id for this call, so it can send the batch again after a lost
    /// answer. [`Appended::deduplicated`] is always `false`.
    ///
    /// # Errors
    /// The same as [`Client::append_with`], and [`Invalid`](crate::ErrorKind::Invalid) if `options`
    /// has a producer.
    pub async fn append_once(
        &self,
        log: &str,
        batch: impl IntoBatch,
        options: &AppendOptions,
    ) -> Result<Appended> {
        if options.producer.is_some() {
            let message =
                "append_once chooses the producer id itself; to use your own, call append_with";
            return Err(Error::invalid(message));
        }
        Ok(self.append_as_new_producer(log, batch.into_batch()?, options, false).await?.0)
    }

    pub(crate) async fn append_as_new_producer(
        &self,
        log: &str,
        batch: Batch,
        options: &AppendOptions,
        receipt: bool,
    ) -> Result<(Appended, Receipt)> {
        let id = ProducerId::random();
        let options = AppendOptions { producer: Some((id, 0)), ..options.clone() };
        let copies = AtomicU32::new(0);
        let (appended, receipt) =
            self.append_counted(log, batch, &options, receipt, &copies).await?;
        if copies.load(Ordering::Relaxed) == 1 {
            drop(self.end_in_background(log, id, Some(appended.incarnation)));
        }
        Ok((Appended { deduplicated: false, ..appended }, receipt))
    }

    /// Delivers everything that was passed to [`Client::append`], and ends the producers that it
    /// and writes to tables use. This concerns all clones of the client, which can still be used afterwards.
    ///
    /// Call it at the end of your program. Otherwise each log remembers its producer for a day. (If
    /// you drop the client, the same happens in the background, as long as the Tokio runtime
    /// exists, but not for tables.)
    pub async fn close(&self) {
        self.shared.writers.end(self);
        let closing = self.producers.take().into_iter().map(|producer| async move {
            // The callers of the appends get the errors.
            let _ = producer.close().await;
        });
        let closed = runtime::timeout(self.timeout(), futures::future::join_all(closing)).await;
        if closed.is_none() {
            tracing::debug!("a producer could not deliver everything before the client was closed");
        }
        let mut ending_producers = self.shared.ending_producers.subscribe();
        let _ = runtime::timeout(
            WAIT,
            ending_producers.wait_for(|ending_producers| *ending_producers == 0),
        )
        .await;
    }
}
