//! Connections: HTTP/1.1, as many as there are descriptors for.

use std::{convert::Infallible, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use axum::{body::Body, http::Request};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    sync::watch,
};

use super::{App, tls};

/// How long a client may take to send the headers of a request, and how long a connection may be idle.
const HEADERS_WITHIN: Duration = Duration::from_secs(75);

/// Request line and headers together. The longest name of a log takes 765 bytes in a path.
pub const MAX_HEADER_BYTES: usize = 32 << 10;

/// Serves a connection until it ends, or the gateway stops.
pub async fn connection(stream: TcpStream, peer: SocketAddr, app: Arc<App>) {
    let mut stopping = app.stopping.subscribe();
    let Some(certificate) = app.certificate.clone() else {
        return serve(stream, peer, app, stopping).await;
    };
    let accepted = tokio::select! {
        accepted = tls::accept(stream, peer, &certificate, &app.service) => accepted,
        _ = stopping.wait_for(|stopping| *stopping) => None,
    };
    if let Some(stream) = accepted {
        serve(stream, peer, app, stopping).await;
    }
}

async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: SocketAddr,
    app: Arc<App>,
    mut stopping: watch::Receiver<bool>,
) {
    let service = service_fn(move |request: Request<Incoming>| {
        let app = app.clone();
        async move { Ok::<_, Infallible>(app.answer(request.map(Body::new), peer.ip()).await) }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADERS_WITHIN);
    http.max_header_size(MAX_HEADER_BYTES);
    let mut serving = pin!(http.serve_connection(TokioIo::new(stream), service));
    // An error means that the client has gone, or does not speak HTTP.
    tokio::select! {
        _ = serving.as_mut() => return,
        _ = stopping.wait_for(|stopping| *stopping) => serving.as_mut().graceful_shutdown(),
    }
    let _ = serving.await;
}
