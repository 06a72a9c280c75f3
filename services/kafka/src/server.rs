//! Starting, accepting connections, and stopping.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::LocalBoxFuture;
use quorate_client::{Client, Level};
use quorate_kit::{
    exit::Failure,
    listen,
    options::Global,
    output::Output,
    sdk,
    service::{Service, Site},
};
use tokio::{net::TcpStream, sync::watch, time};

use crate::{
    args::KafkaArgs,
    brokers::Options,
    call::Gateway,
    connection::{self, Peer, Shared},
    groups, lag,
    metrics::Traffic,
    security::{Callers, Exclusive, Tls, keep_exclusive_names},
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

/// Serves Kafka's protocol at `address` until the service stops. With `require_token`, clients need credentials of
/// their own.
/// The future is boxed so that its code is compiled in this crate, not in the caller's.
///
/// # Errors
/// An option is invalid, the address can't be listened on, or the cluster refuses the gateway.
pub fn run<'a>(
    address: SocketAddr,
    args: &'a KafkaArgs,
    require_token: bool,
    global: &'a Global,
    output: Output,
    service: Service,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let cannot_listen = |why: std::io::Error| {
            Failure::refused(format!("can't listen on {address}: {}", sdk::plain(&why.to_string())))
        };
        let socket = listen::reserve(address).map_err(cannot_listen)?;
        let address = socket.local_addr().map_err(cannot_listen)?;
        let advertised = args.advertise.clone().or_else(|| address.to_string().parse().ok());
        let advertised = advertised.ok_or_else(|| {
            Failure::usage(format!("Kafka clients can't connect to {address}")).advise(
                "add --advertise HOST:PORT, with the address at which they reach this gateway",
            )
        })?;
        let starting = async {
            service.wait_for_credentials(global, Site::Own).await;
            service.watch_cluster(global, Site::Own);
            let tls = start::open_tls(args, global, &advertised.host, &service).await?;
            let sorted = sort_endpoints(global).await;
            let own = own_client(&sorted)?;
            let options = Options {
                tls: tls.is_some(),
                require_token,
                metrics: service.is_monitored(),
                lists_zones: true,
                zone: global.zone.clone(),
            };
            let addresses = (address, &advertised);
            let joined = start::join(&own, addresses, args.broker_id, options, &service).await?;
            // A gateway that still waits for its certificate or its lease is not running.
            service.announce(global, &advertised.to_string());
            Ok::<_, Failure>((tls.map(Arc::new), sorted, own, joined))
        };
        let (tls, global, own, joined) = tokio::select! {
            started = starting => started?,
            () = service.stopping() => return Ok(()),
        };
        // Not earlier: clients and other gateways take an accepted connection as a sign of service.
        let listener = socket.listen(listen::BACKLOG).map_err(cannot_listen)?;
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
            security_protocol: match (require_token, tls.is_some()) {
                (true, true) => "SASL_SSL",
                (true, false) => "SASL_PLAINTEXT",
                (false, true) => "SSL",
                (false, false) => "PLAINTEXT",
            },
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
        output.note(&match (require_token, who.name.as_str()) {
            (true, _) => "Kafka clients need a token or a certificate".to_owned(),
            (false, "") => "Kafka clients without a token are anonymous".to_owned(),
            (false, own) => format!("Kafka clients without a token or a certificate act as {own}"),
        });
        service.set_ready(gateway.brokers.may_coordinate());
        let document = serde_json::json!({ "kafka": address.to_string(), "broker_id": broker_id });
        output.answer(&document, || format!("listening for Kafka clients on {address}\n"))?;

        let budget = wire::budget();
        let stopping = watch::Sender::new(false);
        let shared = Arc::new(Shared { gateway: gateway.clone(), budget, require_token, stopping });
        let reloading = async {
            match &tls {
                Some(tls) => tls.reload(&service).await,
                None => std::future::pending().await,
            }
        };
        let serve_one = |stream, peer| serve(stream, peer, tls.clone(), shared.clone());
        tokio::select! {
            never = service.accept(listener, serve_one) => match never {},
            never = coordinate(&gateway) => match never {},
            never = maintain_defaults(&gateway) => match never {},
            never = gateway.health.follow(&gateway) => match never {},
            never = keep_exclusive_names(&gateway) => match never {},
            never = reloading => match never {},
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

async fn serve(stream: TcpStream, address: SocketAddr, tls: Option<Arc<Tls>>, shared: Arc<Shared>) {
    let plain = Peer { address, encrypted: false, certified: None };
    let served = match tls {
        Some(tls) => tls.serve(stream, address, &shared).await,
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
