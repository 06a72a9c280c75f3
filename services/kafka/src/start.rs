//! What has to succeed before the gateway serves: its lease at the cluster.
//!
//! A gateway that serves metrics waits while its credentials are unusable, so that an alert can
//! name the cause. Any other gateway exits with the reason.

use std::{net::SocketAddr, time::Duration};

use quorate_client::{Client, Consistency, ErrorKind, WhoAmIResponse};
use quorate_kit::{
    exit::Failure,
    sdk,
    service::{Cause, Service},
};
use quorate_proto::permissions::Permissions;
use tokio::time::{self, Instant};

use crate::{
    brokers::{Address, Brokers, Options, Registration},
    sites::{Origin, Sites},
    topics::Defaults,
};

/// Between attempts.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Longer than the lease of a gateway that has died.
const ID_FREE_WITHIN: Duration = Duration::from_secs(15);

/// The advice for a gateway that lacks a permission.
pub(crate) fn permissions() -> String {
    format!("the gateway's principal needs {}", Permissions::kafka().options())
}

/// What a gateway has learned when it has its lease.
pub(crate) struct Joined {
    pub who: WhoAmIResponse,
    pub sites: Sites,
    pub origin: Origin,
    pub brokers: Brokers,
    pub defaults: Defaults,
}

/// Registers the gateway as a broker. Waits for a cluster that is down or still being upgraded.
pub(crate) async fn join(
    own: &Client,
    addresses: (SocketAddr, &Address),
    id: Option<i32>,
    options: Options,
    service: &Service,
) -> Result<Joined, Failure> {
    let mut step = service.step();
    let mut taken_since = None;
    loop {
        let (cause, waiting) = match attempt(own, addresses, id, options.clone()).await {
            Ok(Registration::Joined(joined)) => return Ok(joined),
            Ok(Registration::IdTaken(id)) => {
                if taken_since.get_or_insert_with(Instant::now).elapsed() > ID_FREE_WITHIN {
                    return Err(Failure::refused(format!("a running gateway is broker {id}"))
                        .advise("give each gateway its own --advertise and its own --broker-id"));
                }
                (Cause::Other, format!("waiting for the lease of broker {id} to end"))
            }
            Err(error) => (Cause::of(&error), reason_to_wait(error, service)?),
        };
        if step.failed_as(cause, &waiting) {
            service.report(&waiting);
        }
        time::sleep(RETRY_AFTER).await;
    }
}

async fn attempt(
    own: &Client,
    addresses: (SocketAddr, &Address),
    id: Option<i32>,
    options: Options,
) -> Result<Registration<Joined>, quorate_client::Error> {
    let (sites, origin) = Sites::find(own).await?;
    let home = sites.client(sites.home());
    let who = home.who_am_i().await?;
    let brokers = match Brokers::join(home, addresses, id, options).await? {
        Registration::Joined(brokers) => brokers,
        Registration::IdTaken(id) => return Ok(Registration::IdTaken(id)),
    };
    // The defaults are in the group of the leases.
    let level =
        if brokers.has_lease() { Consistency::linearizable() } else { Consistency::eventual() };
    let defaults = Defaults::read(home, &level).await?;
    Ok(Registration::Joined(Joined { who, sites, origin, brokers, defaults }))
}

/// The line for the log, if the gateway tries again after this error.
fn reason_to_wait(error: quorate_client::Error, service: &Service) -> Result<String, Failure> {
    let message = sdk::plain(error.message());
    let lacks_permission = error.kind() == ErrorKind::NotAllowed;
    if error.is_retryable() || error.kind() == ErrorKind::Unsupported {
        return Ok(format!("waiting for the cluster: {message}"));
    }
    match (service.is_monitored() && Cause::of(&error).is_refusal(), lacks_permission) {
        (true, true) => Ok(format!("waiting for a permission: {message}; {}", permissions())),
        (true, false) => Ok(format!("waiting for valid credentials: {message}")),
        (false, true) => Err(Failure::from(error).advise(permissions())),
        (false, false) => Err(error.into()),
    }
}
