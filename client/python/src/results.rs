//! What calls return. The classes of rare results are dataclasses that `quorate` exports.

use pyo3::{
    IntoPyObjectExt,
    prelude::*,
    types::{PyBytes, PyDict, PyList},
};
use quorate_client::{
    AvailableLogs, CreatedLog, CursorInfo, CursorMode, DeadLetter, Fenced, LogInfo, LogsPage,
    Missed, OnFull, ReadHeader, Receipt, Retained, RetentionPolicy, Trimmed,
};
use quorate_proto::v1 as wire;

use crate::failure::Failure;

/// A result of a task, which Python may ask for more than once.
pub trait ToPython: Send + Sync {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>>;
}

impl ToPython for () {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Ok(py.None())
    }
}

impl ToPython for bool {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.into_py_any(py)
    }
}

impl ToPython for u64 {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.into_py_any(py)
    }
}

impl<T: ToPython> ToPython for Option<T> {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.as_ref().map_or_else(|| Ok(py.None()), |value| value.to_python(py))
    }
}

/// A point in the history of a group of logs.
#[pyclass(frozen, eq, hash, module = "quorate")]
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Position(pub quorate_client::Position);

#[pymethods]
impl Position {
    #[new]
    fn new(text: &str) -> PyResult<Self> {
        let position = text.parse().map_err(|_| {
            Failure::Invalid(format!(
                "{text:?} is no position: it is text that str(position) has made"
            ))
        });
        Ok(Self(position?))
    }

    fn __str__(&self) -> String {
        self.0.to_string()
    }

    fn __repr__(&self) -> String {
        format!("Position('{}')", self.0)
    }

    fn __getnewargs__(&self) -> (String,) {
        (self.0.to_string(),)
    }
}

/// Where appended records are.
#[pyclass(frozen, module = "quorate")]
pub struct Appended(pub quorate_client::Appended, Option<Receipt>);

impl ToPython for quorate_client::Appended {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Appended(self.clone(), None).into_py_any(py)
    }
}

impl ToPython for (quorate_client::Appended, Option<Receipt>) {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Appended(self.0.clone(), self.1.clone()).into_py_any(py)
    }
}

impl ToPython for (Vec<quorate_client::Appended>, Option<Receipt>) {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let each = self.0.iter().map(|appended| Appended(appended.clone(), self.1.clone()));
        PyList::new(py, each)?.into_py_any(py)
    }
}

#[pymethods]
impl Appended {
    #[getter]
    fn first_offset(&self) -> u64 {
        self.0.first_offset
    }

    #[getter]
    fn next_offset(&self) -> u64 {
        self.0.next_offset
    }

    #[getter]
    fn timestamp_ms(&self) -> u64 {
        self.0.timestamp_ms
    }

    #[getter]
    fn deduplicated(&self) -> bool {
        self.0.deduplicated
    }

    #[getter]
    fn incarnation(&self) -> u64 {
        self.0.incarnation
    }

    #[getter]
    fn position(&self) -> Position {
        Position(self.0.position.clone())
    }

    #[getter]
    fn bookmark(&self) -> String {
        self.0.bookmark().to_string()
    }

    #[getter]
    fn durable_on(&self) -> Option<Vec<u64>> {
        self.1.as_ref().map(|receipt| receipt.durable_on.clone())
    }

    fn __repr__(&self) -> String {
        format!(
            "Appended(first_offset={}, next_offset={})",
            self.0.first_offset, self.0.next_offset
        )
    }
}

/// Appends to several logs.
impl ToPython for Vec<quorate_client::Appended> {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let each =
            self.iter().map(|appended| appended.to_python(py)).collect::<PyResult<Vec<_>>>()?;
        PyList::new(py, each)?.into_py_any(py)
    }
}

/// Makes an instance of a dataclass: `dataclass!(py, Name { field: value, … })`.
macro_rules! dataclass {
    ($py:expr, $name:ident { $($field:ident: $value:expr),+ $(,)? }) => {{
        let fields = PyDict::new($py);
        $(fields.set_item(stringify!($field), $value)?;)+
        $py.import("quorate")?.getattr(stringify!($name))?.call((), Some(&fields))?.into_py_any($py)
    }};
}
pub(crate) use dataclass;

/// A level as nodes send it. `None` for none, and for one that a newer release has added.
fn level(py: Python<'_>, level: Option<&wire::ReadLevel>) -> PyResult<Option<Py<PyAny>>> {
    let Some(level) = level else { return Ok(None) };
    match (level.level(), level.max_staleness_ms) {
        (wire::Level::Linearizable, _) => "linearizable".into_py_any(py).map(Some),
        (wire::Level::Eventual, _) => "eventual".into_py_any(py).map(Some),
        (wire::Level::Bounded, bound @ Some(_)) => {
            dataclass!(py, Bounded { seconds: seconds(bound) }).map(Some)
        }
        (wire::Level::Bounded | wire::Level::Unspecified, _) => Ok(None),
    }
}

fn seconds(ms: Option<u64>) -> Option<f64> {
    ms.map(|ms| ms as f64 / 1000.0)
}

impl ToPython for LogInfo {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let retention =
            RetentionPolicy::of(self).map(|RetentionPolicy { limits, trim_acknowledged }| {
                dataclass!(
                    py,
                    Retention {
                        max_age: limits.max_age.map(|age| age.as_secs_f64()),
                        max_bytes: limits.max_bytes,
                        max_records: limits.max_records,
                        refuse_when_full: limits.on_full == OnFull::RefuseAppends,
                        delete_idle: limits.delete_idle.map(|idle| idle.as_secs_f64()),
                        trim_acknowledged: trim_acknowledged,
                    }
                )
            });
        dataclass!(
            py,
            LogInfo {
                name: &self.name,
                incarnation: self.incarnation,
                start_offset: self.start_offset,
                next_offset: self.next_offset,
                writer_epoch: self.writer_epoch,
                created_ms: self.created_ms,
                last_timestamp_ms: self.last_timestamp_ms,
                stored_bytes: self.stored_bytes,
                level: level(py, self.read_level.as_ref())?,
                retention: retention.transpose()?,
                archive_reads: self.archive_reads,
                copying: Some(self.copying.as_str()).filter(|label| !label.is_empty()),
                mirror: Some(self.mirror.as_str()).filter(|link| !link.is_empty()),
                partial: self.partial,
                table: self.table.to_python(py)?,
            }
        )
    }
}

impl ToPython for ReadHeader {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(
            py,
            ReadHeader {
                position: Position(quorate_client::Position::from_bytes(self.position.clone())),
                age: seconds(self.age_ms),
                served_by: self.served_by,
                leader: self.leader.as_ref().map(|leader| leader.address.as_str()),
                start_offset: self.start_offset,
                next_offset: self.next_offset,
                incarnation: self.incarnation,
                level: level(py, self.given.as_ref())?,
                entries_behind: self.entries_behind,
                position_unmet: self.position_unmet,
                zone: self.zone.as_str(),
            }
        )
    }
}

/// A log's description, and how fresh it is.
impl ToPython for (LogInfo, ReadHeader) {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(py, Description { log: self.0.to_python(py)?, header: self.1.to_python(py)? })
    }
}

impl ToPython for CreatedLog {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(
            py,
            CreatedLog {
                log: self.log.to_python(py)?,
                created: self.created,
                position: Position(self.position.clone()),
            }
        )
    }
}

impl ToPython for LogsPage {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let logs = self.logs.iter().map(|log| log.to_python(py)).collect::<PyResult<Vec<_>>>()?;
        (logs, self.next_page.as_deref()).into_py_any(py)
    }
}

impl ToPython for AvailableLogs {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let logs = self.logs.iter().map(|log| log.to_python(py)).collect::<PyResult<Vec<_>>>()?;
        let missing_groups = self.missing_groups.clone();
        (logs, self.next_page.as_deref(), missing_groups, self.lacks_first_site).into_py_any(py)
    }
}

impl ToPython for Fenced {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(
            py,
            Fence {
                writer_epoch: self.writer_epoch,
                incarnation: self.incarnation,
                next_offset: self.next_offset,
                position: Position(self.position.clone()),
            }
        )
    }
}

impl ToPython for Trimmed {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(
            py,
            Trim { start_offset: self.start_offset, position: Position(self.position.clone()) }
        )
    }
}

impl ToPython for Retained {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(
            py,
            Retained { log: self.log.to_python(py)?, first_kept_offset: self.first_kept_offset }
        )
    }
}

impl ToPython for quorate_client::Position {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Position(self.clone()).into_py_any(py)
    }
}

impl ToPython for CursorInfo {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let claim = |claim: &quorate_client::CursorClaim| {
            dataclass!(
                py,
                CursorClaim {
                    claim: claim.claim,
                    worker: &claim.worker,
                    lease_left: seconds(Some(claim.lease_left_ms)),
                }
            )
        };
        let hold = self.hold.as_ref().map(|hold| {
            dataclass!(
                py,
                CursorHold { max_bytes: hold.max_bytes, max_age: seconds(hold.max_age_ms) }
            )
        });
        let jobs = self.jobs.as_ref().map(|jobs| {
            dataclass!(
                py,
                CursorJobs {
                    ready: jobs.ready,
                    running: jobs.running,
                    delayed: jobs.delayed,
                    full: jobs.full,
                }
            )
        });
        dataclass!(
            py,
            CursorInfo {
                name: &self.name,
                shared: CursorMode::of(self) == CursorMode::Shared,
                offset: self.offset,
                behind_records: self.behind_records,
                behind_bytes: self.behind_bytes,
                oldest_ms: self.oldest_ms,
                claims: self.claims.iter().map(claim).collect::<PyResult<Vec<_>>>()?,
                state: PyBytes::new(py, &self.state),
                hold: hold.transpose()?,
                missed_records: self.missed_records,
                dead_letters: self.dead_letters,
                dead_letter_log: Some(&self.dead_letter_log).filter(|log| !log.is_empty()),
                jobs: jobs.transpose()?,
            }
        )
    }
}

impl ToPython for Vec<CursorInfo> {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.iter()
            .map(|cursor| cursor.to_python(py))
            .collect::<PyResult<Vec<_>>>()?
            .into_py_any(py)
    }
}

impl ToPython for DeadLetter {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(
            py,
            DeadLetter {
                offset: self.offset,
                log: &self.log,
                attempts: self.attempts,
                error: &self.error,
            }
        )
    }
}

impl ToPython for Missed {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(py, Missed { offsets: self.offsets.to_python(py)?, records: self.records })
    }
}
