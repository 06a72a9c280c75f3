//! Connections to servers, for gRPC clients: TLS for `https://`, plaintext for `http://`.

mod secured;

use std::{
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::Uri;
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use tower_service::Service;

pub use self::secured::Secured;
use crate::{
    net::{
        coalesce::Coalesced,
        line::{Keepalive, Line, Progress},
    },
    renewal::{Renewal, Revocation},
};

/// Makes the settings of each connection, so that renewed certificates are used from the next one on.
pub type Settings = Arc<dyn Fn() -> Result<Arc<ClientConfig>, String> + Send + Sync>;

/// A connection of either kind.
pub type Connection = TokioIo<Either<TcpStream, Box<Secured>>>;

/// Opens connections. Names are resolved for each one, as addresses change.
#[derive(Clone)]
pub struct Connector {
    settings: Option<Settings>,
    renewal: Option<Arc<Renewal>>,
}

impl Connector {
    /// With these settings for `https://`. Without any, such addresses are refused.
    #[must_use]
    pub fn new(settings: Option<Settings>) -> Self {
        Self { settings, renewal: None }
    }

    /// Its connections end when these files revoke the server's certificate.
    #[must_use]
    pub fn until_revoked(self, renewal: Arc<Renewal>) -> Self {
        Self { renewal: Some(renewal), ..self }
    }
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connector").field("tls", &self.settings.is_some()).finish()
    }
}

impl Service<Uri> for Connector {
    type Response = Connection;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Connection>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let this = self.clone();
        Box::pin(async move { connect(&to, this).await.map(TokioIo::new) })
    }
}

/// Makes the connections of another connector [`Coalesced`].
#[derive(Clone, Debug)]
pub struct Coalescing<C>(pub C);

impl Coalescing<HttpConnector> {
    /// Without TLS. The addresses of a name share the time limit.
    #[must_use]
    pub fn plaintext(connect_timeout: Duration) -> Self {
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(connect_timeout));
        Self(connector)
    }
}

impl<C, Io> Service<Uri> for Coalescing<C>
where
    C: Service<Uri, Response = TokioIo<Io>>,
    C::Future: Send + 'static,
{
    type Response = TokioIo<Coalesced<Io>>;
    type Error = C::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, C::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let connecting = self.0.call(to);
        Box::pin(async move { Ok(TokioIo::new(Coalesced::new(connecting.await?.into_inner()))) })
    }
}

impl<C> Coalescing<C> {
    /// Its connections are also [`Line`]s, which note slow transfers in `progress`.
    pub fn watching(self, keepalive: Keepalive, progress: Progress) -> Coalescing<Watching<C>> {
        Coalescing(Watching::new(self.0, keepalive, progress))
    }
}

/// Makes the connections of another connector [`Line`]s.
#[derive(Clone, Debug)]
pub struct Watching<C> {
    connector: C,
    keepalive: Keepalive,
    progress: Progress,
}

impl<C> Watching<C> {
    /// The connections note slow transfers in `progress`.
    pub fn new(connector: C, keepalive: Keepalive, progress: Progress) -> Self {
        Self { connector, keepalive, progress }
    }
}

impl<C, Io> Service<Uri> for Watching<C>
where
    C: Service<Uri, Response = TokioIo<Io>>,
    C::Future: Send + 'static,
{
    type Response = TokioIo<Line<Io>>;
    type Error = C::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, C::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), C::Error>> {
        self.connector.poll_ready(cx)
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let connecting = self.connector.call(to);
        let keepalive = self.keepalive;
        let progress = self.progress.clone();
        Box::pin(async move {
            let connection = connecting.await?.into_inner();
            Ok(TokioIo::new(Line::of_client(connection, keepalive, progress)))
        })
    }
}

async fn connect(
    to: &Uri,
    Connector { settings, renewal }: Connector,
) -> io::Result<Either<TcpStream, Box<Secured>>> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidInput, why);
    let secure = to.scheme_str() == Some("https");
    let host = to.host().ok_or_else(|| invalid(format!("{to} names no host")))?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = to.port_u16().unwrap_or(if secure { 443 } else { 80 });
    let stream = TcpStream::connect((host, port)).await?;
    // Nagle's algorithm with delayed acknowledgements would sometimes cost 40 ms.
    stream.set_nodelay(true)?;
    if !secure {
        return Ok(Either::Left(stream));
    }
    let settings = settings.ok_or_else(|| {
        invalid(format!("{to} needs TLS, and no certificate authority is configured to trust"))
    })?;
    let config = settings().map_err(invalid)?;
    let name = ServerName::try_from(host.to_owned()).map_err(|why| invalid(why.to_string()))?;
    let stream = TlsConnector::from(config).connect(name, stream).await?;
    Ok(Either::Right(Box::new(Secured { stream, revocation: renewal.map(Revocation::new) })))
}
