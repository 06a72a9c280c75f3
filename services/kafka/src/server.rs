//! Starting, accepting connections, and stopping.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures::future::LocalBoxFuture;
use quorate_client::{Client, ErrorKind, Level, WhoAmIResponse};
use quorate_kit::{
    exit::{Failure, interrupt},
    options::Global,
    output::Output,
    sdk,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    time::{self, Instant},
};

use crate::{
    args::KafkaArgs,
    brokers::{Address, Brokers, Options},
    call::Gateway,
    connection::{self, Peer, Shared},
    groups,
    report::Reporter,
    security::{Callers, Tls},
    sites::{Origin, Sites, sort_endpoints},
    topics::{Defaults, maintain_defaults},
    transactions::{self, Transactions},
    wire::{Budget, Closed},
};

/// Between attempts to start.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Longer than the lease of a gateway that has died.
const ID_FREE_WITHIN: Duration = Duration::from_secs(15);

/// The pause when no connection can be accepted, mostly because the process has too many files open.
const PAUSE: Duration = Duration::from_millis(50);

/// How long requests in progress may take when the gateway stops. Clients repeat the others elsewhere.
const GRACE: Duration = Duration::from_secs(2);

/// Serves Kafka's protocol at `address` until it is interrupted. With `require_token`, clients need credentials of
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
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let cannot_listen = |why: std::io::Error| {
            Failure::refused(format!("can't listen on {address}: {}", sdk::plain(&why.to_string())))
        };
        let listener = TcpListener::bind(address).await.map_err(cannot_listen)?;
        let address = listener.local_addr().map_err(cannot_listen)?;
        let advertised = args.advertise.clone().or_else(|| address.to_string().parse().ok());
        let advertised = advertised.ok_or_else(|| {
            Failure::usage(format!("Kafka clients can't connect to {address}")).advise(
                "add --advertise HOST:PORT, with the address at which they reach this gateway",
            )
        })?;
        let tls = Tls::open(args, global, &advertised.host)?.map(Arc::new);
        let global = &sort_endpoints(global).await;
        let own = sdk::listening_client(global, |_| {})?;
        let options = Options { tls: tls.is_some(), require_token };
        let mut interrupted = std::pin::pin!(interrupt());
        let Joined { who, sites, origin, brokers, defaults } = tokio::select! {
            joined = join(&own, (address, &advertised), args.broker_id, options, output) => joined?,
            failure = &mut interrupted => return Err(failure),
        };
        let broker_id = brokers.own_id();
        let callers = Callers::new(&global.with_first_site(origin.site));
        let gateway = Arc::new(Gateway {
            own: if sites.are_several() { callers.own()? } else { own },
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
            reporter: Reporter::new(output),
            callers,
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
        let document = serde_json::json!({ "kafka": address.to_string(), "broker_id": broker_id });
        output.answer(&document, || format!("listening for Kafka clients on {address}\n"))?;

        let (budget, stopping) = (Budget::default(), watch::Sender::new(false));
        let shared = Arc::new(Shared { gateway: gateway.clone(), budget, require_token, stopping });
        let reloading = async {
            match &tls {
                Some(tls) => tls.reload(&gateway.reporter).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            never = accept(listener, tls.as_ref(), &shared) => match never {},
            never = coordinate(&gateway) => match never {},
            never = maintain_defaults(&gateway) => match never {},
            never = gateway.health.follow(&gateway) => match never {},
            never = reloading => match never {},
            _ = interrupted => {}
        }
        tokio::select! {
            () = stop(&shared) => Ok(()),
            again = interrupt() => Err(again),
        }
    })
}

/// Keeps the lease and coordinates groups, at one home after the other.
async fn coordinate(gateway: &Arc<Gateway>) -> Infallible {
    loop {
        tokio::select! {
            never = gateway.brokers.maintain(&gateway.reporter) => match never {},
            () = groups::run(gateway.clone()) => {}
            never = transactions::run(gateway) => match never {},
            never = crate::mixed_sites::watch(gateway) => match never {},
            () = gateway.sites.moves() => {}
        }
        gateway.report("moving the broker and its groups to the site that writes");
        gateway.groups.unload();
        gateway.brokers.move_to(gateway.sites.client(gateway.sites.home()));
    }
}

struct Joined {
    who: WhoAmIResponse,
    sites: Sites,
    origin: Origin,
    brokers: Brokers,
    defaults: Defaults,
}

/// Registers the gateway as a broker. Waits for a cluster that is down or still being upgraded.
async fn join(
    own: &Client,
    addresses: (SocketAddr, &Address),
    id: Option<i32>,
    options: Options,
    output: Output,
) -> Result<Joined, Failure> {
    let (mut said, mut taken_since) = (String::new(), None);
    loop {
        let joined = async {
            let (sites, origin) = Sites::find(own).await?;
            let home = sites.client(sites.home());
            let who = home.who_am_i().await?;
            let brokers = Brokers::join(home, addresses, id, options).await?;
            let defaults = Defaults::read(home).await?;
            Ok(brokers.map(|brokers| Joined { who, sites, origin, brokers, defaults }))
        };
        let joined: Result<_, quorate_client::Error> = joined.await;
        let waiting = match joined {
            Ok(Ok(joined)) => return Ok(joined),
            Ok(Err(id)) => {
                if taken_since.get_or_insert_with(Instant::now).elapsed() > ID_FREE_WITHIN {
                    return Err(Failure::refused(format!("a running gateway is broker {id}"))
                        .advise("give each gateway its own --advertise and its own --broker-id"));
                }
                format!("waiting for the lease of broker {id} to end")
            }
            Err(error) if error.is_retryable() || error.kind() == ErrorKind::Unsupported => {
                format!("waiting for the cluster: {}", sdk::plain(error.message()))
            }
            Err(error) if error.kind() == ErrorKind::NotAllowed => {
                return Err(Failure::from(error).advise(
                    "the gateway's principal needs --allow 'read,append,create,fence,trim,configure:_kafka/*', \
                     and --allow observe to show the cluster's status",
                ));
            }
            Err(error) => return Err(error.into()),
        };
        if waiting != said {
            output.remark(&waiting);
            said = waiting;
        }
        time::sleep(RETRY_AFTER).await;
    }
}

async fn accept(listener: TcpListener, tls: Option<&Arc<Tls>>, shared: &Arc<Shared>) -> Infallible {
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                tokio::spawn(serve(stream, peer, tls.cloned(), shared.clone()));
            }
            Err(why) => {
                shared.gateway.report(&format!("can't accept a connection: {why}"));
                time::sleep(PAUSE).await;
            }
        }
    }
}

async fn serve(stream: TcpStream, address: SocketAddr, tls: Option<Arc<Tls>>, shared: Arc<Shared>) {
    // Answers should leave at once. It fails only if the connection is gone.
    let _ = stream.set_nodelay(true);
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
        gateway.report(&format!("the other gateways take over when the lease ends: {why}"));
    }
    let closing = async {
        gateway.producers.close().await;
        tokio::join!(gateway.callers.close(), gateway.own.close());
    };
    // What is left was never acknowledged to a client.
    time::timeout(GRACE, closing).await.unwrap_or_default();
}
