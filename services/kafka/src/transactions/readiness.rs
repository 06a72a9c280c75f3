//! Whether all gateways serve transactions.
//!
//! A gateway without `--kafka-transactions` would hand out a group's partitions without waiting for its
//! transactions. So each gateway that serves them keeps a row in table 0, and no producer starts while a live gateway
//! has none.

use std::{collections::HashMap, convert::Infallible, future::pending, time::Duration};

use bytes::Bytes;
use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use quorate_client::{Consistency, Error, ErrorKind};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    names,
    store::{CALL_TIMEOUT, Table, unavailable},
};
use crate::{brokers::Broker, call::Gateway, refusal::Refusal};

const RENEW_EVERY: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long a registration lasts, and how long one that was read is trusted.
const LIFETIME: Duration = RENEW_EVERY.saturating_mul(3);

#[derive(Default)]
pub struct Readiness {
    /// The result of the last attempt to register. `None` before the first one.
    registration: watch::Sender<Option<Result<(), Refusal>>>,
    /// When the registration of each live gateway was last seen.
    registered: Mutex<HashMap<Bytes, Instant>>,
}

/// Checks that the commits of a new producer of this principal could be finished, by any gateway.
pub async fn check(gateway: &Gateway, principal: &str) -> Result<(), Refusal> {
    let readiness = &gateway.transactions.readiness;
    let mut registration = readiness.registration.subscribe();
    // A gateway that has just started registers in a moment. If it hasn't, the check of the live gateways says so.
    drop(timeout(CALL_TIMEOUT, registration.wait_for(Option::is_some)).await);
    let problem = registration.borrow().clone().and_then(Result::err);
    if let Some(lasting) = problem.filter(|problem| !problem.error.is_retriable()) {
        return Err(lasting);
    }
    let live = gateway.brokers.live();
    let keys: Vec<Bytes> = live.iter().map(names::gateway_key).collect();
    readiness.registered.lock().retain(|key, _| keys.contains(key));
    for broker in live.iter() {
        check_registered(gateway, broker).await?;
    }
    let publishers = &gateway.transactions.publishers;
    if !publishers.is_own(principal) {
        publishers.acting_for(gateway, principal)?.who_am_i().await.map_err(|error| {
            let refusal = unavailable(error);
            Refusal::new(refusal.error, format!("can't act for {principal}: {}", refusal.message))
        })?;
    }
    Ok(())
}

async fn check_registered(gateway: &Gateway, broker: &Broker) -> Result<(), Refusal> {
    let registered = &gateway.transactions.readiness.registered;
    let key = names::gateway_key(broker);
    let last_seen = registered.lock().get(&key).copied();
    if last_seen.is_some_and(|seen| seen.elapsed() < LIFETIME) {
        return Ok(());
    }
    let rows = Table::new(gateway, 0).rows();
    let is_registered = match rows.get(key.clone(), &Consistency::linearizable()).await {
        Ok(found) => found.row.is_some(),
        Err(error) if error.kind() == ErrorKind::LogNotFound => false,
        // An outage of table 0 must not stop the ids of the other tables.
        Err(_) if last_seen.is_some() => true,
        Err(error) => return Err(unavailable(error)),
    };
    if is_registered {
        registered.lock().insert(key, Instant::now());
        return Ok(());
    }
    let Broker { id, host, port } = broker;
    let message = format!(
        "broker {id} at {host}:{port} doesn't serve transactions yet; every gateway needs --kafka-transactions"
    );
    Err(Refusal::new(ResponseError::CoordinatorNotAvailable, message))
}

pub async fn keep_registered(gateway: &Gateway) -> Infallible {
    if gateway.transactions.check_enabled().is_err() {
        return pending().await;
    }
    let table = Table::new(gateway, 0);
    let mut is_prepared = false;
    loop {
        let registered = register(gateway, &table, is_prepared).await.map_err(unavailable);
        is_prepared = matches!(registered, Ok(true));
        let result = registered.map(drop);
        let earlier =
            gateway.transactions.readiness.registration.send_replace(Some(result.clone()));
        if let Err(problem) = result
            && earlier.and_then(Result::err).is_none_or(|earlier| earlier.error != problem.error)
        {
            gateway.report(&format!("can't serve transactions; retrying: {}", problem.message));
        }
        sleep(if is_prepared { RENEW_EVERY } else { RETRY_AFTER }).await;
    }
}

/// `false`: the gateway is not among the live ones at the moment.
async fn register(gateway: &Gateway, table: &Table, is_prepared: bool) -> Result<bool, Error> {
    if !is_prepared {
        table.create().await?;
        // No log has this name, so this only shows whether the gateway may delete staging logs.
        let unused = format!("{}none", names::staging_prefix(table.index));
        if let Err(error) = table.client.delete_log(&unused, None).await
            && error.kind() != ErrorKind::LogNotFound
        {
            return Err(error);
        }
    }
    let live = gateway.brokers.live();
    let Some(own) = live.iter().find(|broker| broker.id == gateway.brokers.own_id()) else {
        return Ok(false);
    };
    table.rows().put_with_ttl(names::gateway_key(own), Bytes::new(), LIFETIME).await.map(|_| true)
}
