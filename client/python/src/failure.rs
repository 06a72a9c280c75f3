//! Errors, as `quorate.errors` knows them.

use pyo3::{
    prelude::*,
    types::{PyBytes, PyDict},
};
use quorate_client::{Effect, Error, ErrorKind, LockHolder, OutboxError, topic::TopicError};

/// Why a call failed.
#[derive(Clone, Debug)]
pub enum Failure {
    /// The SDK says why.
    Sdk(Error),
    /// The same, for this partition of a topic.
    Partition(u32, Error),
    /// A list would lack the logs of the groups or the site in this message.
    Incomplete(String),
    /// An outbox says why.
    Outbox(OutboxError),
    /// Another program holds the lock.
    Taken(LockHolder),
    /// An argument is out of range. `MESSAGE`
    Invalid(String),
    /// The client, or what it has opened, was closed.
    Closed(&'static str),
    /// What was called belongs to the process that this one was forked from.
    Forked,
    /// The results of a delivery were appended before.
    Repeated,
    /// The consumer was closed while the call was still waiting for the cluster.
    Abandoned,
    /// The task behind a call is gone: a bug.
    Lost,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Sdk(error)
    }
}

impl From<TopicError> for Failure {
    fn from(error: TopicError) -> Self {
        Self::Sdk(error.into_error())
    }
}

impl From<OutboxError> for Failure {
    fn from(error: OutboxError) -> Self {
        Self::Outbox(error)
    }
}

impl From<Failure> for PyErr {
    fn from(failure: Failure) -> Self {
        Python::attach(|py| failure.to_error(py))
    }
}

impl Failure {
    pub fn to_error(&self, py: Python<'_>) -> PyErr {
        let error = match self {
            Self::Sdk(error) => of_sdk(py, error, &error.to_string()),
            Self::Partition(index, error) => {
                of_sdk(py, error, &format!("partition {index}: {error}"))
            }
            Self::Incomplete(message) => outage(py, message),
            Self::Outbox(error) => of_outbox(py, error),
            Self::Taken(holder) => of_holder(py, holder),
            Self::Invalid(message) => of_binding(py, "Invalid", message),
            Self::Closed(what) => of_binding(py, "Closed", &format!("the {what} was closed")),
            Self::Forked => of_binding(
                py,
                "Forked",
                "this was opened before a fork, in the parent process, and works only there; \
                 connect again in this process",
            ),
            Self::Repeated => refusal(
                py,
                ErrorKind::AlreadyAcknowledged,
                "APPLIED",
                "the results of this delivery were appended before, so nothing was appended now",
            ),
            Self::Abandoned => refusal(
                py,
                ErrorKind::ShuttingDown,
                "UNKNOWN",
                "the consumer was closed before the cluster answered",
            ),
            Self::Lost => {
                of_binding(py, "Lost", "the task behind this call has ended without a result")
            }
        };
        error.unwrap_or_else(|error| error)
    }
}

/// One of the errors that have no kind in the protocol.
fn of_binding(py: Python<'_>, class: &str, message: &str) -> PyResult<PyErr> {
    let errors = py.import("quorate.errors")?;
    Ok(PyErr::from_value(errors.getattr(class)?.call1((message,))?))
}

/// An error of the binding that has a kind in the protocol.
fn refusal(py: Python<'_>, kind: ErrorKind, effect: &str, message: &str) -> PyResult<PyErr> {
    let fields = PyDict::new(py);
    fields.set_item("effect", effect)?;
    fields.set_item("retryable", false)?;
    from_sdk(py, message, kind, &fields)
}

fn outage(py: Python<'_>, message: &str) -> PyResult<PyErr> {
    let fields = PyDict::new(py);
    fields.set_item("effect", "NONE")?;
    fields.set_item("retryable", true)?;
    from_sdk(py, message, ErrorKind::Unavailable, &fields)
}

fn from_sdk(
    py: Python<'_>,
    message: &str,
    kind: ErrorKind,
    fields: &Bound<'_, PyDict>,
) -> PyResult<PyErr> {
    let errors = py.import("quorate.errors")?;
    Ok(PyErr::from_value(errors.call_method1("from_sdk", (message, kind.name(), fields))?))
}

fn of_holder(py: Python<'_>, holder: &LockHolder) -> PyResult<PyErr> {
    let name = holder.name.as_deref().filter(|name| !name.is_empty());
    let message = format!("the lock is held by {}", name.unwrap_or("another program"));
    let error = py.import("quorate.errors")?.call_method1("LockTaken", (message,))?;
    error.setattr("holder", name)?;
    error.setattr("token", holder.token)?;
    Ok(PyErr::from_value(error))
}

fn of_outbox(py: Python<'_>, error: &OutboxError) -> PyResult<PyErr> {
    let (reason, kind, effect) = match error {
        OutboxError::Refused(error) => return of_sdk(py, error, &error.to_string()),
        OutboxError::Closed => return of_binding(py, "Closed", &error.to_string()),
        OutboxError::Locked => ("locked", "CONFLICT", "NONE"),
        OutboxError::Unusable(_) => ("unusable", "INVALID", "NONE"),
        OutboxError::Full { .. } => ("full", "RESOURCE_EXHAUSTED", "NONE"),
        OutboxError::Damaged { .. } => ("damaged", "CORRUPT", "NONE"),
        OutboxError::Diverged => ("diverged", "CONFLICT", "UNKNOWN"),
        OutboxError::ProgressLost => ("progress_lost", "CURSOR_NOT_FOUND", "UNKNOWN"),
        OutboxError::Lost { .. } => ("lost", "LOG_RECREATED", "NONE"),
        OutboxError::SetAside { .. } => ("set_aside", "INVALID", "NONE"),
        _ => ("io", "INTERNAL", "UNKNOWN"),
    };
    let error = py
        .import("quorate.errors")?
        .call_method1("OutboxError", (error.to_string(), kind, effect))?;
    error.setattr("reason", reason)?;
    Ok(PyErr::from_value(error))
}

fn of_sdk(py: Python<'_>, error: &Error, message: &str) -> PyResult<PyErr> {
    let fields = PyDict::new(py);
    let effect = match error.effect() {
        Effect::None => "NONE",
        Effect::Applied => "APPLIED",
        Effect::Unknown => "UNKNOWN",
    };
    fields.set_item("effect", effect)?;
    fields.set_item("retryable", error.is_retryable())?;
    fields.set_item("endpoint", error.endpoint())?;
    fields.set_item("leader", error.leader().map(|leader| leader.address.as_str()))?;
    fields.set_item("retry_after", error.retry_after().as_secs_f64())?;
    fields.set_item("limit", error.limit())?;
    fields.set_item("start_offset", error.start_offset())?;
    fields.set_item("next_offset", error.next_offset())?;
    fields.set_item("writer_epoch", error.writer_epoch())?;
    fields.set_item("next_sequence", error.next_sequence())?;
    fields.set_item("key", error.key().map(|key| PyBytes::new(py, key)))?;
    fields.set_item("key_offset", error.key_offset())?;
    fields.set_item("age", error.age().map(|age| age.as_secs_f64()))?;
    from_sdk(py, message, error.kind(), &fields)
}
