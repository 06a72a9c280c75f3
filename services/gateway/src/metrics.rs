//! The metrics of the HTTP gateway.

use std::time::Duration;

use axum::http::StatusCode;
use quorate_kit::service::Metrics;

use super::{operations::Operation, problem::Problem};

quorate_kit::metrics! {
    REQUESTS: Counter "quorate_http_requests_total" ["method" "route" "status"]
        "Answered requests, except probes. route is a path as in openapi.json; method and route are other if no operation matches";
    DURATION: Histogram "quorate_http_request_duration_seconds" ["method" "route"]
        "Time from a request's headers to those of its answer. It includes the wait that a request asks for, but not the stream of a tail";
    ERRORS: Counter "quorate_http_errors_total" ["kind"]
        "Requests that were answered with an error, by the kind in the answer, such as UNAVAILABLE";
}

/// Clients choose methods and paths, so only those of operations become labels.
const OTHER: &str = "other";

pub fn count_answer(
    metrics: &Metrics,
    operation: Option<&Operation>,
    status: StatusCode,
    duration: Duration,
) {
    let method = operation.map_or(OTHER, |operation| operation.method);
    let route = operation.map_or(OTHER, |operation| operation.path);
    metrics.series(REQUESTS, &[method, route, status.as_str()]).add(1);
    metrics.series(DURATION, &[method, route]).observe(duration);
}

pub fn count_error(metrics: &Metrics, problem: &Problem) {
    metrics.series(ERRORS, &[problem.kind_name()]).add(1);
}
