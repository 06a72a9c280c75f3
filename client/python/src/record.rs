//! A record to append that is more than its value.

use bytes::Bytes;
use pyo3::{
    exceptions::PyTypeError,
    prelude::*,
    sync::PyOnceLock,
    types::{
        PyByteArray, PyBytes, PyDict, PyFloat, PyInt, PyList, PyMapping, PyMemoryView, PyString,
        PyTuple,
    },
};
use quorate_client::RecordDetails;

use crate::{batch::ReadRecord, failure::Failure, table::Ttl};

/// A record to append, with a key or headers.
#[pyclass(frozen, eq, module = "quorate")]
#[derive(Clone, PartialEq)]
pub struct Record {
    /// Without a value if it is a deletion.
    pub record: quorate_client::Record,
    pub details: RecordDetails,
}

#[pymethods]
impl Record {
    #[new]
    #[pyo3(signature = (value = None, *, key = None, headers = None, deleted = false, ttl = None, record_timestamp_ms = None))]
    fn new(
        value: Option<&Bound<'_, PyAny>>,
        key: Option<&Bound<'_, PyAny>>,
        headers: Option<&Bound<'_, PyAny>>,
        deleted: bool,
        ttl: Option<Ttl>,
        record_timestamp_ms: Option<i64>,
    ) -> PyResult<Self> {
        let mut details = RecordDetails::default();
        details.deleted = deleted;
        details.ttl_ms = ttl.map(|ttl| ttl.ms);
        details.timestamp_ms = record_timestamp_ms;
        if deleted && (key.is_none() || value.is_some()) {
            let message = "a record that marks a key as deleted has a key and no value";
            return Err(Failure::Invalid(message.to_owned()).into());
        }
        let Some(value) = value else {
            if !deleted {
                return Err(PyTypeError::new_err("a record needs a value, which may be empty"));
            }
            return Self::of(Bytes::new(), key, headers, details);
        };
        Self::of(encode(value)?, key, headers, details)
    }

    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.record.value)
    }

    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        self.record.key.as_ref().map(|key| PyBytes::new(py, key))
    }

    #[getter]
    fn headers<'py>(&self, py: Python<'py>) -> Vec<(&str, Bound<'py, PyBytes>)> {
        let headers = self.record.headers.iter();
        headers.map(|(name, value)| (name.as_str(), PyBytes::new(py, value))).collect()
    }

    #[getter]
    fn deleted(&self) -> bool {
        self.details.deleted
    }

    #[getter]
    fn ttl(&self) -> Option<f64> {
        self.details.ttl_ms.map(Ttl::seconds)
    }

    #[getter]
    fn record_timestamp_ms(&self) -> Option<i64> {
        self.details.timestamp_ms
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let mut text = match self.details.deleted {
            true => "Record(deleted=True".to_owned(),
            false => format!("Record({}", self.value(py).repr()?),
        };
        if let Some(key) = self.key(py) {
            text += &format!(", key={}", key.repr()?);
        }
        if !self.record.headers.is_empty() {
            text += &format!(", headers={}", self.headers(py).into_pyobject(py)?.repr()?);
        }
        Ok(text + ")")
    }
}

impl Record {
    fn of(
        value: Bytes,
        key: Option<&Bound<'_, PyAny>>,
        headers: Option<&Bound<'_, PyAny>>,
        details: RecordDetails,
    ) -> PyResult<Self> {
        let mut record = quorate_client::Record::new(value);
        record.key = key.map(bytes).transpose()?;
        if let Some(headers) = headers {
            // A mapping, or pairs.
            let pairs = match headers.hasattr("items")? {
                true => headers.call_method0("items")?,
                false => headers.clone(),
            };
            for pair in pairs.try_iter()? {
                let (name, value) = pair?.extract::<(String, Bound<'_, PyAny>)>()?;
                record.headers.push((name, bytes(&value)?));
            }
        }
        Ok(Self { record, details })
    }

    /// The record that a mapping such as `{"key": "k", "value": {"id": 1}}` describes.
    pub fn from_fields(fields: &Bound<'_, PyMapping>) -> PyResult<Self> {
        let (mut value, mut key, mut headers, mut deleted) = (None, None, None, None);
        let mut ttl = None;
        let mut timestamp_ms = None;
        for item in fields.items()? {
            let (name, field) = item.extract::<(Bound<'_, PyAny>, Option<Bound<'_, PyAny>>)>()?;
            match name.extract::<&str>() {
                Ok("value") => value = field,
                Ok("key") => key = field,
                Ok("headers") => headers = field,
                Ok("deleted") => deleted = field.map(|field| field.extract()).transpose()?,
                Ok("ttl") => ttl = field.map(|field| field.extract()).transpose()?,
                Ok("record_timestamp_ms") => {
                    timestamp_ms = field.map(|field| field.extract()).transpose()?
                }
                _ => {
                    return Err(PyTypeError::new_err(format!(
                        "a record has no field {name:?}, only 'value', 'key', 'headers', 'deleted', \
                         'ttl' and 'record_timestamp_ms'; \
                         to store a document, pass {{'value': document}}"
                    )));
                }
            }
        }
        Self::new(
            value.as_ref(),
            key.as_ref(),
            headers.as_ref(),
            deleted.unwrap_or(false),
            ttl,
            timestamp_ms,
        )
    }

    /// The same record, to be appended again.
    pub fn from_read(read: &ReadRecord, py: Python<'_>) -> Self {
        let copy = |bytes: &Py<PyBytes>| Bytes::copy_from_slice(bytes.as_bytes(py));
        let mut record = quorate_client::Record::new(copy(&read.value));
        record.key = read.key.as_ref().map(copy);
        record.headers = read.headers.clone();
        let mut details = read.details.clone();
        // Only a table would accept it.
        details.ttl_ms = None;
        Self { record, details }
    }
}

/// Copies a value. A dictionary, list, number or boolean becomes compact JSON.
pub fn encode(value: &Bound<'_, PyAny>) -> PyResult<Bytes> {
    static ENCODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let is_json = value.is_instance_of::<PyDict>()
        || value.is_instance_of::<PyList>()
        || value.is_instance_of::<PyTuple>()
        || value.is_instance_of::<PyInt>()
        || value.is_instance_of::<PyFloat>();
    if !is_json {
        return bytes(value);
    }
    let py = value.py();
    let encode = ENCODE.get_or_try_init(py, || -> PyResult<_> {
        let options = PyDict::new(py);
        options.set_item("separators", (",", ":"))?;
        options.set_item("ensure_ascii", false)?;
        // JSON has no NaN and no infinity.
        options.set_item("allow_nan", false)?;
        let encoder = py.import("json")?.call_method("JSONEncoder", (), Some(&options))?;
        Ok(encoder.getattr("encode")?.unbind())
    })?;
    bytes(&encode.bind(py).call1((value,))?)
}

/// Copies text or bytes.
pub fn bytes(object: &Bound<'_, PyAny>) -> PyResult<Bytes> {
    if let Ok(text) = object.cast::<PyString>() {
        return Ok(Bytes::copy_from_slice(text.to_str()?.as_bytes()));
    }
    if let Ok(bytes) = object.cast::<PyBytes>() {
        return Ok(Bytes::copy_from_slice(bytes.as_bytes()));
    }
    if object.is_instance_of::<PyByteArray>() || object.is_instance_of::<PyMemoryView>() {
        let copy = object.py().get_type::<PyBytes>().call1((object,))?;
        return Ok(Bytes::copy_from_slice(copy.cast::<PyBytes>()?.as_bytes()));
    }
    let name = object.get_type().name()?;
    Err(PyTypeError::new_err(format!("str or bytes are needed, not {name}")))
}
