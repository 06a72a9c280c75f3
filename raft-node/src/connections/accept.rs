//! Accepts the connections of a port, up to its limit.

use std::{collections::VecDeque, io, sync::Arc, time::Duration};

use futures::Stream;
use tokio::{
    net::TcpListener,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
};

use super::{
    incoming::{IncomingConnection, Protocol},
    report::{PAUSE, Report, What},
    secure::{PortSecurity, SecuredConnection},
};
use crate::runtime;

/// The pause after the system had no descriptor or memory for another connection. Without it, the
/// listener would retry in a busy loop.
const OUT_OF_RESOURCES: Duration = Duration::from_millis(100);

/// How long an idle connection may take to close. It takes microseconds unless the machine is
/// overloaded.
const CLOSING: Duration = Duration::from_secs(1);

/// The listener of a port with its connections.
pub struct Acceptor {
    listener: TcpListener,
    protocol: Protocol,
    security: PortSecurity,
    limit: usize,
    places: Arc<Semaphore>,
    /// Connections that may not have sent a request yet, oldest first.
    idle: VecDeque<mpsc::Sender<()>>,
    report: Arc<Report>,
}

impl Acceptor {
    /// Accepts at most `limit` connections at a time. `port` is the name of the port in the log.
    #[must_use]
    pub fn new(
        listener: TcpListener,
        port: &'static str,
        protocol: Protocol,
        security: PortSecurity,
        limit: usize,
    ) -> Self {
        let places = Arc::new(Semaphore::new(limit));
        let report = Arc::new(Report::new(port, limit));
        Self { listener, protocol, security, limit, places, idle: VecDeque::new(), report }
    }

    /// The next connection within the limit. Cancel-safe.
    pub async fn next(&mut self) -> IncomingConnection<SecuredConnection> {
        loop {
            self.report.catch_up();
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                () = runtime::sleep(PAUSE) => continue,
            };
            let (stream, from) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.accept_failed(&error).await;
                    continue;
                }
            };
            let Some(place) = self.place().await else {
                // Closed at once, so that the client tries another node instead of waiting.
                self.report.closed(What::NoPlace, from);
                continue;
            };
            // Nagle's algorithm with delayed acknowledgements would sometimes cost 40 ms.
            if let Err(error) = stream.set_nodelay(true) {
                // The client is gone. Reading from the connection will report that.
                tracing::debug!(%error, %from, "can't set TCP_NODELAY");
            }
            let report = self.report.clone();
            let security = self.security.clone();
            let secured =
                SecuredConnection::new((stream, from), security, self.protocol, report.clone());
            let (connection, close) =
                IncomingConnection::new((secured, from), self.protocol, place, report);
            while self.idle.front().is_some_and(mpsc::Sender::is_closed) {
                self.idle.pop_front();
            }
            self.idle.push_back(close);
            return connection;
        }
    }

    /// The connections as a stream, which never ends or fails.
    pub fn into_stream(
        self,
    ) -> impl Stream<Item = io::Result<IncomingConnection<SecuredConnection>>> + Send {
        futures::stream::unfold(self, |mut this| async move {
            let next = this.next().await;
            Some((Ok(next), this))
        })
    }

    async fn accept_failed(&self, error: &io::Error) {
        use io::ErrorKind::{ConnectionAborted, ConnectionReset, Interrupted};
        // Otherwise the error only means that this client disconnected before it was accepted.
        if !matches!(error.kind(), ConnectionAborted | ConnectionReset | Interrupted) {
            self.report.failed(error);
            self.security.note_turned_away();
            runtime::sleep(OUT_OF_RESOURCES).await;
        }
    }

    /// A free slot. If there is none, closes the connection that has been idle longest.
    async fn place(&mut self) -> Option<OwnedSemaphorePermit> {
        let places = self.places.clone();
        if let Ok(place) = places.clone().try_acquire_owned() {
            return Some(place);
        }
        self.security.note_turned_away();
        while let Some(oldest) = self.idle.pop_front() {
            if oldest.try_send(()).is_err() {
                continue;
            }
            // By then it is closed, unless a request has just arrived on it.
            let _ = runtime::timeout(CLOSING, oldest.closed()).await;
            if let Ok(place) = places.clone().try_acquire_owned() {
                return Some(place);
            }
        }
        match self.protocol {
            // These connections are short.
            Protocol::Http1 => places.acquire_owned().await.ok(),
            Protocol::Http2 => None,
        }
    }

    /// Stops listening, and waits until all connections are closed.
    pub async fn closed(self) {
        drop(self.listener);
        let all = u32::try_from(self.limit).expect("far fewer than 4 billion");
        let _all = self.places.acquire_many(all).await;
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpStream,
    };

    use super::*;
    use crate::connections::incoming::{FIRST_BYTES, FIRST_REQUEST};

    async fn listen(limit: usize) -> (Acceptor, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (Acceptor::new(listener, "test", Protocol::Http2, PortSecurity::none(), limit), address)
    }

    /// A client that has sent these bytes, and the server's end after reading them.
    async fn sent(
        acceptor: &mut Acceptor,
        to: SocketAddr,
        what: &[u8],
    ) -> (TcpStream, IncomingConnection<SecuredConnection>) {
        let mut client = TcpStream::connect(to).await.unwrap();
        client.write_all(what).await.unwrap();
        let mut connection = acceptor.next().await;
        let mut received = vec![0; what.len()];
        connection.read_exact(&mut received).await.unwrap();
        assert_eq!(received, what, "unchanged");
        (client, connection)
    }

    #[tokio::test]
    async fn a_connection_without_a_request_is_closed() {
        let (mut acceptor, address) = listen(9).await;
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
        let request = [&preface[..], &[0, 0, 1, 1, 4, 0, 0, 0, 1, 9]].concat();
        // While time is paused, it jumps to the next timer when nothing else is ready.
        for (what, timeout) in [(&b"PRI"[..], FIRST_BYTES), (preface, FIRST_REQUEST)] {
            let (_client, mut connection) = sent(&mut acceptor, address, what).await;
            tokio::time::pause();
            let began = runtime::now();
            assert_eq!(connection.read(&mut [0; 9]).await.unwrap(), 0, "it looks closed");
            let took = began.elapsed();
            assert!(took > timeout / 2 && took < timeout + CLOSING, "{took:?}");
            tokio::time::resume();
        }
        let (client, mut connection) = sent(&mut acceptor, address, &request).await;
        tokio::time::pause();
        let rest = runtime::timeout(FIRST_REQUEST * 100, connection.read(&mut [0; 9])).await;
        assert!(rest.is_err(), "after a request it may be idle");
        drop(client);
    }

    #[tokio::test]
    async fn the_oldest_idle_connection_frees_its_slot() {
        let (mut acceptor, address) = listen(2).await;
        let request = b"no HTTP/2";
        let (asked, _served) = sent(&mut acceptor, address, request).await;
        let (_idle, mut first) = sent(&mut acceptor, address, b"").await;
        // Like a server that reads it.
        let first = runtime::spawn(async move { first.read(&mut [0; 9]).await.unwrap() });
        let (_next, next) = sent(&mut acceptor, address, b"").await;
        assert_eq!(first.await.unwrap(), 0);
        // With no idle connection to close, a new one is closed at once.
        drop(next);
        let (_last, _served_too) = sent(&mut acceptor, address, request).await;
        let mut refused = TcpStream::connect(address).await.unwrap();
        let mut said = [0; 9];
        tokio::select! {
            _ = acceptor.next() => panic!("there is no place"),
            read = refused.read(&mut said) => assert_eq!(read.unwrap_or(0), 0),
        }
        drop(asked);
    }
}
