//! Delivery. Each step claims the outbox's cursor, continues from its state, and sends one append that stores the
//! new state and ends the claim.
//!
//! A claim therefore admits one append, and a new claim fences whatever is still in flight. Exactly-once delivery
//! rests on that alone. The producer only serves to learn the offsets after a lost answer.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;

use super::{
    Shared,
    error::{OutboxError, Result},
    format::{Frame, Manifest, Mark},
    store::Store,
};
use crate::{
    Acknowledgement, AppendOptions, AppendPart, Appended, Backoff, ClaimOptions, Claimed, Client,
    Consistency, CursorMode, CursorPlace, Effect, Error, ErrorKind, ProducerId, runtime,
};

/// Staged batches are joined up to this size.
const APPEND_BYTES: u64 = 1 << 20;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// A forced promotion or a restore gives a log an incarnation from here on. Creating a log does not.
const PROMOTED: u64 = 1 << 52;

pub struct Deliverer {
    shared: Arc<Shared>,
    claim: ClaimOptions,
    producer: (ProducerId, u64),
    /// 0 once the log was full: a single batch may fit where several never do.
    append_bytes: u64,
    backoff: Backoff,
    recover: bool,
}

/// The lease is minimal, because the folder's lock already keeps other deliverers away.
fn new_claim() -> ClaimOptions {
    ClaimOptions {
        worker: "outbox".into(),
        lease: Duration::from_millis(1),
        ..ClaimOptions::default()
    }
}

/// Whether a later step may succeed without anybody changing the outbox or its permissions.
fn is_temporary(error: &Error) -> bool {
    use ErrorKind as K;
    let kind = error.kind();
    error.is_retryable()
        || matches!(kind, K::ReadOnly | K::LogFull | K::QuotaExceeded | K::StorageFull)
        || matches!(kind, K::ClaimLost | K::CursorNotFound | K::LogRecreated)
        || matches!(kind, K::ProducerUnknown | K::SequenceGap | K::SequenceStale)
}

impl Deliverer {
    pub fn new(shared: Arc<Shared>) -> Self {
        let (producer, recover) = ((ProducerId::random(), 0), shared.settings.recover);
        Self {
            shared,
            claim: new_claim(),
            producer,
            append_bytes: APPEND_BYTES,
            backoff: Backoff::new(FIRST_PAUSE, LONGEST_PAUSE),
            recover,
        }
    }

    fn target(&self) -> (&Client, &str) {
        (&self.shared.settings.client, &self.shared.settings.log)
    }

    /// Delivers until an error stops it.
    pub async fn run(&mut self) -> OutboxError {
        let mut status = self.shared.status.subscribe();
        loop {
            // It fails only without a sender, and `self` holds one.
            let _ = status
                .wait_for(|status| !status.verified || status.delivered < status.staged)
                .await;
            match self.step().await {
                Ok(()) => {
                    self.backoff.reset();
                    self.shared.status.send_modify(|status| status.waiting = None);
                }
                Err(OutboxError::Refused(error)) if is_temporary(&error) => self.wait(error).await,
                Err(error) => return error,
            }
        }
    }

    /// Lets the log forget the producer, and takes a new one.
    pub fn end_producer(&mut self) {
        if let (id, 1..) = std::mem::replace(&mut self.producer, (ProducerId::random(), 0)) {
            let (client, log) = self.target();
            drop(client.end_in_background(log, id, None));
        }
    }

    async fn wait(&mut self, error: Error) {
        let pause = self.backoff.next_pause(runtime::random()).max(error.retry_after());
        self.shared.status.send_modify(|status| status.waiting = Some(error));
        runtime::sleep(pause).await;
    }

    fn step(&mut self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            let id = self.shared.disk(|open| Ok(open.store.manifest.id)).await?;
            #[cfg(feature = "planted")]
            if self.shared.settings.is_planted("outbox_relies_on_producer") {
                return self.step_without_cursor(id).await;
            }
            let cursor = format!("_progress.{id:032x}");
            let claimed = self.take_claim(&cursor).await?;
            let (Some(claim), incarnation) = (claimed.claim, claimed.incarnation) else {
                return Err(Error::of(
                    ErrorKind::ClaimLost,
                    "another claim on the outbox's cursor is running",
                )
                .into());
            };
            let (client, log) = self.target();
            let is_empty = claimed.state.is_empty()
                && client.describe_log(log, &Consistency::linearizable()).await?.0.next_offset == 0;
            let (state, recover) = (claimed.state.clone(), self.recover);
            let found = self.shared.disk(move |open| {
                locate(&mut open.store, &state, (incarnation, is_empty), recover)
            });
            // Recovery has given the outbox another cursor.
            let Some(from) = found.await? else { return Ok(()) };
            let mut acknowledgement = Acknowledgement {
                log: log.to_owned(),
                cursor,
                claim,
                incarnation: Some(incarnation),
                state: Some(from.to_state()),
                ..Acknowledgement::default()
            };
            if claimed.state.is_empty() {
                // From here on, a cursor without a state is one that was deleted.
                client.acknowledge(&acknowledgement).await?;
            }
            self.recover = false;
            let max_bytes = self.append_bytes;
            let next = self.shared.disk(move |open| {
                open.confirm(from, incarnation, None)?;
                open.store.undelivered(max_bytes)
            });
            let next = next.await?;
            self.shared.status.send_modify(|status| status.verified = true);
            let Some(frame) = next else { return Ok(()) };
            (acknowledgement.state, acknowledgement.release) = (Some(frame.after.to_state()), true);
            self.send(frame, &[acknowledgement]).await
        })
    }

    async fn take_claim(&self, cursor: &str) -> Result<Claimed, Error> {
        let (client, log) = self.target();
        match client.claim(log, cursor, &self.claim).await {
            Err(error) if error.kind() == ErrorKind::CursorNotFound => {}
            claimed => return claimed,
        }
        // A copy may not have received the cursor yet, and one that was created there would hide that.
        let (info, _) = client.describe_log(log, &Consistency::linearizable()).await?;
        if !(info.mirror.is_empty() && info.copying.is_empty()) {
            return Err(Error::of(ErrorKind::ReadOnly, format!("log {log} is a read-only copy")));
        }
        let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
        client.claim(log, cursor, &ClaimOptions { create, ..self.claim.clone() }).await
    }

    async fn send(&mut self, frame: Frame, acknowledgements: &[Acknowledgement]) -> Result<()> {
        self.claim = new_claim();
        let options = AppendOptions {
            producer: Some(self.producer),
            writer_epoch: self.shared.settings.writer_epoch,
            ..AppendOptions::default()
        };
        let part = AppendPart { log: self.target().1.to_owned(), batch: frame.batch, options };
        let mut in_doubt = false;
        let appended: Appended = loop {
            match self.target().0.append_and_acknowledge(vec![part.clone()], acknowledgements).await
            {
                Ok(mut parts) => break parts.swap_remove(0),
                Err(error)
                    if error.is_retryable() && (in_doubt || error.effect() != Effect::None) =>
                {
                    in_doubt = true;
                    self.wait(error).await;
                }
                Err(error) => {
                    if error.kind() == ErrorKind::LogFull {
                        self.append_bytes = 0;
                    }
                    self.end_producer();
                    return Err(error.into());
                }
            }
        };
        self.producer.1 += 1;
        let (first, after) = (frame.before.records, frame.after);
        self.shared
            .disk(move |open| open.confirm(after, appended.incarnation, Some((first, appended))))
            .await
    }

    /// The planted fault: only the producer recognizes a batch that is sent again.
    #[cfg(feature = "planted")]
    async fn step_without_cursor(&mut self, id: u128) -> Result<()> {
        self.shared.status.send_modify(|status| status.verified = true);
        let Some(frame) = self.shared.disk(|open| open.store.undelivered(0)).await? else {
            return Ok(());
        };
        self.producer = (ProducerId((id ^ u128::from(frame.before.records)).to_be_bytes()), 0);
        self.send(frame, &[]).await
    }
}

/// Where to continue, given the cursor's state and the log. `None` after a recovery.
pub fn locate(
    store: &mut Store,
    state: &[u8],
    (incarnation, is_empty): (u64, bool),
    recover: bool,
) -> Result<Option<Mark>> {
    let (manifest, oldest) = (store.manifest.clone(), store.oldest());
    let promoted = manifest.incarnation != Some(incarnation) && incarnation >= PROMOTED;
    let mark = match manifest.incarnation {
        _ if !state.is_empty() => Mark::from_state(state),
        None => Some(manifest.delivered),
        // Without a cursor, any record of the log could be one of this outbox's.
        Some(_) => (promoted && is_empty).then(Mark::default),
    };
    let (error, delivered) = match mark {
        Some(mark) if store.has(mark) => return Ok(Some(mark)),
        Some(mark) if mark.records < oldest.records => {
            (OutboxError::Lost { records: mark.records..oldest.records }, oldest)
        }
        Some(_) => (OutboxError::Diverged, manifest.delivered),
        None if promoted => (OutboxError::ProgressLost, oldest),
        None => (OutboxError::ProgressLost, manifest.delivered),
    };
    if !recover {
        return Err(error);
    }
    tracing::warn!(log = manifest.log, %error, "recovering an outbox");
    store.save(Manifest { id: rand::random(), delivered, incarnation: None, ..manifest })?;
    Ok(None)
}
