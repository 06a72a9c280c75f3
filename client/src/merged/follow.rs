//! The tails that feed a view, and the age that they prove.

use std::{convert::Infallible, time::Duration};

use tokio::sync::watch;

use super::state::State;
use crate::{
    client::Client,
    consistency::Consistency,
    errors::{Error, ErrorKind, Result},
    position::Position,
    runtime::{self, Moment},
    tailer::TailEvent,
};

/// Each header renews a tail's proof, so a view's age exceeds that of its logs by up to this much.
const HEADER_INTERVAL: Duration = Duration::from_millis(250);

/// The pause before a log that is missing or unreachable is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A replica that is cut off still serves eventual reads. A tail that is stale for this long is opened again, which
/// gives the client a chance to choose another one.
const STALE: Duration = Duration::from_secs(10);

/// What a view's tails share with its readers.
pub(super) struct Shared {
    pub state: State,
    /// One for each site.
    pub tails: Vec<TailStatus>,
    /// Why the view has stopped.
    pub failure: Option<Error>,
}

#[derive(Clone, Default)]
pub(super) struct TailStatus {
    proof: Option<Proof>,
    /// The result of the initial read. `Ok` is final.
    pub caught_up: Option<Result<()>>,
}

/// A header's age. It holds for the view once the records below `next_offset` are applied.
#[derive(Clone, Copy)]
struct Proof {
    next_offset: u64,
    at: Moment,
    age: Option<Duration>,
}

impl Proof {
    fn age(&self) -> Option<Duration> {
        Some(self.age?.saturating_add(self.at.until(&Moment::now())))
    }
}

impl Shared {
    pub fn age(&self) -> Option<Duration> {
        self.tails.iter().try_fold(Duration::ZERO, |age, tail| Some(age.max(tail.proof?.age()?)))
    }
}

/// Follows one site's log.
pub(super) struct Follower {
    pub client: Client,
    pub shared: watch::Sender<Shared>,
    pub index: usize,
    pub site: String,
    pub log: String,
    /// The view writes to this log.
    pub own: bool,
    /// A state of this cluster in which the log exists.
    pub found_at: Option<Position>,
}

impl Follower {
    /// Runs until the log can't be followed any more.
    pub async fn run(mut self) -> Result<Infallible> {
        loop {
            let Err(error) = self.follow().await else { continue };
            let result = match error.kind() {
                // The mirror has not created the log yet, is behind a resumed view, or has no proof.
                ErrorKind::LogNotFound if !self.own && self.found_at.is_none() => Ok(()),
                ErrorKind::OutOfRange | ErrorKind::TooStale if !self.own => Ok(()),
                kind if kind == ErrorKind::Deadline || error.is_retryable() => Err(error),
                _ => return Err(self.explain(error)),
            };
            self.shared.send_modify(|shared| {
                let caught_up = &mut shared.tails[self.index].caught_up;
                if !matches!(caught_up, Some(Ok(()))) {
                    *caught_up = Some(result);
                }
            });
            runtime::sleep(RETRY_PAUSE).await;
        }
    }

    /// Returns `Ok` if the tail has been stale for too long.
    async fn follow(&mut self) -> Result<()> {
        // A stricter level would make a mirror wait for the other site.
        let level = if self.own { Consistency::linearizable() } else { Consistency::eventual() };
        let known = self.shared.borrow().state.logs.get(&self.site).copied();
        let mut next_offset = known.map_or(0, |log| log.next_offset);
        let mut tail = self.client.tail(&self.log).from_offset(next_offset);
        tail = tail.consistency(self.found_at.iter().cloned().fold(level, Consistency::at_least));
        tail = tail.header_interval(HEADER_INTERVAL).resume_timeout(Some(self.client.timeout()));
        if let Some(log) = known {
            tail = tail.incarnation(log.incarnation);
        }
        let mut tailer = tail.open().await?;
        self.found_at = Some(Position::from_bytes(tailer.header().position.clone()));
        self.shared.send_modify(|shared| {
            shared.state.found(&self.site, tailer.header().incarnation);
            shared.tails[self.index].caught_up.take_if(|result| result.is_err());
        });
        let (mut pending, mut fresh_at) = (None::<Proof>, runtime::now());
        while fresh_at.elapsed() < STALE {
            let (mut records, mut deletions) = (Vec::new(), Vec::new());
            match tailer.next().await? {
                TailEvent::Header(header) => {
                    let (next_offset, at) = (header.next_offset, Moment::now());
                    // The oldest is kept, or a reader that is always a little behind would never get a proof.
                    pending = pending.or(Some(Proof { next_offset, at, age: tailer.age() }));
                    if self.own || tailer.age().is_some_and(|age| age < STALE) {
                        fresh_at = runtime::now();
                    }
                }
                TailEvent::Batch(batch) => {
                    (records, deletions) =
                        (batch.records().collect::<Result<_>>()?, batch.deletions()?);
                    (next_offset, fresh_at) = (batch.offsets().end, runtime::now());
                }
                TailEvent::Gap(_) => unreachable!("the tail fails instead of skipping records"),
                TailEvent::Rows(_) | TailEvent::Advanced(_) => {
                    unreachable!("the tail is for all records")
                }
            }
            self.shared.send_modify(|shared| {
                for read in &records {
                    let deleted = deletions.binary_search(&read.offset).is_ok();
                    shared.state.apply(&self.site, read, deleted);
                }
                if let Some(new) = pending.take_if(|proof| proof.next_offset <= next_offset) {
                    let tail = &mut shared.tails[self.index];
                    let known = tail.proof.into_iter().chain([new]).filter(|p| p.age.is_some());
                    (tail.proof, tail.caught_up) = (known.min_by_key(Proof::age), Some(Ok(())));
                }
            });
            // A long backlog must not starve the other tails.
            runtime::yield_now().await;
        }
        Ok(())
    }

    fn explain(&self, error: Error) -> Error {
        let advice = match error.kind() {
            ErrorKind::Trimmed => "; resume a view that was saved after the trimmed records",
            ErrorKind::LogNotFound | ErrorKind::LogRecreated | ErrorKind::BadPosition => {
                "; create the log if it is missing, and open the view again without a saved state"
            }
            _ => "",
        };
        let message = format!("the view can't follow {:?}: {}{advice}", self.log, error.message());
        error.with_message(message)
    }
}
