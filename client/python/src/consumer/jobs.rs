//! A loop over the records of a delivery.

use std::mem;

use pyo3::prelude::*;

use super::Delivery;
use crate::{batch::ReadRecord, process::Owned};

enum Stage {
    /// The SDK learns of a loop only when it takes its first record.
    New,
    /// `None`: all records had begun before.
    Running(Option<Owned<quorate_client::Jobs>>),
    Ended,
}

/// Gives each record when its work begins.
#[pyclass(module = "quorate._native")]
pub struct Jobs {
    delivery: Py<Delivery>,
    /// That of the consumer when the loop began.
    round: u64,
    offset: u64,
    stage: Stage,
}

impl Jobs {
    pub(super) fn new(delivery: Py<Delivery>, round: u64) -> Self {
        let offset = delivery.get().batch().first_offset();
        Self { delivery, round, offset, stage: Stage::New }
    }
}

#[pymethods]
impl Jobs {
    fn __iter__(slf: PyRef<'_, Self>) -> PyRef<'_, Self> {
        slf
    }

    fn __next__(&mut self, py: Python<'_>) -> Option<ReadRecord> {
        let delivery = self.delivery.get();
        let mut jobs = match mem::replace(&mut self.stage, Stage::Ended) {
            Stage::New => delivery.begun.jobs().map(Owned::new),
            Stage::Running(jobs) => jobs,
            Stage::Ended => return None,
        };
        if !delivery.goes_on(self.round, self.offset) {
            return None;
        }
        if let Some(Ok(jobs)) = jobs.as_mut().map(Owned::get_mut)
            && jobs.next().is_none()
        {
            delivery.begun.end_at(self.offset);
            return None;
        }
        let record = delivery.batch().record(py, self.offset)?;
        self.offset += 1;
        self.stage = Stage::Running(jobs);
        Some(record)
    }
}
