//! A lock, as Python sees it. One task takes it, watches it and frees it, so an abandoned wait leaves nothing behind.

mod holder;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use pyo3::prelude::*;
use quorate_client::LockRequest;

pub use self::holder::Shared;
use crate::{
    arguments::{Seconds, invalid},
    failure::Failure,
    pending::{Pending, Promise},
    process::{Owned, Process},
};

/// What the task needs to start.
struct Plan {
    request: LockRequest,
    wait: Duration,
    released: Promise,
}

/// One use of a lock.
#[pyclass(frozen, module = "quorate._native")]
pub struct Lock {
    shared: Owned<Arc<Shared>>,
    plan: Owned<Mutex<Option<Plan>>>,
    released: Pending,
}

impl Lock {
    pub fn new(request: LockRequest, wait: Duration) -> (Self, Arc<Shared>) {
        let shared = Arc::new(Shared::default());
        let (released, promise) = Pending::new();
        let plan = Owned::new(Mutex::new(Some(Plan { request, wait, released: promise })));
        (Self { shared: Owned::new(shared.clone()), plan, released }, shared)
    }
}

impl Drop for Lock {
    /// Frees the lock in the background. A client that is closed meanwhile waits for it.
    fn drop(&mut self) {
        if let Ok(shared) = self.shared.get() {
            shared.end();
        }
    }
}

#[pymethods]
impl Lock {
    /// Starts to wait for the lock. The result is its token and its acknowledgement.
    fn acquire(&self, py: Python<'_>) -> PyResult<Pending> {
        let plan = self.plan.get()?.lock().expect("nothing panics while holding it").take();
        let Plan { request, wait, released } = plan.ok_or_else(|| {
            invalid("a lock object is for one `with` block; call client.lock again")
        })?;
        let (pending, acquired) = Pending::new();
        let holding = self.shared.get()?.start(request, wait, acquired)?;
        Process::current(py).spawn(Box::pin(async move {
            released.keep(holding.await.map(|()| Box::new(()) as _));
        }));
        Ok(pending)
    }

    /// Ends the wait, or frees the lock. Only after `acquire`.
    fn release(&self) -> PyResult<Pending> {
        self.shared.get()?.end();
        Ok(self.released.again()?)
    }

    /// Waits until the lock is lost or released. The result is false if the time was up first.
    fn wait_lost(&self, py: Python<'_>, timeout: Option<Seconds>) -> PyResult<Pending> {
        let shared = self.shared.get()?.clone();
        let timeout = timeout.map_or(Duration::MAX, |timeout| timeout.0);
        Ok(Pending::spawn(py, async move {
            Ok::<_, Failure>(tokio::time::timeout(timeout, shared.over()).await.is_ok())
        }))
    }

    #[getter]
    fn held(&self) -> PyResult<bool> {
        Ok(self.shared.get()?.is_held())
    }

    /// Why the lock was lost.
    #[getter]
    fn loss(&self, py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
        let loss = self.shared.get()?.loss();
        Ok(loss.map(|error| Failure::Sdk(error).to_error(py).into_value(py).into_any()))
    }
}
