//! The tails that feed a view, and the age that they prove.

use std::time::Duration;

use tokio::sync::watch;

use super::state::{Relation, State};
use crate::{
    client::Client,
    consistency::Consistency,
    errors::{Effect, Error, ErrorKind, Result},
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
    pub fn new(state: State, sites: usize) -> Self {
        Self { state, tails: vec![TailStatus::default(); sites], failure: None }
    }

    pub fn age(&self) -> Option<Duration> {
        self.tails.iter().try_fold(Duration::ZERO, |age, tail| Some(age.max(tail.proof?.age()?)))
    }
}

/// The view includes records that a restore or a promotion has lost.
pub(super) struct RecordsLost;

/// Follows one site's log.
pub(super) struct Follower {
    pub client: Client,
    pub shared: watch::Sender<Shared>,
    pub index: usize,
    pub site: String,
    pub log: String,
    /// The view writes to this log.
    pub own: bool,
    /// This cluster has had the log.
    pub found: bool,
    /// A state of this cluster in which the log exists.
    pub found_at: Option<Position>,
}

impl Follower {
    /// Runs until the log can't be followed any more.
    pub async fn run(mut self) -> Result<RecordsLost> {
        loop {
            let ended = match self.look_up().await {
                Ok(Relation::Continues) => self.follow().await,
                Ok(Relation::LostRecords) => return Ok(RecordsLost),
                Ok(Relation::Outdated) => Err(Error::of(
                    ErrorKind::OutOfRange,
                    "it was restored or promoted, and this cluster has its predecessor",
                )),
                Ok(Relation::Unrelated) => {
                    let why = "it was deleted and created again";
                    return Err(self.explain(Error::of(ErrorKind::LogRecreated, why)));
                }
                Err(error) => Err(error),
            };
            let Err(error) = ended else { continue };
            // The lineage will show whether the log has forked or was replaced.
            if matches!(error.kind(), ErrorKind::LogRecreated | ErrorKind::BadPosition)
                && self.found_at.take().is_some()
            {
                runtime::sleep(RETRY_PAUSE).await;
                continue;
            }
            let result = match error.kind() {
                // The mirror has not created the log yet, is behind a resumed view, or has no proof.
                ErrorKind::LogNotFound if !self.own && !self.found => Ok(()),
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

    fn consistency(&self) -> Consistency {
        // A stricter level would make a mirror wait for the other site.
        let level = if self.own { Consistency::linearizable() } else { Consistency::eventual() };
        self.found_at.iter().cloned().fold(level, Consistency::at_least)
    }

    /// Compares the log with the one that the view has followed so far.
    async fn look_up(&mut self) -> Result<Relation> {
        let (log, header) = self.client.describe_log(&self.log, &self.consistency()).await?;
        if !log.copying.is_empty() {
            // It gets its lineage at the end.
            let message = format!("log {:?} is being restored", self.log);
            return Err(Error::broken(Effect::None, message));
        }
        let mut relation = Relation::Continues;
        self.shared.send_modify(|shared| relation = shared.state.adopt(&self.site, &log));
        if relation == Relation::Continues {
            self.found = true;
            self.found_at = Some(Position::from_bytes(header.position));
        }
        Ok(relation)
    }

    /// Returns `Ok` if the tail has been stale for too long.
    async fn follow(&mut self) -> Result<()> {
        let known = self.shared.borrow().state.logs[&self.site];
        let mut next_offset = known.next_offset;
        let mut tail = self.client.tail(&self.log).uncompacted().from_offset(next_offset);
        tail = tail.consistency(self.consistency()).incarnation(known.incarnation);
        tail = tail.header_interval(HEADER_INTERVAL).resume_timeout(Some(self.client.timeout()));
        let mut tailer = tail.open().await?;
        self.shared.send_modify(|shared| {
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
