//! A consumer waits out an outage of any length, and tells its program when one begins and ends.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use super::builder::Callback;
use crate::{
    errors::{Error, Result},
    runtime,
};

/// The pause before a call is repeated. Each call has already retried until its deadline.
const PAUSE: Duration = Duration::from_millis(250);

pub(super) type OnOutage = Callback<dyn Fn(Option<&Error>) + Send + Sync>;

#[derive(Debug)]
pub(super) struct Outage {
    ongoing: AtomicBool,
    report: Option<OnOutage>,
}

impl Outage {
    pub(super) fn new(report: Option<OnOutage>) -> Self {
        Self { ongoing: AtomicBool::new(false), report }
    }

    pub(super) fn is_ongoing(&self) -> bool {
        self.ongoing.load(Ordering::Relaxed)
    }

    /// Notes the result of a call to the cluster.
    pub(super) fn note(&self, error: Option<&Error>) {
        let error = error.filter(|error| error.is_retryable());
        if self.ongoing.swap(error.is_some(), Ordering::Relaxed) != error.is_some()
            && let Some(Callback(report)) = &self.report
        {
            report(error);
        }
    }

    /// Notes a retryable error, and waits before the next attempt.
    pub(super) async fn pause(&self, error: &Error) {
        self.note(Some(error));
        runtime::sleep(PAUSE.max(error.retry_after())).await;
    }

    /// Repeats a call until it succeeds, or fails with an error that is not retryable.
    pub(super) async fn wait_out<T, F: Future<Output = Result<T>>>(
        &self,
        mut call: impl FnMut() -> F,
    ) -> Result<T> {
        let mut unknown = false;
        loop {
            match call().await {
                Err(error) if error.is_retryable() => {
                    unknown |= error.effect() != crate::Effect::None;
                    self.pause(&error).await;
                }
                result => return result.map_err(|error| error.after_unknown(unknown, false)),
            }
        }
    }
}
