//! What calls about whole topics and lists of cursors return.

use std::{collections::BTreeMap, ops::Range};

use pyo3::{IntoPyObjectExt, prelude::*, types::PyDict};
use quorate_client::{
    CursorsPage, ListedCursor,
    topic::{Defaults, GroupLag, Lag, Listed, Listing},
};

use crate::{
    batch::{Batch, Decoded},
    results::{ToPython, dataclass},
};

/// A batch, a gap or a row, and its partition. Python gets a pair.
pub struct InPartition<T>(pub u32, pub T);

impl<T: ToPython> ToPython for InPartition<T> {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        (self.0, self.1.to_python(py)?).into_py_any(py)
    }
}

impl ToPython for Decoded {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Batch::from(self.clone()).into_py_any(py)
    }
}

impl ToPython for Range<u64> {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        py.import("builtins")?.call_method1("range", (self.start, self.end))?.into_py_any(py)
    }
}

impl ToPython for Listing {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let info = |Listed { topic, .. }: &Listed| {
            dataclass!(
                py,
                TopicInfo {
                    name: topic.name(),
                    partitions: topic.partitions,
                    settings: topic.settings_in_effect().iter().collect::<BTreeMap<_, _>>(),
                }
            )
        };
        self.topics.iter().map(info).collect::<PyResult<Vec<_>>>()?.into_py_any(py)
    }
}

impl ToPython for Defaults {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let settings: BTreeMap<_, _> = self.for_topics().iter().collect();
        dataclass!(py, TopicDefaults { partitions: self.partitions(), settings: settings })
    }
}

impl ToPython for Lag {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let group = |group: &GroupLag| {
            let records: Vec<u64> = group.partitions.iter().map(|lag| lag.records).collect();
            dataclass!(
                py,
                GroupLag { name: group.name(), kafka: group.is_kafka(), by_partition: records }
            )
        };
        self.groups.iter().map(group).collect::<PyResult<Vec<_>>>()?.into_py_any(py)
    }
}

impl ToPython for CursorsPage {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let listed = |listed: &ListedCursor| {
            dataclass!(py, ListedCursor { log: &listed.log, cursor: listed.cursor.to_python(py)? })
        };
        let cursors = self.cursors.iter().map(listed).collect::<PyResult<Vec<_>>>()?;
        (cursors, self.next_page.as_deref()).into_py_any(py)
    }
}
