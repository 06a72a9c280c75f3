//! TLS on accepted connections, and plaintext where it is allowed.
//!
//! The first byte tells the two apart, so a cluster can be secured node by node without a second
//! port. The handshake happens during the first read. It counts towards the limits on idle
//! connections, and has its own timeout and concurrency limit.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_tls::{
    CertificateDer,
    renewal::{Renewal, Revocation},
    session::{self, Callers, Oldest},
    trust::Usage,
    witness::Witness,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    sync::{OwnedSemaphorePermit, Semaphore},
};
use tokio_rustls::{Accept, TlsAcceptor, server::TlsStream};
use tonic::transport::server::Connected;

pub use super::peer::{ClientCertificate, Peer};
use super::{
    Protocol,
    report::{Report, What},
};
use crate::runtime::{self, Alarm};

/// Longest handshake.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// Maximum unfinished handshakes per port: each costs a few tenths of a millisecond of CPU.
const HANDSHAKES: usize = 256;

/// Most expired certificates that a port remembers until [`PortSecurity::take_expired`].
const MAX_EXPIRED: usize = 64;

/// First byte of a TLS record with a handshake (RFC 8446, 5.1).
const TLS_HANDSHAKE: u8 = 22;

/// How a port is secured.
#[derive(Clone)]
pub struct PortSecurity {
    /// Certificates; `None`: plaintext only.
    pub tls: Option<Tls>,
    /// Whether plaintext is also accepted.
    pub plaintext: bool,
    handshakes: Arc<Semaphore>,
    failed: Arc<AtomicU64>,
    turned_away: Arc<AtomicU64>,
    expired: Arc<Mutex<Vec<ClientCertificate>>>,
}

/// TLS at a port.
#[derive(Clone)]
pub struct Tls {
    /// The node's certificate, and whom it trusts.
    pub material: Arc<Renewal>,
    /// Which certificates callers must present.
    pub callers: Callers,
    /// The minimum protocol version.
    pub oldest: Oldest,
}

impl std::fmt::Debug for PortSecurity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (tls, plaintext) = (self.tls.is_some(), self.plaintext);
        f.debug_struct("PortSecurity").field("tls", &tls).field("plaintext", &plaintext).finish()
    }
}

impl PortSecurity {
    /// Plaintext only if there are no certificates.
    #[must_use]
    pub fn new(tls: Option<Tls>, plaintext: bool) -> Self {
        Self {
            tls,
            plaintext,
            handshakes: Arc::new(Semaphore::new(HANDSHAKES)),
            failed: Arc::default(),
            turned_away: Arc::default(),
            expired: Arc::default(),
        }
    }

    /// Handshakes that failed or timed out.
    #[must_use]
    pub fn failed_handshakes(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Connections for which the port had no capacity.
    #[must_use]
    pub fn turned_away(&self) -> u64 {
        self.turned_away.load(Ordering::Relaxed)
    }

    pub(super) fn note_turned_away(&self) {
        self.turned_away.fetch_add(1, Ordering::Relaxed);
    }

    /// The certificates whose handshakes have failed since the last call, because they have expired.
    #[must_use]
    pub fn take_expired(&self) -> Vec<ClientCertificate> {
        std::mem::take(&mut *self.expired.lock())
    }

    fn note_expired(&self, witness: &Witness) {
        let Some(certificate) = witness.expired().and_then(ClientCertificate::of) else { return };
        let mut expired = self.expired.lock();
        if expired.len() < MAX_EXPIRED && !expired.contains(&certificate) {
            expired.push(certificate);
        }
    }

    /// Open to everybody who can reach the port.
    #[must_use]
    pub fn none() -> Self {
        Self::new(None, true)
    }
}

enum State {
    /// Nothing has arrived.
    Start(TcpStream),
    Handshake {
        accept: Box<Accept<TcpStream>>,
        witness: Arc<Witness>,
        /// One of [`HANDSHAKES`].
        _permit: OwnedSemaphorePermit,
    },
    Tls(Box<TlsStream<TcpStream>>),
    Plain(TcpStream),
    /// Refused or closed.
    Closed,
}

/// An accepted connection, secured as its port demands.
pub struct SecuredConnection {
    state: State,
    security: PortSecurity,
    protocol: Protocol,
    peer: Peer,
    from: SocketAddr,
    report: Arc<Report>,
    /// The handshake's deadline at first, then the expiry of the caller's certificate.
    until: Option<runtime::Instant>,
    alarm: Alarm,
    /// For a connection that presented a certificate.
    revocation: Option<Revocation>,
}

/// Whether the caller's certificate was revoked since the handshake.
fn is_revoked(revocation: &mut Option<Revocation>, stream: &TlsStream<TcpStream>) -> bool {
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    revocation.as_mut().is_some_and(|check| check.is_revoked(chain, Usage::Client))
}

fn refused(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionRefused, why.into())
}

impl SecuredConnection {
    pub(super) fn new(
        (stream, from): (TcpStream, SocketAddr),
        security: PortSecurity,
        protocol: Protocol,
        report: Arc<Report>,
    ) -> Self {
        Self {
            state: State::Start(stream),
            security,
            protocol,
            peer: Peer::default(),
            from,
            report,
            until: None,
            alarm: Alarm::default(),
            revocation: None,
        }
    }

    /// Who is at the other end.
    #[must_use]
    pub fn peer(&self) -> Peer {
        self.peer.clone()
    }

    /// Ready when the protocol is known and the handshake is complete.
    fn poll_secured(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            match &mut self.state {
                // Called before each read and write, so an idle connection is closed at its next use.
                State::Tls(stream) => {
                    if !is_revoked(&mut self.revocation, stream) {
                        return Poll::Ready(Ok(()));
                    }
                    let why = refused("its certificate was revoked, or its authority was removed");
                    self.report.handshake_failed(self.from, &why);
                    self.state = State::Closed;
                }
                State::Plain(_) => return Poll::Ready(Ok(())),
                State::Closed => return Poll::Ready(Err(refused("the connection was refused"))),
                State::Start(stream) => {
                    let mut first = [0; 1];
                    let speaks_tls = match &self.security.tls {
                        None => false,
                        Some(_) => {
                            let arrived =
                                ready!(stream.poll_peek(cx, &mut ReadBuf::new(&mut first)))?;
                            arrived > 0 && first[0] == TLS_HANDSHAKE
                        }
                    };
                    self.begin(speaks_tls)?;
                }
                State::Handshake { accept, witness, .. } => {
                    let witness = witness.clone();
                    let accepted = Pin::new(&mut **accept).poll(cx);
                    if accepted.is_pending() {
                        let until = *self.until.get_or_insert_with(|| runtime::now() + HANDSHAKE);
                        ready!(self.alarm.poll_until(until, cx));
                        self.security.failed.fetch_add(1, Ordering::Relaxed);
                        self.report.closed(What::Handshake, self.from);
                        self.state = State::Closed;
                        continue;
                    }
                    match ready!(accepted) {
                        Ok(stream) => self.finish(stream, &witness),
                        Err(error) => {
                            self.security.failed.fetch_add(1, Ordering::Relaxed);
                            self.security.note_expired(&witness);
                            self.report.handshake_failed(self.from, &error);
                            self.state = State::Closed;
                            return Poll::Ready(Err(error));
                        }
                    }
                }
            }
        }
    }

    fn begin(&mut self, speaks_tls: bool) -> io::Result<()> {
        let State::Start(stream) = std::mem::replace(&mut self.state, State::Closed) else {
            unreachable!("called at the start");
        };
        let Some(tls) = self.security.tls.as_ref().filter(|_| speaks_tls) else {
            if self.security.plaintext {
                self.state = State::Plain(stream);
                return Ok(());
            }
            self.report.closed(What::Plaintext, self.from);
            return Err(refused("plaintext is not allowed at this port"));
        };
        let Ok(permit) = self.security.handshakes.clone().try_acquire_owned() else {
            self.report.closed(What::Handshake, self.from);
            self.security.note_turned_away();
            return Err(refused("too many unfinished handshakes"));
        };
        let protocol = match self.protocol {
            Protocol::Http1 => session::Protocol::Http1,
            Protocol::Http2 => session::Protocol::Http2,
        };
        // Built for each connection from the current certificates.
        let (config, witness) =
            session::witnessed_server(&tls.material.current(), tls.callers, protocol, tls.oldest)
                .map_err(io::Error::other)?;
        let accept = TlsAcceptor::from(Arc::new(config)).accept(stream);
        self.state = State::Handshake { accept: Box::new(accept), witness, _permit: permit };
        Ok(())
    }

    /// How long after its expiry a certificate is still accepted here.
    fn grace(&self) -> Duration {
        match self.security.tls.as_ref().map(|tls| tls.callers) {
            Some(Callers::Peers(grace)) => grace,
            _ => Duration::ZERO,
        }
    }

    fn finish(&mut self, stream: TlsStream<TcpStream>, witness: &Witness) {
        self.until = None;
        let shown = stream.get_ref().1.peer_certificates().and_then(<[CertificateDer<'_>]>::first);
        if let Some(shown) = shown {
            let accepted = witness.accepted().expect("invariant: the handshake has verified it");
            let certificate = &accepted.certificate;
            let left = certificate.valid_for(quorate_tls::clock::now()).or_else(|| {
                self.report.expired(self.from, certificate);
                Some(
                    certificate
                        .accepted_for(quorate_tls::clock::now(), self.grace())
                        .unwrap_or_default(),
                )
            });
            if let Some(left) = left {
                self.until = Some(runtime::now() + left);
            }
            self.revocation =
                self.security.tls.as_ref().map(|tls| Revocation::new(tls.material.clone()));
            self.peer.show(accepted, shown.clone().into_owned());
        }
        self.state = State::Tls(Box::new(stream));
    }
}

impl AsyncRead for SecuredConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        ready!(this.poll_secured(cx))?;
        match &mut this.state {
            State::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            State::Tls(stream) => {
                let read = Pin::new(&mut **stream).poll_read(cx, buffer);
                // A connection is closed when its certificate expires, or is to be presented again.
                if read.is_pending()
                    && let Some(until) = this.peer.closes_at().or(this.until)
                {
                    return this.alarm.poll_until(until, cx).map(Ok);
                }
                read
            }
            _ => unreachable!("it is secured"),
        }
    }
}

impl AsyncWrite for SecuredConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_secured(cx))?;
        match &mut self.state {
            State::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            State::Tls(stream) => Pin::new(&mut **stream).poll_write(cx, bytes),
            _ => unreachable!("it is secured"),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_secured(cx))?;
        match &mut self.state {
            State::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, pieces),
            State::Tls(stream) => Pin::new(&mut **stream).poll_write_vectored(cx, pieces),
            _ => unreachable!("it is secured"),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            State::Plain(stream) => Pin::new(stream).poll_flush(cx),
            State::Tls(stream) => Pin::new(&mut **stream).poll_flush(cx),
            // Nothing was written.
            _ => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            State::Plain(stream) | State::Start(stream) => Pin::new(stream).poll_shutdown(cx),
            State::Tls(stream) => Pin::new(&mut **stream).poll_shutdown(cx),
            State::Handshake { .. } | State::Closed => Poll::Ready(Ok(())),
        }
    }
}

impl Connected for SecuredConnection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer()
    }
}
