//! The gRPC service for peers: passes frames between HTTP/2 and [`PeerEndpoint`].

use std::{future::Future, sync::Arc};

use futures::{Stream, StreamExt, TryStreamExt, stream::BoxStream};
use quorate_proto::raft::v1::{self as pb, peer_service_server::PeerService};
use quorate_tls::{identity::Identity, net::line::Line};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming, service::interceptor::InterceptedService};

use super::{
    accepted::Accepted, channel, endpoint::PeerEndpoint, hang_up::StreamWatch, host::HostTable,
    options::PeerOptions,
};
use crate::connections::{Acceptor, Protocol, secure::Peer};

/// The generated trait's implementation.
pub struct PeerGrpc {
    endpoint: PeerEndpoint,
    /// Ends every open stream: lanes never end otherwise.
    closing: CancellationToken,
}

/// Serves peers on `listener` until `shutdown` resolves, then ends all streams and closes all
/// connections.
///
/// # Errors
/// The server has failed.
pub async fn serve(
    listener: TcpListener,
    endpoint: PeerEndpoint,
    options: &PeerOptions,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), tonic::transport::Error> {
    let closing = CancellationToken::new();
    let service = channel::service(PeerGrpc { endpoint, closing: closing.clone() });
    let shutdown = async move {
        shutdown.await;
        closing.cancel();
    };
    let acceptor = Acceptor::new(
        listener,
        "peer",
        Protocol::Http2,
        options.security.clone(),
        options.connections,
    );
    let keepalive = options.keepalive;
    let incoming = acceptor
        .into_stream()
        .map_ok(move |connection| Accepted(Line::of_server(connection, keepalive)));
    channel::server(options)
        .add_service(InterceptedService::new(service, refuse_clients))
        .serve_with_incoming_shutdown(incoming, shutdown)
        .await
}

/// Refuses a client's certificate before any request is read. The handshake accepts it, because it has the
/// same authority as those of the nodes.
fn refuse_clients(call: Request<()>) -> Result<Request<()>, Status> {
    match call.extensions().get::<Peer>().and_then(Peer::identity) {
        Some(Identity::Client { .. }) => Err(Status::permission_denied(
            "this port is for nodes, and the certificate is a client's; use the port for clients",
        )),
        _ => Ok(call),
    }
}

type Replies<T> = BoxStream<'static, Result<T, Status>>;

/// Frames that name their sender.
trait Sent {
    fn identity(&self) -> Option<&pb::Identity>;
}

macro_rules! sent {
    ($($frame:ident)+) => {
        $(impl Sent for pb::$frame {
            fn identity(&self) -> Option<&pb::Identity> {
                self.identity.as_ref()
            }
        })+
    };
}

sent! { AppendFrame ControlFrame SnapshotFrame }

/// Whether a connection may act for the node that its frames name. One without a certificate may,
/// where plaintext is allowed. A certificate of the cluster's own authority names its node; one of
/// another authority has to be valid for one of the node's addresses in the members lists.
fn speaks_for(peer: &Peer, named: Option<&pb::Identity>, host: &HostTable) -> bool {
    let Some(named) = named.filter(|_| peer.has_certificate()) else {
        return !peer.has_certificate();
    };
    let cluster = uuid::Uuid::from_slice(&named.cluster_id).unwrap_or_default();
    let shown = peer.identity();
    let speaks = match shown {
        Some(shown) => *shown == Identity::Node { cluster, id: named.from },
        None => host.addresses(named.from).iter().any(|address| peer.is_for(address)),
    };
    if !speaks {
        let shown = shown.map_or_else(|| "no node".to_owned(), Identity::to_string);
        tracing::error!(
            node = named.from,
            shown,
            "refused a peer: its certificate is not that node's"
        );
    }
    speaks
}

/// The frames of a lane, until it ends or breaks.
fn frames<T: Sent + Send + 'static>(
    lane: &'static str,
    request: Request<Streaming<T>>,
    host: Arc<HostTable>,
) -> BoxStream<'static, T> {
    let peer = request.extensions().get::<Peer>().cloned().unwrap_or_default();
    let log = move |status: &Status| tracing::debug!(lane, %status, "a peer's stream broke");
    // A connection belongs to one node: its address is looked up once.
    let mut accepted = None;
    tokio_stream::StreamExt::map_while(request.into_inner(), move |frame| {
        let frame = frame.inspect_err(log).ok()?;
        let named = frame.identity();
        let from = named.map(|named| named.from);
        if accepted != Some(from) {
            accepted = speaks_for(&peer, named, &host).then_some(from);
        }
        accepted.map(|_| frame)
    })
    .boxed()
}

impl PeerGrpc {
    fn host(&self) -> Arc<HostTable> {
        self.endpoint.shared.host.clone()
    }

    fn replies<T: Send + 'static>(
        &self,
        replies: impl Stream<Item = T> + Send + 'static,
    ) -> Response<Replies<T>> {
        let closing = self.closing.clone();
        Response::new(replies.map(Ok).take_until(closing.cancelled_owned()).boxed())
    }
}

#[tonic::async_trait]
impl PeerService for PeerGrpc {
    async fn hello(
        &self,
        request: Request<pb::HelloRequest>,
    ) -> Result<Response<pb::HelloResponse>, Status> {
        let peer = request.extensions().get::<Peer>().cloned().unwrap_or_default();
        let request = request.into_inner();
        if !speaks_for(&peer, request.identity.as_ref(), &self.endpoint.shared.host) {
            return Err(Status::permission_denied(
                "the certificate neither names the calling node nor is valid for its peer address \
                 in the members list",
            ));
        }
        match self.endpoint.hello(request).await {
            Ok(response) => Ok(Response::new(response)),
            Err(error) => {
                tracing::error!(%error, "could not answer a Hello");
                Err(Status::internal(error.to_string()))
            }
        }
    }

    type AppendStream = Replies<pb::AppendReplyFrame>;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendFrame>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        Ok(self.replies(self.endpoint.append(frames("append", request, self.host()))))
    }

    type ControlStream = Replies<pb::ControlReplyFrame>;

    async fn control(
        &self,
        request: Request<Streaming<pb::ControlFrame>>,
    ) -> Result<Response<Self::ControlStream>, Status> {
        let mut watch = StreamWatch::new(&self.endpoint);
        let watched =
            frames("control", request, self.host()).inspect(move |frame| watch.saw(frame));
        Ok(self.replies(self.endpoint.control(watched.boxed())))
    }

    type SnapshotStream = Replies<pb::SnapshotReplyFrame>;

    async fn snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotFrame>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        Ok(self.replies(self.endpoint.snapshot(frames("snapshot", request, self.host()))))
    }
}
