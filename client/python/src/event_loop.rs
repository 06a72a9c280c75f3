//! Results for asyncio. Tasks of the runtime put them into a queue and signal the event loop, which collects them. So
//! those tasks never wait for the interpreter's lock, and many results cost one wake-up.

use std::{
    io::{Read, Write},
    mem,
    os::{fd::AsRawFd, unix::net::UnixStream},
    sync::{Arc, Mutex},
};

use pyo3::{intern, prelude::*};

use crate::{
    failure::Failure,
    pending::{Slot, to_python},
    process::Owned,
};

pub struct Queue {
    answered: Mutex<Vec<(Py<PyAny>, Arc<Slot>)>>,
    bell: UnixStream,
}

impl Queue {
    pub fn push(&self, future: Py<PyAny>, slot: Arc<Slot>) {
        let first = {
            let mut answered = self.answered.lock().expect("nothing panics while holding it");
            answered.push((future, slot));
            answered.len() == 1
        };
        if first {
            // It fails if the event loop is gone, or if it has thousands of unread signals.
            let _ = (&self.bell).write(&[1]);
        }
    }
}

/// Sets the result of an asyncio future, unless it was cancelled.
pub fn pass(py: Python<'_>, slot: &Slot, future: &Bound<'_, PyAny>) -> PyResult<()> {
    let Some(outcome) = slot.outcome() else { return Ok(()) };
    if future.call_method0(intern!(py, "done"))?.is_truthy()? {
        return Ok(());
    }
    match to_python(py, outcome) {
        Ok(value) => future.call_method1(intern!(py, "set_result"), (value,))?,
        Err(error) => future.call_method1(intern!(py, "set_exception"), (error,))?,
    };
    Ok(())
}

/// What an event loop needs to get results: it watches `fileno()`, and calls `deliver()` when there
/// is something to read.
#[pyclass(frozen, module = "quorate._native")]
pub struct Loop {
    queue: Owned<Arc<Queue>>,
    ear: UnixStream,
}

impl Loop {
    pub fn queue(&self) -> Result<&Arc<Queue>, Failure> {
        self.queue.get()
    }
}

#[pymethods]
impl Loop {
    #[new]
    fn new() -> PyResult<Self> {
        let (bell, ear) = UnixStream::pair()?;
        bell.set_nonblocking(true)?;
        ear.set_nonblocking(true)?;
        Ok(Self { queue: Owned::new(Arc::new(Queue { answered: Mutex::default(), bell })), ear })
    }

    fn fileno(&self) -> i32 {
        self.ear.as_raw_fd()
    }

    fn deliver(&self, py: Python<'_>) -> PyResult<()> {
        // Clear the signal first, so that a later one wakes the loop again.
        let _ = (&self.ear).read(&mut [0; 64]);
        let queue = self.queue()?;
        let answered =
            mem::take(&mut *queue.answered.lock().expect("nothing panics while holding it"));
        for (future, slot) in answered {
            pass(py, &slot, future.bind(py))?;
        }
        Ok(())
    }
}
