//! A delivery, as Python sees it.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use pyo3::prelude::*;
use quorate_client::{AppendOptions, AppendPart, MAX_DELAY, Missed};

use super::{
    Consumer, Jobs, Shared,
    state::{Arrived, Verdict, Word, Work},
};
use crate::{
    arguments::Seconds,
    batch::{Batch, ReadRecord},
    begun::Begun,
    failure::Failure,
    packing::pack,
    pending::Pending,
    record::bytes,
    results::ToPython,
};

/// The cluster refuses more, and a worker whose acknowledgement is refused loses its claim.
const MAX_STATE_BYTES: usize = 4096;

/// The SDK's `give_back` would shorten a longer delay.
fn checked_delay(Seconds(delay): Seconds) -> Result<Duration, Failure> {
    match delay <= MAX_DELAY {
        true => Ok(delay),
        false => Err(Failure::Invalid("a delay is at most a day".to_owned())),
    }
}

/// Records to work on.
#[pyclass(frozen, module = "quorate._native")]
pub struct Delivery {
    /// Not dropped, and so not closed, before its deliveries.
    consumer: Py<Consumer>,
    work: Arc<Work>,
    pub(super) begun: Arc<Begun>,
    #[pyo3(get)]
    batch: Py<Batch>,
    #[pyo3(get)]
    deliveries: u32,
    missed: Option<Missed>,
}

impl Delivery {
    pub(super) fn new(
        consumer: &Bound<'_, Consumer>,
        Arrived { work, records }: Arrived,
        missed: Option<Missed>,
    ) -> PyResult<Self> {
        let is_shared = !consumer.get().0.get()?.ordered;
        let begun = Arc::new(Begun::new(work.delivery.clone(), is_shared));
        Ok(Self {
            consumer: consumer.clone().unbind(),
            deliveries: work.delivery.deliveries,
            work: Arc::new(work),
            batch: Py::new(consumer.py(), Batch::of_delivery(records, begun.clone()))?,
            begun,
            missed,
        })
    }

    pub(super) fn batch(&self) -> &Batch {
        self.batch.get()
    }

    fn shared(&self) -> Result<&Arc<Shared>, Failure> {
        self.consumer.get().0.get()
    }

    /// The offset of one record, or the offsets of all, which then count as begun.
    fn offsets(&self, record: Option<&Bound<'_, ReadRecord>>) -> PyResult<Range<u64>> {
        let all = self.work.delivery.batch.offsets();
        let Some(record) = record else {
            self.begun.all();
            return Ok(all.start..self.begun.end());
        };
        let offset = record.get().offset();
        if !all.contains(&offset) {
            let message = format!("the record at offset {offset} is not one of this delivery");
            return Err(Failure::Invalid(message).into());
        }
        Ok(offset..offset + 1)
    }

    /// The same, for records that go back. On an ordered cursor, all later ones go with them.
    fn offsets_back(&self, record: Option<&Bound<'_, ReadRecord>>) -> PyResult<Range<u64>> {
        let offsets = self.offsets(record)?;
        Ok(if self.shared()?.ordered { offsets.start..u64::MAX } else { offsets })
    }

    /// Whether a loop over the records that began in `round` may go on with the one at `offset`.
    pub(super) fn goes_on(&self, round: u64, offset: u64) -> bool {
        // A forked child can still read the records, but knows nothing about the claim.
        let Ok(shared) = self.shared() else { return true };
        let lost = self.work.delivery.is_lost();
        let state = shared.state();
        let is_back = offset >= self.work.returned.load(Ordering::Relaxed);
        !lost && !is_back && (state.round == round || offset < state.returned)
    }

    fn settle_failure(
        &self,
        record: &Bound<'_, ReadRecord>,
        error: String,
        verdict: Verdict,
    ) -> PyResult<Pending> {
        let offset = self.offsets(Some(record))?.start;
        let work = self.work.clone();
        Ok(self.shared()?.spawn(record.py(), |shared| async move {
            shared.fail(&work, offset, &error, verdict).await
        }))
    }
}

#[pymethods]
impl Delivery {
    #[getter]
    fn missed(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.missed.to_python(py)
    }

    #[getter]
    fn partition(&self) -> u32 {
        self.work.delivery.partition()
    }

    #[getter]
    fn log(&self) -> &str {
        self.work.delivery.log()
    }

    #[getter]
    fn state(&self) -> &[u8] {
        self.work.delivery.state()
    }

    #[getter]
    fn lost(&self) -> PyResult<bool> {
        self.shared()?;
        Ok(self.work.delivery.is_lost())
    }

    /// Starts a loop. `None` if the records are mere data: the consumer is closed, or belongs to the parent of this
    /// process.
    fn jobs(slf: &Bound<'_, Self>) -> Option<Jobs> {
        let state = slf.get().shared().ok()?.state();
        (!state.closed).then(|| Jobs::new(slf.clone().unbind(), state.round))
    }

    fn attempts(&self, record: &Bound<'_, ReadRecord>) -> PyResult<u32> {
        Ok(self.work.delivery.attempts(self.offsets(Some(record))?.start))
    }

    fn untried(&self) -> PyResult<()> {
        let mut state = self.shared()?.state();
        if state.closed {
            return Err(Failure::Closed("consumer").into());
        }
        state.untried = Some(self.work.clone());
        Ok(())
    }

    fn fail(
        &self,
        record: &Bound<'_, ReadRecord>,
        error: String,
        delay: Seconds,
    ) -> PyResult<Pending> {
        self.settle_failure(record, error, Verdict::Fail(checked_delay(delay)?))
    }

    fn retry(&self, record: &Bound<'_, ReadRecord>, error: String) -> PyResult<Pending> {
        self.settle_failure(record, error, Verdict::Retry)
    }

    fn reject(&self, record: &Bound<'_, ReadRecord>, error: String) -> PyResult<Pending> {
        self.settle_failure(record, error, Verdict::Reject)
    }

    fn postpone(
        &self,
        py: Python<'_>,
        record: Option<&Bound<'_, ReadRecord>>,
        delay: Seconds,
    ) -> PyResult<Pending> {
        let delay = checked_delay(delay)?;
        let offsets = self.offsets_back(record)?;
        let work = self.work.clone();
        let postpone =
            |shared: Arc<Shared>| async move { shared.postpone(&work, offsets, delay).await };
        Ok(self.shared()?.spawn(py, postpone))
    }

    fn done(&self, py: Python<'_>, record: Option<&Bound<'_, ReadRecord>>) -> PyResult<()> {
        let mut offsets = self.offsets(record)?;
        if self.shared()?.ordered {
            offsets.start = 0;
        }
        let done = self.work.settle(&offsets).into_iter().map(Word::Done).collect();
        Ok(self.consumer.get().say(py, &self.work, done)?)
    }

    fn give_back(
        &self,
        py: Python<'_>,
        record: Option<&Bound<'_, ReadRecord>>,
        delay: Seconds,
    ) -> PyResult<()> {
        let delay = checked_delay(delay)?;
        let offsets = self.offsets_back(record)?;
        let back = self.work.settle(&offsets).into_iter().map(|span| Word::Back(span, delay));
        Ok(self.consumer.get().say(py, &self.work, back.collect())?)
    }

    fn set_state(&self, py: Python<'_>, state: &Bound<'_, PyAny>) -> PyResult<()> {
        let state = bytes(state)?;
        if state.len() > MAX_STATE_BYTES {
            let message =
                format!("a state has at most {MAX_STATE_BYTES} bytes, not {}", state.len());
            return Err(Failure::Invalid(message).into());
        }
        let consumer = self.consumer.get();
        consumer.say(py, &self.work, vec![Word::State(state.clone())])?;
        consumer.0.get()?.state().left = state;
        Ok(())
    }

    /// `parts`: the names of logs, with records for each.
    fn append(&self, py: Python<'_>, parts: Vec<(String, Bound<'_, PyAny>)>) -> PyResult<Pending> {
        let part = |(log, records): (String, Bound<'_, PyAny>)| -> PyResult<AppendPart> {
            Ok(AppendPart { log, batch: pack(&records)?, options: AppendOptions::default() })
        };
        let parts = parts.into_iter().map(part).collect::<PyResult<Vec<_>>>();
        // A loop over records that others have taken over may produce no results. The SDK reports the loss.
        let is_gone = self.offsets(None)?.is_empty() || self.lost()?;
        let parts = if is_gone { Vec::new() } else { parts? };
        let work = self.work.clone();
        Ok(self.shared()?.spawn(py, |shared| async move { shared.append(&work, parts).await }))
    }
}
