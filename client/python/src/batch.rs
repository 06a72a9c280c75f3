//! Records that were read. They are decoded in tasks of the runtime, and copied into Python's
//! `bytes` when Python takes them: a slice would keep its whole batch in memory.

use std::{sync::Arc, vec};

use bytes::Bytes;
use pyo3::{
    prelude::*,
    types::{PyBytes, PyIterator, PyList},
};
use quorate_client::{ProducerId, ReadBatch, RecordDetails};

use crate::begun::Begun;

/// A record that was read.
#[pyclass(frozen, module = "quorate")]
pub struct ReadRecord {
    #[pyo3(get)]
    offset: u64,
    #[pyo3(get)]
    timestamp_ms: u64,
    #[pyo3(get)]
    pub value: Py<PyBytes>,
    #[pyo3(get)]
    pub key: Option<Py<PyBytes>>,
    pub headers: Vec<(String, Bytes)>,
    pub details: RecordDetails,
}

impl ReadRecord {
    pub fn offset(&self) -> u64 {
        self.offset
    }
}

#[pymethods]
impl ReadRecord {
    #[getter]
    fn headers<'py>(&self, py: Python<'py>) -> Vec<(&str, Bound<'py, PyBytes>)> {
        let headers = self.headers.iter();
        headers.map(|(name, value)| (name.as_str(), PyBytes::new(py, value))).collect()
    }

    #[getter]
    fn deleted(&self) -> bool {
        self.details.deleted
    }

    #[getter]
    fn record_timestamp_ms(&self) -> Option<i64> {
        self.details.timestamp_ms
    }

    #[getter]
    fn null_value(&self) -> bool {
        self.details.null_value
    }

    #[getter]
    fn null_headers(&self) -> Vec<usize> {
        self.details.null_headers.clone()
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let value = self.value.bind(py).repr()?;
        let key = match &self.key {
            Some(key) => format!(", key={}", key.bind(py).repr()?),
            None => String::new(),
        };
        Ok(format!("ReadRecord(offset={}, value={value}{key})", self.offset))
    }
}

/// The origin of a batch.
#[derive(Clone, Copy, Default)]
struct Origin {
    writer_epoch: Option<u64>,
    producer: Option<(ProducerId, u64)>,
}

/// The records of a batch that nobody has taken yet.
#[derive(Clone)]
pub struct Decoded {
    records: vec::IntoIter<Taken>,
    origin: Origin,
    next_offset: u64,
}

impl Decoded {
    pub fn of(batch: &ReadBatch) -> quorate_client::Result<Self> {
        let records = batch.detailed_records().map(|record| {
            let (read, details) = record?;
            let details = (details != RecordDetails::default()).then(|| Box::new(details));
            Ok(Taken { read, details })
        });
        Ok(Self {
            records: records.collect::<quorate_client::Result<Vec<_>>>()?.into_iter(),
            origin: Origin { writer_epoch: batch.writer_epoch(), producer: batch.producer() },
            next_offset: batch.offsets().end,
        })
    }

    /// Takes the next record.
    pub fn next(&mut self) -> Option<Taken> {
        self.records.next()
    }

    pub fn is_empty(&self) -> bool {
        self.records.as_slice().is_empty()
    }

    pub fn next_offset(&self) -> u64 {
        self.next_offset
    }
}

/// A record on its way to Python.
#[derive(Clone)]
pub struct Taken {
    read: quorate_client::ReadRecord,
    /// Most records have none.
    details: Option<Box<RecordDetails>>,
}

impl Taken {
    pub fn offset(&self) -> u64 {
        self.read.offset
    }

    pub fn into_record(self, py: Python<'_>) -> ReadRecord {
        let quorate_client::ReadRecord { offset, timestamp_ms, record } = self.read;
        ReadRecord {
            offset,
            timestamp_ms,
            value: PyBytes::new(py, &record.value).unbind(),
            key: record.key.map(|key| PyBytes::new(py, &key).unbind()),
            headers: record.headers,
            details: self.details.map(|details| *details).unwrap_or_default(),
        }
    }
}

/// Several records at once.
#[pyclass(frozen, sequence, module = "quorate")]
pub struct Batch {
    records: Vec<Taken>,
    origin: Origin,
    /// Only in a delivery.
    begun: Option<Arc<Begun>>,
}

impl From<Decoded> for Batch {
    fn from(decoded: Decoded) -> Self {
        let Decoded { records, origin, .. } = decoded;
        Self { records: records.collect(), origin, begun: None }
    }
}

impl Batch {
    pub fn of_delivery(decoded: Decoded, begun: Arc<Begun>) -> Self {
        Self { begun: Some(begun), ..decoded.into() }
    }

    /// `records` is never empty.
    fn first(&self) -> &quorate_client::ReadRecord {
        &self.records[0].read
    }

    /// The records, without those that are known to have gone to other workers.
    fn kept(&self) -> &[Taken] {
        match &self.begun {
            Some(begun) => &self.records[..(begun.end() - self.first_offset()) as usize],
            None => &self.records,
        }
    }

    /// The records, for a program that takes them all at once.
    fn begin_all(&self) -> &[Taken] {
        if let Some(begun) = &self.begun {
            begun.all();
        }
        self.kept()
    }

    /// One record, for a loop that has begun it.
    pub fn record(&self, py: Python<'_>, offset: u64) -> Option<ReadRecord> {
        let taken = self.kept().get((offset - self.first_offset()) as usize)?;
        Some(taken.clone().into_record(py))
    }
}

#[pymethods]
impl Batch {
    fn __len__(&self) -> usize {
        self.kept().len()
    }

    fn __iter__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyIterator>> {
        self.records(py)?.try_iter()
    }

    #[getter]
    pub fn first_offset(&self) -> u64 {
        self.first().offset
    }

    #[getter]
    fn next_offset(&self) -> u64 {
        self.first().offset + self.kept().len() as u64
    }

    #[getter]
    fn timestamp_ms(&self) -> u64 {
        self.first().timestamp_ms
    }

    #[getter]
    fn writer_epoch(&self) -> Option<u64> {
        self.origin.writer_epoch
    }

    #[getter]
    fn producer(&self) -> Option<(String, u64)> {
        self.origin.producer.map(|(id, sequence)| (id.to_string(), sequence))
    }

    fn values<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let records = self.begin_all().iter();
        PyList::new(py, records.map(|taken| PyBytes::new(py, &taken.read.record.value)))
    }

    fn records<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyList>> {
        let records = self.begin_all().iter().map(|taken| taken.clone().into_record(py));
        let records = records.map(|record| Bound::new(py, record)).collect::<PyResult<Vec<_>>>()?;
        PyList::new(py, records)
    }

    fn __repr__(&self) -> String {
        format!("Batch(first_offset={}, next_offset={})", self.first_offset(), self.next_offset())
    }
}
