//! An outbox, which opens when it is first needed.

use std::{path::PathBuf, sync::Arc};

use pyo3::prelude::*;
use quorate_client::{OutboxBuilder, OutboxError, OutboxStatus};
use tokio::sync::{OnceCell, oneshot};

use crate::{
    arguments::Number, client::Client, packing::pack, pending::Pending, process::Owned,
    results::ToPython,
};

struct Opening {
    settings: OutboxBuilder,
    opened: OnceCell<quorate_client::Outbox>,
}

impl Opening {
    async fn open(&self) -> Result<&quorate_client::Outbox, OutboxError> {
        self.opened.get_or_try_init(|| self.settings.clone().open()).await
    }
}

#[pyclass(frozen, module = "quorate._native")]
pub struct Outbox(Owned<Arc<Opening>>);

#[pymethods]
impl Outbox {
    #[new]
    #[pyo3(signature = (client, folder, log, max_bytes, keep_delivered, writer_epoch, recover))]
    fn new(
        client: &Client,
        folder: PathBuf,
        log: &str,
        max_bytes: Number,
        keep_delivered: Number,
        writer_epoch: Option<Number>,
        recover: bool,
    ) -> PyResult<Self> {
        let mut settings = client.sdk()?.outbox(folder, log).recover(recover);
        settings = settings.max_bytes(max_bytes.0).keep_delivered(keep_delivered.0);
        if let Some(Number(epoch)) = writer_epoch {
            settings = settings.writer_epoch(epoch);
        }
        Ok(Self(Owned::new(Arc::new(Opening { settings, opened: OnceCell::new() }))))
    }

    /// The number of the first record once it is staged, and the delivery.
    fn stage(&self, py: Python<'_>, records: &Bound<'_, PyAny>) -> PyResult<(Pending, Staged)> {
        let (opening, batch) = (self.0.get()?.clone(), pack(records)?);
        let (sender, staged) = oneshot::channel::<quorate_client::Staged>();
        let first = Pending::spawn(py, async move {
            let staged = opening.open().await?.stage(batch).await?;
            let first = staged.records().start;
            // The task below waits for it.
            let _ = sender.send(staged);
            Ok::<_, OutboxError>(first)
        });
        let delivered =
            async move { staged.await.map_err(|_| OutboxError::Closed)?.delivered().await };
        Ok((first, Staged(Pending::spawn(py, delivered))))
    }

    fn flush(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { opening.open().await?.flush().await }))
    }

    fn status(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { opening.open().await.map(|outbox| outbox.status()) }))
    }

    fn close(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move {
            if let Some(outbox) = opening.opened.get() {
                outbox.close().await;
            }
            Ok::<_, OutboxError>(())
        }))
    }
}

#[pyclass(frozen, module = "quorate._native")]
pub struct Staged(Pending);

#[pymethods]
impl Staged {
    fn delivered(&self) -> PyResult<Pending> {
        Ok(self.0.again()?)
    }
}

impl ToPython for OutboxStatus {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let waiting = self.waiting.as_ref().map(ToString::to_string);
        let stopped = self.stopped.as_ref().map(ToString::to_string);
        let fields = (
            self.staged,
            self.delivered,
            self.bytes,
            self.repaired_bytes,
            waiting,
            stopped,
            self.set_aside,
        );
        Ok(py.import("quorate.results")?.call_method1("OutboxStatus", fields)?.unbind())
    }
}
