//! Merged views.

use std::sync::Mutex;

use pyo3::{
    IntoPyObjectExt,
    prelude::*,
    types::{PyBytes, PyDict},
};
use quorate_client::merged::{self, CONTEXT_HEADER, Draft};

use crate::{
    client::Client,
    failure::Failure,
    pending::Pending,
    process::{Owned, Process},
    record::{Record, bytes, encode},
    results::dataclass,
};

/// The merged logs of several sites. `None` after it is closed.
#[pyclass(frozen, module = "quorate._native")]
pub struct View(Owned<Mutex<Option<merged::View>>>);

impl View {
    fn sdk(&self) -> Result<merged::View, Failure> {
        let view = self.0.get()?.lock().expect("nothing panics while holding it");
        view.clone().ok_or(Failure::Closed("view"))
    }
}

#[pymethods]
impl View {
    #[new]
    #[pyo3(signature = (client, name, sites, writing_at, saved))]
    fn new(
        client: &Bound<'_, Client>,
        name: &str,
        sites: Vec<String>,
        writing_at: Option<&str>,
        saved: Option<&[u8]>,
    ) -> PyResult<Self> {
        let mut plan = client.get().sdk()?.merged(name, sites);
        if let Some(site) = writing_at {
            plan = plan.writing_at(site);
        }
        if let Some(saved) = saved {
            plan = plan.resume(saved.to_vec());
        }
        let _runtime = Process::current(client.py()).runtime.enter();
        Ok(Self(Owned::new(Mutex::new(Some(plan.start().map_err(Failure::Sdk)?)))))
    }

    fn ready(&self, py: Python<'_>) -> PyResult<Pending> {
        let view = self.sdk()?;
        Ok(Pending::spawn(py, async move { view.ready().await }))
    }

    fn get(&self, key: &Bound<'_, PyAny>) -> PyResult<Seen> {
        Ok(Seen(self.sdk()?.get(bytes(key)?).map_err(Failure::Sdk)?))
    }

    fn keys<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        let keys = self.sdk()?.keys().map_err(Failure::Sdk)?;
        Ok(keys.iter().map(|key| PyBytes::new(py, key)).collect())
    }

    fn save<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        let view = self.sdk()?;
        Ok(PyBytes::new(py, &py.detach(|| view.save()).map_err(Failure::Sdk)?))
    }

    /// `write` has the key, and the value or the mark of a deletion.
    fn write(&self, py: Python<'_>, write: &Record, seen: &Seen) -> PyResult<Pending> {
        let (view, write, seen) = (self.sdk()?, write.clone(), seen.0.clone());
        Ok(Pending::spawn(py, async move {
            let key = write.record.key.unwrap_or_default();
            match write.details.deleted {
                true => view.delete(key, &seen).await,
                false => view.put(key, write.record.value, &seen).await,
            }
        }))
    }

    fn close(&self) -> PyResult<()> {
        *self.0.get()?.lock().expect("nothing panics while holding it") = None;
        Ok(())
    }
}

/// What a view had for one key.
#[pyclass(frozen, module = "quorate")]
pub struct Seen(merged::Seen);

#[pymethods]
impl Seen {
    #[getter]
    fn siblings(&self, py: Python<'_>) -> PyResult<Vec<Py<PyAny>>> {
        let each = |sibling: &merged::Sibling| -> PyResult<Py<PyAny>> {
            let merged::Sibling { site, offset, timestamp_ms, value, .. } = sibling;
            let value = value.as_ref().map(|value| PyBytes::new(py, value));
            dataclass!(
                py,
                Sibling { site: site, offset: offset, timestamp_ms: timestamp_ms, value: value }
            )
        };
        self.0.siblings().iter().map(each).collect()
    }

    #[getter]
    fn last<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        self.0.last().map(|value| PyBytes::new(py, value))
    }

    #[getter]
    fn age(&self) -> Option<f64> {
        self.0.age().map(|age| age.as_secs_f64())
    }

    fn merge<'py>(&self, merge: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        self.0.merge(|values| {
            let values: Vec<_> = values.into_iter().map(|v| PyBytes::new(merge.py(), v)).collect();
            merge.call1((values,))
        })
    }

    #[pyo3(signature = (value, *, revising = None))]
    fn draft(
        &self,
        value: Option<&Bound<'_, PyAny>>,
        revising: Option<&Bound<'_, Record>>,
    ) -> PyResult<Record> {
        let mut draft = self.0.draft(value.map(encode).transpose()?);
        if let Some(Record { record, .. }) = revising.map(Bound::get) {
            let header = record.headers.iter().find(|(name, _)| name == CONTEXT_HEADER);
            let header = header.filter(|_| record.key.as_ref() == Some(&draft.key));
            let message = "`revising` must be a draft of the same key";
            let (_, context) = header.ok_or_else(|| Failure::Invalid(message.to_owned()))?;
            draft.context = String::from_utf8_lossy(context).into_owned();
            draft = draft.revise(draft.value.clone()).map_err(Failure::Sdk)?;
        }
        let Draft { key, value, context } = draft;
        let mut details = quorate_client::RecordDetails::default();
        details.deleted = value.is_none();
        let record = quorate_client::Record::new(value.unwrap_or_default()).with_key(key);
        Ok(Record { record: record.with_header(CONTEXT_HEADER, context), details })
    }
}
