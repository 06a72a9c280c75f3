//! Delivery. Each step claims the outbox's cursor, continues from its state, and sends one append that stores the
//! new state and ends the claim.
//!
//! A claim therefore admits one append, and a new claim fences whatever is still in flight. Exactly-once delivery
//! rests on that alone. The producer only serves to learn the offsets after a lost answer.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use quorate_proto::reserved::{LAGGING_STATE, PROGRESS_CURSOR_PREFIX};

use super::{
    Shared,
    error::{OutboxError, Result},
    format::{Frame, Manifest, Mark, seal},
    origin::{self, Origin},
    refusal::{self, Refusal},
    store::Store,
};
use crate::{
    Acknowledgement, AppendOptions, AppendPart, Appended, Backoff, ClaimOptions, Claimed, Client,
    Consistency, CursorMode, CursorPlace, Effect, Error, ErrorKind, LogInfo, ProducerId, runtime,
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
    /// Batches before this record are not joined, because the log has refused them together.
    singly_until: u64,
    /// The log has refused the single batch after this mark.
    refused: Option<(Mark, Error)>,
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
            singly_until: 0,
            refused: None,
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
                Ok(()) if self.refused.is_some() => {}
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
            let cursor = format!("{PROGRESS_CURSOR_PREFIX}{id:032x}");
            let claimed = self.take_claim(&cursor).await?;
            let (Some(claim), incarnation) = (claimed.claim, claimed.incarnation) else {
                return Err(Error::of(
                    ErrorKind::ClaimLost,
                    "another claim on the outbox's cursor is running",
                )
                .into());
            };
            let (client, log) = self.target();
            let without_cursor = match claimed.state.is_empty() {
                true => Some(self.describe(incarnation).await?),
                false => None,
            };
            let info = without_cursor.clone();
            let mut state = claimed.state.clone();
            let recover = self.recover;
            let found = self.shared.disk(move |open| {
                if let Some(info) = &info
                    && let Some(origin) = open.store.origin()?
                {
                    state = origin.state_in(info, &open.store.manifest).unwrap_or_default();
                }
                let is_empty = info.is_some_and(|info| info.next_offset == 0);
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
            if let Some(info) = &without_cursor {
                // From here on, a cursor without a state is one that was deleted.
                client.acknowledge(&acknowledgement).await?;
                let origin = seal(&Origin::new(id, info, from));
                self.shared.disk(move |open| open.store.replace(origin::FILE, &origin)).await?;
            }
            if claimed.state.starts_with(&[LAGGING_STATE]) {
                // Nothing is in doubt any more, and records that are staged later must not seem to be.
                client.acknowledge(&acknowledgement).await?;
            }
            self.recover = false;
            self.shared.disk(move |open| open.confirm(from, incarnation, None)).await?;
            self.shared.status.send_modify(|status| status.verified = true);
            // Only the new claim proves that no attempt to append the batch has taken effect, or will.
            if let Some((_, error)) = self.refused.take().filter(|(before, _)| *before == from) {
                self.set_aside(error, incarnation).await?;
            }
            let max_bytes = if from.records < self.singly_until { 0 } else { APPEND_BYTES };
            let next = self.shared.disk(move |open| {
                let frame = open.store.undelivered(max_bytes)?;
                frame.map(|frame| open.store.aside.remove_from(frame)).transpose()
            });
            let Some(frame) = next.await? else { return Ok(()) };
            acknowledgement.state = Some(frame.after.to_state());
            acknowledgement.release = true;
            if frame.batch.record_count() == 0 {
                self.claim = new_claim();
                self.target().0.acknowledge(&acknowledgement).await?;
                let after = frame.after;
                return self.shared.disk(move |open| open.confirm(after, incarnation, None)).await;
            }
            self.send(frame, &[acknowledgement]).await
        })
    }

    /// The log in which the cursor was claimed.
    async fn describe(&self, incarnation: u64) -> Result<LogInfo, Error> {
        let (client, log) = self.target();
        let (info, _) = client.describe_log(log, &Consistency::linearizable()).await?;
        if info.incarnation != incarnation {
            return Err(Error::of(ErrorKind::LogRecreated, format!("log {log} was just replaced")));
        }
        Ok(info)
    }

    /// Sets aside the records that have caused `error`, or else returns it.
    async fn set_aside(&self, error: Error, incarnation: u64) -> Result<()> {
        let log = self.describe(incarnation).await?;
        let settings = &self.shared.settings;
        let refusal =
            Refusal { error, log, split: settings.split_batches, skip: settings.skip_refused };
        let done = self.shared.disk(move |open| match open.store.set_aside(&refusal)? {
            true => Ok(()),
            false => Err(refusal.error.into()),
        });
        done.await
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
                    self.end_producer();
                    if !refusal::is_about_records(&error) {
                        return Err(error.into());
                    }
                    if frame.before.records < self.singly_until {
                        self.refused = Some((frame.before, error));
                    } else {
                        self.singly_until = frame.after.records;
                    }
                    return Ok(());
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
    let lagging = state.strip_prefix(&[LAGGING_STATE]);
    let state = lagging.unwrap_or(state);
    let mark = match manifest.incarnation {
        _ if !state.is_empty() => Mark::from_state(state),
        None => Some(manifest.delivered),
        // Without a cursor, any record of the log could be one of this outbox's.
        Some(_) => (promoted && is_empty).then(Mark::default),
    };
    let (error, delivered) = match mark {
        // The log may have any of the records after the mark.
        Some(mark) if store.has(mark) && lagging.is_some() && mark != store.end => {
            (OutboxError::ProgressLost, mark)
        }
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
