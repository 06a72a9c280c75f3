//! What calls about tables return.

use pyo3::{
    IntoPyObjectExt,
    prelude::*,
    types::{PyBytes, PyDict},
};
use quorate_client::table::{DeletedRows, FollowEvent, FoundMany, Row, TableInfo, TableLimits};

use super::Ttl;
use crate::results::{ToPython, dataclass};

impl ToPython for TableInfo {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let limits = self.limits.as_ref().map(TableLimits::from).unwrap_or_default();
        let default_ttl_ms = self.limits.as_ref().and_then(|limits| limits.default_ttl_ms);
        let keep = limits.keep_deletions.map(|keep| keep.as_secs_f64());
        let limits =
            dataclass!(py, TableLimits { max_bytes: limits.max_bytes, keep_deletions: keep })?;
        dataclass!(
            py,
            TableInfo {
                keys: self.keys,
                size: self.bytes,
                limits: limits,
                incomplete: self.incomplete,
                default_ttl: default_ttl_ms.map(Ttl::seconds),
            }
        )
    }
}

impl ToPython for Row {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let headers =
            self.headers.iter().map(|(name, value)| (name.as_str(), PyBytes::new(py, value)));
        dataclass!(
            py,
            Row {
                key: PyBytes::new(py, &self.key),
                value: PyBytes::new(py, &self.value),
                offset: self.offset,
                timestamp_ms: self.timestamp_ms,
                headers: headers.collect::<Vec<_>>(),
                deleted: self.deleted,
                record_timestamp_ms: self.record_timestamp_ms,
                null_headers: self.null_headers.clone(),
                ttl: self.ttl_ms.map(Ttl::seconds),
            }
        )
    }
}

impl ToPython for DeletedRows {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        dataclass!(
            py,
            DeletedRows {
                rows: self.rows,
                position: self.position.to_python(py)?,
                bookmark: self.bookmark.to_string(),
            }
        )
    }
}

impl ToPython for FoundMany {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let rows = self.rows.iter().map(|row| row.to_python(py)).collect::<PyResult<Vec<_>>>()?;
        dataclass!(
            py,
            FoundMany {
                rows: rows,
                header: self.header.to_python(py)?,
                local: self.local,
                unanswered: self.unanswered.clone(),
                first_version: self.first_version().map(|version| version.to_string()),
            }
        )
    }
}

impl ToPython for FollowEvent {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self {
            Self::Put(row) => row.to_python(py),
            Self::Deleted { key, offset } => {
                dataclass!(py, Deleted { key: PyBytes::new(py, key), offset: *offset })
            }
            Self::Synced(header) => dataclass!(py, Synced { header: header.to_python(py)? }),
            Self::Rescan => py.import("quorate")?.call_method0("Rescan")?.into_py_any(py),
            Self::Header(header) => header.to_python(py),
            // Of a newer SDK.
            _ => Ok(py.None()),
        }
    }
}
