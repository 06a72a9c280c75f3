//! `/v1/health`: checks for a load balancer in front of the gateways of several sites.
//!
//! They describe the gateway's first site, so that requests go to a gateway near their logs.

use std::{str::FromStr, time::Duration};

use axum::response::Response;
use quorate_client::Consistency;
use quorate_kit::output::units;
use quorate_proto::{sites::Check, v1::ErrorKind};
use serde_json::json;

use super::{
    answers,
    operations::{Input, Operation},
    problem::Problem,
};

pub const OPERATIONS: &[Operation] = &[
    Operation::new("GET", "/v1/health/writer", |i| Box::pin(answer(i, Check::Writes)))
        .query(&["link"]),
    Operation::new("GET", "/v1/health/replica", |i| Box::pin(replica(i)))
        .query(&["link", "max_lag"]),
];

/// The same as that of a node's `/replica`.
const DEFAULT_MAX_LAG: Duration = Duration::from_secs(10);

/// Long enough for an election, and for a second node if the first one is silent.
const TIMEOUT: Duration = Duration::from_secs(4);

async fn replica(input: Input<'_>) -> Result<Response, Problem> {
    let bound = input.call.query("max_lag", units::parse_duration)?;
    answer(input, Check::Within(bound.unwrap_or(DEFAULT_MAX_LAG))).await
}

async fn answer(Input { client, call, .. }: Input<'_>, check: Check) -> Result<Response, Problem> {
    let link = call.query("link", String::from_str)?;
    let site = client.each_site().swap_remove(0).with_timeout(TIMEOUT);
    let links = site.who_am_i().await?.links;
    let mut failures = check.failures(&links, link.as_deref());
    if failures.is_empty() {
        // A node reports its links even without a quorum. A caller that may list no log learns only those.
        let level = match check {
            Check::Writes => Consistency::linearizable(),
            Check::Within(bound) => Consistency::bounded(bound),
        };
        let listed = site.list_available_logs("", 1, None, &level).await;
        let error =
            listed.err().filter(|error| error.kind() != quorate_client::ErrorKind::NotAllowed);
        failures.extend(error.map(|error| error.message().to_owned()));
    }
    if failures.is_empty() {
        return Ok(answers::json(&json!({ "healthy": true })));
    }
    Err(Problem::of(ErrorKind::Unavailable, failures.join("; "))
        .advise("use a gateway of another site"))
}
