//! A lock is the claim of an ordered cursor on an empty log, and its token is a writer epoch of
//! that log. The SDKs' examples in `docs/applications/locks.md` use the same locks.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use quorate_client::{
    Acknowledgement, ClaimOptions, Client, CursorMode, CursorPlace, Error, ErrorKind, ErrorReason,
};
use quorate_kit::{
    detail::Detail,
    exit::{Exit, Failure},
    output::{Output, json_text},
    sdk,
};
use quorate_proto::route::LOCK_PREFIX;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::lease::{self, Lease};
use crate::{args::LockArgs, commands::consume::worker_name};

const CURSOR: &str = "lock";

/// The pause between two attempts. Each attempt is an entry in the Raft log.
const ATTEMPT_PAUSE: Duration = Duration::from_millis(250);
const RENEWAL_PAUSE: Duration = Duration::from_millis(50);

/// The cursor's state from the grant of a token until the release. Unlike the claim, it is copied
/// to mirrors and archives. Nodes read `lease_ms` when the claim was dropped.
#[derive(Deserialize, Serialize)]
struct Holding {
    token: u64,
    lease_ms: u64,
}

pub(super) struct Lock<'a> {
    client: Client,
    args: &'a LockArgs,
    log: String,
    options: ClaimOptions,
    /// Names the last claim that this process got.
    claim: Option<Acknowledgement>,
}

/// A lock that this process holds.
pub(super) struct Held {
    pub token: u64,
    /// The first lease.
    pub lease: Lease,
    client: Client,
    renewal: Acknowledgement,
}

enum Attempt {
    Held(Box<Held>),
    Busy { holder: Option<String> },
}

fn is_transient(error: &Error) -> bool {
    error.is_retryable() || error.kind() == ErrorKind::Deadline
}

fn is_deleted(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::LogRecreated)
}

impl<'a> Lock<'a> {
    pub fn new(client: Client, args: &'a LockArgs) -> Self {
        let options = ClaimOptions {
            worker: args.worker.clone().unwrap_or_else(worker_name),
            lease: args.lease,
            create: Some((CursorMode::Ordered, CursorPlace::Oldest)),
            ..ClaimOptions::default()
        };
        Self { client, args, log: format!("{LOCK_PREFIX}{}", args.name), options, claim: None }
    }

    /// Waits for the lock. Once the cluster has answered, it also waits out outages.
    pub async fn acquire(&mut self, output: Output) -> Result<Box<Held>, Failure> {
        let began = Instant::now();
        let mut is_waiting = false;
        let mut was_deleted = false;
        loop {
            let attempt = self.attempt().await;
            let left = self.args.wait.unwrap_or(Duration::MAX).saturating_sub(began.elapsed());
            match attempt {
                Ok(Attempt::Held(held)) => return Ok(held),
                Ok(Attempt::Busy { holder }) => {
                    let by = holder.map(|holder| format!(" by {holder:?}")).unwrap_or_default();
                    let what = format!("the lock {:?} is held{by}", self.args.name);
                    if left.is_zero() {
                        let failure = Failure::lock_busy(what + ", so the command has not run");
                        return Err(failure.advise("try again later, or allow a longer --wait"));
                    }
                    if !is_waiting {
                        output.note(&format!("{what}; waiting"));
                    }
                    is_waiting = true;
                }
                // The cluster has just deleted the idle lock, so the next attempt creates it again.
                Err(error) if is_deleted(&error) && !was_deleted => {
                    was_deleted = true;
                    continue;
                }
                Err(error) if is_waiting && is_transient(&error) && !left.is_zero() => {}
                Err(error) => return Err(self.not_acquired(error)),
            }
            sleep(left.min(ATTEMPT_PAUSE)).await;
        }
    }

    /// Whatever the failed request has done, the command has not run.
    fn not_acquired(&self, error: Error) -> Failure {
        let detail = Detail::from(&error).without_effect();
        let failure = self.lacks_permission(&error).unwrap_or_else(|| Failure::from(error));
        let failure = failure.at(format!("can't take the lock {:?}", self.args.name));
        let advice = failure.advice.filter(|_| failure.exit == Exit::Refused);
        Failure { what: failure.what, advice, exit: Exit::Refused, detail }
    }

    /// A node names only the permission for the one call that it has refused.
    fn lacks_permission(&self, error: &Error) -> Option<Failure> {
        let ErrorReason::MissingRule { principal, .. } = error.reason()? else { return None };
        let log = &self.log;
        let what = format!("{principal:?} lacks a permission that a lock needs on log {log:?}");
        let advice = sdk::advice_to_allow(principal, &format!("create,read,fence:{log}"));
        Some(Failure::refused(what).advise(advice))
    }

    async fn attempt(&mut self) -> Result<Attempt, Error> {
        self.prepare().await?;
        let claimed = self.client.claim(&self.log, CURSOR, &self.options).await?;
        let Some(number) = claimed.claim else {
            return Ok(Attempt::Busy { holder: claimed.holder });
        };
        let claim = Acknowledgement {
            log: self.log.clone(),
            cursor: CURSOR.to_owned(),
            claim: number,
            incarnation: Some(claimed.incarnation),
            ..Acknowledgement::default()
        };
        self.claim = Some(claim.clone());

        // Epochs rise without a clock, even if the log is deleted. The time covers what the cluster
        // can't know: a copy that lacks the lock, or a second restore of one archive. Claim numbers
        // leap in a copy as epochs do, so adding one keeps the time in effect after a leap.
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let min_token = now_ms.saturating_add(number);
        let fenced = self.client.fence(&self.log, Some(min_token), claim.incarnation).await?;
        let token = fenced.writer_epoch;

        // This renewal proves that the claim was still valid when the token was granted.
        let holding = Holding { token, lease_ms: self.args.lease.as_millis() as u64 };
        let state = Some(json_text(&holding, false).into());
        let renewal = Acknowledgement { lease: Some(self.args.lease), state, ..claim };
        let lease = Lease::requested_now(self.args.lease);
        match self.client.acknowledge(&renewal).await {
            Ok(_) => {
                let client = self.client.clone();
                Ok(Attempt::Held(Box::new(Held { token, lease, client, renewal })))
            }
            Err(error) if error.kind() == ErrorKind::ClaimLost => {
                Ok(Attempt::Busy { holder: None })
            }
            Err(error) => Err(error),
        }
    }

    /// Creates the log if it is missing. If a restore, a failover or a move of the cursor has
    /// dropped a claim, its command may still run. Then this claims the lock for one of its leases.
    ///
    /// Only groups below format level 15 need that claim; later ones make it themselves, and refuse
    /// this one. A lock's permissions don't allow asking for the level.
    async fn prepare(&self) -> Result<(), Error> {
        let cursor = match self.client.cursor(&self.log, CURSOR).await {
            Ok(cursor) => cursor,
            Err(error) if error.kind() == ErrorKind::LogNotFound => {
                return self.client.create_log(&self.log, true).await.map(drop);
            }
            Err(error) if error.kind() == ErrorKind::CursorNotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        if cursor.claims.is_empty()
            && let Ok(dropped) = serde_json::from_slice::<Holding>(&cursor.state)
        {
            let stand_in = ClaimOptions {
                worker: format!("the holder of token {}", dropped.token),
                lease: Duration::from_millis(dropped.lease_ms),
                ..ClaimOptions::default()
            };
            self.client.claim(&self.log, CURSOR, &stand_in).await?;
        }
        Ok(())
    }

    /// Ends this process's claim, if it has one.
    pub async fn release(self, timeout: Duration) -> Result<(), Error> {
        let Some(claim) = self.claim else { return Ok(()) };
        let release = Acknowledgement { release: true, state: Some(Bytes::new()), ..claim };
        match self.client.with_timeout(timeout).acknowledge(&release).await {
            Err(error) if error.kind() != ErrorKind::ClaimLost => Err(error),
            _ => Ok(()),
        }
    }
}

impl Held {
    /// Reports each new lease, and returns the cluster's refusal. It keeps trying during an outage:
    /// the guard decides when the time is up.
    pub async fn renew_until_lost(&self, renewed: &watch::Sender<Lease>) -> Error {
        loop {
            let due = renewed.borrow().renew_at();
            sleep(due.saturating_sub(lease::now()).max(RENEWAL_PAUSE)).await;
            let lease = Lease::requested_now(self.lease.length);
            let nodes = self.client.each_site().into_iter().flat_map(|site| site.endpoints());
            let mut through_any: FuturesUnordered<_> =
                nodes.map(|node| self.renew_through(self.client.pinned_to(&node))).collect();
            let answer = tokio::select! {
                answer = self.client.acknowledge(&self.renewal) => answer.map(|_| lease),
                Some(lease) = through_any.next() => Ok(lease),
            };
            match answer {
                Ok(lease) => {
                    renewed.send_replace(lease);
                }
                Err(error) if is_transient(&error) => {}
                Err(error) => return error,
            }
        }
    }

    /// The SDK waits seconds for a leader that has gone silent, which a short lease can't afford.
    /// So while a renewal is late, every node is asked, until one of them leads.
    async fn renew_through(&self, node: Client) -> Lease {
        loop {
            sleep(self.lease.length / 20).await;
            let lease = Lease::requested_now(self.lease.length);
            if node.acknowledge(&self.renewal).await.is_ok() {
                return lease;
            }
        }
    }
}
