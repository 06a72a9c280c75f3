//! From Python's arguments to the SDK's settings.

use std::time::Duration;

use pyo3::{
    exceptions::{PyAttributeError, PyOverflowError, PyTypeError},
    prelude::*,
    types::PyString,
};
use quorate_client::{
    AckLevel, AppendOptions, AppendPart, Consistency, CursorMode, CursorPlace, Level, LimitKind,
    NotHex, OnFull, OnUnmet, ProducerId, Retention, RetentionPolicy, RetryDelay, Route,
};

use crate::{failure::Failure, packing::pack, results::Position};

pub fn invalid(message: impl Into<String>) -> PyErr {
    Failure::Invalid(message.into()).into()
}

/// An offset, an epoch, a sequence or a size.
#[derive(Clone, Copy)]
pub struct Number(pub u64);

impl<'a, 'py> FromPyObject<'a, 'py> for Number {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        object.extract().map(Self).map_err(|error| {
            let too_large = error.is_instance_of::<PyOverflowError>(object.py());
            if too_large {
                invalid(format!("{object:?} is not from 0 to 2**64 - 1"))
            } else {
                error
            }
        })
    }
}

pub fn plain(number: Option<Number>) -> Option<u64> {
    number.map(|Number(number)| number)
}

/// A number of records or attempts.
pub fn count(name: &str, Number(count): Number) -> PyResult<u32> {
    match u32::try_from(count) {
        Ok(count @ 1..) => Ok(count),
        _ => Err(invalid(format!("{name} is from 1 to 2**32 - 1, not {count}"))),
    }
}

/// A limit on the records or rows of a read.
pub fn positive(name: &str, Number(limit): Number) -> PyResult<u64> {
    if limit == 0 { Err(invalid(format!("{name} is at least 1"))) } else { Ok(limit) }
}

/// A time span in seconds.
#[derive(Clone, Copy)]
pub struct Seconds(pub Duration);

impl<'a, 'py> FromPyObject<'a, 'py> for Seconds {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        let seconds = object.extract()?;
        let duration = Duration::try_from_secs_f64(seconds);
        duration.map(Self).map_err(|_| invalid(format!("{seconds} is no time span in seconds")))
    }
}

/// A `quorate.RetryDelay`.
pub struct Backoff(pub RetryDelay);

impl<'a, 'py> FromPyObject<'a, 'py> for Backoff {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        let (Ok(first), Ok(longest)) = (object.getattr("first"), object.getattr("longest")) else {
            return Err(PyTypeError::new_err(format!(
                "a retry delay is quorate.RetryDelay(first, longest), not {object:?}"
            )));
        };
        let delay = RetryDelay::new(first.extract::<Seconds>()?.0, longest.extract::<Seconds>()?.0);
        Ok(Self(delay.map_err(Failure::Sdk)?))
    }
}

/// The id of a producer: 32 hex digits, with or without the hyphens of a UUID.
#[derive(Clone, Copy)]
pub struct Id(pub ProducerId);

impl<'a, 'py> FromPyObject<'a, 'py> for Id {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        // A `uuid.UUID` is accepted too.
        let text = object.str()?.to_string();
        text.parse().map(Self).map_err(|NotHex| {
            invalid(format!("{text:?} is no producer id: it has 32 hex digits, like a UUID"))
        })
    }
}

/// `"linearizable"`, `"eventual"`, or an object with `seconds`: `quorate.Bounded`.
pub struct ReadLevel(pub Level);

impl<'a, 'py> FromPyObject<'a, 'py> for ReadLevel {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        if let Ok(name) = object.cast::<PyString>() {
            return match name.to_str()? {
                "linearizable" => Ok(Self(Level::Linearizable)),
                "eventual" => Ok(Self(Level::Eventual)),
                _ => Err(invalid(format!(
                    "{name:?} is no level: it is 'linearizable', 'eventual' or quorate.Bounded(seconds)"
                ))),
            };
        }
        let seconds = object.getattr("seconds").and_then(|seconds| seconds.extract::<Seconds>());
        match seconds {
            Ok(Seconds(bound)) => Ok(Self(Level::Bounded(bound))),
            Err(error) if error.is_instance_of::<PyAttributeError>(object.py()) => {
                Err(PyTypeError::new_err(format!(
                    "a level is 'linearizable', 'eventual' or quorate.Bounded(seconds), not {object:?}"
                )))
            }
            Err(error) => Err(error),
        }
    }
}

/// How fresh a read must be. `at_least` is a position or several of them.
pub fn consistency(
    level: Option<ReadLevel>,
    default: Level,
    at_least: Option<&Bound<'_, PyAny>>,
    bookmark: Option<&str>,
    on_unmet: &str,
) -> PyResult<Consistency> {
    let on_unmet = match on_unmet {
        "wait" => OnUnmet::Wait,
        "redirect" => OnUnmet::Redirect,
        "fail" => OnUnmet::Fail,
        "forward" => OnUnmet::Forward,
        "serve_and_mark" => OnUnmet::ServeAndMark,
        other => {
            return Err(invalid(format!(
                "on_unmet is 'wait', 'redirect', 'fail', 'forward' or 'serve_and_mark', not {other:?}"
            )));
        }
    };
    let mut all = Consistency::new(level.map_or(default, |level| level.0)).on_unmet(on_unmet);
    if let Some(text) = bookmark {
        let bookmark = text.parse::<quorate_client::Bookmark>();
        all = all.bookmark(bookmark.map_err(|why| invalid(format!("{text:?}: {why}")))?);
    }
    let Some(at_least) = at_least else { return Ok(all) };
    if let Ok(position) = at_least.cast::<Position>() {
        return Ok(all.at_least(position.get().0.clone()));
    }
    for position in at_least.try_iter()? {
        all = all.at_least(position?.cast::<Position>()?.get().0.clone());
    }
    Ok(all)
}

/// The conditions of an append.
pub fn conditions(
    expected_offset: Option<Number>,
    writer_epoch: Option<Number>,
    incarnation: Option<Number>,
    producer: Option<(Id, Number)>,
) -> AppendOptions {
    AppendOptions {
        expected_offset: plain(expected_offset),
        writer_epoch: plain(writer_epoch),
        incarnation: plain(incarnation),
        producer: producer.map(|(id, sequence)| (id.0, sequence.0)),
    }
}

/// The log, records and conditions of a `quorate.Part` or a `quorate.Write`.
pub fn part(part: &Bound<'_, PyAny>) -> PyResult<AppendPart> {
    Ok(AppendPart {
        log: part.getattr("log")?.extract()?,
        batch: pack(&part.getattr("records")?)?,
        options: part_conditions(part)?,
    })
}

/// The conditions that a `quorate.Part` or a `quorate.Write` has for its log as a whole.
pub fn part_conditions(part: &Bound<'_, PyAny>) -> PyResult<AppendOptions> {
    let number = |name: &str| part.getattr(name)?.extract::<Option<Number>>();
    Ok(conditions(
        number("expected_offset")?,
        number("writer_epoch")?,
        number("incarnation")?,
        part.getattr("producer")?.extract()?,
    ))
}

pub fn route(name: &str) -> PyResult<Route> {
    match name {
        "leader" => Ok(Route::Leader),
        "spread" => Ok(Route::Spread),
        "nearest" => Ok(Route::Nearest),
        "least_loaded" => Ok(Route::LeastLoaded),
        _ => Err(invalid(format!(
            "a route is 'leader', 'spread', 'nearest' or 'least_loaded', not {name:?}"
        ))),
    }
}

pub fn ack(name: &str) -> PyResult<AckLevel> {
    match name {
        "quorum" => Ok(AckLevel::Quorum),
        "all" => Ok(AckLevel::All),
        "all-applied" => Ok(AckLevel::AllApplied),
        _ => Err(invalid(format!("ack is 'quorum', 'all' or 'all-applied', not {name:?}"))),
    }
}

/// `"oldest"`, `"end"` or an offset.
pub struct Place(pub CursorPlace);

impl<'a, 'py> FromPyObject<'a, 'py> for Place {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        let Ok(name) = object.cast::<PyString>() else {
            return object.extract::<Number>().map(|offset| Self(CursorPlace::Offset(offset.0)));
        };
        match name.to_str()? {
            "oldest" => Ok(Self(CursorPlace::Oldest)),
            "end" => Ok(Self(CursorPlace::End)),
            _ => Err(invalid(format!(
                "{name:?} is no place in a log: it is 'oldest', 'end' or an offset"
            ))),
        }
    }
}

pub fn mode(shared: bool) -> CursorMode {
    if shared { CursorMode::Shared } else { CursorMode::Ordered }
}

/// The limits to remove, by the names of their fields.
pub fn unset(names: &[String]) -> PyResult<Vec<LimitKind>> {
    let kind = |name: &String| {
        LimitKind::from_str_name(&format!("LIMIT_KIND_{}", name.to_ascii_uppercase())).ok_or_else(
            || invalid(format!("{name:?} is not the name of a limit, such as 'max_age'")),
        )
    };
    names.iter().map(kind).collect()
}

/// A `quorate.Retention`.
pub struct Limits(pub RetentionPolicy);

impl<'a, 'py> FromPyObject<'a, 'py> for Limits {
    type Error = PyErr;

    fn extract(object: Borrowed<'a, 'py, PyAny>) -> PyResult<Self> {
        let span = |name: &str| -> PyResult<Option<Duration>> {
            Ok(object.getattr(name)?.extract::<Option<Seconds>>()?.map(|seconds| seconds.0))
        };
        let number = |name: &str| -> PyResult<Option<u64>> {
            Ok(plain(object.getattr(name)?.extract::<Option<Number>>()?))
        };
        let refuses = object.getattr("refuse_when_full")?.is_truthy()?;
        let limits = Retention {
            max_age: span("max_age")?,
            max_bytes: number("max_bytes")?,
            max_records: number("max_records")?,
            on_full: if refuses { OnFull::RefuseAppends } else { OnFull::TrimOldest },
            delete_idle: span("delete_idle")?,
        };
        let trim_acknowledged = object.getattr("trim_acknowledged")?.is_truthy()?;
        Ok(Self(RetentionPolicy { limits, trim_acknowledged }))
    }
}
