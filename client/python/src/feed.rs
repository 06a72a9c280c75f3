//! Reads and tails. A task of the runtime receives and decodes ahead of Python, up to a limit, so
//! that iterating seldom waits. What it has received stays here until Python takes it, so no record
//! is lost when a wait is cancelled.

use std::{
    collections::VecDeque,
    mem,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant, SystemTime},
};

use pyo3::{IntoPyObjectExt, prelude::*};
use quorate_client::{Read, ReadHeader, Reader, Tail, TailEvent, Tailer};
use tokio::{sync::Notify, task::AbortHandle};

use crate::{
    batch::{Batch, Decoded, ReadRecord},
    failure::Failure,
    pending::{Pending, Promise},
    process::{Owned, Process},
    results::ToPython,
};

/// Serialized batches that wait for Python. One more batch may come on top.
const AHEAD_BYTES: usize = 1024 * 1024;

/// Cost of an item in addition to its bytes.
const OVERHEAD_BYTES: usize = 256;

/// What to read.
#[derive(Clone)]
pub enum Plan {
    Read(Read),
    Tail(Tail),
}

impl Plan {
    async fn open(self) -> quorate_client::Result<Source> {
        match self {
            Self::Read(read) => {
                let reader = Box::new(read.open().await?);
                let header = Some(Box::new(Header::of(reader.header(), None, None)));
                Ok(Source::Read { reader, header })
            }
            Self::Tail(tail) => Ok(Source::Tail(Box::new(tail.open().await?))),
        }
    }
}

enum Source {
    Read { reader: Box<Reader>, header: Option<Box<Header>> },
    Tail(Box<Tailer>),
}

/// How fresh the feed is. `age` was true at `since`.
struct Header {
    header: ReadHeader,
    age: Option<Duration>,
    since: (Instant, SystemTime),
    /// Offset of the next record after it, if known.
    next_offset: Option<u64>,
}

impl Header {
    fn of(header: &ReadHeader, age: Option<Duration>, next_offset: Option<u64>) -> Self {
        let since = (Instant::now(), SystemTime::now());
        Self { header: header.clone(), age, since, next_offset }
    }
}

enum Item {
    Header(Box<Header>),
    Gap(Range<u64>),
    Records(Decoded),
}

impl Source {
    /// The next item and its cost. `None` at the end.
    async fn next(&mut self) -> quorate_client::Result<Option<(Item, usize)>> {
        let batch = match self {
            Self::Read { header, reader } => match header.take() {
                Some(header) => return Ok(Some((Item::Header(header), OVERHEAD_BYTES))),
                None => reader.next_batch().await?,
            },
            Self::Tail(tailer) => loop {
                match tailer.next().await? {
                    TailEvent::Header(header) => {
                        let header = Header::of(&header, tailer.age(), tailer.next_offset());
                        return Ok(Some((Item::Header(Box::new(header)), OVERHEAD_BYTES)));
                    }
                    TailEvent::Gap(gap) => return Ok(Some((Item::Gap(gap), OVERHEAD_BYTES))),
                    TailEvent::Batch(batch) => break Some(batch),
                    // Of a newer SDK.
                    _ => {}
                }
            },
        };
        let Some(batch) = batch else { return Ok(None) };
        let cost = batch.bytes().len() + OVERHEAD_BYTES;
        Ok(Some((Item::Records(Decoded::of(&batch)?), cost)))
    }
}

#[derive(Default)]
struct State {
    /// Received, but not taken, with their costs.
    items: VecDeque<(Item, usize)>,
    cost: usize,
    /// Set after the last item.
    end: Option<Result<(), Failure>>,
    /// Waiting for an item or the end.
    waiting: Vec<Promise>,
    /// The batch that Python is taking records from.
    current: Option<Decoded>,
    header: Option<Box<Header>>,
    gaps: Vec<Range<u64>>,
    next_offset: Option<u64>,
}

impl State {
    /// Takes items up to the next records, which are then in `current`.
    fn advance(&mut self) {
        while self.current.as_ref().is_none_or(Decoded::is_empty) {
            let Some((item, cost)) = self.items.pop_front() else { break };
            self.cost -= cost;
            match item {
                Item::Header(header) => {
                    self.next_offset = header.next_offset.or(self.next_offset);
                    self.header = Some(header);
                }
                Item::Gap(gap) => {
                    self.next_offset = Some(gap.end);
                    self.gaps.push(gap);
                }
                Item::Records(records) => self.current = Some(records),
            }
        }
    }
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Python has taken something.
    taken: Notify,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    /// Takes something: `take` gets the state, with the next records in `current` if there are any.
    fn take<T>(&self, take: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state();
        let before = state.cost;
        state.advance();
        let taken = take(&mut state);
        if state.cost != before {
            self.taken.notify_one();
        }
        taken
    }

    async fn receive(&self, plan: Plan) -> Result<(), Failure> {
        let mut source = plan.open().await?;
        while let Some((item, cost)) = source.next().await? {
            let waiting = {
                let mut state = self.state();
                if state.end.is_some() {
                    break;
                }
                state.cost += cost;
                state.items.push_back((item, cost));
                mem::take(&mut state.waiting)
            };
            waiting.into_iter().for_each(again);
            while self.state().cost > AHEAD_BYTES {
                self.taken.notified().await;
            }
        }
        Ok(())
    }

    /// Ends the feed, unless it has ended.
    fn end(&self, end: Result<(), Failure>) {
        let waiting = {
            let mut state = self.state();
            state.end.get_or_insert(end);
            mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(again);
    }
}

/// Ends the feed if its task panics.
struct Running(Arc<Shared>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.end(Err(Failure::Lost));
    }
}

/// Wakes a waiter, which checks again.
fn again(promise: Promise) {
    promise.keep(Ok(Box::new(true)));
}

/// A read or a tail. It starts when it is first needed.
#[pyclass(frozen, module = "quorate._native")]
pub struct Feed {
    plan: Owned<Plan>,
    shared: Owned<Arc<Shared>>,
    task: Owned<Mutex<Option<AbortHandle>>>,
}

impl Feed {
    pub fn new(plan: Plan) -> Self {
        Self {
            plan: Owned::new(plan),
            shared: Owned::new(Arc::default()),
            task: Owned::new(Mutex::default()),
        }
    }

    fn start(&self, py: Python<'_>) -> Result<(), Failure> {
        let mut task = self.task.get()?.lock().expect("nothing panics while holding it");
        if task.is_none() {
            let (shared, plan) = (self.shared.get()?.clone(), self.plan.get()?.clone());
            *task = Some(Process::current(py).spawn(Box::pin(async move {
                let running = Running(shared);
                let end = running.0.receive(plan).await;
                running.0.end(end);
            })));
        }
        Ok(())
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        if let Ok(task) = self.task.get()
            && let Some(task) = task.lock().expect("nothing panics while holding it").take()
        {
            task.abort();
        }
    }
}

#[pymethods]
impl Feed {
    /// Takes the next record. `None` if there is none yet.
    fn take(&self, py: Python<'_>) -> PyResult<Option<ReadRecord>> {
        let taken = self.shared.get()?.take(|state| {
            let taken = state.current.as_mut()?.next()?;
            state.next_offset = Some(taken.offset() + 1);
            Some(taken)
        });
        // Not while the state is locked: Python may run anything when it allocates.
        Ok(taken.map(|taken| taken.into_record(py)))
    }

    /// Takes the next records of one batch. `None` if there are none yet.
    fn take_batch(&self) -> PyResult<Option<Batch>> {
        let taken = self.shared.get()?.take(|state| {
            let taken = state.current.take().filter(|records| !records.is_empty())?;
            state.next_offset = Some(taken.next_offset());
            Some(taken)
        });
        Ok(taken.map(Batch::from))
    }

    /// Waits until there is something to take (`True`) or nothing more will come (`False`), or
    /// raises why.
    fn more(&self, py: Python<'_>) -> PyResult<Pending> {
        self.start(py)?;
        let mut state = self.shared.get()?.state();
        let there =
            !state.items.is_empty() || state.current.as_ref().is_some_and(|c| !c.is_empty());
        if there {
            return Ok(Pending::ready(Ok(Box::new(true))));
        }
        if let Some(end) = &state.end {
            return Ok(Pending::ready(end.clone().map(|()| Box::new(false) as Box<dyn ToPython>)));
        }
        let (pending, promise) = Pending::new();
        state.waiting.push(promise);
        Ok(pending)
    }

    /// Ends it.
    fn close(&self) -> PyResult<()> {
        let shared = self.shared.get()?;
        // Before the task ends, which would be an error.
        shared.end(Ok(()));
        if let Some(task) = &*self.task.get()?.lock().expect("nothing panics while holding it") {
            task.abort();
        }
        shared.take(|state| {
            state.items.clear();
            (state.cost, state.current) = (0, None);
        });
        Ok(())
    }

    /// The newest header before the next record.
    #[getter]
    fn header(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let newest = |state: &mut State| state.header.as_ref().map(|header| header.header.clone());
        let header = self.shared.get()?.take(newest);
        header.map_or_else(|| Ok(py.None()), |header| header.to_python(py))
    }

    /// The greatest age that this view of the log can have now, in seconds.
    #[getter]
    fn age(&self) -> PyResult<Option<f64>> {
        Ok(self.shared.get()?.take(|state| {
            let Header { age, since: (instant, wall), .. } = &**state.header.as_ref()?;
            // Two clocks, because one of them stands still while the machine sleeps, and the other
            // can be set back.
            let since = instant.elapsed().max(wall.elapsed().unwrap_or_default());
            Some((age.as_ref()?.saturating_add(since)).as_secs_f64())
        }))
    }

    /// Offsets of records that were trimmed before this tail got to them.
    #[getter]
    fn gaps(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let gaps: Vec<_> =
            self.shared.get()?.state().gaps.iter().map(|g| (g.start, g.end)).collect();
        gaps.into_py_any(py)
    }

    #[getter]
    fn next_offset(&self) -> PyResult<Option<u64>> {
        Ok(self.shared.get()?.take(|state| state.next_offset))
    }
}
