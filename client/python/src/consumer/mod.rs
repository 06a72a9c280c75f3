//! Working on records. The SDK's consumer does one thing at a time, but Python's calls come at any time:
//! from several threads, and while a cancelled wait for records continues. So a wait yields to every other call, and
//! Python's reports about a delivery are queued at once and forwarded by a task.

mod delivery;
mod jobs;
mod shared;
mod state;

use std::{sync::Arc, time::Duration};

use pyo3::{prelude::*, types::PyBytes};
use quorate_client::Consume;

pub use self::{delivery::Delivery, jobs::Jobs, shared::Shared};
use self::{
    shared::Getting,
    state::{Word, Work},
};
use crate::{
    failure::Failure,
    pending::Pending,
    process::{Owned, Process},
    results::ToPython,
};

/// Works on the records of a log. It starts when it is first needed.
#[pyclass(frozen, module = "quorate._native")]
pub struct Consumer(Owned<Arc<Shared>>);

impl Consumer {
    pub fn new(plan: Consume, ordered: bool, timeout: Duration) -> (Self, Arc<Shared>) {
        let shared = Shared::new(plan, ordered, timeout);
        (Self(Owned::new(shared.clone())), shared)
    }

    /// Queues Python's report about a delivery.
    fn say(&self, py: Python<'_>, work: &Arc<Work>, mut words: Vec<Word>) -> Result<(), Failure> {
        let shared = self.0.get()?;
        let mut state = shared.state();
        if state.closed {
            return Err(Failure::Closed("consumer"));
        }
        if shared.ordered {
            words.retain(|word| state.allows(work, word));
        }
        // An earlier report has already started a task.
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
        Ok(self.0.get()?.spawn(py, |shared| async move { shared.open().await }))
    }

    /// Takes the next delivery, or raises why there is none. `None` if it has not come yet.
    fn take(slf: &Bound<'_, Self>) -> PyResult<Option<Delivery>> {
        let next = {
            let mut state = slf.get().0.get()?.state();
            // Reports come first: they are about earlier records.
            if state.closed || !state.reports.is_empty() { None } else { state.next.take() }
        };
        let Some(next) = next else { return Ok(None) };
        let arrived = *next?;
        let missed = {
            let mut state = slf.get().0.get()?.state();
            state.untried = None;
            state.missed.take()
        };
        Delivery::new(slf, arrived, missed).map(Some)
    }

    /// Takes the next report: the name of a callback, and its arguments.
    fn report(&self, py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
        let report = self.0.get()?.state().reports.pop_front();
        report.map(|report| report.to_python(py)).transpose()
    }

    /// Waits for a report or for the end of `call`, which this consumer or one of its deliveries has
    /// started. Returns a `Pending`, or `None` if the call has ended and all reports are taken.
    fn during(&self, call: &Pending) -> PyResult<Option<Pending>> {
        let mut state = self.0.get()?.state();
        if !state.reports.is_empty() {
            return Ok(Some(Pending::ready(Ok(Box::new(())))));
        }
        if call.is_ready()? {
            return Ok(None);
        }
        let (pending, promise) = Pending::new();
        state.waiting.push(promise);
        Ok(Some(pending))
    }

    /// Waits until there is something to take. Returns a `Pending`, or `None` if nothing more will come.
    fn more(&self, py: Python<'_>) -> PyResult<Option<Pending>> {
        let shared = self.0.get()?;
        let mut state = shared.state();
        if state.closed {
            return Ok(None);
        }
        if state.next.is_some() || !state.reports.is_empty() {
            return Ok(Some(Pending::ready(Ok(Box::new(())))));
        }
        let (pending, promise) = Pending::new();
        state.waiting.push(promise);
        if !state.getting {
            state.getting = true;
            let getting = Getting(shared.clone());
            Process::current(py).spawn_still(|| async move { getting.0.next().await });
        }
        Ok(Some(pending))
    }

    fn close(&self, py: Python<'_>) -> PyResult<Pending> {
        Ok(self.0.get()?.spawn(py, |shared| async move { shared.close().await }))
    }

    #[getter]
    fn partitions(&self) -> PyResult<Vec<u32>> {
        Ok(self.0.get()?.state().partitions.clone())
    }

    #[getter]
    fn dead_letters(&self) -> PyResult<u64> {
        Ok(self.0.get()?.state().dead_letters)
    }

    #[getter]
    fn state<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        let left = self.0.get()?.state().left.clone();
        Ok(PyBytes::new(py, &left))
    }
}
