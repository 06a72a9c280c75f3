//! Refusals as `application/problem+json` (RFC 9457).

use axum::{
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::Response,
};
use quorate_client::{Effect, Error, ErrorKind, ErrorReason};
use quorate_kit::{detail::Detail, exit::Exit, output::json_text, sdk};
use quorate_proto::{refusals::Refusal, v1 as wire};
use serde::Serialize;

use super::{
    call::{Call, number},
    operations::Operation,
};

const TRY_AGAIN: &str = "try again; if it persists, quorate status shows which nodes answer";

/// The advice about a partition that is lost.
pub const OTHERS_WORK: &str = "the other partitions still work";

/// Why a request was refused, and what the caller can do.
#[derive(Clone, Debug)]
pub struct Problem {
    error: Error,
    status: StatusCode,
    advice: Option<String>,
    allow: Option<HeaderValue>,
    /// Goes before the message: where in the request the problem is.
    at: String,
    /// The cluster has no kind of error for a key without a row, so the gateway uses the command line's.
    no_row: bool,
}

#[derive(Serialize)]
struct Document<'a> {
    title: &'a str,
    status: u16,
    detail: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    advice: Option<&'a str>,
    /// How often the request was sent to the cluster, at least. After a single attempt, a producer that the
    /// log does not know is sure that this append has no effect.
    attempts: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
    #[serde(flatten)]
    more: Detail,
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        // The advice for logs doesn't fit topics: a log that is created by hand is no partition.
        let advice = match error.reason() {
            Some(ErrorReason::UnknownTopic) => {
                Some("create the topic with PUT /v1/topics/NAME, or check its name")
            }
            Some(ErrorReason::LostPartition(_)) => Some(OTHERS_WORK),
            Some(ErrorReason::Partitioned) if error.effect() == Effect::None => {
                Some("the parameter partition names one; the paths below /v1/topics/NAME cover all")
            }
            Some(ErrorReason::NeverFits { .. }) => {
                Some("append less at a time, or have the limit raised; freeing space doesn't help")
            }
            _ => advice(error.kind()),
        };
        let advice = advice.map(str::to_owned);
        Self {
            status: match error.kind() {
                // The gateway waits for one of its sites to write.
                ErrorKind::ReadOnly if error.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
                kind => status(kind),
            },
            advice,
            error,
            allow: None,
            at: String::new(),
            no_row: false,
        }
    }
}

impl Problem {
    /// A refusal by the gateway itself.
    pub fn of(kind: wire::ErrorKind, message: impl Into<String>) -> Self {
        Error::from_detail(Refusal::of(kind).detail(message)).into()
    }

    /// A request that can't be right. The message says what is wrong, so there is no advice.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { advice: None, ..Self::of(wire::ErrorKind::Invalid, message) }
    }

    /// The same for a body that is over a limit.
    pub fn too_large(message: impl Into<String>, limit: &str, value: usize) -> Self {
        let detail = Refusal::of(wire::ErrorKind::Invalid).detail(message);
        let limit = wire::ErrorDetail { limit: limit.into(), limit_value: value as u64, ..detail };
        Self { advice: None, ..Error::from_detail(limit).into() }
            .with_status(StatusCode::PAYLOAD_TOO_LARGE)
    }

    /// Nothing is at this path.
    pub fn no_path(path: &str) -> Self {
        Self::invalid(format!("there is nothing at {path}"))
            .with_status(StatusCode::NOT_FOUND)
            .advise(
                "/openapi.json lists all paths; in the name of a log, write / as %2F: \
             /v1/logs/orders%2Feu/records",
            )
    }

    /// The key has no row.
    pub fn no_row(table: &str) -> Self {
        let problem = Self::invalid(format!("table {table:?} has no row with this key"));
        Self { no_row: true, ..problem }.with_status(StatusCode::NOT_FOUND)
    }

    /// The path has other methods.
    pub fn no_method(path: &str, method: &str, others: &[&str]) -> Self {
        let others = others.join(", ");
        let problem = Self::invalid(format!("{path} has no {method}, only {others}"));
        let allow = HeaderValue::from_str(&others).expect("methods are letters");
        Self { allow: Some(allow), ..problem }.with_status(StatusCode::METHOD_NOT_ALLOWED)
    }

    /// With another status.
    #[must_use]
    pub fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    /// Names the part of the request that it is about.
    #[must_use]
    pub fn at(self, part: &str) -> Self {
        Self { at: format!("{part}: {}", self.at), ..self }
    }

    /// With another advice.
    #[must_use]
    pub fn advise(self, advice: impl Into<String>) -> Self {
        Self { advice: Some(advice.into()), ..self }
    }

    /// Replaces the usual advice if this request could not follow it.
    #[must_use]
    pub fn for_request(self, operation: &Operation, call: &Call) -> Self {
        let kind = self.error.kind();
        if self.advice.as_deref() != advice(kind) {
            return self;
        }
        let takes_staleness = operation.query.contains(&"max_staleness");
        let partition = call.query("partition", number::<u32>).ok().flatten();
        match kind {
            ErrorKind::TooStale | ErrorKind::Deadline if !takes_staleness => self.advise(TRY_AGAIN),
            ErrorKind::LogNotFound if partition.is_some_and(|index| index > 0) => {
                self.advise("GET /v1/topics/NAME shows which partitions the topic has")
            }
            _ => self,
        }
    }

    /// For a request that may not be sent twice. Programs retry automatically after 429
    /// and most statuses from 500 on, so none of these may answer one that had an effect, or may have.
    #[must_use]
    pub fn of_unrepeatable(self) -> Self {
        let repeated =
            self.status.is_server_error() || self.status == StatusCode::TOO_MANY_REQUESTS;
        if self.error.effect() == Effect::None || !repeated {
            return self;
        }
        if self.error.effect() == Effect::Applied {
            let advice = "the records are in the log: don't send them again";
            return self.with_status(StatusCode::CONFLICT).advise(advice);
        }
        self.with_status(StatusCode::CONFLICT).advise(
            "it may have taken effect, or may still: check the log before you retry; with an \
             Idempotency-Key, an append can be repeated at once",
        )
    }

    /// For an append. `repeatable`: the caller has named a producer, by which the log recognises a repetition.
    pub fn of_append(error: Error, repeatable: bool) -> Self {
        let problem = Self::from(error);
        if repeatable { problem } else { problem.of_unrepeatable() }
    }

    /// Whether the same request may succeed later.
    pub fn is_retryable(&self) -> bool {
        self.error.is_retryable()
    }

    /// The field `kind` of the document.
    pub fn kind_name(&self) -> &'static str {
        if self.no_row { "KEY_NOT_FOUND" } else { self.error.kind().name() }
    }

    /// The document, on one line.
    pub fn text(&self) -> String {
        let is_partitioned = self.error.reason() == Some(&ErrorReason::Partitioned)
            && self.error.kind() == ErrorKind::Invalid;
        let document = Document {
            title: self.status.canonical_reason().unwrap_or("Refused"),
            status: self.status.as_u16(),
            detail: format!("{}{}", self.at, sdk::plain(self.error.message())),
            advice: self.advice.as_deref(),
            attempts: self.error.attempts().len() + 1,
            reason: is_partitioned.then_some("PARTITIONED"),
            more: match self.no_row {
                true => Detail::of(Exit::KeyNotFound),
                false => Detail::with_base64(&self.error),
            },
        };
        json_text(&document, false)
    }

    /// The whole answer.
    pub fn answer(self) -> Response {
        let mut answer = Response::new(Body::from(self.text() + "\n"));
        *answer.status_mut() = self.status;
        let headers = answer.headers_mut();
        let json = HeaderValue::from_static("application/problem+json");
        headers.insert(header::CONTENT_TYPE, json);
        if let Some(allow) = self.allow {
            headers.insert(header::ALLOW, allow);
        }
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        let pause = self.error.retry_after();
        if !pause.is_zero() {
            // The header has whole seconds; `retry_after_ms` in the body is exact.
            headers.insert(header::RETRY_AFTER, HeaderValue::from(pause.as_secs() + 1));
        }
        answer
    }
}

/// 429, 502, 503 and 504 are for requests that may be sent again as they are.
fn status(kind: ErrorKind) -> StatusCode {
    use ErrorKind as K;
    match kind {
        K::Invalid | K::CrossGroup | K::BadPosition => StatusCode::BAD_REQUEST,
        K::NotAuthenticated => StatusCode::UNAUTHORIZED,
        K::NotAllowed => StatusCode::FORBIDDEN,
        K::LogNotFound | K::CursorNotFound => StatusCode::NOT_FOUND,
        K::ClaimLost | K::AlreadyAcknowledged | K::ReadOnly | K::ProducerFenced => {
            StatusCode::CONFLICT
        }
        K::LogExists | K::Conflict | K::SequenceGap | K::SequenceStale | K::ProducerUnknown => {
            StatusCode::CONFLICT
        }
        K::Trimmed => StatusCode::GONE,
        K::LogRecreated | K::OffsetMismatch | K::KeyMismatch | K::Fenced | K::EpochNotGranted => {
            StatusCode::PRECONDITION_FAILED
        }
        K::OutOfRange => StatusCode::RANGE_NOT_SATISFIABLE,
        K::SequenceReused => StatusCode::UNPROCESSABLE_ENTITY,
        K::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        K::Unsupported => StatusCode::NOT_IMPLEMENTED,
        K::Corrupt => StatusCode::BAD_GATEWAY,
        K::Unavailable | K::NotLeader | K::ShuttingDown | K::TooStale | K::MirrorBehind => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        K::Deadline => StatusCode::GATEWAY_TIMEOUT,
        K::LogFull | K::TableFull | K::TooManyProducers | K::QuotaExceeded | K::StorageFull => {
            StatusCode::INSUFFICIENT_STORAGE
        }
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// What the caller can do, in the words of this interface; `None` if the message is enough.
fn advice(kind: ErrorKind) -> Option<&'static str> {
    use ErrorKind as K;
    Some(match kind {
        K::LogNotFound => "create the log with PUT /v1/logs/NAME, or check its name",
        K::LogRecreated => {
            "the log was deleted, and there is a new one of that name: forget offsets, positions and \
             event ids of the old one, and start over"
        }
        K::OffsetMismatch => {
            "another writer has appended: read its records, decide again, and append with \
             Quorate-Expected-Offset: next_offset"
        }
        K::KeyMismatch => "read the row again, and decide with its current value",
        K::TableFull => "delete keys, or raise table.max_bytes with PATCH /v1/logs/NAME",
        K::Fenced => "stop: another writer has taken over",
        K::EpochNotGranted => "use the epoch that POST /v1/logs/NAME/fence returns",
        K::SequenceGap => {
            "send the missing appends of this producer first, beginning with next_sequence"
        }
        K::SequenceStale => "do nothing: the records are in the log",
        K::SequenceReused => {
            "this key, or this sequence of the producer, belongs to an append of other records: use a \
             new one for each append, and repeat an append with the same body"
        }
        K::ProducerUnknown => {
            "read the end of the log to see which of your records it has, and append the others \
             with a new producer id, beginning with sequence 0"
        }
        K::Trimmed => "read from start_offset, or add on_trimmed=skip",
        K::CursorNotFound => "check its name; PUT /v1/logs/NAME/cursors/CURSOR creates a cursor",
        K::ClaimLost => "stop working on the records of this claim, and claim again",
        K::CrossGroup => "give the names of these logs a common {tag}",
        K::OutOfRange => {
            "the log ends at next_offset; to wait for new records, start there, with wait=30s or with tail"
        }
        K::Unavailable | K::NotLeader | K::ShuttingDown => TRY_AGAIN,
        K::ResourceExhausted => "try again after retry_after_ms",
        K::TooStale | K::Deadline => "try again, or accept an older answer with max_staleness",
        K::BadPosition => "leave out Quorate-Position, or the bookmark",
        K::NotAuthenticated => "send a valid token: Authorization: Bearer TOKEN",
        K::NotAllowed => "ask an administrator of the cluster for the permission",
        K::LogFull => {
            "raise the limit, or set trim_acknowledged, with PATCH /v1/logs/NAME; or trim the log"
        }
        K::ReadOnly => {
            "if GET /v1/logs/NAME shows a mirror, write at the source site, or give the gateway \
             --other-site; if it shows copying, wait \
             until the restore is finished"
        }
        K::MirrorBehind => "try again; if it persists, quorate mirror status shows why",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_internal_error_has_status_500() {
        for kind in (1..).map_while(|number| wire::ErrorKind::try_from(number).ok()) {
            let is_500 = Problem::of(kind, "refused").status == StatusCode::INTERNAL_SERVER_ERROR;
            assert_eq!(is_500, kind == wire::ErrorKind::Internal, "{kind:?}");
        }
    }
}
