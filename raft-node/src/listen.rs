//! Reserves the addresses that a node listens on, before anything else is opened. The node waits
//! briefly for a network that comes up late, a host name that does not resolve yet, or a port that
//! another process is about to release. While it waits it takes part in nothing.

use std::{io, os::fd::AsFd, time::Duration};

use quorate_tls::net::listen::{BACKLOG, reserve};
use tokio::net::{TcpListener, TcpSocket, lookup_host};

use crate::{
    config::Listen,
    observe::exit::{ExitCode, Fatal},
    runtime,
};

/// Longest wait for all addresses together: enough for a port that the previous run of this node is
/// releasing. For longer delays the exit code tells a supervisor to restart the node.
pub(crate) const BIND_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(250);

/// The node's reserved addresses. Callers are refused until [`Port::open`].
#[derive(Debug)]
pub(crate) struct ReservedPorts {
    pub peer: Port,
    pub client: Port,
    pub http: Port,
}

/// A reserved address.
#[derive(Debug)]
pub(crate) struct Port {
    /// Its key in `[listen]`.
    what: &'static str,
    address: String,
    socket: TcpSocket,
}

impl ReservedPorts {
    /// Reserves all addresses, or none: a node that answers peers but no clients would hide the
    /// mistake.
    ///
    /// # Errors
    /// One is not available within `timeout`.
    pub(crate) async fn reserve(listen: &Listen, timeout: Duration) -> Result<Self, Fatal> {
        let end = runtime::now() + timeout;
        Ok(Self {
            peer: Port::reserve("peer", &listen.peer, end).await?,
            client: Port::reserve("client", &listen.client, end).await?,
            http: Port::reserve("http", &listen.http, end).await?,
        })
    }
}

impl Port {
    async fn reserve(
        what: &'static str,
        address: &str,
        end: runtime::Instant,
    ) -> Result<Self, Fatal> {
        let mut logged = None;
        loop {
            let error = match bind(address).await {
                Ok(socket) => return Ok(Self { what, address: address.to_owned(), socket }),
                Err(error) => error,
            };
            if error.kind() == io::ErrorKind::PermissionDenied {
                return Err(failed(what, address, &error, ExitCode::Config));
            }
            let left = end.saturating_duration_since(runtime::now());
            if left.is_zero() {
                return Err(failed(what, address, &error, ExitCode::NotYet));
            }
            // One line for each reason, not for each attempt.
            let reason = error.to_string();
            if logged.as_ref() != Some(&reason) {
                tracing::warn!("waiting up to {left:.0?} for listen.{what} = {address}: {reason}");
                logged = Some(reason);
            }
            runtime::sleep(PAUSE.min(left)).await;
        }
    }

    /// Another handle of the same socket. A server can be replaced through it without refusing a caller.
    ///
    /// # Errors
    /// The process has too many open files.
    pub(crate) fn duplicate(&self) -> Result<Self, Fatal> {
        let Self { what, address, socket } = self;
        let handle = socket.as_fd().try_clone_to_owned();
        let handle = handle.map_err(|e| failed(what, address, &e, ExitCode::NotYet))?;
        let socket = TcpSocket::from_std_stream(handle.into());
        Ok(Self { what, address: address.clone(), socket })
    }

    /// Starts to listen. The runtime that this runs on will wake the task that accepts connections.
    ///
    /// # Errors
    /// Another program has started to listen on the same address at the same time.
    pub(crate) fn open(self) -> Result<TcpListener, Fatal> {
        let Self { what, address, socket } = self;
        socket.listen(BACKLOG).map_err(|e| failed(what, &address, &e, ExitCode::NotYet))
    }
}

fn failed(what: &str, address: &str, error: &io::Error, code: ExitCode) -> Fatal {
    let advice = match code {
        ExitCode::NotYet => "If the address just came up late, start this node again",
        _ => "Ports below 1024 need the capability CAP_NET_BIND_SERVICE",
    };
    let message = format!(
        "can't listen on listen.{what} = {address}: {error}. Is another program using it, or is \
         the setting wrong? {advice}"
    );
    Fatal::new(code, message)
}

/// Binds the first address of `host:port` that is available.
pub(crate) async fn bind(address: &str) -> io::Result<TcpSocket> {
    let mut last = None;
    for address in lookup_host(address).await? {
        match reserve(address) {
            Ok(socket) => return Ok(socket),
            Err(error) => last = Some(error),
        }
    }
    Err(last.unwrap_or_else(|| io::Error::other("the host name has no address")))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener as Taken, TcpStream};

    use super::*;

    /// Free ports on loopback for everything except `peer`.
    fn listen(peer: String) -> Listen {
        // Both at once, or they could be the same.
        let free = [(); 2].map(|()| Taken::bind("127.0.0.1:0").expect("a port"));
        let [client, http] = free.map(|port| port.local_addr().expect("its address").to_string());
        Listen {
            client,
            peer,
            http,
            advertise_client: None,
            advertise_peer: None,
            plaintext: crate::config::Plaintext::Allow,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_port_that_is_released_is_waited_for() {
        let owner = Taken::bind("127.0.0.1:0").expect("a port");
        let listen = listen(owner.local_addr().expect("its address").to_string());
        let began = runtime::now();
        runtime::spawn(async move {
            runtime::sleep(BIND_TIMEOUT / 2).await;
            drop(owner);
        });
        let ports = ReservedPorts::reserve(&listen, BIND_TIMEOUT)
            .await
            .expect("the port was released in time");
        assert!(began.elapsed() >= BIND_TIMEOUT / 2, "the port was free all the time");
        let address = &listen.peer;
        TcpStream::connect(address).expect_err("callers are refused until the node is ready");
        let open = ports.peer.open().expect("the port is reserved");
        TcpStream::connect(address).expect("it listens");
        drop(open);
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_stays_away_asks_for_a_restart() {
        // For documentation (RFC 5737): no machine has it.
        let listen = listen("192.0.2.1:7201".to_owned());
        let began = runtime::now();
        let fatal =
            ReservedPorts::reserve(&listen, BIND_TIMEOUT).await.expect_err("no machine has it");
        assert!(began.elapsed() >= BIND_TIMEOUT, "it gave up early");
        assert_eq!(fatal.code, ExitCode::NotYet);
        for part in ["listen.peer = 192.0.2.1:7201", "start this node again"] {
            assert!(fatal.message.contains(part), "no {part:?} in {fatal}");
        }
    }
}
