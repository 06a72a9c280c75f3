//! The port in `--metrics`: `/metrics`, `/livez` and `/readyz`.

use std::{convert::Infallible, future, sync::Arc, time::Duration};

use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time,
};

use super::{Cause, Runtime, Service, handle::ACCEPT_PAUSE};

/// Further connections wait, so that this port can't use up the service's file descriptors.
const MAX_CONNECTIONS: usize = 128;

/// A connection has one request, and this much time for it.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_HEADER_BYTES: usize = 16 << 10;

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// A question of a supervisor or a load balancer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// Does the process respond? A restart doesn't fix a cluster, so nothing else counts.
    Live,
    /// Should it get requests?
    Ready,
}

impl Probe {
    /// The probe that this request asks for, if any.
    #[must_use]
    pub fn of(method: &Method, path: &str) -> Option<Self> {
        match path {
            _ if !is_read(method) => None,
            "/livez" => Some(Self::Live),
            "/readyz" => Some(Self::Ready),
            _ => None,
        }
    }

    /// The answer for these services together.
    #[must_use]
    pub fn answer(self, services: &[Service]) -> Response<String> {
        let reasons: Vec<String> = services.iter().filter_map(why_not_ready).collect();
        match self {
            Self::Ready if services.is_empty() => {
                text(StatusCode::SERVICE_UNAVAILABLE, "starting\n".to_owned())
            }
            Self::Ready if !reasons.is_empty() => {
                text(StatusCode::SERVICE_UNAVAILABLE, reasons.concat())
            }
            Self::Ready | Self::Live => text(StatusCode::OK, "ok\n".to_owned()),
        }
    }
}

fn why_not_ready(service: &Service) -> Option<String> {
    if service.is_ready() {
        return None;
    }
    let name = service.kind().name();
    let causes: Vec<&str> = service.causes().into_iter().map(Cause::name).collect();
    Some(if service.is_leaving() {
        format!("{name}: stopping\n")
    } else if causes.is_empty() {
        format!("{name}: not ready\n")
    } else {
        format!("{name}: not ready: {}\n", causes.join(", "))
    })
}

fn is_read(method: &Method) -> bool {
    method == Method::GET || method == Method::HEAD
}

fn text(status: StatusCode, body: String) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(PLAIN_TEXT));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// Serves until the process exits, so that probes are answered during a graceful stop.
pub(super) async fn serve(listener: TcpListener, runtime: Runtime) -> Infallible {
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let slot = slots.clone().acquire_owned().await.expect("nothing closes the semaphore");
        match listener.accept().await {
            Ok((stream, _)) => {
                let runtime = runtime.clone();
                tokio::spawn(async move {
                    connection(stream, &runtime).await;
                    drop(slot);
                });
            }
            Err(why) => {
                tracing::warn!(%why, "can't accept a connection for metrics or probes");
                time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn connection(stream: TcpStream, runtime: &Runtime) {
    let service =
        service_fn(|request| future::ready(Ok::<_, Infallible>(answer(&request, runtime))));
    let mut http = http1::Builder::new();
    http.keep_alive(false).max_header_size(MAX_HEADER_BYTES);
    let serving = http.serve_connection(TokioIo::new(stream), service);
    match time::timeout(CONNECTION_TIMEOUT, serving).await {
        Ok(Ok(())) => {}
        Ok(Err(why)) => tracing::debug!(%why, "a request for metrics or probes failed"),
        Err(_) => tracing::debug!("a request for metrics or probes took too long"),
    }
}

fn answer(request: &Request<Incoming>, runtime: &Runtime) -> Response<String> {
    let path = request.uri().path();
    if let Some(probe) = Probe::of(request.method(), path) {
        return probe.answer(&runtime.services.lock());
    }
    if !is_read(request.method()) {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "use GET\n".to_owned());
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    if path != "/metrics" {
        return text(
            StatusCode::NOT_FOUND,
            "this port has /metrics, /livez and /readyz\n".to_owned(),
        );
    }
    let mut response = text(StatusCode::OK, runtime.scrape());
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(PROMETHEUS_TEXT));
    response
}
