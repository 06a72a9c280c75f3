//! One connection to a gateway: TLS, SASL, and the frames of requests and answers.

use std::{fmt::Debug, fs, net::SocketAddr, path::PathBuf, sync::Arc};

use anyhow::{Context as _, Result, ensure};
use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    ResponseError,
    messages::{RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest},
    protocol::{Decodable as _, Encodable as _, HeaderVersion as _, Request},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore, crypto,
        pki_types::{CertificateDer, pem::PemObject as _},
    },
};

const SASL_VERSION: i16 = 1;

/// A frame begins with its length.
const LENGTH_BYTES: usize = 4;

/// Turns the error code of an answer into a result.
pub fn accepted(code: i16) -> Result<(), ResponseError> {
    ResponseError::try_from_code(code).map_or(Ok(()), Err)
}

/// The credentials for a secured gateway. The files are read for each connection, because
/// operations and faults replace them.
#[derive(Clone, Debug)]
pub(super) struct Login {
    pub(super) authorities: PathBuf,
    pub(super) principal: String,
    pub(super) token: PathBuf,
}

impl Login {
    /// `quorate-tls` is of no use here: it accepts no server whose certificate names a client, as
    /// that of a gateway does.
    fn connector(&self) -> Result<TlsConnector> {
        let mut roots = RootCertStore::empty();
        for authority in CertificateDer::pem_file_iter(&self.authorities)? {
            roots.add(authority?)?;
        }
        #[expect(deprecated, reason = "the same provider as in quorate-tls")]
        let provider = crypto::ring::default_provider();
        let config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        Ok(Arc::new(config).into())
    }
}

trait Stream: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> Stream for T {}

/// A connection to a gateway. It must be dropped if one of its calls fails or is cancelled.
#[derive(Debug)]
pub struct Connection {
    stream: Box<dyn Stream>,
    /// The correlation ids of the last request and of the last answer.
    sent: i32,
    received: i32,
}

impl Connection {
    pub(super) async fn open(gateway: SocketAddr, login: Option<&Login>) -> Result<Self> {
        let socket = TcpStream::connect(gateway).await?;
        socket.set_nodelay(true)?;
        let Some(login) = login else {
            return Ok(Self { stream: Box::new(socket), sent: 0, received: 0 });
        };
        let connector = login.connector()?;
        let stream = connector.connect(gateway.ip().into(), socket).await?;
        let mut connection = Self { stream: Box::new(stream), sent: 0, received: 0 };
        connection.log_in(login).await.context("logging in")?;
        Ok(connection)
    }

    async fn log_in(&mut self, login: &Login) -> Result<()> {
        let handshake = SaslHandshakeRequest::default().with_mechanism("PLAIN".into());
        accepted(self.call(SASL_VERSION, &handshake).await?.error_code)?;
        let token = fs::read_to_string(&login.token)?;
        let message = format!("\0{}\0{}", login.principal, token.trim());
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
        Ok(accepted(self.call(SASL_VERSION, &request).await?.error_code)?)
    }

    /// Sends a request, and returns its answer. No other request may be unanswered.
    pub async fn call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response> {
        self.send(version, request).await?;
        self.receive::<R>(version).await
    }

    /// Sends a request without waiting for its answer.
    pub async fn send<R: Request>(&mut self, version: i16, request: &R) -> Result<()> {
        self.sent += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.sent)
            .with_client_id(Some("jepsen".into()));
        let header_version = R::header_version(version);
        let length = header.compute_size(header_version)? + request.compute_size(version)?;
        let mut frame = BytesMut::with_capacity(LENGTH_BYTES + length);
        frame.extend_from_slice(&u32::try_from(length)?.to_be_bytes());
        header.encode(&mut frame, header_version)?;
        request.encode(&mut frame, version)?;
        self.stream.write_all(&frame).await?;
        Ok(self.stream.flush().await?)
    }

    /// Reads the answer to the oldest unanswered request, which is an `R` of this version.
    pub async fn receive<R: Request>(&mut self, version: i16) -> Result<R::Response> {
        let mut frame = vec![0; self.receive_length().await?];
        self.stream.read_exact(&mut frame).await?;
        let mut frame = Bytes::from(frame);
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version))?;
        self.received += 1;
        let answered = header.correlation_id;
        ensure!(answered == self.received, "answer {answered} came instead of {}", self.received);
        R::Response::decode(&mut frame, version)
    }

    /// Reads only the length of the next answer.
    pub async fn receive_length(&mut self) -> Result<usize> {
        Ok(self.stream.read_u32().await.context("waiting for an answer")? as usize)
    }
}
