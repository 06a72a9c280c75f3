//! From Python's records to a batch. The interpreter's lock is needed only to copy what the records
//! hold; they are checked and encoded without it.

use std::mem;

use bytes::{Bytes, BytesMut};
use pyo3::{
    exceptions::PyTypeError,
    prelude::*,
    types::{PyByteArray, PyBytes, PyList, PyMapping, PyMemoryView, PyString},
};
use quorate_client::{Batch, BatchBuilder, MAX_BATCH_BYTES, MAX_BATCH_RECORDS};

use crate::{
    batch::ReadRecord,
    failure::Failure,
    record::{Record, bytes},
};

/// Smaller appends are encoded in less time than it takes to get the lock back from a busy thread.
const WORTH_DETACHING: usize = 16 * 1024;

/// What the records of one append hold, copied from Python.
#[derive(Default)]
struct Copied {
    /// The values of the plain records, one after the other.
    values: BytesMut,
    items: Vec<Item>,
    /// Bytes of all records, roughly.
    size: usize,
}

enum Item {
    /// A value that ends here in `Copied::values`.
    Plain(usize),
    Full(Box<Record>),
}

impl Copied {
    /// Adds `object` if it is a record.
    fn add(&mut self, object: &Bound<'_, PyAny>) -> PyResult<bool> {
        if let Ok(bytes) = object.cast::<PyBytes>() {
            self.plain(bytes.as_bytes());
        } else if let Ok(text) = object.cast::<PyString>() {
            self.plain(text.to_str()?.as_bytes());
        } else if let Ok(record) = object.cast::<Record>() {
            self.full(record.get().clone());
        } else if let Ok(record) = object.cast::<ReadRecord>() {
            self.full(Record::from_read(record.get(), object.py()));
        } else if object.is_instance_of::<PyByteArray>() || object.is_instance_of::<PyMemoryView>()
        {
            self.plain(&bytes(object)?);
        } else if object.is_instance_of::<PyList>() {
            // The usual container: spares it the slow test for a mapping.
            return Ok(false);
        } else if let Ok(fields) = object.cast::<PyMapping>() {
            self.full(Record::from_fields(fields)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn plain(&mut self, value: &[u8]) {
        self.values.extend_from_slice(value);
        self.size += value.len();
        self.items.push(Item::Plain(self.values.len()));
    }

    fn full(&mut self, record: Record) {
        self.size += record.record.value.len() + record.record.key.as_ref().map_or(0, Bytes::len);
        self.items.push(Item::Full(Box::new(record)));
    }

    /// Whether it is too much for a batch already. The batch then says so, and an endless iterator
    /// ends.
    fn is_too_much(&self) -> bool {
        // A single record may be larger than a batch, so only the next one shows that it is too much.
        let is_too_large = self.items.len() > 1 && self.size > MAX_BATCH_BYTES;
        self.items.len() > MAX_BATCH_RECORDS || is_too_large
    }

    fn encode(self) -> quorate_client::Result<Batch> {
        let values = self.values.freeze();
        let mut batch = BatchBuilder::new();
        let mut begin = 0;
        for item in self.items {
            match item {
                Item::Plain(end) => batch.push(values.slice(mem::replace(&mut begin, end)..end))?,
                Item::Full(full) => batch.push_detailed(full.record, &full.details)?,
            }
        }
        batch.build()
    }
}

/// Makes a batch of one record or of several.
pub fn pack(records: &Bound<'_, PyAny>) -> PyResult<Batch> {
    let mut copied = Copied::default();
    if !copied.add(records)? {
        let several = records.try_iter().map_err(|_| no_record(records))?;
        for record in several {
            let record = record?;
            if !copied.add(&record)? {
                return Err(no_record(&record));
            }
            if copied.is_too_much() {
                break;
            }
        }
    }
    let batch = match copied.size < WORTH_DETACHING {
        true => copied.encode(),
        false => records.py().detach(|| copied.encode()),
    };
    batch.map_err(|error| Failure::Sdk(error).into())
}

fn no_record(object: &Bound<'_, PyAny>) -> PyErr {
    let name = object.get_type().name().map_or_else(|_| "?".to_owned(), |name| name.to_string());
    PyTypeError::new_err(format!(
        "a record is a dict with a 'value', str, bytes or quorate.Record, not {name}"
    ))
}
