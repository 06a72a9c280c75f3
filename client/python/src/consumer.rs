//! Working on records. The SDK's consumer does one thing at a time, but Python's calls come at any time:
//! from several threads, and while a cancelled wait for records goes on. So waiting makes way for every
//! other call, and what Python says about a delivery is noted at once and passed on by a task.

use std::{
    mem,
    ops::Range,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use pyo3::{prelude::*, types::PyBytes};
use quorate_client::{AppendOptions, AppendPart, Appended, Consume, Missed};
use tokio::sync::watch;

use crate::{
    arguments::Seconds,
    batch::{Batch, Decoded, ReadRecord},
    failure::Failure,
    packing::pack,
    pending::{Pending, Promise},
    process::{Owned, Process},
    record::bytes,
    results::ToPython,
};

/// The cluster refuses more, and a worker whose acknowledgement is refused loses its claim.
const MAX_STATE_BYTES: usize = 4096;

/// The same.
const MAX_DELAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How long an acknowledgement leaves a wait for records alone. That may be asking the cluster for some, which
/// it would never finish if every record that another task has done interrupted it.
const SOON: Duration = Duration::from_secs(1);

enum Stage {
    Planned(Box<Consume>),
    Open(Box<quorate_client::Consumer>),
    Closed,
}

impl Stage {
    async fn open(&mut self) -> Result<&mut quorate_client::Consumer, Failure> {
        if let Self::Planned(plan) = self {
            *self = Self::Open(Box::new(Consume::clone(plan).open().await?));
        }
        match self {
            Self::Open(consumer) => Ok(consumer),
            Self::Planned(_) | Self::Closed => Err(Failure::Closed("consumer")),
        }
    }
}

/// What Python says about a delivery.
enum Word {
    Done(Range<u64>),
    Back(Range<u64>, Duration),
    State(Bytes),
}

/// Records that Python works on.
struct Work {
    delivery: quorate_client::Delivery,
    /// What Python has neither acknowledged nor given back. The SDK must hear of each record once.
    open: Mutex<Vec<Range<u64>>>,
    /// Its results were appended.
    appended: AtomicBool,
    /// That of [`State`] when it came.
    round: u64,
}

impl Work {
    fn open(&self) -> MutexGuard<'_, Vec<Range<u64>>> {
        self.open.lock().expect("nothing panics while holding it")
    }

    /// Takes those of `offsets` that are open.
    fn settle(&self, offsets: &Range<u64>) -> Vec<Range<u64>> {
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
struct Arrived {
    work: Work,
    records: Decoded,
}

impl Arrived {
    fn new(delivery: quorate_client::Delivery) -> quorate_client::Result<Self> {
        let records = Decoded::of(&delivery.batch)?;
        let open = Mutex::new(vec![delivery.batch.offsets()]);
        Ok(Self {
            work: Work { delivery, open, appended: AtomicBool::new(false), round: 0 },
            records,
        })
    }
}

#[derive(Default)]
struct State {
    /// The next delivery, or why there is none, until Python takes it.
    next: Option<Result<Box<Arrived>, Failure>>,
    /// For the next delivery that Python takes, which may not be the one in `next`.
    missed: Option<Missed>,
    /// Waiting for `next` or the end. While there are any, a task is getting it.
    waiting: Vec<Promise>,
    /// What the SDK's consumer has not heard yet.
    said: Vec<(Arc<Work>, Word)>,
    /// What is stored with the cursor, or will be.
    left: Bytes,
    closed: bool,
    /// How often an ordered cursor got records back. Then all that follow come again, in a new round.
    round: u64,
    /// The first record that it got back last.
    returned: u64,
}

impl State {
    /// Whether an ordered cursor may hear this. It takes what is done together with all before it, so it must
    /// not hear of records that follow those that it got back.
    fn allows(&mut self, work: &Work, word: &Word) -> bool {
        let is_current = work.round == self.round;
        match word {
            Word::Done(offsets) => is_current || offsets.end <= self.returned,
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

/// What a consumer and its deliveries share.
pub struct Shared {
    ordered: bool,
    stage: tokio::sync::Mutex<Stage>,
    /// How many calls need `stage` while somebody may be waiting for records.
    needed: watch::Sender<usize>,
    state: Mutex<State>,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    /// Passes on what Python has said.
    fn tell(&self, stage: &mut Stage) {
        let said = mem::take(&mut self.state().said);
        let Stage::Open(consumer) = stage else { return };
        for (work, word) in said {
            match word {
                Word::Done(offsets) => consumer.done_with(&work.delivery, offsets),
                Word::Back(offsets, delay) => consumer.give_back(&work.delivery, offsets, delay),
                Word::State(state) => consumer.set_state(&work.delivery, state),
            }
        }
    }

    /// Gets the consumer, which has then heard everything.
    async fn enter(&self) -> tokio::sync::MutexGuard<'_, Stage> {
        self.needed.send_modify(|calls| *calls += 1);
        let mut stage = self.stage.lock().await;
        self.needed.send_modify(|calls| *calls -= 1);
        self.tell(&mut stage);
        stage
    }

    /// Makes sure that the consumer hears soon what Python has said.
    async fn hear(&self) {
        match tokio::time::timeout(SOON, self.stage.lock()).await {
            Ok(mut stage) => self.tell(&mut stage),
            Err(_) => drop(self.enter().await),
        }
    }

    async fn open(&self) -> Result<(), Failure> {
        let mut stage = self.enter().await;
        let left = stage.open().await?.state().clone();
        self.state().left = left;
        Ok(())
    }

    /// Waits for records, and ends the wait of Python.
    async fn next(&self) {
        let mut needed = self.needed.subscribe();
        loop {
            // It fails only without a sender, and `self` is one.
            let _ = needed.wait_for(|calls| *calls == 0).await;
            let mut stage = self.stage.lock().await;
            self.tell(&mut stage);
            let consumer = match stage.open().await {
                Ok(consumer) => consumer,
                Err(failure) => return self.arrive(Err(failure)),
            };
            let delivery = tokio::select! {
                biased;
                () = async { drop(needed.wait_for(|calls| *calls > 0).await) } => continue,
                delivery = consumer.next() => delivery,
            };
            {
                let mut state = self.state();
                state.left = consumer.state().clone();
                state.missed =
                    state.missed.take().into_iter().chain(consumer.missed()).reduce(Missed::and);
            }
            let next = delivery.and_then(Arrived::new);
            // While `stage` is locked: the consumer must not hear of a return in between.
            return self.arrive(next.map(Box::new).map_err(Failure::Sdk));
        }
    }

    fn arrive(&self, mut next: Result<Box<Arrived>, Failure>) {
        let waiting = {
            let mut state = self.state();
            let is_return = |(_, word): &(_, Word)| matches!(word, Word::Back(..));
            // An ordered cursor gets records back, so those that follow come again.
            let again = self.ordered && next.is_ok() && state.said.iter().any(is_return);
            if let Ok(arrived) = &mut next {
                arrived.work.round = state.round;
            }
            if !again {
                state.next = Some(next);
            }
            mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(look);
    }

    async fn append(&self, work: &Work, parts: Vec<AppendPart>) -> Result<Vec<Appended>, Failure> {
        let mut stage = self.enter().await;
        let Stage::Open(consumer) = &mut *stage else { return Err(Failure::Closed("consumer")) };
        let all = work.delivery.batch.offsets();
        if work.appended.load(Ordering::Acquire) {
            return Err(Failure::Repeated);
        }
        let returned = self.ordered && work.round != self.state().round;
        if returned || *work.open() != [all.clone()] {
            let message = "records of this delivery were acknowledged or given back before";
            return Err(Failure::Invalid(message.to_owned()));
        }
        let appended = consumer.append(&work.delivery, parts).await?;
        work.appended.store(true, Ordering::Release);
        work.settle(&all);
        Ok(appended)
    }

    /// Acknowledges what is done, and gives back the rest.
    pub async fn close(&self) -> Result<(), Failure> {
        let waiting = {
            let mut state = self.state();
            state.closed = true;
            mem::take(&mut state.waiting)
        };
        waiting.into_iter().for_each(look);
        // Locked until the end, so that whoever closes it too waits as long.
        let mut stage = self.enter().await;
        let unseen = self.state().next.take();
        match mem::replace(&mut *stage, Stage::Closed) {
            Stage::Open(consumer) => {
                if let Some(Ok(unseen)) = unseen {
                    consumer.untried(&unseen.work.delivery);
                }
                Ok(consumer.close().await?)
            }
            Stage::Planned(_) | Stage::Closed => Ok(()),
        }
    }
}

/// Ends the wait for records if its task panics.
struct Getting(Arc<Shared>);

impl Drop for Getting {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.arrive(Err(Failure::Lost));
        }
    }
}

/// Tells somebody who waits to look again.
fn look(promise: Promise) {
    promise.keep(Ok(Box::new(())));
}

/// Works on the records of a log. It starts when it is first needed.
#[pyclass(frozen, module = "quorate._native")]
pub struct Consumer(Owned<Arc<Shared>>);

impl Consumer {
    pub fn new(plan: Consume, ordered: bool) -> (Self, Arc<Shared>) {
        let shared = Arc::new(Shared {
            ordered,
            stage: tokio::sync::Mutex::new(Stage::Planned(Box::new(plan))),
            needed: watch::Sender::new(0),
            state: Mutex::default(),
        });
        (Self(Owned::new(shared.clone())), shared)
    }

    /// Notes what Python says about a delivery.
    fn say(&self, py: Python<'_>, work: &Arc<Work>, mut words: Vec<Word>) -> Result<(), Failure> {
        let shared = self.0.get()?;
        let mut state = shared.state();
        if state.closed {
            return Err(Failure::Closed("consumer"));
        }
        if shared.ordered {
            words.retain(|word| state.allows(work, word));
        }
        // Whoever has said something before has started a task for it.
        let is_first = state.said.is_empty() && !words.is_empty();
        state.said.extend(words.into_iter().map(|word| (work.clone(), word)));
        drop(state);
        if is_first {
            let shared = shared.clone();
            Process::current(py).spawn(Box::pin(async move { shared.hear().await }));
        }
        Ok(())
    }
}

impl Drop for Consumer {
    /// Gives the records back in the background. A client that is closed meanwhile waits for it.
    fn drop(&mut self) {
        if let (Ok(shared), Some(process)) = (self.0.get(), Process::known()) {
            let shared = shared.clone();
            // What does not arrive is delivered again.
            process.spawn(Box::pin(async move { drop(shared.close().await) }));
        }
    }
}

#[pymethods]
impl Consumer {
    /// Creates the cursor if there is none.
    fn open(&self, py: Python<'_>) -> PyResult<Pending> {
        let shared = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { shared.open().await }))
    }

    /// Takes the next delivery, or raises why there is none. `None` if it has not come yet.
    fn take(slf: &Bound<'_, Self>) -> PyResult<Option<Delivery>> {
        let next = {
            let mut state = slf.get().0.get()?.state();
            if state.closed { None } else { state.next.take() }
        };
        let Some(next) = next else { return Ok(None) };
        let Arrived { work, records } = *next?;
        let missed = slf.get().0.get()?.state().missed.take();
        Ok(Some(Delivery {
            consumer: slf.clone().unbind(),
            deliveries: work.delivery.deliveries,
            work: Arc::new(work),
            batch: Py::new(slf.py(), Batch::from(records))?,
            missed,
        }))
    }

    /// Waits until there is something to take. Returns a `Pending`, or `None` if nothing more will come.
    fn more(&self, py: Python<'_>) -> PyResult<Option<Pending>> {
        let shared = self.0.get()?;
        let mut state = shared.state();
        if state.closed {
            return Ok(None);
        }
        if state.next.is_some() {
            return Ok(Some(Pending::ready(Ok(Box::new(())))));
        }
        let (pending, promise) = Pending::new();
        state.waiting.push(promise);
        if state.waiting.len() == 1 {
            let getting = Getting(shared.clone());
            Process::current(py).spawn_still(|| async move { getting.0.next().await });
        }
        Ok(Some(pending))
    }

    fn close(&self, py: Python<'_>) -> PyResult<Pending> {
        let shared = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { shared.close().await }))
    }

    #[getter]
    fn state<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        let left = self.0.get()?.state().left.clone();
        Ok(PyBytes::new(py, &left))
    }
}

/// Records to work on.
#[pyclass(frozen, module = "quorate._native")]
pub struct Delivery {
    /// Not dropped, and so not closed, before its deliveries.
    consumer: Py<Consumer>,
    work: Arc<Work>,
    #[pyo3(get)]
    batch: Py<Batch>,
    #[pyo3(get)]
    deliveries: u32,
    missed: Option<Missed>,
}

impl Delivery {
    /// The offset of one record, or the offsets of all.
    fn offsets(&self, record: Option<&Bound<'_, ReadRecord>>) -> PyResult<Range<u64>> {
        let all = self.work.delivery.batch.offsets();
        let Some(record) = record else { return Ok(all) };
        let offset = record.get().offset();
        if !all.contains(&offset) {
            let message = format!("the record at offset {offset} is not one of this delivery");
            return Err(Failure::Invalid(message).into());
        }
        Ok(offset..offset + 1)
    }

    fn is_ordered(&self) -> PyResult<bool> {
        Ok(self.consumer.get().0.get()?.ordered)
    }
}

#[pymethods]
impl Delivery {
    #[getter]
    fn missed(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.missed.as_ref().map_or_else(|| Ok(py.None()), |missed| missed.to_python(py))
    }

    fn done(&self, py: Python<'_>, record: Option<&Bound<'_, ReadRecord>>) -> PyResult<()> {
        let mut offsets = self.offsets(record)?;
        if self.is_ordered()? {
            offsets.start = 0;
        }
        let done = self.work.settle(&offsets).into_iter().map(Word::Done).collect();
        Ok(self.consumer.get().say(py, &self.work, done)?)
    }

    fn give_back(
        &self,
        py: Python<'_>,
        record: Option<&Bound<'_, ReadRecord>>,
        delay: Seconds,
    ) -> PyResult<()> {
        if delay.0 > MAX_DELAY {
            return Err(Failure::Invalid("a delay is at most a day".to_owned()).into());
        }
        let mut offsets = self.offsets(record)?;
        if self.is_ordered()? {
            offsets.end = u64::MAX;
        }
        let back = self.work.settle(&offsets).into_iter().map(|span| Word::Back(span, delay.0));
        Ok(self.consumer.get().say(py, &self.work, back.collect())?)
    }

    fn set_state(&self, py: Python<'_>, state: &Bound<'_, PyAny>) -> PyResult<()> {
        let state = bytes(state)?;
        if state.len() > MAX_STATE_BYTES {
            let message =
                format!("a state has at most {MAX_STATE_BYTES} bytes, not {}", state.len());
            return Err(Failure::Invalid(message).into());
        }
        let consumer = self.consumer.get();
        consumer.say(py, &self.work, vec![Word::State(state.clone())])?;
        consumer.0.get()?.state().left = state;
        Ok(())
    }

    /// `parts`: the names of logs, with records for each.
    fn append(&self, py: Python<'_>, parts: Vec<(String, Bound<'_, PyAny>)>) -> PyResult<Pending> {
        let part = |(log, records): (String, Bound<'_, PyAny>)| -> PyResult<AppendPart> {
            Ok(AppendPart { log, batch: pack(&records)?, options: AppendOptions::default() })
        };
        let parts = parts.into_iter().map(part).collect::<PyResult<Vec<_>>>()?;
        let (shared, work) = (self.consumer.get().0.get()?.clone(), self.work.clone());
        Ok(Pending::spawn(py, async move { shared.append(&work, parts).await }))
    }
}
