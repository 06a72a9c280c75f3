//! Locks: only one program at a time holds the lock with a given name.
//!
//! A lock is the claim of an ordered cursor on an empty log, and its token is a writer epoch of that log. All SDKs
//! and `quorate lock` use this form, in all releases.
//!
//! - `acquire`: getting the claim and the token.
//! - `renew`: keeping the lease.

mod acquire;
mod renew;

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

pub use self::acquire::{LockAttempt, LockHolder, LockRequest};
use self::renew::Lease;
use crate::{
    client::Client,
    cursors::Acknowledgement,
    errors::{Error, ErrorKind, Result},
    runtime,
};

/// A timer stands still while the machine sleeps, so the clocks are checked at least this often.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// A lock that this program holds; from [`LockRequest::acquire`]. Its lease is renewed in the background.
///
/// Call [`Self::release`] at the end. A lock that is just dropped is free when its lease expires.
#[derive(Debug)]
#[must_use = "the lease is renewed only until this is dropped"]
pub struct Lock {
    client: Client,
    token: u64,
    renewal: Acknowledgement,
    lease: watch::Sender<Lease>,
    /// The renewals end when this is dropped.
    renewals: watch::Receiver<Lease>,
}

impl Lock {
    /// The fencing token: higher than that of every earlier holder. Send it with each write to another system, and
    /// make that system refuse a token that is lower than one it has seen.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.token
    }

    /// For [`Client::append_and_acknowledge`], which then appends only while this lock is held.
    #[must_use]
    pub fn acknowledgement(&self) -> Acknowledgement {
        Acknowledgement { state: None, ..self.renewal.clone() }
    }

    /// Checks that the lock is still held, without a request.
    ///
    /// # Errors
    /// Those of [`Self::lost`].
    pub fn check(&self) -> Result<()> {
        self.lease.send_if_modified(Lease::end_if_overdue);
        self.lease.borrow().loss.clone().map_or(Ok(()), Err)
    }

    /// Returns when the program has to stop working under the lock. A lock that is lost stays lost. Cancel safe.
    ///
    /// The error is the cluster's refusal of a renewal, such as [`ClaimLost`](ErrorKind::ClaimLost) after an
    /// eviction. It is also `ClaimLost` if 70 % of the lease have passed without a renewal. The program then has the
    /// rest of the lease to stop before another one can get the lock.
    pub async fn lost(&self) -> Error {
        let mut changes = self.lease.subscribe();
        loop {
            if let Err(loss) = self.check() {
                return loss;
            }
            let left = self.lease.borrow().time_left();
            runtime::timeout(left.min(CHECK_EVERY), changes.changed()).await;
        }
    }

    /// How long ago the last confirmed renewal was sent. The cluster counts the lease from a later moment.
    #[must_use]
    pub fn lease_age(&self) -> Duration {
        self.lease.borrow().age()
    }

    /// Waits for the next renewal, for a program that keeps the time itself with [`Self::lease_age`]. Cancel safe.
    ///
    /// # Errors
    /// Those of [`Self::lost`].
    pub async fn renewed(&mut self) -> Result<()> {
        if self.lease.borrow().loss.is_none() {
            self.renewals.changed().await.expect("this lock has a sender");
        }
        self.lease.borrow().loss.clone().map_or(Ok(()), Err)
    }

    /// Frees the lock for the next holder. It is no error if the lock was lost.
    ///
    /// # Errors
    /// The cluster can't be reached. The lock is then free when its lease expires.
    pub async fn release(self) -> Result<()> {
        let Self { client, renewal, renewals, .. } = self;
        drop(renewals);
        release(&client, renewal).await
    }
}

/// Ends a claim, and clears the state that would make the next holder wait.
async fn release(client: &Client, claim: Acknowledgement) -> Result<()> {
    let release =
        Acknowledgement { release: true, lease: None, state: Some(Bytes::new()), ..claim };
    match client.acknowledge(&release).await {
        Err(error) if error.is_lost_claim() || is_deleted(&error) => Ok(()),
        Err(error) if error.kind() == ErrorKind::CursorNotFound => Ok(()),
        released => released.map(drop),
    }
}

/// Whether the lock's log is gone.
fn is_deleted(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::LogRecreated)
}

/// Whether a lock should keep trying after this error.
fn is_transient(error: &Error) -> bool {
    error.is_retryable() || error.kind() == ErrorKind::Deadline
}
