//! The settings of connections between nodes, at both ends.
//!
//! A ping may wait behind a large entry, so [`quorate_tls::net::line`] decides when a connection is dead.

use quorate_proto::raft::v1::{
    peer_service_client::PeerServiceClient, peer_service_server::PeerServiceServer,
};
use quorate_tls::{
    connector::{Connector, Watching},
    net::line::{LONGEST_TRANSFER, Progress},
};
use tonic::transport::{Channel, Endpoint, Server};

use super::{
    options::{MAX_MESSAGE_BYTES, PeerOptions},
    service::PeerGrpc,
    transport::{PeerAddress, TransportError},
};

/// Large enough never to limit a lane: the lanes have windows of their own, one for each group, and
/// the default of HTTP/2 (about 1 MiB) would slow down a distant peer.
const FLOW_WINDOW_BYTES: u32 = 64 * 1024 * 1024;

/// Largest HTTP/2 frame accepted. The default (16 KiB) would cut an entry of 1 MiB into 64 pieces.
const FRAME_BYTES: u32 = 1024 * 1024;

/// A connector for one peer address.
#[derive(Clone)]
pub(super) struct Target {
    endpoint: Endpoint,
    connector: Watching<Connector>,
    /// Of all connections of this target and its clones.
    pub progress: Progress,
}

impl Target {
    pub(super) async fn connect(&self) -> Result<Channel, tonic::transport::Error> {
        self.endpoint.connect_with_connector(self.connector.clone()).await
    }

    pub(super) fn uri(&self) -> &http::Uri {
        self.endpoint.uri()
    }
}

/// How to connect to a peer.
pub(super) fn target(to: &PeerAddress, options: &PeerOptions) -> Result<Target, TransportError> {
    let address = &to.address;
    let endpoint = options
        .dialer
        .endpoint(address)
        .map_err(|e| TransportError::Unreachable(format!("invalid address {address:?}: {e}")))?;
    let endpoint = endpoint
        .connect_timeout(options.connect_timeout)
        .tcp_nodelay(true)
        .initial_stream_window_size(FLOW_WINDOW_BYTES)
        .initial_connection_window_size(FLOW_WINDOW_BYTES)
        .http2_keep_alive_interval(options.keepalive.interval)
        .keep_alive_timeout(LONGEST_TRANSFER)
        .keep_alive_while_idle(true);
    let progress = Progress::default();
    let connector = options.dialer.connector(Some(to.node_id));
    let connector = Watching::new(connector, options.keepalive, progress.clone());
    Ok(Target { endpoint, connector, progress })
}

/// A client on an established connection.
pub(super) fn client(channel: Channel) -> PeerServiceClient<Channel> {
    PeerServiceClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// The gRPC service.
pub(super) fn service(grpc: PeerGrpc) -> PeerServiceServer<PeerGrpc> {
    PeerServiceServer::new(grpc)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// A server with these settings.
pub(super) fn server(options: &PeerOptions) -> Server {
    Server::builder()
        .initial_stream_window_size(FLOW_WINDOW_BYTES)
        .initial_connection_window_size(FLOW_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .http2_keepalive_interval(Some(options.keepalive.interval))
        .http2_keepalive_timeout(Some(LONGEST_TRANSFER))
}
