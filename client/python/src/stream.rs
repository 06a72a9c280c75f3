//! Scans, followers, and reads of whole topics. A task of the runtime receives ahead of Python, up
//! to a limit.

use std::sync::{Arc, OnceLock};

use pyo3::{IntoPyObjectExt, prelude::*};
use quorate_client::{
    MAX_SMALL_RECORD_BYTES, ReadBatch, TailEvent,
    table::{Follow, FollowEvent, Row, Scan},
    topic::{TopicRead, TopicScan, TopicTail},
};
use tokio::{
    sync::{Mutex, mpsc},
    task::AbortHandle,
};

use crate::{
    batch::Decoded,
    failure::Failure,
    pending::Pending,
    process::{Owned, Process},
    results::ToPython,
    topic_results::InPartition,
};

/// Events that wait for Python. At most one of them is a row of more than 1 MiB.
const AHEAD: usize = 64;

/// The same for batches, which are larger.
const BATCHES_AHEAD: usize = 8;

/// An event, and the offset as of which the events up to it give the table, if there is one.
type Step = (Box<dyn ToPython>, Option<u64>);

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

/// A stream of events. The first one shows that it has started: a header, or `None` for a topic.
#[pyclass(frozen, module = "quorate._native")]
pub struct Stream {
    shared: Owned<Arc<Shared>>,
    task: Owned<AbortHandle>,
}

impl Stream {
    pub fn scan(py: Python<'_>, scan: Scan) -> Self {
        Self::start(py, AHEAD, |steps| async move {
            let mut scanner = scan.open().await?;
            let mut event = Some(FollowEvent::Header(scanner.header().clone()));
            while let Some(next) = event {
                if let FollowEvent::Put(row) = &next {
                    wait_if_large(&steps, row).await?;
                }
                send(&steps, next, None).await?;
                event = scanner.next().await?.map(FollowEvent::Put);
            }
            Ok(())
        })
    }

    pub fn follow(py: Python<'_>, follow: Follow) -> Self {
        Self::start(py, AHEAD, |steps| async move {
            let mut follower = follow.open().await?;
            let mut event = FollowEvent::Header(follower.header().clone());
            loop {
                if let FollowEvent::Put(row) = &event {
                    wait_if_large(&steps, row).await?;
                }
                send(&steps, event, follower.next_offset()).await?;
                event = follower.next().await?;
            }
        })
    }

    pub fn read_topic(py: Python<'_>, read: TopicRead) -> Self {
        Self::start(py, BATCHES_AHEAD, |steps| async move {
            let mut reader = read.open().await?;
            send(&steps, (), None).await?;
            while let Some(next) = reader.next_batch().await? {
                send_batch(&steps, next.partition, &next.batch).await?;
            }
            Ok(())
        })
    }

    pub fn tail_topic(py: Python<'_>, tail: TopicTail) -> Self {
        Self::start(py, BATCHES_AHEAD, |steps| async move {
            let mut tailer = tail.open().await?;
            send(&steps, (), None).await?;
            loop {
                let next = tailer.next().await?;
                match next.event {
                    TailEvent::Batch(batch) => send_batch(&steps, next.partition, &batch).await?,
                    TailEvent::Gap(gap) => {
                        send(&steps, InPartition(next.partition, gap), None).await?
                    }
                    _ => {}
                }
            }
        })
    }

    pub fn scan_topic(py: Python<'_>, scan: TopicScan) -> Self {
        Self::start(py, AHEAD, |steps| async move {
            let mut scanner = scan.open().await?;
            send(&steps, (), None).await?;
            while let Some(next) = scanner.next().await? {
                wait_if_large(&steps, &next.row).await?;
                send(&steps, InPartition(next.partition, next.row), None).await?;
            }
            Ok(())
        })
    }

    fn start<F>(py: Python<'_>, ahead: usize, receive: impl FnOnce(mpsc::Sender<Step>) -> F) -> Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let (sender, receiver) = mpsc::channel(ahead);
        let shared = Arc::new(Shared { steps: Mutex::new(receiver), end: OnceLock::new() });
        let receiving = receive(sender.clone());
        let ending = shared.clone();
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

/// Before a large row, waits until Python has taken all earlier events.
async fn wait_if_large(steps: &mpsc::Sender<Step>, row: &Row) -> Result<(), Failure> {
    let headers: usize = row.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    if row.value.len() + headers <= MAX_SMALL_RECORD_BYTES {
        return Ok(());
    }
    steps.reserve_many(steps.max_capacity()).await.map(drop).map_err(|_| Failure::Lost)
}

async fn send(
    steps: &mpsc::Sender<Step>,
    event: impl ToPython + 'static,
    offset: Option<u64>,
) -> Result<(), Failure> {
    steps.send((Box::new(event), offset)).await.map_err(|_| Failure::Lost)
}

async fn send_batch(
    steps: &mpsc::Sender<Step>,
    partition: u32,
    batch: &ReadBatch,
) -> Result<(), Failure> {
    let records = Decoded::of(batch)?;
    if records.is_empty() {
        return Ok(());
    }
    send(steps, InPartition(partition, records), None).await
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
