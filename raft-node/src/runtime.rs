//! The seam to the async runtime. Only here does this crate create tasks, sleep or read the
//! monotonic clock, except for the thread of `log_store` and openraft. So a simulation controls all
//! of it.
//!
//! Tokio's code for a task is compiled for each type of future or closure. Tasks are boxed here so
//! that they share that code.

use std::{
    any::Any,
    future::{Future, poll_fn},
    pin::{Pin, pin},
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use quorate_state_machine::{simulation, store::DiskWaits, types::GroupId};
pub use tokio::time::{Instant, error::Elapsed};

/// Handle to a spawned task.
pub type Task<T> = tokio::task::JoinHandle<T>;

/// The result of any work.
type AnyResult = Box<dyn Any + Send>;

/// Starts a task.
pub fn spawn<F>(future: F) -> Task<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    #[expect(clippy::disallowed_methods, reason = "this is the seam")]
    tokio::spawn(future.boxed())
}

/// The threads that serve clients. Consensus has its own threads, so that neither slow reads nor
/// many clients delay a heartbeat.
#[derive(Clone, Debug)]
pub struct Edge(tokio::runtime::Handle);

impl Edge {
    /// The threads of this runtime, which must outlive the tasks on them.
    #[must_use]
    pub fn new(threads: tokio::runtime::Handle) -> Self {
        Self(threads)
    }

    /// Starts a task there. Tasks that it starts run there too.
    pub fn spawn<F>(&self, future: F) -> Task<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.0.spawn(future.boxed())
    }
}

/// The threads of consensus. All tasks of a group stay on one of them: an append takes many short
/// steps, and the next step is a push to a queue on the same thread, but a wake-up on another.
///
/// The first thread is the one that assembles the node. By default, it is the only one.
#[derive(Clone, Debug, Default)]
pub struct Consensus {
    others: Vec<tokio::runtime::Handle>,
    watchdog: Option<tokio::runtime::Handle>,
}

impl Consensus {
    /// The name of all these threads.
    pub const THREAD_NAME: &str = "raft";

    /// Starts more threads, for a total of `threads`. They run until the process exits.
    ///
    /// # Errors
    /// The process is out of file descriptors.
    pub fn start(threads: usize) -> std::io::Result<Self> {
        let start = |name: &str| -> std::io::Result<tokio::runtime::Handle> {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder.worker_threads(1).thread_name(name).enable_all();
            // Dropping a runtime would stop its groups, and is not allowed in a task.
            Ok(Box::leak(Box::new(builder.build()?)).handle().clone())
        };
        let others = (1..threads).map(|_| start(Self::THREAD_NAME));
        let others = others.collect::<std::io::Result<_>>()?;
        Ok(Self { others, watchdog: Some(start("watchdog")?) })
    }

    /// Starts a task on a thread that never reads from the disk, and so runs while the disk hangs.
    pub fn spawn_watchdog(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _entered = self.watchdog.as_ref().map(tokio::runtime::Handle::enter);
        spawn(task);
    }

    /// Runs `work` in the calling task. The tasks that it starts run on the thread of this group.
    /// Must be called on the first thread.
    pub async fn for_group<F: Future>(&self, group: GroupId, work: F) -> F::Output {
        let thread = group.0 as usize % (self.others.len() + 1);
        let thread = thread.checked_sub(1).map(|other| &self.others[other]);
        let mut work = pin!(work);
        poll_fn(|cx| {
            let _entered = thread.map(tokio::runtime::Handle::enter);
            work.as_mut().poll(cx)
        })
        .await
    }
}

pub async fn sleep(duration: Duration) {
    #[expect(clippy::disallowed_methods, reason = "this is the seam")]
    tokio::time::sleep(duration).await;
}

/// Sleeps until the next multiple of `period` since a moment that all tasks share, so that periodic checks wake
/// the thread once for all of them.
pub async fn next_beat(period: Duration) {
    sleep(until_beat(period)).await;
}

/// How long [`next_beat`] would sleep.
#[must_use]
pub fn until_beat(period: Duration) -> Duration {
    static ORIGIN: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
    // A simulated run must not depend on earlier runs in its process.
    if simulation::is_on() {
        return period;
    }
    let passed_ns = ORIGIN.get_or_init(now).elapsed().as_nanos() % period.as_nanos();
    period - Duration::from_nanos(passed_ns as u64)
}

/// Lets the tasks that are ready add to a queue, for a few turns and only while it grows. A task that was woken by
/// the first item would otherwise run before all of them, and take that item alone.
pub async fn gather(queue_length: impl Fn() -> usize) {
    const TURNS: usize = 3;
    for _ in 0..TURNS {
        let before = queue_length();
        tokio::task::yield_now().await;
        if queue_length() == before {
            return;
        }
    }
}

/// A timer that is reused for one wait after another. Moving it to a later time costs almost
/// nothing. A new timer that is due before all others makes the thread wake itself: a system call,
/// and another turn of its loop.
#[derive(Default)]
pub struct Alarm(Option<Pin<Box<tokio::time::Sleep>>>);

impl Alarm {
    /// Ready from `at` on. Moving it to an earlier time costs as much as a new timer.
    pub fn poll_until(&mut self, at: Instant, cx: &mut Context<'_>) -> Poll<()> {
        #[expect(clippy::disallowed_methods, reason = "this is the seam")]
        let sleep = self.0.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(at)));
        if sleep.deadline() != at {
            sleep.as_mut().reset(at);
        }
        sleep.as_mut().poll(cx)
    }
}

/// Waits for `future`, but at most for `limit`, counted from this call.
///
/// # Errors
/// [`Elapsed`] after the limit; the future is dropped then.
pub fn timeout<F: Future>(limit: Duration, future: F) -> tokio::time::Timeout<F> {
    #[expect(clippy::disallowed_methods, reason = "this is the seam")]
    tokio::time::timeout(limit, future)
}

/// [`futures::future::join_all`], compiled once for all types of futures. It allocates for each
/// future, so it is not for the path of appends and reads.
pub(crate) fn join_all<'a, T: Send + 'static>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut boxed = Vec::new();
    for future in futures {
        boxed.push(async move { Box::new(future.await) as AnyResult }.boxed());
    }
    let joined = join_boxed(boxed);
    let unbox = |result: AnyResult| *result.downcast().expect("the result comes from `futures`");
    Box::pin(async move { joined.await.into_iter().map(unbox).collect() })
}

fn join_boxed(futures: Vec<BoxFuture<'_, AnyResult>>) -> BoxFuture<'_, Vec<AnyResult>> {
    Box::pin(futures::future::join_all(futures))
}

/// The runtime's monotonic clock. It proves no ages (see `clock`).
#[must_use]
pub fn now() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "this is the seam")]
    Instant::now()
}

/// Runs blocking work (file systems, RocksDB) off the event loop and waits for it.
///
/// # Panics
/// If the work panics, which also aborts the process.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    // On another thread it would finish at a random time.
    if simulation::is_on() {
        return work();
    }
    let task = spawn_blocking(Box::new(move || Box::new(work())));
    let result = task.await.expect("blocking work does not panic");
    *result.downcast().expect("the result comes from `work`")
}

/// Runs work that both blocks and awaits on a thread of its own. Not for the simulation.
pub async fn blocking_async<F: Future<Output: Send + 'static>>(
    work: impl FnOnce() -> F + Send + 'static,
) -> F::Output {
    blocking(move || tokio::runtime::Handle::current().block_on(work())).await
}

fn spawn_blocking(work: Box<dyn FnOnce() -> AnyResult + Send>) -> Task<AnyResult> {
    #[expect(clippy::disallowed_methods, reason = "this is the seam")]
    tokio::task::spawn_blocking(work)
}

/// Runs blocking work that borrows from the calling task. The other tasks of this thread move to another one meanwhile.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    match tokio::runtime::Handle::try_current().map(|threads| threads.runtime_flavor()) {
        Ok(tokio::runtime::RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

/// For every store of a node: a read that misses the caches delays only its own task.
pub const DISK_WAITS: DiskWaits = DiskWaits::new(|read| in_place(read));

/// Waits for `future` in code that can't await, as [`in_place`] does. `None` on a runtime with a
/// single thread, where nothing else could run meanwhile.
pub fn wait_in_place<F: Future>(future: F) -> Option<F::Output> {
    let threads = tokio::runtime::Handle::current();
    let can_wait = threads.runtime_flavor() == tokio::runtime::RuntimeFlavor::MultiThread;
    can_wait.then(|| in_place(|| threads.block_on(future)))
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, thread};

    use super::*;

    #[tokio::test]
    async fn groups_are_spread_over_the_threads_and_their_tasks_stay_there() {
        let consensus = Consensus::start(3).unwrap();
        let mut threads = Vec::new();
        for group in 0..6 {
            let work = async {
                // This also holds for tasks that are started after a wait.
                tokio::task::yield_now().await;
                let parent = spawn(async {
                    let child = spawn(async { thread::current().id() });
                    (thread::current().id(), child.await.unwrap())
                });
                parent.await.unwrap()
            };
            let (parent, child) = consensus.for_group(GroupId(group), work).await;
            assert_eq!(parent, child);
            threads.push(parent);
        }
        assert_eq!(threads[..3], threads[3..]);
        assert_eq!(threads.iter().collect::<HashSet<_>>().len(), 3);
        let afterwards = spawn(async { thread::current().id() }).await.unwrap();
        assert_eq!([threads[0], afterwards], [thread::current().id(); 2]);
    }
}
