//! A gateway joins the list of brokers, follows the others, and leaves. `lease` has the claim by which it is listed.

use std::{
    convert::Infallible,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_client::{
    Acknowledgement, ClaimOptions, Client, Consistency, CursorInfo, CursorMode, CursorPlace, Error,
    ErrorKind,
};
use quorate_kit::service::{Cause, Service};
use tokio::{sync::watch, time};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    Address, Broker, Brokers,
    absences::Absences,
    lease::{
        LEASE, LIST_EVERY, LOG, Lease, RELIABLE, RENEW_EVERY, boot_time, create_log,
        is_group_missing, is_held, live_broker, worker,
    },
    options::{Options, cursor_name},
};
use crate::sites::MOVE_WITHIN;

const FORGET_EVERY: Duration = Duration::from_secs(1);
/// From this many ids on, a new gateway takes the id of one that is down.
const MAX_IDS: usize = 100;

/// The id that this address had, or else one that no other address had.
fn choose_id(cursors: &[CursorInfo], address: &str) -> i32 {
    let numbered = cursors.iter().filter_map(|cursor| Some((cursor.name.parse().ok()?, cursor)));
    let taken: Vec<(i32, &CursorInfo)> = numbered.collect();
    let own = taken.iter().find(|(_, cursor)| cursor.state == address.as_bytes());
    let reused = || taken.iter().find(|(_, cursor)| taken.len() >= MAX_IDS && !is_held(cursor));
    let unused = || (1..).find(|id| taken.iter().all(|(other, _)| other != id)).unwrap_or(1);
    own.or_else(reused).map_or_else(unused, |(id, _)| *id)
}

/// The leases as a surviving replica has them. `None` unless their group is missing and has one.
async fn suspended_leases(client: &Client) -> Option<Vec<CursorInfo>> {
    if !is_group_missing(client).await.ok()? {
        return None;
    }
    client.cursors_with(LOG, &Consistency::eventual()).await.ok()
}

/// The outcome of an attempt to become a broker.
pub(crate) enum Registration<T> {
    Joined(T),
    /// Another gateway holds the lease on this id.
    IdTaken(i32),
}

impl Brokers {
    /// Registers the gateway that listens at `listen`. While the group of the leases is missing, the
    /// gateway adopts the last list of brokers instead, which the running gateways have too.
    pub async fn join(
        client: &Client,
        (listen, address): (SocketAddr, &Address),
        id: Option<i32>,
        published: Options,
    ) -> Result<Registration<Self>, Error> {
        let impatient = client.with_circuit_breaker(true);
        let suspended = match create_log(&impatient).await {
            Ok(()) => None,
            Err(error) if error.is_retryable() => {
                Some(suspended_leases(&impatient).await.ok_or(error)?)
            }
            Err(error) => return Err(error),
        };
        let text = address.to_string();
        let is_id_given = id.is_some();
        let id = match (id, &suspended) {
            (Some(id), _) => id,
            (None, Some(cursors)) => choose_id(cursors, &text),
            (None, None) => choose_id(&client.cursors(LOG).await?, &text),
        };
        // No other running process has all three, and a restarted gateway continues its lease without waiting.
        let machine = std::fs::read_to_string("/proc/sys/kernel/hostname");
        let machine = machine.unwrap_or_else(|_| uuid::Uuid::new_v4().to_string());
        let attempt = xxh3_128(format!("{machine} {listen} {text}").as_bytes());
        let options = ClaimOptions {
            attempt: attempt.to_le_bytes(),
            worker: worker(text.as_bytes()),
            lease: LEASE,
            create: Some((CursorMode::Ordered, CursorPlace::Oldest)),
            ..ClaimOptions::default()
        };
        let client = Mutex::new(client.with_timeout(RELIABLE));
        let lease = Lease {
            client,
            address: text,
            options,
            published,
            published_for: Mutex::default(),
            held: Mutex::default(),
            outage: Mutex::default(),
            absences: Mutex::default(),
            is_awaited: suspended.is_some().into(),
            is_id_given,
        };
        let me = Broker { id, host: address.host.clone(), port: address.port };
        let has_id = |other: Broker| other.id == id && other != me;
        // Only the group can decide whether a lease of another address has ended.
        let suspended =
            suspended.filter(|cursors| !cursors.iter().filter_map(live_broker).any(has_id));
        if suspended.is_none() && !lease.renew(id).await? {
            return Ok(Registration::IdTaken(id));
        }
        let brokers = Self {
            live: watch::Sender::new(Arc::new(vec![me])),
            id: id.into(),
            moved: Mutex::default(),
            others: Mutex::default(),
            lease,
        };
        match suspended {
            Some(cursors) => {
                brokers.adopt(&cursors);
                brokers.lease.outage.lock().begin(boot_time());
            }
            None => brokers.list().await?,
        }
        Ok(Registration::Joined(brokers))
    }

    /// Turns to another site. The lease at the old one expires, and [`Self::maintain`] takes one here.
    pub fn move_to(&self, site: &Client) {
        *self.lease.client.lock() = site.with_timeout(RELIABLE);
        *self.lease.published_for.lock() = None;
        *self.lease.absences.lock() = Absences::default();
        *self.moved.lock() = Some(time::Instant::now());
    }

    /// Renews the lease. At a new site, or after a start without a lease, another gateway may have this one's id.
    async fn renew(&self) -> Result<bool, Error> {
        let is_renewed = self.lease.renew(self.own_id()).await?;
        let is_provisional =
            self.lease.is_awaited.load(Ordering::Relaxed) && !self.lease.is_id_given;
        let may_change_id = is_provisional || self.moved.lock().is_some();
        if is_renewed || !may_change_id {
            return Ok(is_renewed);
        }
        let id = choose_id(&self.lease.client().cursors(LOG).await?, &self.lease.address);
        let is_taken = self.lease.renew(id).await?;
        if is_taken {
            self.id.store(id, Ordering::Relaxed);
        }
        Ok(is_taken)
    }

    async fn list(&self) -> Result<(), Error> {
        let cursors = self.lease.client().cursors(LOG).await?;
        self.adopt(&cursors);
        Ok(())
    }

    fn adopt(&self, cursors: &[CursorInfo]) {
        self.lease.absences.lock().note(cursors, time::Instant::now());
        let mut live: Vec<Broker> = cursors.iter().filter_map(live_broker).collect();
        let others = live.iter().map(|broker| broker.id).filter(|id| *id != self.own_id());
        let mut others: Vec<_> = others.map(|id| (id, Options::of(id, cursors))).collect();
        // The other gateways are on their way here, and keep their partitions and groups meanwhile.
        if self.moved.lock().is_some_and(|moved| moved.elapsed() < MOVE_WITHIN) {
            for old in self.live().iter() {
                let replaces = |new: &Broker| {
                    new.id == old.id || (new.host == old.host && new.port == old.port)
                };
                if !live.iter().any(replaces) {
                    live.push(old.clone());
                    others.extend(self.others.lock().iter().find(|(id, _)| *id == old.id).cloned());
                }
            }
        }
        *self.others.lock() = others;
        live.sort_by_key(|broker| broker.id);
        if !live.is_empty() {
            self.live.send_replace(Arc::new(live));
        }
    }

    /// Renews the lease and follows the other gateways, until it is dropped.
    pub async fn maintain(&self, service: &Service) -> Infallible {
        let renewing = async {
            // A renewal that is under way when the gateway stops could take the lease again.
            if self.moved.lock().is_none() {
                time::sleep(self.lease.until_renewal()).await;
            }
            let mut step = service.step();
            loop {
                let problem = match self.renew().await {
                    Ok(true) => None,
                    Ok(false) => {
                        Some((Cause::Other, "another gateway has taken its id".to_owned()))
                    }
                    Err(error) => Some((Cause::of(&error), error.to_string())),
                };
                let id = self.own_id();
                if let Some((cause, why)) = problem {
                    if step.failed(cause) {
                        tracing::warn!("broker {id} can't renew its lease: {why}");
                    }
                    time::sleep(LIST_EVERY).await;
                } else {
                    if step.succeeded() {
                        tracing::info!("broker {id} has its lease again");
                    }
                    time::sleep(RENEW_EVERY).await;
                }
            }
        };
        let listing = async {
            loop {
                time::sleep(LIST_EVERY).await;
                // The last view stays. Renewals fail for the same reasons, and report them.
                self.list().await.unwrap_or_default();
                self.compare_options(service);
            }
        };
        tokio::select! {
            never = renewing => never,
            never = listing => never,
            never = self.lease.watch_for_outage() => never,
            never = self.watch_neighbours(service) => never,
            never = self.keep_forgetting(service) => never,
        }
    }

    /// The controller deletes the cursors of the gateways that have been away for long.
    async fn keep_forgetting(&self, service: &Service) -> Infallible {
        loop {
            time::sleep(FORGET_EVERY).await;
            if !self.has_lease() || self.controller() != self.own_id() {
                continue;
            }
            let overdue = self.lease.absences.lock().take_overdue(time::Instant::now());
            for id in overdue.into_iter().filter(|id| *id != self.own_id()) {
                match self.forget(id).await {
                    Ok(true) => tracing::info!("forgot broker {id}, which has not returned"),
                    Ok(false) => {}
                    Err(error) => service.report(&format!(
                        "can't forget broker {id}, which has not returned; retrying later: {}",
                        error.message()
                    )),
                }
            }
        }
    }

    /// `false`: a gateway has just taken the id.
    async fn forget(&self, id: i32) -> Result<bool, Error> {
        let client = self.lease.client();
        let cursor = id.to_string();
        // The claim keeps a gateway from taking the id while its cursors are being deleted.
        let options = ClaimOptions {
            worker: format!("broker {}, to delete it", self.own_id()),
            lease: LEASE,
            create: self.lease.options.create,
            ..ClaimOptions::default()
        };
        if client.claim(LOG, &cursor, &options).await?.claim.is_none() {
            return Ok(false);
        }
        client.delete_cursor(LOG, &cursor_name(id)).await?;
        client.delete_cursor(LOG, &cursor).await?;
        Ok(true)
    }

    /// Ends the lease of a gateway that has died. `false`: it had ended already.
    pub(super) async fn evict(&self, dead: &Broker) -> Result<bool, Error> {
        let cursor = self.lease.client().cursor(LOG, &dead.id.to_string()).await?;
        let is_listed = live_broker(&cursor).as_ref() == Some(dead);
        if is_listed && let Some(held) = cursor.claims.first() {
            let held = Acknowledgement {
                log: LOG.to_owned(),
                cursor: cursor.name.clone(),
                claim: held.claim,
                ..Acknowledgement::default()
            };
            self.release(held).await?;
        }
        self.list().await?;
        Ok(is_listed)
    }

    /// Ends the lease, so that the other gateways take over without waiting for it. The lease's
    /// cursor stays, so that the gateway gets the same id if it returns soon.
    pub async fn leave(&self) -> Result<(), Error> {
        // After a lapse, another gateway may have the id.
        let has_id = self.lease.is_live();
        self.lease.is_awaited.store(false, Ordering::Relaxed);
        let Some((held, _)) = self.lease.held.lock().take() else { return Ok(()) };
        let last_state = self.lease.published.last_state(held.claim);
        let marking = async {
            if has_id && let Err(why) = self.lease.store_options(self.own_id(), last_state).await {
                tracing::warn!("the status page will list this gateway as down: {why}");
            }
        };
        let (released, ()) = tokio::join!(self.release(held), marking);
        released
    }

    /// A gateway that stops and all of its neighbours may release its claim at the same time.
    async fn release(&self, held: Acknowledgement) -> Result<(), Error> {
        match self.lease.client().acknowledge(&Acknowledgement { release: true, ..held }).await {
            Err(error) if error.kind() != ErrorKind::ClaimLost => Err(error),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::CursorClaim;

    use super::*;

    fn cursor(id: usize, address: &str, holder: &str, lease_left_ms: u64) -> CursorInfo {
        let claims =
            vec![CursorClaim { claim: 1, worker: worker(holder.as_bytes()), lease_left_ms }];
        let name = id.to_string();
        let state = address.to_owned().into();
        CursorInfo { name, state, claims, ..CursorInfo::default() }
    }

    #[test]
    fn a_broker_is_live_only_with_a_lease_and_its_own_address() {
        let broker = Broker { id: 7, host: "a".to_owned(), port: 1 };
        assert_eq!(live_broker(&cursor(7, "a:1", "a:1", 10)), Some(broker));
        assert_eq!(live_broker(&cursor(7, "a:1", "a:1", 0)), None);
        assert_eq!(live_broker(&cursor(7, "a:1", "b:1", 10)), None);
    }

    #[test]
    fn a_paused_gateway_keeps_its_id_while_there_are_enough() {
        let few = [cursor(1, "a:1", "a:1", 0), cursor(3, "b:1", "b:1", 10)];
        assert_eq!(["a:1", "b:1", "c:1"].map(|address| choose_id(&few, address)), [1, 3, 2]);
        let many: Vec<_> =
            (1..=MAX_IDS).map(|id| cursor(id, "a:1", "a:1", u64::from(id != 9))).collect();
        assert_eq!(choose_id(&many, "c:1"), 9);
    }
}
