//! The node's listeners: peers, clients and operators (gRPC), HTTP.

use std::sync::Arc;

use futures::TryStreamExt;
use quorate_proto::{
    admin::v1::{admin_service_server::AdminServiceServer, join_service_server::JoinServiceServer},
    copy::v1::copy_service_server::CopyServiceServer,
    v1::{log_service_server::LogServiceServer, topic_service_server::TopicServiceServer},
};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Server, server::Router};
use tower_layer::{Identity, Stack};

use super::{Fatal, running_node::RunningNode, vitals::NodeVitals};
use crate::{
    api::{
        admin::{Admin, NodeFacts},
        answers::{AnswersLayer, drop_stalled_readers},
        append_limit::AppendLimitLayer,
        cluster_check::ClusterCheckLayer,
        copy::Copies,
        entrance::EntranceLayer,
        health::Checks,
        join::{ByName, Joining},
        read::Verbatim,
        service::Logs,
        topics::Topics,
    },
    config::Config,
    connections::{
        Acceptor, CLIENT_KEEPALIVE, ClientConnection, MAX_ANONYMOUS_BYTES, Protocol,
        descriptors::{self, Shares},
    },
    listen::{Port, ReservedPorts},
    observe::{exit::ExitCode, http},
    peer::{options::PeerOptions, service as peer_service},
    runtime::{self, Edge, Task},
};

/// Largest HTTP/2 frame accepted from a client. The default (16 KiB) would split a batch into many.
const FRAME_BYTES: u32 = 256 * 1024;

/// HTTP/2 flow-control windows of a client's connection. With the defaults (64 KiB) a streaming
/// producer could send no more than that in one round trip.
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// A connection is closed when more requests than this are reset before the node has seen them. If
/// the node pauses, all requests that time out meanwhile arrive as such resets. h2's own limit of
/// 20, made against an attack (CVE-2023-44487), would then close the connection and end its
/// streams. A reset request takes a few hundred bytes until it is seen.
const MAX_PENDING_RESETS: usize = 4096;

/// Largest response: a message of `Read` is about 1 MiB, or one batch.
pub(super) const MAX_RESPONSE_BYTES: usize = 16 * 1024 * 1024;

/// The running listeners.
pub(super) struct Servers {
    /// Ends the client listener.
    pub stop_clients: CancellationToken,
    pub clients: Task<()>,
    /// Ends the peer listener.
    pub stop_peers: CancellationToken,
    pub peers: Task<()>,
    /// Ends the HTTP listener, as the last one: probes are answered until the end.
    pub stop_http: CancellationToken,
    failure: tokio::sync::watch::Receiver<Option<String>>,
}

impl Servers {
    /// Resolves when a listener has failed.
    pub(super) async fn failed(&self) -> Fatal {
        let mut failure = self.failure.clone();
        let why = failure.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        match why {
            Some(why) => Fatal::new(ExitCode::Software, why),
            None => std::future::pending().await,
        }
    }
}

/// Opens a listener on the runtime of `edge`, whose threads will then serve it.
async fn open_on(edge: &Edge, place: Port) -> Result<TcpListener, Fatal> {
    let opened = edge.spawn(async move { place.open() }).await;
    opened.expect("opening does not panic, and nothing cancels it")
}

pub(super) async fn start(
    parts: &RunningNode,
    edge: &Edge,
    ports: ReservedPorts,
) -> Result<Servers, Fatal> {
    let open_files = descriptors::raise();
    let shares = Shares::of(open_files, super::running_node::budgeted_groups(&parts.config));
    tracing::info!(open_files, clients = shares.clients, peers = shares.peers, "connections");
    let peer_listener = ports.peer.open()?;
    let client_listener = open_on(edge, ports.client).await?;
    let http_listener = open_on(edge, ports.http).await?;
    let (report, failure) = tokio::sync::watch::channel(None::<String>);
    let report = Arc::new(report);
    let failed = |what: &'static str, report: &Arc<tokio::sync::watch::Sender<Option<String>>>| {
        let report = report.clone();
        move |error: String| {
            report.send_replace(Some(format!("the {what} listener failed: {error}")));
        }
    };

    let stop_peers = CancellationToken::new();
    let peers = {
        let endpoint = parts.peer_endpoint.clone();
        let options = PeerOptions { connections: shares.peers, ..parts.peer_options.clone() };
        let (stop, failed) = (stop_peers.clone(), failed("peer", &report));
        runtime::spawn(async move {
            let stopped = stop.cancelled_owned();
            if let Err(e) = peer_service::serve(peer_listener, endpoint, &options, stopped).await {
                failed(e.to_string());
            }
        })
    };

    let vitals = Arc::new(NodeVitals::of(parts));
    let stop_clients = CancellationToken::new();
    let clients = {
        let router = client_router(parts, vitals.clone())?;
        let (stop, failed) = (stop_clients.clone(), failed("client", &report));
        let security = parts.security.clients.clone();
        edge.spawn(async move {
            let (port, limit) = ("client", shares.clients);
            let acceptor = Acceptor::new(client_listener, port, Protocol::Http2, security, limit);
            let incoming = acceptor.into_stream().map_ok(ClientConnection::new);
            let stopped = stop.cancelled_owned();
            if let Err(e) = router.serve_with_incoming_shutdown(incoming, stopped).await {
                failed(e.to_string());
            }
        })
    };

    let stop_http = CancellationToken::new();
    let (stop, metrics) = (stop_http.clone(), parts.metrics.clone());
    edge.spawn(http::serve(
        (http_listener, parts.security.http.clone()),
        metrics,
        vitals,
        stop.cancelled_owned(),
    ));
    Ok(Servers { stop_clients, clients, stop_peers, peers, stop_http, failure })
}

/// The HTTP/2 settings of a port for clients.
pub(super) fn client_server(config: &Config) -> Server {
    Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .max_concurrent_streams(config.limits.streams_per_connection)
        .http2_keepalive_interval(Some(CLIENT_KEEPALIVE.interval))
        .http2_keepalive_timeout(Some(quorate_tls::net::line::LONGEST_TRANSFER))
        .http2_max_pending_accept_reset_streams(Some(MAX_PENDING_RESETS))
}

/// The services for clients and operators, with the checks of the cluster and the caller, and the limit on appends.
type ClientRouter = Router<
    Stack<
        AppendLimitLayer,
        Stack<AnswersLayer, Stack<EntranceLayer, Stack<ClusterCheckLayer, Identity>>>,
    >,
>;

fn client_router(parts: &RunningNode, vitals: Arc<NodeVitals>) -> Result<ClientRouter, Fatal> {
    let config = &parts.config;
    let max_request = config.limits.max_request_bytes();
    let logs = LogServiceServer::new(Logs { context: parts.context.clone() })
        .max_decoding_message_size(max_request)
        .max_encoding_message_size(MAX_RESPONSE_BYTES);
    let copies = CopyServiceServer::new(Copies { context: parts.context.clone() })
        .max_decoding_message_size(max_request)
        .max_encoding_message_size(MAX_RESPONSE_BYTES);
    let topics = TopicServiceServer::new(Topics { context: parts.context.clone() })
        .max_encoding_message_size(MAX_RESPONSE_BYTES);
    let append_limit =
        AppendLimitLayer::new(config.limits.inflight_appends as usize, parts.metrics.clone());
    let log_store = parts.log_store.clone();
    let joining = Joining::start(
        config,
        parts.context.clone(),
        parts.past_members.clone(),
        parts.book.clone(),
        parts.peer_options.dialer.clone(),
    );
    let admin = AdminServiceServer::new(Admin {
        context: parts.context.clone(),
        log_bytes: Box::new(move || log_store.disk_bytes()),
        peers: parts.peer_client.clone(),
        past_members: parts.past_members.clone(),
        joining: Some(joining.clone()),
        monitor: Some(parts.monitor.clone()),
        topic_walks: Default::default(),
        facts: NodeFacts {
            node_uuid: parts.identity.node_uuid,
            client_address: config.advertise_client().to_owned(),
            peer_address: config.advertise_peer().to_owned(),
            data_dir: config.data_dir.clone(),
            started: parts.started,
            durability: parts.log_store.durability(),
        },
    })
    .max_encoding_message_size(MAX_RESPONSE_BYTES);
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(quorate_proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let failed = |e| Fatal::new(ExitCode::Software, format!("gRPC reflection: {e}"));
    let health = Checks { vitals, stop: parts.context.stop.clone() }.server();
    let reflection_v1 = reflection().build_v1().map_err(failed)?;
    let reflection_alpha = reflection().build_v1alpha().map_err(failed)?;
    crate::runtime::spawn(drop_stalled_readers(parts.context.clone()));
    let dialer = parts.peer_options.dialer.clone();
    crate::runtime::spawn(super::silent_services::verify(parts.context.clone(), dialer));
    Ok(client_server(config)
        .layer(ClusterCheckLayer::new(parts.context.clone()))
        .layer(EntranceLayer { context: parts.context.clone(), max_request_bytes: max_request })
        .layer(AnswersLayer(parts.context.clone()))
        .layer(append_limit)
        .add_service(Verbatim(logs))
        .add_service(topics)
        .add_service(admin)
        .add_service(copies)
        .add_service(JoinServiceServer::new(ByName(joining)))
        .add_service(health.max_decoding_message_size(MAX_ANONYMOUS_BYTES))
        .add_service(reflection_v1.max_decoding_message_size(MAX_ANONYMOUS_BYTES))
        // For Python's tools and older ones.
        .add_service(reflection_alpha.max_decoding_message_size(MAX_ANONYMOUS_BYTES)))
}
