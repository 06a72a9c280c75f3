//! A gateway is alive while it holds the claim on the cursor of `_kafka/brokers` that is named after its id. The
//! cursor's state is its address.

use std::{
    convert::Infallible,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_client::{
    Acknowledgement, Attributes, ClaimOptions, Client, Consistency, CursorInfo, Error, ErrorKind,
    LogOptions,
};
pub(crate) use quorate_proto::reserved::BROKERS_LOG as LOG;
use rustix::time::{ClockId, clock_gettime};
use tokio::time;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Address, Broker,
    absences::Absences,
    options::{Options, cursor_name},
    outage::Outage,
};

pub(super) const LEASE: Duration = Duration::from_secs(6);
/// The part of a lease that its holder relies on. The rest allows for clocks that run at different rates.
pub(super) const RELIABLE: Duration = Duration::from_secs(5);
pub(super) const RENEW_EVERY: Duration = Duration::from_millis(1500);
pub(super) const LIST_EVERY: Duration = Duration::from_millis(500);
/// A lease with less time left than this has missed a renewal.
const OVERDUE: Duration = Duration::from_secs(3);
const _: () = assert!(RENEW_EVERY.as_millis() + OVERDUE.as_millis() < RELIABLE.as_millis());

/// Time since boot. Unlike `Instant`, it includes the time for which the machine was suspended.
pub(super) fn boot_time() -> Duration {
    let now = clock_gettime(ClockId::Boottime);
    Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}

/// The name of a claim is too short for an address. Its hash shows whether the cursor's state is the holder's yet.
pub(super) fn worker(address: &[u8]) -> String {
    format!("gateway {:016x}", xxh3_64(address))
}

pub(super) fn is_held(cursor: &CursorInfo) -> bool {
    cursor.claims.iter().any(|claim| claim.lease_left_ms > 0)
}

pub(super) fn live_broker(cursor: &CursorInfo) -> Option<Broker> {
    let claim = cursor.claims.iter().find(|claim| claim.lease_left_ms > 0)?;
    let Address { host, port } = str::from_utf8(&cursor.state).ok()?.parse().ok()?;
    let id = cursor.name.parse().ok()?;
    (claim.worker == worker(&cursor.state)).then_some(Broker { id, host, port })
}

pub(super) struct Lease {
    /// Calls the site that has the leases.
    pub client: Mutex<Client>,
    pub address: String,
    pub options: ClaimOptions,
    /// What the other gateways are told.
    pub published: Options,
    /// The log's incarnation and the claim for which they have been told.
    pub published_for: Mutex<Option<(u64, u64)>>,
    /// The claim, and the boot time until which it is certainly live.
    pub held: Mutex<Option<(Acknowledgement, Duration)>>,
    pub outage: Mutex<Outage>,
    pub absences: Mutex<Absences>,
    /// The gateway has started during an outage, and has not had a lease yet.
    pub is_awaited: AtomicBool,
    /// The operator has chosen the id.
    pub is_id_given: bool,
}

impl Lease {
    pub fn client(&self) -> Client {
        self.client.lock().clone()
    }

    pub fn is_live(&self) -> bool {
        self.lasts(Duration::ZERO)
    }

    fn lasts(&self, time: Duration) -> bool {
        self.held.lock().as_ref().is_some_and(|(_, until)| boot_time() + time < *until)
    }

    pub fn until_renewal(&self) -> Duration {
        let until = self.held.lock().as_ref().map_or(Duration::ZERO, |(_, until)| *until);
        (until + RENEW_EVERY).saturating_sub(boot_time() + RELIABLE)
    }

    /// Whether the lease can neither be renewed nor expire, because its group has no majority.
    pub fn is_suspended(&self) -> bool {
        let is_held = self.held.lock().is_some();
        (is_held || self.is_awaited.load(Ordering::Relaxed))
            && self.outage.lock().continues(boot_time())
    }

    /// Asks the cluster about the group of the leases, whenever renewals don't succeed.
    pub async fn watch_for_outage(&self) -> Infallible {
        let ticking = async {
            loop {
                self.outage.lock().tick(boot_time());
                time::sleep(LIST_EVERY).await;
            }
        };
        let asking = async {
            loop {
                time::sleep(LIST_EVERY).await;
                let asked = boot_time();
                // After an error, the last report expires. Renewals fail too, and report why.
                if !self.lasts(OVERDUE) && is_group_missing(&self.client()).await.unwrap_or(false) {
                    self.outage.lock().report(asked);
                }
            }
        };
        tokio::select! {
            never = ticking => never,
            never = asking => never,
        }
    }

    /// Takes or renews the lease on `id`. `false`: another gateway has it.
    pub async fn renew(&self, id: i32) -> Result<bool, Error> {
        let cursor = id.to_string();
        let asked = boot_time();
        let mut claimed = self.client().claim(LOG, &cursor, &self.options).await;
        if claimed.as_ref().is_err_and(|error| error.kind() == ErrorKind::LogNotFound) {
            create_log(&self.client()).await?;
            claimed = self.client().claim(LOG, &cursor, &self.options).await;
        }
        let claimed = claimed?;
        let Some(claim) = claimed.claim else {
            self.outage.lock().end();
            return Ok(false);
        };
        let log = LOG.to_owned();
        let incarnation = Some(claimed.incarnation);
        let held = Acknowledgement { log, cursor, claim, incarnation, ..Default::default() };
        if claimed.state != self.address.as_bytes() {
            let state = Some(self.address.clone().into());
            self.client().acknowledge(&Acknowledgement { state, ..held.clone() }).await?;
        }
        *self.held.lock() = Some((held, asked + RELIABLE));
        self.is_awaited.store(false, Ordering::Relaxed);
        self.outage.lock().end();
        self.publish(id, claimed.incarnation, claim).await?;
        Ok(true)
    }

    /// Stores the gateway's options, once for each claim on its id.
    async fn publish(&self, id: i32, incarnation: u64, lease_claim: u64) -> Result<(), Error> {
        if *self.published_for.lock() == Some((incarnation, lease_claim)) {
            return Ok(());
        }
        // Otherwise the next renewal tries again.
        if self.store_options(id, self.published.state(lease_claim)).await? {
            *self.published_for.lock() = Some((incarnation, lease_claim));
        }
        Ok(())
    }

    /// `false`: a predecessor that died at this step still holds the cursor.
    pub async fn store_options(&self, id: i32, state: Vec<u8>) -> Result<bool, Error> {
        let log = LOG.to_owned();
        let cursor = cursor_name(id);
        let Some(claim) = self.client().claim(LOG, &cursor, &self.options).await?.claim else {
            return Ok(false);
        };
        let state = Some(state.into());
        let stored =
            Acknowledgement { log, cursor, claim, state, release: true, ..Default::default() };
        self.client().acknowledge(&stored).await?;
        Ok(true)
    }
}

pub(crate) async fn create_log(client: &Client) -> Result<(), Error> {
    let options = LogOptions { if_absent: true, ..LogOptions::default() };
    let purpose = ("purpose".to_owned(), "its cursors are the Kafka gateways".to_owned());
    client.create_log_with_attributes(LOG, &options, &Attributes::from([purpose])).await.map(drop)
}

/// Whether the cluster serves other groups, but not that of the leases.
pub(super) async fn is_group_missing(client: &Client) -> Result<bool, Error> {
    let newest = Consistency::linearizable();
    let page = client.list_available_logs(LOG, 1, None, &newest).await?;
    Ok(!page.missing_groups.is_empty() && page.logs.iter().all(|log| log.name != LOG))
}
