//! Scheduled records.

use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use pyo3::{
    IntoPyObjectExt,
    prelude::*,
    types::{PyBytes, PyDict},
};
use quorate_client::schedule::{Scheduled, ScheduledPage, When};

use super::Client;
use crate::{
    arguments::{Number, Seconds, invalid},
    pending::Pending,
    record::Record,
    results::{ToPython, dataclass},
    table::Key,
};

/// How many records one call of a list fetches.
const PAGE_RECORDS: usize = 1000;

/// The schedule of a log or a topic.
#[pyclass(frozen, module = "quorate._native")]
pub struct Schedule {
    client: Py<Client>,
    log: String,
}

#[pymethods]
impl Schedule {
    #[new]
    fn new(client: Py<Client>, log: String) -> Self {
        Self { client, log }
    }

    fn append(
        &self,
        record: &Bound<'_, Record>,
        after: Option<Seconds>,
        at_ms: Option<Number>,
        id: Option<Key>,
    ) -> PyResult<Pending> {
        let when = match (after, at_ms) {
            (Some(Seconds(delay)), None) => When::After(delay),
            (None, Some(Number(ms))) => When::At(UNIX_EPOCH + Duration::from_millis(ms)),
            _ => return Err(invalid("give exactly one of after and at")),
        };
        let py = record.py();
        let Record { record, details } = record.get().clone();
        let id = id.map(|Key(id)| id);
        let client = self.client.get();
        let schedule = client.sdk()?.schedule(&self.log);
        let append = client.begin_append()?;
        Ok(Pending::spawn(py, async move {
            let id = schedule.append_detailed(record, &details, when, id).await;
            drop(append);
            id
        }))
    }

    fn cancel(&self, py: Python<'_>, id: Key) -> PyResult<Pending> {
        let schedule = self.client.get().sdk()?.schedule(&self.log);
        Ok(Pending::spawn(py, async move { schedule.cancel(id.0).await }))
    }

    /// One page, and the id at which the next one begins.
    fn list_from(&self, py: Python<'_>, from_id: Key) -> PyResult<Pending> {
        let schedule = self.client.get().sdk()?.schedule(&self.log);
        Ok(Pending::spawn(py, async move { schedule.list_from(from_id.0, PAGE_RECORDS).await }))
    }
}

impl ToPython for Bytes {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        PyBytes::new(py, self).into_py_any(py)
    }
}

impl ToPython for Scheduled {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(
            py,
            Scheduled {
                id: PyBytes::new(py, &self.id),
                due_ms: self.due_ms,
                partition: self.partition,
                record: Record { record: self.record.clone(), details: self.details.clone() },
            }
        )
    }
}

impl ToPython for ScheduledPage {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let records = self.records.iter().map(|record| record.to_python(py));
        (records.collect::<PyResult<Vec<_>>>()?, self.next_id.to_python(py)?).into_py_any(py)
    }
}
