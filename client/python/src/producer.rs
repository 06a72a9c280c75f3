//! An explicit producer, and the tickets of its appends.

use std::{
    pin::{Pin, pin},
    sync::{Arc, Mutex, OnceLock},
    task::{Context, Poll, Waker},
};

use pyo3::{IntoPyObjectExt, prelude::*};
use quorate_client::{AppendTicket, Batch, ProducerBuilder, Receipt, ReceiptTicket};
use tokio::sync::OnceCell;

use crate::{
    failure::Failure,
    packing::pack,
    pending::{Pending, Promise},
    process::{Owned, Process},
    results::{Appended, ToPython},
};

/// A producer, which opens when it is first needed.
pub struct Opening {
    settings: ProducerBuilder,
    opened: OnceCell<quorate_client::Producer>,
}

impl Opening {
    async fn open(&self) -> quorate_client::Result<&quorate_client::Producer> {
        self.opened.get_or_try_init(|| self.settings.clone().open()).await
    }

    /// Delivers everything, and ends it.
    pub async fn close(&self) -> quorate_client::Result<()> {
        match self.opened.get() {
            Some(producer) => producer.close().await,
            None => Ok(()),
        }
    }

    async fn append(
        &self,
        batch: Batch,
        alone: bool,
        receipt: bool,
    ) -> quorate_client::Result<Answer> {
        submit(self.open().await?, batch, alone, receipt).await
    }
}

/// The SDK's ticket, with or without a receipt.
enum Answer {
    Plain(AppendTicket),
    WithReceipt(ReceiptTicket),
}

type Answered = quorate_client::Result<(quorate_client::Appended, Option<Receipt>)>;

impl Future for Answer {
    type Output = Answered;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Answered> {
        match self.get_mut() {
            Self::Plain(ticket) => {
                Pin::new(ticket).poll(context).map_ok(|appended| (appended, None))
            }
            Self::WithReceipt(ticket) => Pin::new(ticket)
                .poll(context)
                .map_ok(|(appended, receipt)| (appended, Some(receipt))),
        }
    }
}

/// `alone`: the batch gets a sequence for itself.
async fn submit(
    producer: &quorate_client::Producer,
    batch: Batch,
    alone: bool,
    receipt: bool,
) -> quorate_client::Result<Answer> {
    match (alone, receipt) {
        (true, false) => producer.append_batch(batch).await.map(Answer::Plain),
        (false, false) => producer.append(batch).await.map(Answer::Plain),
        (true, true) => producer.append_batch_with_receipt(batch).await.map(Answer::WithReceipt),
        (false, true) => producer.append_with_receipt(batch).await.map(Answer::WithReceipt),
    }
}

/// Appends to one log, in order and exactly once.
#[pyclass(frozen, module = "quorate._native")]
pub struct Producer(Owned<Arc<Opening>>);

impl Producer {
    pub fn new(settings: ProducerBuilder) -> (Self, Arc<Opening>) {
        let opening = Arc::new(Opening { settings, opened: OnceCell::new() });
        (Self(Owned::new(opening.clone())), opening)
    }

    fn opened(&self) -> PyResult<Option<&quorate_client::Producer>> {
        Ok(self.0.get()?.opened.get())
    }
}

impl Drop for Producer {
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
impl Producer {
    /// Looks up the log.
    fn open(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { opening.open().await.map(drop) }))
    }

    /// Returns a `Ticket`, or a `Pending` for one if too many bytes are in flight.
    fn append(
        &self,
        records: &Bound<'_, PyAny>,
        alone: bool,
        receipt: bool,
    ) -> PyResult<Py<PyAny>> {
        let (py, batch) = (records.py(), pack(records)?);
        let opening = self.0.get()?;
        if let Some(producer) = opening.opened.get() {
            let attempt = pin!(submit(producer, batch.clone(), alone, receipt));
            // If it is not ready, nothing was appended.
            if let Poll::Ready(ticket) = attempt.poll(&mut Context::from_waker(Waker::noop())) {
                return Ticket::new(ticket.map_err(Failure::Sdk)?).into_py_any(py);
            }
        }
        let opening = opening.clone();
        let ticket = async move {
            opening.append(batch, alone, receipt).await.map(|ticket| Mutex::new(Some(ticket)))
        };
        Pending::spawn(py, ticket).into_py_any(py)
    }

    fn flush(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move {
            match opening.opened.get() {
                Some(producer) => producer.flush().await,
                None => Ok(()),
            }
        }))
    }

    fn close(&self, py: Python<'_>) -> PyResult<Pending> {
        let opening = self.0.get()?.clone();
        Ok(Pending::spawn(py, async move { opening.close().await }))
    }

    #[getter]
    fn id(&self) -> PyResult<Option<String>> {
        Ok(self.opened()?.map(|producer| producer.id().to_string()))
    }

    #[getter]
    fn incarnation(&self) -> PyResult<Option<u64>> {
        Ok(self.opened()?.map(quorate_client::Producer::incarnation))
    }

    #[getter]
    fn next_sequence(&self) -> PyResult<Option<u64>> {
        Ok(self.opened()?.map(quorate_client::Producer::next_sequence))
    }

    fn was_there(&self, appended: &Appended) -> PyResult<bool> {
        Ok(self.opened()?.is_some_and(|producer| producer.was_there(&appended.0)))
    }
}

/// An append that was accepted. The first caller that asks takes it.
type Accepted = Mutex<Option<Answer>>;

impl ToPython for Accepted {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let ticket = self.lock().expect("nothing panics while holding it").take();
        Ticket::new(ticket.ok_or(Failure::Lost)?).into_py_any(py)
    }
}

/// The future result of an append. A task waits for it only once it is requested.
#[pyclass(frozen, module = "quorate._native")]
pub struct Ticket {
    accepted: Owned<Accepted>,
    asked: OnceLock<Pending>,
}

impl Ticket {
    pub fn plain(ticket: AppendTicket) -> Self {
        Self::new(Answer::Plain(ticket))
    }

    fn new(ticket: Answer) -> Self {
        Self { accepted: Owned::new(Mutex::new(Some(ticket))), asked: OnceLock::new() }
    }
}

#[pymethods]
impl Ticket {
    fn result(&self, py: Python<'_>) -> PyResult<Pending> {
        let mut accepted = self.accepted.get()?.lock().expect("nothing panics while holding it");
        if let Some(mut ticket) = accepted.take() {
            let (pending, promise) = Pending::new();
            match pin!(&mut ticket).poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(result) => keep(promise, result),
                Poll::Pending => {
                    let wait = async move { keep(promise, ticket.await) };
                    Process::current(py).spawn(Box::pin(wait));
                }
            }
            self.asked.get_or_init(|| pending);
        }
        Ok(self.asked.get().ok_or(Failure::Lost)?.again()?)
    }
}

fn keep(promise: Promise, result: Answered) {
    promise.keep(result.map(|appended| Box::new(appended) as _).map_err(Failure::Sdk));
}
