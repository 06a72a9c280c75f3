//! Connections: HTTP/1.1, as many as there are descriptors for.

use std::{convert::Infallible, pin::pin, sync::Arc, time::Duration};

use axum::{body::Body, http::Request};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    time,
};

use super::App;

/// How long a client may take to send the headers of a request, and how long a connection may be idle.
const HEADERS_WITHIN: Duration = Duration::from_secs(75);

/// Request line and headers together. The longest name of a log takes 765 bytes in a path.
const MAX_HEADER_BYTES: usize = 32 << 10;

/// The pause when no connection can be accepted, mostly because the process has too many files open.
const PAUSE: Duration = Duration::from_millis(50);

/// Accepts connections until it is dropped.
pub async fn accept(listener: &TcpListener, app: &Arc<App>) -> Infallible {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(connection(stream, app.clone()))),
            Err(_) => time::sleep(PAUSE).await,
        }
    }
}

async fn connection(stream: TcpStream, app: Arc<App>) {
    // Events are small, and each should leave at once. It fails only if the connection is gone.
    let _ = stream.set_nodelay(true);
    let mut stopping: watch::Receiver<bool> = app.stopping.subscribe();
    let service = service_fn(move |request: Request<Incoming>| {
        let app = app.clone();
        async move { Ok::<_, Infallible>(app.answer(request.map(Body::new)).await) }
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
