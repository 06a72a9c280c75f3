//! A long or broken network path to the client ports of a cluster, or to its peer ports.
//!
//! The relay takes the ports that the nodes advertise, and the nodes listen elsewhere. So the addresses that a client
//! learns from the cluster lead through the relay too.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

use crate::{
    forward::{self, Direction, Policy, Transit},
    sockets::Sockets,
};

/// A node listens this far above the port that it advertises: between the client ports and the peer ports.
const DIRECT_ABOVE: u16 = 50;

/// The state of the path. Data that is held back arrives when the state changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Each direction takes half of this round trip.
    Open(Duration),
    /// Requests arrive, but answers are held back.
    OneWay,
    /// Everything is held back.
    Cut,
    /// Everything is held back on the connections to this port of the relay, and on those that this process has
    /// opened. In front of the peer ports, that cuts off one node.
    Without { port: u16, pid: u32 },
}

/// The proxies in front of all nodes. They end when this is dropped.
#[derive(Debug)]
pub struct Relay {
    route: watch::Sender<Route>,
    _listeners: JoinSet<()>,
}

impl Relay {
    /// Listens on `count` ports of loopback, without a delay.
    ///
    /// # Errors
    /// A port is in use.
    pub async fn start(first_port: u16, count: u16) -> io::Result<Self> {
        let route = watch::Sender::new(Route::Open(Duration::ZERO));
        let sockets = Arc::new(Sockets::default());
        let mut listeners = JoinSet::new();
        for port in first_port..first_port + count {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
            let route = route.subscribe();
            let sockets = sockets.clone();
            listeners.spawn(forward::serve(listener, move |client, from| {
                Path {
                    from,
                    port,
                    route: route.clone(),
                    sockets: sockets.clone(),
                    caller: Mutex::default(),
                }
                .carry(client)
            }));
        }
        Ok(Self { route, _listeners: listeners })
    }

    /// Where the node that advertises `port` listens.
    #[must_use]
    pub fn direct_port(port: u16) -> u16 {
        port + DIRECT_ABOVE
    }

    /// The arguments for the node whose configuration has this client port.
    #[must_use]
    pub fn arguments(port: u16) -> [String; 2] {
        [
            format!("--set=listen.client=127.0.0.1:{}", Self::direct_port(port)),
            format!("--set=listen.advertise_client=127.0.0.1:{port}"),
        ]
    }

    /// Changes the path, for existing connections too.
    pub fn set(&self, route: Route) {
        self.route.send_replace(route);
    }
}

/// The path of one connection.
struct Path {
    from: SocketAddr,
    /// The relay's port.
    port: u16,
    route: watch::Receiver<Route>,
    sockets: Arc<Sockets>,
    /// The process that was last looked up, and whether it is the caller. A lookup takes milliseconds.
    caller: Mutex<Option<(u32, bool)>>,
}

impl Path {
    async fn carry(self, client: TcpStream) -> io::Result<()> {
        let node = TcpStream::connect((Ipv4Addr::LOCALHOST, Relay::direct_port(self.port))).await?;
        forward::carry(client, node, &self).await
    }

    /// A caller that has closed its end can't be told from that process, so it counts as the process.
    async fn may_be_from(&self, pid: u32) -> io::Result<bool> {
        if let Some((_, is_caller)) = self.caller.lock().filter(|(known, _)| *known == pid) {
            return Ok(is_caller);
        }
        let socket =
            self.sockets.caller(self.from, (Ipv4Addr::LOCALHOST, self.port).into()).await?;
        let is_caller = socket.is_none_or(|socket| socket.belongs_to(pid));
        *self.caller.lock() = Some((pid, is_caller));
        Ok(is_caller)
    }

    async fn passes(&self, route: Route, direction: Direction) -> io::Result<bool> {
        Ok(match route {
            Route::Open(_) => true,
            Route::OneWay => direction == Direction::Requests,
            Route::Cut => false,
            Route::Without { port, pid } => port != self.port && !self.may_be_from(pid).await?,
        })
    }
}

impl Policy for Path {
    const CHUNK_BYTES: usize = 256 * 1024;
    /// The flow control of HTTP/2 is reached first.
    const CHUNKS_IN_FLIGHT: usize = 4096;

    fn transit(&self, _length: usize) -> Transit {
        match *self.route.borrow() {
            Route::Open(round_trip) => Transit { latency: round_trip / 2, ..Transit::default() },
            Route::OneWay | Route::Cut | Route::Without { .. } => Transit::default(),
        }
    }

    async fn admit(&self, direction: Direction, _chunk: &[u8]) -> bool {
        let mut routes = self.route.clone();
        loop {
            let route = *routes.borrow_and_update();
            match self.passes(route, direction).await {
                Ok(true) => return true,
                Ok(false) if routes.changed().await.is_ok() => {}
                // Both ends see the connection closed.
                Ok(false) | Err(_) => return false,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        time::Instant,
    };

    use super::*;
    use crate::Ports;

    #[tokio::test]
    async fn bytes_take_the_round_trip_and_wait_while_the_path_is_broken() -> io::Result<()> {
        let (ports, round_trip) = (Ports::reserve(DIRECT_ABOVE + 1)?, Duration::from_millis(60));
        let node =
            TcpListener::bind((Ipv4Addr::LOCALHOST, Relay::direct_port(ports.first()))).await?;
        let relay = Relay::start(ports.first(), 1).await?;
        let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, ports.first())).await?;
        let mut node = node.accept().await?.0;
        relay.set(Route::Open(round_trip));
        let began = Instant::now();
        client.write_u8(1).await?;
        let request = node.read_u8().await?;
        node.write_u8(request).await?;
        assert_eq!(client.read_u8().await?, 1);
        assert!(began.elapsed() >= round_trip);

        relay.set(Route::Cut);
        client.write_u8(2).await?;
        assert!(tokio::time::timeout(round_trip, node.read_u8()).await.is_err());
        relay.set(Route::OneWay);
        assert_eq!(node.read_u8().await?, 2);
        node.write_u8(3).await?;
        assert!(tokio::time::timeout(round_trip, client.read_u8()).await.is_err());
        relay.set(Route::Open(Duration::ZERO));
        assert_eq!(client.read_u8().await?, 3);

        for (port, pid) in [(ports.first(), u32::MAX), (0, std::process::id())] {
            relay.set(Route::Without { port, pid });
            client.write_u8(4).await?;
            assert!(tokio::time::timeout(round_trip, node.read_u8()).await.is_err());
            relay.set(Route::Without { port: 0, pid: u32::MAX });
            assert_eq!(node.read_u8().await?, 4);
        }
        Ok(())
    }
}
