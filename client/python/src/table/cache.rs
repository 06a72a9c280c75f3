//! A table in memory.

use std::{
    sync::Mutex,
    task::{Context, Poll, Waker},
};

use pyo3::{IntoPyObjectExt, prelude::*};
use quorate_client::{Level, table};

use super::{Freshness, Key, required};
use crate::{
    failure::Failure,
    pending::Pending,
    process::{Owned, Process},
    results::ToPython,
};

/// A cache on its way to Python.
#[derive(Clone)]
pub struct Loaded {
    pub cache: table::Cache,
    /// For reads that name none.
    pub level: Level,
}

impl ToPython for Loaded {
    fn to_python(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Cache(Owned::new(Mutex::new(Some(self.clone())))).into_py_any(py)
    }
}

/// `None` after it is closed.
#[pyclass(frozen, module = "quorate._native")]
pub struct Cache(Owned<Mutex<Option<Loaded>>>);

impl Cache {
    fn loaded(&self) -> Result<Loaded, Failure> {
        let loaded = self.0.get()?.lock().expect("nothing panics while holding it");
        loaded.clone().ok_or(Failure::Closed("cache"))
    }
}

#[pymethods]
impl Cache {
    fn get(&self, py: Python<'_>, keys: Vec<Key>, freshness: Freshness<'_>) -> PyResult<Pending> {
        let Loaded { cache, level } = self.loaded()?;
        let required = required(freshness, level)?;
        let keys: Vec<_> = keys.into_iter().map(|key| key.0).collect();
        let mut get = Box::pin(async move { cache.get_many(keys, &required).await });
        // A local answer is ready at once. Waking another thread for it would cost more than the read.
        let _runtime = Process::current(py).runtime.enter();
        Ok(match get.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(found) => Pending::ready(Ok(Box::new(found.map_err(Failure::Sdk)?))),
            Poll::Pending => Pending::spawn(py, get),
        })
    }

    #[getter]
    fn age(&self) -> PyResult<Option<f64>> {
        Ok(self.loaded()?.cache.age().map(|age| age.as_secs_f64()))
    }

    #[getter]
    fn failure(&self, py: Python<'_>) -> PyResult<Option<Py<PyAny>>> {
        let failure = self.loaded()?.cache.failure();
        Ok(failure.map(|error| Failure::Sdk(error).to_error(py).into_value(py).into_any()))
    }

    fn close(&self) -> PyResult<()> {
        *self.0.get()?.lock().expect("nothing panics while holding it") = None;
        Ok(())
    }
}
