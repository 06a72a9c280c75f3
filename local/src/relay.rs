//! A long or broken network path to the client ports of a cluster.
//!
//! The relay takes the ports that the nodes advertise, and the nodes listen elsewhere. So the addresses that a client
//! learns from the cluster lead through the relay too.

use std::{io, net::Ipv4Addr, time::Duration};

use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

use crate::forward::{self, Direction, Policy, Transit};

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
        let mut listeners = JoinSet::new();
        for port in first_port..first_port + count {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
            let path = Path { to: Self::direct_port(port), route: route.subscribe() };
            listeners.spawn(forward::serve(listener, move |client, _| path.clone().carry(client)));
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

/// The path to one node.
#[derive(Clone)]
struct Path {
    to: u16,
    route: watch::Receiver<Route>,
}

impl Path {
    async fn carry(self, client: TcpStream) -> io::Result<()> {
        let node = TcpStream::connect((Ipv4Addr::LOCALHOST, self.to)).await?;
        forward::carry(client, node, &self).await
    }
}

impl Policy for Path {
    const CHUNK_BYTES: usize = 256 * 1024;
    /// The flow control of HTTP/2 is reached first.
    const CHUNKS_IN_FLIGHT: usize = 4096;

    fn transit(&self, _length: usize) -> Transit {
        match *self.route.borrow() {
            Route::Open(round_trip) => Transit { latency: round_trip / 2, ..Transit::default() },
            Route::OneWay | Route::Cut => Transit::default(),
        }
    }

    async fn admit(&self, direction: Direction, _chunk: &[u8]) -> bool {
        let passes = |route: &Route| match route {
            Route::Open(_) => true,
            Route::OneWay => direction == Direction::Requests,
            Route::Cut => false,
        };
        self.route.clone().wait_for(passes).await.is_ok()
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
        Ok(())
    }
}
