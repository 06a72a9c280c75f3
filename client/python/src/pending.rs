//! Results on their way from a task of the runtime to Python.

use std::{
    future::Future,
    mem,
    sync::{Arc, Condvar, Mutex, OnceLock},
    time::{Duration, Instant},
};

use pyo3::prelude::*;

use crate::{
    event_loop::{Loop, Queue},
    failure::Failure,
    process::{Owned, Process},
    results::ToPython,
};

/// How often a call that blocks the main thread looks for Ctrl-C. Python tells no other thread.
const LOOK: Duration = Duration::from_millis(50);

/// How long another thread waits at once.
const LONG: Duration = Duration::from_secs(3600);

pub type Outcome = Result<Box<dyn ToPython>, Failure>;

/// The slot for one result, and everything that waits for it.
#[derive(Default)]
pub struct Slot {
    outcome: OnceLock<Outcome>,
    /// Locked while `outcome` is set, so that nobody begins to wait in between.
    futures: Mutex<Vec<(Arc<Queue>, Py<PyAny>)>>,
    answered: Condvar,
}

impl Slot {
    pub fn outcome(&self) -> Option<&Outcome> {
        self.outcome.get()
    }

    fn answer(self: &Arc<Self>, outcome: Outcome) {
        let futures = {
            let mut futures = self.futures.lock().expect("nothing panics while holding it");
            if self.outcome.set(outcome).is_err() {
                return;
            }
            mem::take(&mut *futures)
        };
        self.answered.notify_all();
        for (queue, future) in futures {
            queue.push(future, self.clone());
        }
    }

    /// Blocks until there is a result, but not longer than `limit`.
    fn wait(&self, limit: Duration) {
        let futures = self.futures.lock().expect("nothing panics while holding it");
        let unanswered = |_: &mut _| self.outcome.get().is_none();
        drop(self.answered.wait_timeout_while(futures, limit, unanswered));
    }
}

/// The sending side of a result. If it is dropped without one, it sends an error, so that no caller waits for a task
/// that is gone.
pub struct Promise(Arc<Slot>);

impl Promise {
    pub fn keep(self, outcome: Outcome) {
        self.0.answer(outcome);
    }
}

impl Drop for Promise {
    fn drop(&mut self) {
        if self.0.outcome().is_none() {
            self.0.answer(Err(Failure::Lost));
        }
    }
}

/// A pending result. Any number of threads and event loops may wait for it, and each gets it.
#[pyclass(frozen, module = "quorate._native")]
pub struct Pending(Owned<Arc<Slot>>);

impl Pending {
    pub fn new() -> (Self, Promise) {
        let slot = Arc::<Slot>::default();
        (Self(Owned::new(slot.clone())), Promise(slot))
    }

    /// A result that is ready.
    pub fn ready(outcome: Outcome) -> Self {
        let (pending, promise) = Self::new();
        promise.keep(outcome);
        pending
    }

    /// Starts a task. Its result is that of `future`.
    pub fn spawn<T: ToPython + 'static, E: Into<Failure>>(
        py: Python<'_>,
        future: impl Future<Output = Result<T, E>> + Send + 'static,
    ) -> Self {
        let (pending, promise) = Self::new();
        Process::current(py).spawn(Box::pin(async move {
            let result = future.await;
            promise.keep(result.map(|value| Box::new(value) as _).map_err(Into::into));
        }));
        pending
    }

    pub fn is_ready(&self) -> Result<bool, Failure> {
        Ok(self.0.get()?.outcome().is_some())
    }

    /// Another one for the same result.
    pub fn again(&self) -> Result<Self, Failure> {
        Ok(Self(Owned::new(self.0.get()?.clone())))
    }
}

pub fn to_python(py: Python<'_>, outcome: &Outcome) -> PyResult<Py<PyAny>> {
    match outcome {
        Ok(value) => value.to_python(py),
        Err(failure) => Err(failure.to_error(py)),
    }
}

fn is_main_thread(py: Python<'_>) -> PyResult<bool> {
    let threading = py.import("threading")?;
    let main = threading.call_method0("main_thread")?.getattr("ident")?;
    main.eq(threading.call_method0("get_ident")?)
}

#[pymethods]
impl Pending {
    /// Blocks until the result is ready, and returns it or raises its error. Signals such as Ctrl-C
    /// end the wait, not the call.
    fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let slot = self.0.get()?;
        let mut limit = None;
        loop {
            if let Some(outcome) = slot.outcome() {
                return to_python(py, outcome);
            }
            py.detach(|| slot.wait(limit.unwrap_or(LOOK)));
            py.check_signals()?;
            // Most results are ready before it matters which thread this is.
            if limit.is_none() && slot.outcome().is_none() {
                limit = Some(if is_main_thread(py)? { LOOK } else { LONG });
            }
        }
    }

    /// Blocks until the result is ready, but not longer than `seconds`, and ignores it.
    fn settle(&self, py: Python<'_>, seconds: f64) -> PyResult<()> {
        let slot = self.0.get()?;
        let end = Instant::now() + Duration::from_secs_f64(seconds);
        while slot.outcome().is_none() && Instant::now() < end {
            py.detach(|| slot.wait(LOOK.min(end.saturating_duration_since(Instant::now()))));
            py.check_signals()?;
        }
        Ok(())
    }

    /// Passes the result to `future`, a future of the event loop that `to` belongs to: at once if it is ready, else
    /// when it comes.
    fn tell(&self, py: Python<'_>, to: &Loop, future: Bound<'_, PyAny>) -> PyResult<()> {
        let slot = self.0.get()?;
        {
            let mut futures = slot.futures.lock().expect("nothing panics while holding it");
            if slot.outcome().is_none() {
                futures.push((to.queue()?.clone(), future.unbind()));
                return Ok(());
            }
        }
        crate::event_loop::pass(py, slot, &future)
    }
}
