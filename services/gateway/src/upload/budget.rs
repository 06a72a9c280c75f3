//! A request's part of the memory for bodies.
//!
//! A request is charged for what has arrived, not for what it announces. It waits for memory only for a limited time,
//! and a slow upload is ended when others need what it holds. Each token is a tenant of the budget.

use std::{
    future::pending,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use axum::http::{HeaderMap, header};
use quorate_budget::Account;
use quorate_client::Error;
use quorate_proto::{refusals::Refusal, v1 as wire};
use tokio::time::{self, Instant};

use crate::problem::Problem;

/// How much all bodies together may occupy.
const BUDGET_BYTES: usize = 256 << 20;

/// A body of up to this size is not counted, so it never waits.
pub const FREE_BYTES: usize = 128 << 10;

/// An upload that has held memory for this long is ended if another request needs it.
pub const SLOW: Duration = Duration::from_secs(2);

/// How long a request waits for memory. Longer than [`SLOW`], so that it outlasts slow uploads.
pub const MAX_WAIT: Duration = Duration::from_secs(5);

/// How often a slow upload checks whether its memory is needed.
const POLL: Duration = Duration::from_millis(50);

/// The smallest uploads give way after this many checks, and larger ones sooner. So no more are ended than necessary.
const MOST_CHECKS: usize = 20;

/// The pause that a refused client is asked to make.
const RETRY_AFTER_MS: u64 = 1000;

/// Memory for bodies.
#[derive(Clone)]
pub struct Budget(quorate_budget::Budget);

impl Default for Budget {
    fn default() -> Self {
        Self::of(BUDGET_BYTES)
    }
}

impl Budget {
    /// With a budget of this many bytes.
    pub(super) fn of(bytes: usize) -> Self {
        Self(quorate_budget::Budget::new(bytes))
    }
}

/// The memory of one request, which is returned when this is dropped.
pub struct Share {
    account: Account,
    share: quorate_budget::Share,
    limit_bytes: usize,
    /// From when on the upload counts as slow. `None` until it holds memory.
    slow_from: Option<Instant>,
    /// Since when others need its memory.
    needed_since: Option<Instant>,
}

impl Share {
    /// Holds nothing yet.
    pub fn new(Budget(budget): &Budget, headers: &HeaderMap) -> Self {
        let mut token = DefaultHasher::new();
        headers.get(header::AUTHORIZATION).hash(&mut token);
        let account = budget.account(token.finish().to_string());
        let limit_bytes = budget.limit_bytes();
        Self { share: account.share(), account, limit_bytes, slow_from: None, needed_since: None }
    }

    /// Holds `bytes` in total, which may be fewer than before.
    ///
    /// # Errors
    /// The memory did not become free in time.
    pub async fn resize(&mut self, bytes: usize) -> Result<(), Problem> {
        let bytes = bytes.saturating_sub(FREE_BYTES);
        if bytes <= self.share.bytes() {
            self.share.set(bytes);
            return Ok(());
        }
        let began = Instant::now();
        let growing = self.share.grow(bytes - self.share.bytes());
        let in_use = |_| busy("the gateway's memory for request bodies is in use");
        time::timeout(MAX_WAIT, growing).await.map_err(in_use)?;
        // Waiting for memory does not make the sender slow.
        self.slow_from = Some(self.slow_from.unwrap_or(began + SLOW) + began.elapsed());
        Ok(())
    }

    /// Waits until a body that is still arriving has to give way, and returns the answer for that case. Cancel safe.
    pub async fn ended(&mut self) -> Problem {
        let Some(slow_from) = self.slow_from else { return pending().await };
        let checks = (self.limit_bytes / self.share.bytes().max(1)).min(MOST_CHECKS);
        if Instant::now() < slow_from {
            time::sleep_until(slow_from).await;
        }
        loop {
            if !self.account.is_needed() {
                self.needed_since = None;
            } else if self.needed_since.get_or_insert_with(Instant::now).elapsed()
                >= POLL * checks as u32
            {
                return busy("the body arrived too slowly, and other requests needed its memory");
            }
            time::sleep(POLL).await;
        }
    }
}

fn busy(message: &str) -> Problem {
    let detail = Refusal::of(wire::ErrorKind::ResourceExhausted).detail(message);
    let detail = wire::ErrorDetail { retry_after_ms: RETRY_AFTER_MS, ..detail };
    Problem::from(Error::from_detail(detail))
        .advise("send it again after retry_after_ms, or send smaller bodies")
}
