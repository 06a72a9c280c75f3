//! Connections to systems for which there is no client library here.

use std::time::Duration;

use quorate_kit::exit::Failure;
use tonic::{
    Status,
    transport::{Channel, Endpoint},
};

use super::plan::Plan;

/// Connecting over a working network takes milliseconds.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Far above any latency worth reporting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The plan's connections, spread over its endpoints.
///
/// # Errors
/// An endpoint can't be reached.
pub async fn channels(plan: &Plan) -> Result<Vec<Channel>, Failure> {
    let mut channels = Vec::with_capacity(plan.connections as usize);
    for i in 0..plan.connections as usize {
        channels.push(channel(&plan.endpoints[i % plan.endpoints.len()]).await?);
    }
    Ok(channels)
}

/// A connection to one endpoint.
///
/// # Errors
/// It can't be reached.
pub async fn channel(address: &str) -> Result<Channel, Failure> {
    let endpoint = Endpoint::from_shared(address.to_owned());
    let endpoint = endpoint.map_err(|e| unreachable(address, &e))?;
    let endpoint =
        endpoint.connect_timeout(CONNECT_TIMEOUT).timeout(REQUEST_TIMEOUT).tcp_nodelay(true);
    endpoint.connect().await.map_err(|e| unreachable(address, &innermost(&e)))
}

/// The failure when nothing answers at `address`.
pub fn unreachable(address: &str, why: &dyn std::fmt::Display) -> Failure {
    Failure::refused(format!("can't reach {address}: {why}"))
        .advise("check that it runs, and the address in --endpoints")
}

/// The innermost cause: "connection refused" instead of "transport error".
fn innermost(error: &dyn std::error::Error) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

/// The failure for a gRPC status of another system.
#[must_use]
pub fn status_failure(status: &Status) -> Failure {
    Failure::unknown(format!("{}: {}", status.code(), status.message()))
}
