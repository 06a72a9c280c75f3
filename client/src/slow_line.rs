//! Timeouts that count from the last progress of a slow transfer, so that a message of any size can
//! cross a slow line. [`quorate_tls::net::line`] explains how the progress is known.

use std::time::Duration;

use quorate_tls::net::line::LONGEST_TRANSFER;

use crate::runtime::{self, Instant};

/// The later deadline of a wait for `limit` that was first `due` at some time, given how long ago a
/// slow transfer advanced. `None` if the wait is over.
pub(crate) fn postponed(
    due: Instant,
    limit: Duration,
    since_progress: Option<Duration>,
) -> Option<Instant> {
    let left = limit.saturating_sub(since_progress?);
    (!left.is_zero() && due.elapsed() < LONGEST_TRANSFER).then(|| runtime::now() + left)
}

/// Like [`runtime::timeout`]. `since_progress` is called only when the time is up.
pub(crate) async fn timeout<F: Future + Unpin>(
    limit: Duration,
    since_progress: impl Fn() -> Option<Duration>,
    mut future: F,
) -> Option<F::Output> {
    match runtime::timeout(limit, &mut future).await {
        None => overtime(limit, since_progress, future).await,
        done => done,
    }
}

/// Continues to wait for a future whose `limit` has just passed, for as long as there is progress.
pub(crate) async fn overtime<F: Future + Unpin>(
    limit: Duration,
    since_progress: impl Fn() -> Option<Duration>,
    mut future: F,
) -> Option<F::Output> {
    let due = runtime::now();
    loop {
        let deadline = postponed(due, limit, since_progress())?;
        if let Some(output) = runtime::timeout_at(deadline, &mut future).await {
            return Some(output);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_timeout_counts_from_the_last_progress_and_has_a_limit() {
        let limit = Duration::from_secs(3);
        for (progress_for_s, expected_s) in [(None, 3), (Some(20), 23), (Some(9_999), 3_603)] {
            let began = runtime::now();
            let last = progress_for_s.map(|seconds| began + Duration::from_secs(seconds));
            let since_progress = || last.map(|last| last.elapsed());
            assert_eq!(timeout(limit, since_progress, std::future::pending::<()>()).await, None);
            assert_eq!(began.elapsed().as_secs(), expected_s);
        }
    }
}
