//! Scans and followers. A task of the runtime receives ahead of Python, up to a limit.

use std::sync::{Arc, OnceLock};

use pyo3::{IntoPyObjectExt, prelude::*};
use quorate_client::table::{Follow, FollowEvent, Scan};
use tokio::{
    sync::{Mutex, mpsc},
    task::AbortHandle,
};

use crate::{
    failure::Failure,
    pending::Pending,
    process::{Owned, Process},
    results::ToPython,
};

/// Events that wait for Python. A row has at most 1 MiB.
const AHEAD: usize = 64;

/// An event, and the offset as of which the events up to it give the table, if there is one.
type Step = (FollowEvent, Option<u64>);

impl ToPython for Vec<Step> {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let each = self.iter().map(|(event, offset)| Ok((event.to_python(py)?, *offset)));
        each.collect::<PyResult<Vec<_>>>()?.into_py_any(py)
    }
}

struct Shared {
    steps: Mutex<mpsc::Receiver<Step>>,
    /// Set before the channel closes, unless the task has panicked.
    end: OnceLock<Result<(), Failure>>,
}

/// A scan or a follower. Its first event is a header.
#[pyclass(frozen, module = "quorate._native")]
pub struct Stream {
    shared: Owned<Arc<Shared>>,
    task: Owned<AbortHandle>,
}

impl Stream {
    pub fn scan(py: Python<'_>, scan: Scan) -> Self {
        Self::start(py, |steps| async move {
            let mut scanner = scan.open().await?;
            let mut event = Some(FollowEvent::Header(scanner.header().clone()));
            while let Some(next) = event {
                send(&steps, (next, None)).await?;
                event = scanner.next().await?.map(FollowEvent::Put);
            }
            Ok(())
        })
    }

    pub fn follow(py: Python<'_>, follow: Follow) -> Self {
        Self::start(py, |steps| async move {
            let mut follower = follow.open().await?;
            let mut event = FollowEvent::Header(follower.header().clone());
            loop {
                send(&steps, (event, follower.next_offset())).await?;
                event = follower.next().await?;
            }
        })
    }

    fn start<F>(py: Python<'_>, receive: impl FnOnce(mpsc::Sender<Step>) -> F) -> Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let (sender, receiver) = mpsc::channel(AHEAD);
        let shared = Arc::new(Shared { steps: Mutex::new(receiver), end: OnceLock::new() });
        let (receiving, ending) = (receive(sender.clone()), shared.clone());
        let task = Process::current(py).spawn(Box::pin(async move {
            let end = receiving.await;
            ending.end.get_or_init(|| end);
            drop(sender);
        }));
        Self { shared: Owned::new(shared), task: Owned::new(task) }
    }

    fn stop(&self) -> Result<(), Failure> {
        self.shared.get()?.end.get_or_init(|| Ok(()));
        self.task.get()?.abort();
        Ok(())
    }
}

async fn send(steps: &mpsc::Sender<Step>, step: Step) -> Result<(), Failure> {
    steps.send(step).await.map_err(|_| Failure::Lost)
}

impl Drop for Stream {
    fn drop(&mut self) {
        // It fails only after a fork, where the task does not run.
        let _ = self.stop();
    }
}

#[pymethods]
impl Stream {
    /// Takes the next events. There are none at the end.
    fn more(&self, py: Python<'_>) -> PyResult<Pending> {
        let shared = self.shared.get()?.clone();
        Ok(Pending::spawn(py, async move {
            let mut steps: Vec<Step> = Vec::new();
            if shared.steps.lock().await.recv_many(&mut steps, AHEAD).await == 0 {
                shared.end.get().cloned().unwrap_or(Err(Failure::Lost))?;
            }
            Ok::<_, Failure>(steps)
        }))
    }

    fn close(&self) -> PyResult<()> {
        Ok(self.stop()?)
    }
}
