//! TLS on the HTTP port. Callers identify themselves with tokens, so none is asked for a certificate.

use std::{convert::Infallible, future, io, net::SocketAddr, sync::Arc};

use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use quorate_kit::{
    exit::Failure,
    options::Global,
    service::{Purpose, ServerCertificate, Service},
};
use quorate_tls::{
    material::Files,
    session::{self, Callers, Oldest, Protocol},
    trust::explain,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};

use super::{args::GatewayArgs, problem::Problem, server::MAX_HEADER_BYTES};

/// The first byte of a TLS handshake. No HTTP request begins with it.
const HANDSHAKE_RECORD: u8 = 0x16;

/// How much of a plaintext request is discarded, so that its sender gets to read the refusal.
const MAX_DISCARDED_BYTES: u64 = 1 << 20;

/// `None` if the gateway serves plain HTTP.
pub async fn open(
    args: &GatewayArgs,
    global: &Global,
    service: &Service,
) -> Result<Option<ServerCertificate>, Failure> {
    let Some(own) = args.http_certificate.clone().zip(args.http_key.clone()) else {
        return Ok(None);
    };
    let authorities = args.http_ca.clone().or_else(|| global.ca.clone()).ok_or_else(|| {
        Failure::usage(format!("the authority that issued {} is not known", own.0.display()))
            .advise("name its file with --http-ca")
    })?;
    let files = Files { own: Some(own), authorities, ..Files::default() };
    let purpose = Purpose {
        credential: "http_certificate".to_owned(),
        clients: "HTTP clients".to_owned(),
        host: None,
        advice: "check the files of the --http options. If the cluster's authority hasn't issued \
                 the certificate, name its issuer with --http-ca",
    };
    ServerCertificate::open(files, purpose, service).await.map(Some)
}

/// `None` if the client has not completed a handshake in time.
pub async fn accept(
    stream: TcpStream,
    peer: SocketAddr,
    certificate: &ServerCertificate,
    service: &Service,
) -> Option<TlsStream<TcpStream>> {
    let accepting = handshake(stream, certificate);
    let error = match time::timeout(ServerCertificate::HANDSHAKE_WITHIN, accepting).await {
        Ok(Ok(accepted)) => return accepted,
        Ok(Err(error)) => error,
        // Browsers open connections that they never use.
        Err(_) => return None,
    };
    // Any other error means that the client has gone.
    if let Some(why) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        service.report(&format!("the TLS handshake with {peer} failed: {}", explain(why)));
    }
    None
}

async fn handshake(
    stream: TcpStream,
    certificate: &ServerCertificate,
) -> io::Result<Option<TlsStream<TcpStream>>> {
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 {
        return Ok(None);
    }
    if first != [HANDSHAKE_RECORD] {
        return refuse_plaintext(stream).await.map(|()| None);
    }
    let material = certificate.current();
    let config = session::server(&material, Callers::Anyone, Protocol::Http1, Oldest::Tls12);
    let acceptor = TlsAcceptor::from(Arc::new(config.map_err(io::Error::other)?));
    acceptor.accept(stream).await.map(Some)
}

/// A redirect would hide from the caller that it sends its token in plaintext.
async fn refuse_plaintext(mut stream: TcpStream) -> io::Result<()> {
    let refuse = service_fn(|_| {
        let problem = Problem::invalid("this port serves only HTTPS")
            .advise("use https:// in the URL; if this request had a token, replace that token");
        future::ready(Ok::<_, Infallible>(problem.answer()))
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).max_header_size(MAX_HEADER_BYTES);
    let serving = http.serve_connection(TokioIo::new(&mut stream), refuse);
    serving.await.map_err(io::Error::other)?;
    // Closing a socket with unread input resets it, which can destroy the answer.
    stream.shutdown().await?;
    tokio::io::copy(&mut stream.take(MAX_DISCARDED_BYTES), &mut tokio::io::sink()).await.map(drop)
}
