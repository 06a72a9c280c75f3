//! Tables: gets and writes, and opening everything else.

// The arguments are those of the Python functions.
#![expect(clippy::too_many_arguments)]

mod cache;
mod results;

use std::time::Duration;

use bytes::Bytes;
use pyo3::{
    prelude::*,
    types::{PyList, PyString, PyTuple},
};
use quorate_client::{
    Consistency, Level,
    table::{self, TableLimits},
    topic::MAX_PARTITIONS,
};

pub use self::cache::Cache;
use crate::{
    arguments::{
        Number, ReadLevel, Seconds, consistency, invalid, part_conditions, plain, positive,
    },
    client::Client,
    failure::Failure,
    packing::pack,
    pending::Pending,
    process::Owned,
    record::bytes,
    stream::Stream,
};

/// A `quorate.TableLimits`.
pub struct RowLimits(pub TableLimits);

impl<'a, 'py> FromPyObject<'a, 'py> for RowLimits {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        let keep = object.getattr("keep_deletions")?.extract::<Option<Seconds>>()?;
        let max_bytes = plain(object.getattr("max_bytes")?.extract()?);
        Ok(Self(TableLimits { max_bytes, keep_deletions: keep.map(|keep| keep.0) }))
    }
}

/// A time to live. Python has seconds, and infinity for "never".
pub struct Ttl {
    /// As on the wire, where 0 is "never".
    pub ms: u64,
}

impl Ttl {
    pub fn seconds(ms: u64) -> f64 {
        if ms == 0 { f64::INFINITY } else { Duration::from_millis(ms).as_secs_f64() }
    }

    pub fn finite(self) -> Option<Duration> {
        (self.ms > 0).then(|| Duration::from_millis(self.ms))
    }
}

impl<'a, 'py> FromPyObject<'a, 'py> for Ttl {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        let seconds: f64 = object.extract()?;
        if seconds == f64::INFINITY {
            return Ok(Self { ms: 0 });
        }
        let Seconds(ttl) = object.extract()?;
        match u64::try_from(ttl.as_nanos().div_ceil(1_000_000)) {
            Ok(ms) if ms > 0 => Ok(Self { ms }),
            _ => Err(invalid("a time to live is a positive number of seconds, or math.inf")),
        }
    }
}

/// A key, as text or bytes.
pub struct Key(pub Bytes);

impl<'a, 'py> FromPyObject<'a, 'py> for Key {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        bytes(&object).map(Self)
    }
}

/// The arguments `level`, `at_least`, `bookmark` and `on_unmet` of a read.
type Freshness<'py> = (Option<ReadLevel>, Option<Bound<'py, PyAny>>, Option<String>, String);

fn required(freshness: Freshness<'_>, default: Level) -> PyResult<Consistency> {
    let (level, at_least, bookmark, on_unmet) = freshness;
    consistency(level, default, at_least.as_ref(), bookmark.as_deref(), &on_unmet)
}

/// The table of this name, or one of its partitions.
pub fn handle(
    client: &quorate_client::Client,
    session: Option<&quorate_client::Session>,
    name: &str,
    partition: Option<Number>,
) -> PyResult<table::Table> {
    let table = session.map_or_else(|| client.table(name), |session| session.table(name));
    let Some(Number(index)) = partition else { return Ok(table) };
    match u32::try_from(index) {
        Ok(index) if index < MAX_PARTITIONS => Ok(table.partition(index)),
        _ => Err(invalid(format!("a partition is from 0 to {}, not {index}", MAX_PARTITIONS - 1))),
    }
}

/// The write that a `quorate.Write` describes.
pub fn write(
    client: &quorate_client::Client,
    session: Option<&quorate_client::Session>,
    given: &Bound<'_, PyAny>,
) -> PyResult<table::Write> {
    let log: String = given.getattr("log")?.extract()?;
    let records = given.getattr("records")?;
    let is_list = records.is_instance_of::<PyList>() || records.is_instance_of::<PyTuple>();
    let has_records = !(is_list && records.is_empty()?);
    // A write with only conditions changes nothing that the session would have to see.
    let session = session.filter(|_| has_records);
    let table = handle(client, session, &log, given.getattr("partition")?.extract()?)?;
    let mut write = table.write().options(part_conditions(given)?);
    if has_records {
        write = write.batch(pack(&records)?);
    }
    for item in given.getattr("expect")?.call_method0("items")?.try_iter()? {
        let (Key(key), offset) = item?.extract::<(Key, Bound<'_, PyAny>)>()?;
        write = match offset.eq("any")? {
            true => write.if_present(key),
            false if offset.is_instance_of::<PyString>() => {
                let version = offset.extract::<String>()?.parse::<table::RowVersion>();
                let refused = |why| crate::arguments::invalid(format!("{offset:?}: {why}"));
                write.if_version(key, version.map_err(refused)?)
            }
            false => write.expect(key, plain(offset.extract::<Option<Number>>()?).into()),
        };
    }
    Ok(write)
}

/// The reads of a table. Most of its writes are calls of the client.
#[pyclass(frozen, module = "quorate._native")]
pub struct Table {
    table: Owned<table::Table>,
    client: Py<Client>,
    /// For reads that name none.
    level: Level,
}

impl Table {
    pub fn new(table: table::Table, client: Py<Client>, level: Level) -> Self {
        Self { table: Owned::new(table), client, level }
    }

    /// Fails if the client was closed.
    fn sdk(&self) -> Result<&table::Table, Failure> {
        self.client.get().sdk()?;
        self.table.get()
    }
}

#[pymethods]
impl Table {
    fn get(&self, py: Python<'_>, keys: Vec<Key>, freshness: Freshness<'_>) -> PyResult<Pending> {
        let table = self.sdk()?.clone();
        let required = required(freshness, self.level)?;
        let keys: Vec<_> = keys.into_iter().map(|key| key.0).collect();
        Ok(Pending::spawn(py, async move { table.get_many(keys, &required).await }))
    }

    fn scan(
        &self,
        py: Python<'_>,
        prefix: Key,
        from_key: Key,
        to_key: Option<Key>,
        from_offset: Option<Number>,
        max_rows: Option<Number>,
        reverse: bool,
        keys_only: bool,
        freshness: Freshness<'_>,
    ) -> PyResult<Stream> {
        let scan = self.sdk()?.scan().prefix(prefix.0).from_key(from_key.0);
        let mut scan = scan.consistency(required(freshness, self.level)?);
        if let Some(Key(key)) = to_key {
            scan = scan.to_key(key);
        }
        if let Some(Number(offset)) = from_offset {
            scan = scan.from_offset(offset);
        }
        if let Some(rows) = max_rows {
            scan = scan.max_rows(positive("max_rows", rows)?);
        }
        if reverse {
            scan = scan.reverse();
        }
        if keys_only {
            scan = scan.keys_only();
        }
        Ok(Stream::scan(py, scan))
    }

    fn delete_prefix(
        &self,
        py: Python<'_>,
        prefix: Key,
        writer_epoch: Option<Number>,
    ) -> PyResult<Pending> {
        let table = self.sdk()?.clone();
        Ok(Pending::spawn(py, async move {
            match plain(writer_epoch) {
                Some(epoch) => table.delete_prefix_fenced(prefix.0, epoch).await,
                None => table.delete_prefix(prefix.0).await,
            }
        }))
    }

    fn follow(
        &self,
        py: Python<'_>,
        prefix: Key,
        resume_timeout: Option<Seconds>,
        freshness: Freshness<'_>,
    ) -> PyResult<Stream> {
        let follow = self.sdk()?.follow(prefix.0).consistency(required(freshness, self.level)?);
        Ok(Stream::follow(py, follow.resume_timeout(resume_timeout.map(|timeout| timeout.0))))
    }

    fn cached(&self, py: Python<'_>, prefix: Key, level: Option<ReadLevel>) -> PyResult<Pending> {
        let table = self.sdk()?.clone();
        let level = level.map_or(self.level, |level| level.0);
        Ok(Pending::spawn(py, async move {
            table.cached_prefix(prefix.0).await.map(|cache| cache::Loaded { cache, level })
        }))
    }
}
