//! A producer that appends each record to its key's partition.

use std::sync::{Arc, Mutex};

use pyo3::{IntoPyObjectExt, prelude::*};
use quorate_client::{Client, topic};
use tokio::sync::OnceCell;

use crate::{
    failure::Failure,
    packing::pack,
    pending::Pending,
    process::{Owned, Process},
    producer::Ticket,
    results::ToPython,
};

/// The SDK's producer, which opens when it is first needed.
pub struct Opening {
    client: Client,
    topic: String,
    writer_epoch: Option<u64>,
    opened: OnceCell<topic::TopicProducer>,
}

impl Opening {
    async fn open(&self) -> quorate_client::Result<&topic::TopicProducer> {
        let open = || async {
            let producer = self.client.topic_producer(&self.topic).await;
            producer.map(|producer| match self.writer_epoch {
                Some(epoch) => producer.writer_epoch(epoch),
                None => producer,
            })
        };
        self.opened.get_or_try_init(open).await
    }

    /// Delivers everything, and ends it.
    pub async fn close(&self) -> quorate_client::Result<()> {
        match self.opened.get() {
            Some(producer) => producer.close().await,
            None => Ok(()),
        }
    }
}

/// Records that were accepted. The first caller that asks takes their tickets.
struct Accepted(Mutex<Option<Vec<topic::Sent>>>);

impl ToPython for Accepted {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let sent = self.0.lock().expect("nothing panics while holding it").take();
        let sent = sent.ok_or(Failure::Lost)?.into_iter();
        sent.map(|sent| (sent.partition, Ticket::plain(sent.ticket)))
            .collect::<Vec<_>>()
            .into_py_any(py)
    }
}

/// Appends to a topic, in order for each key and exactly once.
#[pyclass(frozen, module = "quorate._native")]
pub struct TopicProducer(Owned<Arc<Opening>>);

impl TopicProducer {
    pub fn new(client: Client, topic: String, writer_epoch: Option<u64>) -> (Self, Arc<Opening>) {
        let opening = Arc::new(Opening { client, topic, writer_epoch, opened: OnceCell::new() });
        (Self(Owned::new(opening.clone())), opening)
    }
}

impl Drop for TopicProducer {
    /// Delivers in the background. A client that is closed meanwhile waits for it.
    fn drop(&mut self) {
        if let (Ok(opening), Some(process)) = (self.0.get(), Process::known()) {
            let opening = opening.clone();
            // The tickets have the errors.
            process.spawn(Box::pin(async move { drop(opening.close().await) }));
        }
    }
}

#[pymethods]
impl TopicProducer {
    /// Looks up the topic.
    fn open(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { opening.open().await.map(drop) }))
    }

    /// The result has each partition of the records, with its ticket.
    fn send(&self, records: &Bound<'_, PyAny>) -> PyResult<Pending> {
        let batch = pack(records)?;
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(records.py(), async move {
            opening.open().await?.send_all(batch).await.map(|sent| Accepted(Mutex::new(Some(sent))))
        }))
    }

    fn flush(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { opening.open().await?.flush().await }))
    }

    fn close(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { opening.close().await }))
    }
}
