//! What passes between Python and the SDK's consumer: deliveries and reports one way, acknowledgements
//! the other.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use pyo3::{IntoPyObjectExt, prelude::*, types::PyTuple};
use quorate_client::{DeadLetter, Error, Missed};

use crate::{batch::Decoded, failure::Failure, pending::Promise, results::ToPython};

/// Python's report about a delivery.
pub enum Word {
    Done(Range<u64>),
    Back(Range<u64>, Duration),
    State(Bytes),
}

/// What becomes of a record that has failed.
#[derive(Clone, Copy)]
pub enum Verdict {
    /// It comes again after this delay, if it has attempts left.
    Fail(Duration),
    /// The same, after the consumer's retry delay.
    Retry,
    /// It is a dead letter at once.
    Reject,
}

/// Records that Python works on.
pub struct Work {
    pub delivery: quorate_client::Delivery,
    /// What Python has neither acknowledged nor given back. Each record must be reported to the SDK once.
    pub open: Mutex<Vec<Range<u64>>>,
    /// Its results were appended.
    pub appended: AtomicBool,
    /// That of [`State`] when it came.
    pub round: u64,
    /// In a topic, the first record that was given back.
    pub returned: AtomicU64,
}

impl Work {
    pub fn open(&self) -> MutexGuard<'_, Vec<Range<u64>>> {
        self.open.lock().expect("nothing panics while holding it")
    }

    /// Takes those of `offsets` that are open.
    pub fn settle(&self, offsets: &Range<u64>) -> Vec<Range<u64>> {
        let mut open = self.open();
        let (mut settled, mut rest) = (Vec::new(), Vec::new());
        for span in open.drain(..) {
            let from = offsets.start.clamp(span.start, span.end);
            let to = offsets.end.clamp(from, span.end);
            settled.push(from..to);
            rest.extend([span.start..from, to..span.end]);
        }
        rest.retain(|span| !span.is_empty());
        settled.retain(|span| !span.is_empty());
        *open = rest;
        settled
    }
}

/// A delivery on its way to Python.
pub struct Arrived {
    pub work: Work,
    pub records: Decoded,
}

impl Arrived {
    pub fn new(delivery: quorate_client::Delivery) -> quorate_client::Result<Self> {
        let records = Decoded::of(&delivery.batch)?;
        let open = Mutex::new(vec![delivery.batch.offsets()]);
        Ok(Self {
            work: Work {
                delivery,
                open,
                appended: AtomicBool::new(false),
                round: 0,
                returned: AtomicU64::new(u64::MAX),
            },
            records,
        })
    }
}

/// An event for one of the program's callbacks.
pub enum Report {
    Missed(Missed),
    DeadLetter(DeadLetter),
    /// The first error of an outage, or `None` at its end.
    Outage(Option<Error>),
    Full,
}

impl ToPython for Report {
    /// The name of the callback, and its arguments.
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self {
            Self::Missed(missed) => ("on_missed", (missed.to_python(py)?,)).into_py_any(py),
            Self::DeadLetter(letter) => {
                ("on_dead_letter", (letter.to_python(py)?,)).into_py_any(py)
            }
            Self::Outage(error) => {
                let error = error.clone().map(|error| Failure::Sdk(error).to_error(py));
                ("on_outage", (error.map(|error| error.into_value(py)),)).into_py_any(py)
            }
            Self::Full => ("on_full", PyTuple::empty(py)).into_py_any(py),
        }
    }
}

#[derive(Default)]
pub struct State {
    /// The next delivery, or why there is none, until Python takes it.
    pub next: Option<Result<Box<Arrived>, Failure>>,
    /// For the next delivery that Python takes, which may not be the one in `next`.
    pub missed: Option<Missed>,
    /// A task is getting `next`.
    pub getting: bool,
    /// Waiting for `next`, a report, the result of a call, or the end.
    pub waiting: Vec<Promise>,
    /// Not yet passed to the program's callbacks.
    pub reports: VecDeque<Report>,
    pub dead_letters: u64,
    /// The newest delivery that Python has taken, if it has declared the rest of it untried.
    pub untried: Option<Arc<Work>>,
    /// Reports that the SDK's consumer has not received yet.
    pub said: Vec<(Arc<Work>, Word)>,
    /// What is stored with the cursor, or will be.
    pub left: Bytes,
    pub closed: bool,
    /// How often an ordered cursor got records back. Then all that follow come again, in a new round.
    pub round: u64,
    /// The first record that it got back last.
    pub returned: u64,
    /// A partition has one delivery at a time, so a topic needs no rounds.
    pub is_topic: bool,
    pub job_timeout: Option<Duration>,
    /// The partitions that are assigned to this worker.
    pub partitions: Vec<u32>,
}

impl State {
    /// Whether this may be reported to an ordered cursor. An acknowledgement covers all earlier records, so records
    /// after one that was given back must not be acknowledged.
    pub fn allows(&mut self, work: &Work, word: &Word) -> bool {
        let is_current = work.round == self.round;
        match word {
            Word::Done(offsets) => is_current || offsets.end <= self.returned,
            // A new round would end the deliveries of the next claim.
            Word::Back(..) if work.delivery.is_lost() => false,
            Word::Back(offsets, _) if self.is_topic => {
                work.returned.fetch_min(offsets.start, Ordering::Relaxed);
                true
            }
            Word::Back(offsets, _) if is_current => {
                self.round += 1;
                self.returned = offsets.start;
                // It comes again.
                self.next.take_if(|next| next.is_ok());
                true
            }
            Word::Back(offsets, _) => {
                self.returned = self.returned.min(offsets.start);
                false
            }
            Word::State(_) => true,
        }
    }
}
