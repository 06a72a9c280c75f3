//! Starting, accepting connections, and stopping.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::{LocalBoxFuture, select_all};
use quorate_client::{Client, Level};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::Output,
    sdk,
    service::{Admission, Service, Site},
};
use serde_json::json;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    time,
};

use crate::{
    args::KafkaArgs,
    brokers::Options,
    call::Gateway,
    connection::{self, Peer, Shared},
    groups, lag,
    listeners::{self, Listener, LoginRule, Reserved, clients_of},
    metrics::Traffic,
    security::{Callers, Exclusive, keep_exclusive_names},
    sites::sort_endpoints,
    start::{self, Joined},
    topics::maintain_defaults,
    transactions::{self, Transactions},
    wire::{self, Closed},
};

/// How soon readiness follows the lease.
const READINESS_EVERY: Duration = Duration::from_millis(100);

/// How long requests in progress may take when the gateway stops. Clients repeat the others elsewhere.
const GRACE: Duration = Duration::from_secs(2);

/// Serves Kafka's protocol at `address`, and on the named listeners, until the service stops.
/// The future is boxed so that its code is compiled in this crate, not in the caller's.
///
/// # Errors
/// An option is invalid, the address can't be listened on, or the cluster refuses the gateway.
pub fn run<'a>(
    address: SocketAddr,
    args: &'a KafkaArgs,
    admission: Admission,
    global: &'a Global,
    output: Output,
    service: Service,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let planned = listeners::plan(address, args, admission, global)?;
        let reserved = planned.into_iter().map(Reserved::bind).collect::<Result<Vec<_>, _>>()?;
        let starting = async {
            service.wait_for_credentials(global, Site::Own).await;
            service.watch_cluster(global, Site::Own);
            let mut listeners = Vec::new();
            for port in &reserved {
                listeners.push(Arc::new(port.open(&service).await?));
            }
            let default = &listeners[0];
            let sorted = sort_endpoints(global).await;
            let own = own_client(&sorted)?;
            let options = Options::new(&listeners, service.is_monitored(), global.zone.clone());
            let addresses = (default.bound, &default.advertised);
            let joined = start::join(&own, addresses, args.broker_id, options, &service).await?;
            // A gateway that still waits for its certificate or its lease is not running.
            service.announce(global, &default.advertised.to_string());
            Ok::<_, Failure>((listeners, sorted, own, joined))
        };
        let (listeners, global, own, joined) = tokio::select! {
            started = starting => started?,
            () = service.stopping() => return Ok(()),
        };
        // Not earlier: clients and other gateways take an accepted connection as a sign of service.
        let sockets = reserved.into_iter().map(Reserved::listen).collect::<Result<Vec<_>, _>>()?;
        let Joined { who, sites, origin, brokers, defaults } = joined;
        let broker_id = brokers.own_id();
        let at_origin = global.with_first_site(origin.site);
        let callers = Callers::new(&at_origin);
        let gateway = Arc::new(Gateway {
            own: if sites.are_several() { own_client(&at_origin)? } else { own },
            sites,
            mirror_level: args.mirror_consistency.map_or(Level::Linearizable, Level::from),
            announced: Default::default(),
            cluster_id: URL_SAFE_NO_PAD.encode(&origin.cluster_id),
            service: service.clone(),
            traffic: Traffic::new(service.clone()),
            callers,
            exclusive: Exclusive::new(who.exclusive.unwrap_or_default().patterns),
            brokers,
            health: Default::default(),
            topics: Default::default(),
            defaults,
            upgrades: Default::default(),
            producers: Default::default(),
            fetcher: Default::default(),
            transactions: Transactions::new(args.kafka_transactions, &who.name),
            groups: groups::Groups::new(args.kafka_session_timeout),
        });
        service.set_ready(gateway.brokers.may_coordinate());
        announce(&listeners, broker_id, &who.name, output)?;

        let budget = wire::budget();
        let stopping = watch::Sender::new(false);
        let shared = Arc::new(Shared { gateway: gateway.clone(), budget, stopping });
        let ports = sockets.into_iter().zip(&listeners);
        let accepting = ports.map(|(socket, listener)| Box::pin(accept(socket, listener, &shared)));
        tokio::select! {
            (never, ..) = select_all(accepting) => match never {},
            never = coordinate(&gateway) => match never {},
            never = maintain_defaults(&gateway) => match never {},
            never = gateway.health.follow(&gateway) => match never {},
            never = keep_exclusive_names(&gateway) => match never {},
            never = follow_lease(&gateway) => match never {},
            never = lag::follow(&gateway) => match never {},
            () = service.stopping() => {}
        }
        tokio::select! {
            () = stop(&shared) => Ok(()),
            again = service.aborted() => Err(again),
        }
    })
}

/// Says where the gateway listens, and as whom clients without credentials act. `own` is its principal.
fn announce(
    listeners: &[Arc<Listener>],
    broker_id: i32,
    own: &str,
    output: Output,
) -> Result<(), Failure> {
    let mut text = String::new();
    let mut named = Vec::new();
    for listener in listeners {
        let clients = clients_of(listener.name.as_deref());
        output.note(&match (listener.login, own) {
            (LoginRule::Certificate, _) => format!("{clients} need a certificate"),
            (LoginRule::Optional, "") => format!("{clients} without a token are anonymous"),
            (LoginRule::Optional, own) if listener.admission.share_credentials => {
                format!("{clients} without a token or a certificate act as {own}")
            }
            // Only a secured cluster names the gateway's principal.
            (LoginRule::Required | LoginRule::Optional, _) => {
                format!("{clients} need a token or a certificate")
            }
        });
        let address = listener.bound.to_string();
        text += &format!("listening for {clients} on {address}\n");
        if let Some(name) = &listener.name {
            let advertised = listener.advertised.to_string();
            named.push(json!({ "name": name, "address": address, "advertised": advertised }));
        }
    }
    let default = listeners[0].bound.to_string();
    output.answer(&json!({ "kafka": default, "broker_id": broker_id, "listeners": named }), || text)
}

/// The client for leases, groups and transactions. It reads from the leaders in any zone, because
/// that work must not wait for a follower that is cut off.
fn own_client(global: &Global) -> Result<Client, Failure> {
    sdk::listening_client(&Global { zone: None, ..global.clone() }, |_| {})
}

/// Keeps the lease and coordinates groups, at one home after the other.
async fn coordinate(gateway: &Arc<Gateway>) -> Infallible {
    loop {
        tokio::select! {
            never = gateway.brokers.maintain(&gateway.service) => match never {},
            () = groups::run(gateway.clone()) => {}
            never = transactions::run(gateway) => match never {},
            never = crate::mixed_sites::watch(gateway) => match never {},
            () = gateway.sites.moves() => {}
        }
        tracing::info!("moving the broker and its groups to the site that writes");
        gateway.groups.unload();
        gateway.brokers.move_to(gateway.sites.client(gateway.sites.home()));
    }
}

/// The gateway is ready while it holds its lease. That includes the time in which the leases' Raft
/// group is down: no lease ends then, and the partitions of the other Raft groups are served.
async fn follow_lease(gateway: &Gateway) -> Infallible {
    loop {
        gateway.service.set_ready(gateway.brokers.may_coordinate());
        time::sleep(READINESS_EVERY).await;
    }
}

/// Serves a listener's connections and follows its certificate. Dropping the future closes the port.
async fn accept(socket: TcpListener, listener: &Arc<Listener>, shared: &Arc<Shared>) -> Infallible {
    let service = &shared.gateway.service;
    let reloading = async {
        match &listener.tls {
            Some(tls) => tls.certificate.reload(service).await,
            None => std::future::pending().await,
        }
    };
    let serve_one = |stream, peer| serve(stream, peer, listener.clone(), shared.clone());
    tokio::select! {
        never = service.accept(socket, serve_one) => never,
        never = reloading => never,
    }
}

async fn serve(
    stream: TcpStream,
    address: SocketAddr,
    listener: Arc<Listener>,
    shared: Arc<Shared>,
) {
    let plain = Peer { address, listener: listener.clone(), encrypted: false, certified: None };
    let served = match &listener.tls {
        Some(tls) => tls.serve(stream, address, listener.clone(), &shared).await,
        None => connection::serve(stream, &plain, &shared).await,
    };
    if let Err(Closed::Because(why)) = served {
        shared.gateway.report(&format!("closed the connection from {address}: {why}"));
    }
}

async fn stop(shared: &Shared) {
    let gateway = &shared.gateway;
    shared.stopping.send_replace(true);
    let (left, _) =
        tokio::join!(gateway.brokers.leave(), time::timeout(GRACE, shared.stopping.closed()));
    if let Err(why) = left {
        tracing::warn!("the other gateways take over when the lease ends: {why}");
    }
    let closing = async {
        gateway.producers.close().await;
        tokio::join!(gateway.callers.close(), gateway.own.close());
    };
    // What is left was never acknowledged to a client.
    time::timeout(GRACE, closing).await.unwrap_or_default();
}
