//! Which records of a claim the program has begun, and since when.
//!
//! A record that has begun stays with the program, unless it exceeds its time limit. The others may go to idle workers.
//! A whole delivery counts as begun, except while the program takes its records one by one from [`Jobs`].
//!
//! A program may loop over `Delivery::records`, and then append results for the whole batch. If that loop ended
//! early, another worker would append some of them too. So [`Loops`] decides whether it may.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use crate::runtime::{self, Instant};

/// Whether a loop over `Delivery::records` may end early, so that other workers get the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loops {
    /// No, because the program may append results.
    Whole,
    /// Yes, because it has only acknowledged so far. An append after such a loop is refused.
    Guessed,
    /// Yes, because it has set a time limit for each record, or has called `Delivery::jobs`.
    Agreed,
}

/// Shared by a claim's deliveries and its keeper.
#[derive(Clone, Debug)]
pub(super) struct Progress(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// When the first records were delivered.
    since: Option<Instant>,
    /// The end of the newest delivery, and whether [`Jobs`] has been made for it.
    delivered_to: u64,
    is_iterated: bool,
    /// Of the loop over the newest delivery, and of those over `Delivery::records`.
    current: Loops,
    default: Loops,
    /// The records below this offset have begun.
    begun_to: u64,
    /// The program has acknowledged a record just below this offset, perhaps before it works on it.
    acknowledged_to: u64,
    /// The records from this offset on come again, under another claim.
    returned_from: u64,
    /// Only with a time limit: the records below each offset had begun at that time. Both ascend.
    times: Option<VecDeque<(u64, Instant)>>,
    /// From 0 to 1. Each different delay costs a request, so the records of a claim share it.
    jitter: f64,
}

impl State {
    fn begin_below(&mut self, end: u64) {
        self.begun_to = self.begun_to.max(end.min(self.returned_from));
        if let Some(times) = &mut self.times
            && times.back().is_none_or(|(last, _)| *last < self.begun_to)
        {
            times.push_back((self.begun_to, runtime::now()));
        }
    }
}

impl Progress {
    pub(super) fn new(has_time_limit: bool, loops: Loops) -> Self {
        Self(Arc::new(Mutex::new(State {
            since: None,
            delivered_to: 0,
            is_iterated: false,
            current: loops,
            default: loops,
            begun_to: 0,
            acknowledged_to: 0,
            returned_from: u64::MAX,
            times: has_time_limit.then(VecDeque::new),
            jitter: runtime::random(),
        })))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics while holding it")
    }

    pub(super) fn jitter(&self) -> f64 {
        self.state().jitter
    }

    /// Keeps these records for the next delivery. False if they have been returned.
    pub(super) fn reserve(&self, offsets: &Range<u64>) -> bool {
        let mut state = self.state();
        let is_kept = offsets.start < state.returned_from;
        if is_kept {
            state.since.get_or_insert_with(runtime::now);
            state.begun_to = state.begun_to.max(offsets.end);
            state.delivered_to = offsets.end;
            state.is_iterated = false;
        }
        is_kept
    }

    /// The program has these records. Returns the part of them that has not been returned.
    pub(super) fn begin(&self, offsets: Range<u64>) -> Range<u64> {
        let mut state = self.state();
        state.begin_below(offsets.end);
        offsets.start..state.returned_from.clamp(offsets.start, offsets.end)
    }

    /// No other worker gets acknowledged records, so no loop may leave them out.
    pub(super) fn acknowledge(&self, end: u64) {
        let mut state = self.state();
        state.acknowledged_to = state.acknowledged_to.max(end.min(state.returned_from));
        state.begin_below(end);
    }

    /// The records from `offset` on come again.
    pub(super) fn return_from(&self, offset: u64) {
        let mut state = self.state();
        state.returned_from = state.returned_from.min(offset);
    }

    /// Once the claim has been worked on for `after`, nothing more begins. Returns the first such record, once.
    pub(super) fn return_rest(&self, after: Duration) -> Option<u64> {
        let mut state = self.state();
        if state.returned_from < u64::MAX || state.since?.elapsed() < after {
            return None;
        }
        state.returned_from = state.begun_to;
        Some(state.begun_to)
    }

    /// How many records of the newest delivery were returned.
    pub(super) fn unused(&self) -> u64 {
        let state = self.state();
        state.delivered_to.saturating_sub(state.returned_from)
    }

    /// The offset below which records began more than `limit` ago, if it has risen since the last call.
    pub(super) fn overdue_below(&self, limit: Duration) -> Option<u64> {
        let mut state = self.state();
        let times = state.times.as_mut()?;
        let overdue = times.partition_point(|(_, began)| began.elapsed() >= limit);
        times.drain(..overdue).next_back().map(|(end, _)| end)
    }

    /// Whether the program may not know that it lacks some of these records.
    pub(super) fn has_surprised(&self, offsets: &Range<u64>) -> bool {
        let state = self.state();
        state.current == Loops::Guessed && state.returned_from < offsets.end
    }

    /// `loops`: `None` for the claim's default.
    pub(super) fn jobs(&self, offsets: Range<u64>, loops: Option<Loops>) -> Jobs {
        let mut state = self.state();
        let loops = loops.unwrap_or(state.default);
        if loops != Loops::Whole
            && state.delivered_to == offsets.end
            && !std::mem::replace(&mut state.is_iterated, true)
        {
            state.current = loops;
            state.begun_to = offsets.start.max(state.acknowledged_to);
            state.times.iter_mut().for_each(|times| times.retain(|(end, _)| *end <= offsets.start));
        }
        Jobs { progress: self.clone(), offsets }
    }
}

/// The offsets of a delivery's records; from [`Delivery::jobs`](super::Delivery::jobs).
#[derive(Debug)]
pub struct Jobs {
    progress: Progress,
    offsets: Range<u64>,
}

impl Iterator for Jobs {
    type Item = u64;

    fn next(&mut self) -> Option<u64> {
        let mut state = self.progress.state();
        let offset = self.offsets.next().filter(|offset| *offset < state.returned_from)?;
        state.begin_below(offset + 1);
        Some(offset)
    }
}

impl Drop for Jobs {
    /// The program may work on the rest in another way.
    fn drop(&mut self) {
        self.progress.state().begin_below(self.offsets.end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn delivered(offsets: Range<u64>) -> Progress {
        let progress = Progress::new(true, Loops::Agreed);
        assert!(progress.reserve(&offsets));
        progress.begin(offsets);
        progress
    }

    #[tokio::test(start_paused = true)]
    async fn only_records_that_an_iterator_has_yet_to_give_are_returned() {
        let whole = delivered(10..20);
        let stepwise = delivered(10..20);
        let peeked = delivered(10..20);
        let mut jobs = stepwise.jobs(10..20, None);
        assert_eq!([jobs.next(), jobs.next()], [Some(10), Some(11)]);
        assert_eq!(peeked.jobs(10..20, None).next(), Some(10));
        assert_eq!(stepwise.return_rest(SECOND), None);
        runtime::sleep(SECOND).await;
        let rests = [&whole, &stepwise, &peeked].map(|progress| progress.return_rest(SECOND));
        assert_eq!(rests, [Some(20), Some(12), Some(20)]);
        assert_eq!(jobs.next(), None);
        assert_eq!(stepwise.unused(), 8);
        assert_eq!(stepwise.begin(10..20), 10..12);
        assert!(!whole.reserve(&(20..30)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_loop_gets_the_records_that_were_acknowledged_before_it() {
        let progress = delivered(0..9);
        progress.acknowledge(9);
        let jobs = progress.jobs(0..9, None);
        runtime::sleep(SECOND).await;
        assert_eq!(progress.return_rest(SECOND), Some(9));
        assert_eq!(jobs.count(), 9);
    }

    #[tokio::test(start_paused = true)]
    async fn each_record_has_its_own_time() {
        let progress = delivered(0..9);
        let mut jobs = progress.jobs(0..9, None);
        for _ in 0..3 {
            jobs.next();
            runtime::sleep(SECOND).await;
        }
        assert_eq!(progress.overdue_below(2 * SECOND), Some(2));
        assert_eq!(progress.overdue_below(2 * SECOND), None);
    }
}
