//! Gets the claim on a lock, and then its token.

use std::time::Duration;

use quorate_proto::route::LOCK_PREFIX;
use tokio::sync::watch;

use super::{
    Lock, is_deleted, is_transient, release,
    renew::{self, Lease},
};
use crate::{
    client::Client,
    consumer::MAX_DELAY,
    cursors::{Acknowledgement, ClaimOptions, CursorMode, CursorPlace},
    errors::{Effect, Error, ErrorKind, Result},
    runtime::{self, Moment},
};

const CURSOR: &str = "lock";

/// The pause between two attempts. An attempt on a taken lock is only a read.
const ATTEMPT_PAUSE: Duration = Duration::from_millis(250);

/// The cursor's state from the grant of a token until the release. Unlike the claim, it is copied
/// to mirrors and archives. Nodes read `lease_ms` when the claim was dropped.
#[derive(Debug, PartialEq, Eq)]
struct Holding {
    token: u64,
    lease_ms: u64,
}

impl Holding {
    fn to_json(&self) -> String {
        format!(r#"{{"token":{},"lease_ms":{}}}"#, self.token, self.lease_ms)
    }

    /// Finds the two numbers as nodes do, so that the SDK needs no JSON library.
    fn parse(state: &[u8]) -> Option<Self> {
        let number = |field: &str| {
            let (_, rest) = str::from_utf8(state).ok()?.split_once(&format!("\"{field}\""))?;
            let value = rest.trim_start().strip_prefix(':')?.trim_start();
            value.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
        };
        Some(Self { token: number("token")?, lease_ms: number("lease_ms")? })
    }
}

/// Describes how to take a lock; from [`Client::lock`].
#[derive(Debug)]
#[must_use = "nothing is locked before `acquire`"]
pub struct LockRequest {
    client: Client,
    log: String,
    options: ClaimOptions,
    /// A claim that this request has got, and not yet turned into a [`Lock`].
    claim: Option<Acknowledgement>,
    /// The answer to the last claim is missing, so the cluster may have granted it.
    is_unanswered: bool,
    /// The cluster has said that the lock is taken.
    is_waiting: bool,
}

/// The result of [`LockRequest::acquire_within`].
#[derive(Debug)]
#[must_use]
pub enum LockAttempt {
    /// This program holds the lock.
    Held(Box<Lock>),
    /// Another one does.
    Taken(LockHolder),
}

/// Who holds a lock, as far as that is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockHolder {
    /// Its [name](LockRequest::holder).
    pub name: Option<String>,
    /// Its [token](Lock::token).
    pub token: Option<u64>,
}

impl Client {
    /// Prepares to take the lock with this name. It excludes the holders in all SDKs, and `quorate lock`.
    /// Locks are not reentrant, and waiters get them in no particular order.
    ///
    /// ```no_run
    /// # async fn migrate(token: u64) {}
    /// # async fn work(client: quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// let lock = client.lock("migration").acquire().await?;
    /// tokio::select! {
    ///     () = migrate(lock.token()) => {}
    ///     why = lock.lost() => return Err(why),
    /// }
    /// lock.release().await
    /// # }
    /// ```
    pub fn lock(&self, name: &str) -> LockRequest {
        let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
        LockRequest {
            client: self.single_logs(),
            log: format!("{LOCK_PREFIX}{name}"),
            options: ClaimOptions { create, ..ClaimOptions::default() },
            claim: None,
            is_unanswered: false,
            is_waiting: false,
        }
    }
}

impl LockRequest {
    /// Sets how long the lock outlasts a holder that has gone silent. Default: 30 s.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.options.lease = lease;
        self
    }

    /// Sets the name that waiters and `quorate cursor show` see. At most 64 bytes.
    pub fn holder(mut self, name: &str) -> Self {
        name.clone_into(&mut self.options.worker);
        self
    }

    /// Waits for the lock. Once the cluster has answered, it also waits out outages.
    ///
    /// If the future is dropped, the lock may stay taken for one lease, unless you call [`Self::cancel`].
    ///
    /// # Errors
    /// - [`Invalid`](ErrorKind::Invalid) if the name is not valid, or the lease is not between 1 ms and a day
    /// - [`NotAllowed`](ErrorKind::NotAllowed) without the rule `create,read,fence:_locks/NAME`
    pub async fn acquire(&mut self) -> Result<Lock> {
        loop {
            if let LockAttempt::Held(lock) = self.acquire_within(Duration::MAX).await? {
                return Ok(*lock);
            }
        }
    }

    /// Like [`Self::acquire`], but it waits for another holder only this long. With zero, it tries once.
    ///
    /// # Errors
    /// The same as [`Self::acquire`], and those of an outage that lasts until the time is up.
    pub async fn acquire_within(&mut self, wait: Duration) -> Result<LockAttempt> {
        if !(Duration::from_millis(1)..=MAX_DELAY).contains(&self.options.lease) {
            return Err(Error::invalid("the lease of a lock is between 1 ms and 24 hours"));
        }
        if self.log == LOCK_PREFIX {
            return Err(Error::invalid("the name of a lock can't be empty"));
        }
        let began = runtime::now();
        let mut was_deleted = false;
        loop {
            let attempt = Box::pin(self.attempt()).await;
            let left = wait.saturating_sub(began.elapsed());
            match attempt {
                Ok(LockAttempt::Taken(_)) if !left.is_zero() => {
                    (self.is_waiting, was_deleted) = (true, false);
                }
                Ok(attempt) => {
                    self.is_waiting = matches!(attempt, LockAttempt::Taken(_));
                    return Ok(attempt);
                }
                // The cluster has just deleted the idle lock, so the next attempt creates it again.
                Err(error) if is_deleted(&error) && !was_deleted => {
                    was_deleted = true;
                    continue;
                }
                Err(error) if self.is_waiting && is_transient(&error) && !left.is_zero() => {}
                Err(error) => return Err(error),
            }
            runtime::sleep(left.min(ATTEMPT_PAUSE)).await;
        }
    }

    /// Frees the lock if an interrupted or failed attempt has left it taken.
    ///
    /// # Errors
    /// The same as [`Lock::release`].
    pub async fn cancel(mut self) -> Result<()> {
        // The same attempt gets the same claim.
        if self.is_unanswered {
            let _claim_or_holder = self.claim().await?;
        }
        match self.claim {
            Some(claim) => release(&self.client, claim).await,
            None => Ok(()),
        }
    }

    /// Returns the claim, or else the holder.
    async fn claim(&mut self) -> Result<Result<Acknowledgement, LockHolder>> {
        self.is_unanswered = true;
        let claimed = self.client.claim(&self.log, CURSOR, &self.options).await;
        self.is_unanswered = claimed.as_ref().is_err_and(|error| error.effect() != Effect::None);
        let claimed = claimed?;
        self.claim = claimed.claim.map(|claim| Acknowledgement {
            log: self.log.clone(),
            cursor: CURSOR.to_owned(),
            claim,
            incarnation: Some(claimed.incarnation),
            ..Acknowledgement::default()
        });
        let token = Holding::parse(&claimed.state).map(|holding| holding.token);
        Ok(self.claim.clone().ok_or(LockHolder { name: claimed.holder, token }))
    }

    async fn attempt(&mut self) -> Result<LockAttempt> {
        self.prepare().await?;
        let claim = match self.claim().await? {
            Ok(claim) => claim,
            Err(holder) => return Ok(LockAttempt::Taken(holder)),
        };

        // Epochs rise without a clock, even if the log is deleted. The time covers what the cluster
        // can't know: a copy that lacks the lock, or a second restore of one archive. Claim numbers
        // leap in a copy as epochs do, so adding one keeps the time in effect after a leap.
        let min_token = Moment::now().unix_ms().saturating_add(claim.claim);
        let fenced = self.client.fence(&self.log, Some(min_token), claim.incarnation).await?;
        let token = fenced.writer_epoch;

        // This renewal proves that the claim was still valid when the token was granted.
        let length = self.options.lease;
        let holding = Holding { token, lease_ms: length.as_millis() as u64 };
        let state = Some(holding.to_json().into());
        let renewal = Acknowledgement { lease: Some(length), state, ..claim };
        let requested = Moment::now();
        match self.client.acknowledge(&renewal).await {
            Err(error) if error.is_lost_claim() => {
                return Ok(LockAttempt::Taken(LockHolder::default()));
            }
            renewed => renewed?,
        };
        // With the same attempt, another call would get this claim too.
        self.options.attempt = ClaimOptions::default().attempt;
        self.claim = None;
        let (lease, renewals) = watch::channel(Lease { requested, length, loss: None });
        runtime::spawn(renew::run(self.client.clone(), renewal.clone(), lease.clone()));
        let lock = Lock { client: self.client.clone(), token, renewal, lease, renewals };
        Ok(LockAttempt::Held(Box::new(lock)))
    }

    /// Creates the log if it is missing.
    async fn prepare(&self) -> Result<()> {
        match self.client.cursor(&self.log, CURSOR).await {
            Err(error) if error.kind() == ErrorKind::LogNotFound => {
                self.client.create_log(&self.log, true).await.map(drop)
            }
            Err(error) if error.kind() != ErrorKind::CursorNotFound => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_state_is_read_however_its_json_is_laid_out(token: u64, lease_ms: u64, other: Vec<u8>) {
            let json = serde_json::json!({ "lease_ms": lease_ms, "token": token });
            let holding = Holding { token, lease_ms };
            prop_assert_eq!(&holding.to_json().parse::<serde_json::Value>().unwrap(), &json);
            for text in [holding.to_json(), format!("{json}"), format!("{json:#}")] {
                prop_assert_eq!(Holding::parse(text.as_bytes()), Some(Holding { token, lease_ms }));
            }
            prop_assert_eq!(Holding::parse(&other), None);
        }
    }
}
