//! Waits for conditions, with deadlines. The error has the last state that was seen.

use std::time::Duration;

use anyhow::{Context as _, Result};

use crate::{finding::Unhealthy, record::Recorder};

/// How long anything may take that a healthy cluster does automatically, on a slow and busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The pause of [`until_slowly`] after a failed attempt.
const SLOW_PAUSE: Duration = Duration::from_millis(250);

/// Calls `attempt` until it returns a value.
pub async fn until<T>(
    what: &str,
    within: Duration,
    attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    quorate_local::until(within, attempt).await.with_context(|| what.to_owned())
}

/// As [`until`], for attempts that would slow the nodes down if they were frequent.
pub async fn until_slowly<T>(
    what: &str,
    within: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let paced = async || {
        let result = attempt().await;
        if result.is_err() {
            tokio::time::sleep(SLOW_PAUSE).await;
        }
        result
    };
    until(what, within, paced).await
}

/// Waits until this many more appends were acknowledged.
///
/// # Errors
/// They were not in time.
pub async fn progress(recorder: &Recorder, appends: usize) -> Result<()> {
    let target = recorder.acknowledged() + appends;
    let what = format!("{appends} more acknowledged appends");
    until(&what, TIMEOUT, || {
        let now = recorder.acknowledged();
        async move {
            anyhow::ensure!(now >= target, "{} are missing", target - now);
            Ok(())
        }
    })
    .await
    .map_err(|why| Unhealthy(format!("{why:#}")).into())
}
