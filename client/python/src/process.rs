//! What belongs to one process: its runtime and its log.
//!
//! After a fork, the child has the parent's memory, but none of its threads: the parent's runtime
//! does not run there, and a lock that one of those threads held is never released. So the child
//! gets a runtime of its own, and never touches, nor drops, what the parent had open.

use std::{
    io, mem,
    pin::Pin,
    sync::{
        OnceLock,
        atomic::{AtomicU32, Ordering},
    },
};

use pyo3::prelude::*;
use tokio::{
    runtime::{Builder, Runtime},
    task::AbortHandle,
};

use crate::{failure::Failure, log::Log};

/// One thread does the I/O for millions of records a second, and a result then never waits for another
/// thread to wake up.
const THREADS: usize = 1;

/// The number of forks between the process that loaded this module and this one. It tells a process
/// from all its ancestors, without a system call for every record.
static ID: AtomicU32 = AtomicU32::new(0);

fn id() -> u32 {
    ID.load(Ordering::Relaxed)
}

extern "C" fn forked() {
    ID.fetch_add(1, Ordering::Relaxed);
}

/// Starts to count forks. Python's own hooks would miss those made in C, as by uWSGI.
pub fn begin() -> io::Result<()> {
    // SAFETY: the handler only changes an atomic, which is allowed in the child of a process with
    // threads, and Python never unloads an extension module.
    match unsafe { libc::pthread_atfork(None, None, Some(forked)) } {
        0 => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

/// The runtime and the log of one process.
pub struct Process {
    id: u32,
    pub runtime: Runtime,
    pub log: Log,
    /// That of a child, in the child's memory.
    child: OnceLock<Box<Process>>,
}

static FIRST: OnceLock<Process> = OnceLock::new();

impl Process {
    fn new(id: u32) -> Self {
        let runtime = Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("quorate")
            .enable_all()
            .build()
            .expect("the system lets this process start threads");
        Self { id, runtime, log: Log::default(), child: OnceLock::new() }
    }

    /// Returns what belongs to this process. Python forks only while it holds the interpreter's
    /// lock, and `Python` proves that the caller holds it. So no child begins with a half made
    /// `Process`.
    pub fn current(_: Python<'_>) -> &'static Self {
        let id = id();
        let mut process = FIRST.get_or_init(|| Self::new(id));
        while process.id != id {
            process = process.child.get_or_init(|| Box::new(Self::new(id)));
        }
        process
    }

    /// The same, if it exists, for callers without the lock.
    pub fn known() -> Option<&'static Self> {
        let id = id();
        let mut process = FIRST.get()?;
        while process.id != id {
            process = process.child.get()?;
        }
        Some(process)
    }

    /// Starts a task. All have one type: the code of a task would be compiled again for each type.
    pub fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) -> AbortHandle {
        self.runtime.spawn(task).abort_handle()
    }

    /// The same for a task that can't move from one thread to another. It gets one to itself.
    pub fn spawn_still<F: Future<Output = ()>>(&self, task: impl FnOnce() -> F + Send + 'static) {
        let runtime = self.runtime.handle().clone();
        self.runtime.spawn_blocking(move || runtime.block_on(task()));
    }
}

/// Something that works only in the process that made it. In a child, it can't be used, and it is
/// not dropped.
pub struct Owned<T> {
    process: u32,
    /// Present until the drop.
    value: Option<T>,
}

impl<T> Owned<T> {
    pub fn new(value: T) -> Self {
        Self { process: id(), value: Some(value) }
    }

    /// Returns it, or an error in a child.
    pub fn get(&self) -> Result<&T, Failure> {
        self.value.as_ref().filter(|_| self.process == id()).ok_or(Failure::Forked)
    }

    /// The same, to change it.
    pub fn get_mut(&mut self) -> Result<&mut T, Failure> {
        self.value.as_mut().filter(|_| self.process == id()).ok_or(Failure::Forked)
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        if self.process != id() {
            mem::forget(self.value.take());
        }
    }
}
