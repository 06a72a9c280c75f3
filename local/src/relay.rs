//! A long or broken network path to the client ports of a cluster.
//!
//! The relay takes the ports that the nodes advertise, and the nodes listen elsewhere. So the addresses that a client
//! learns from the cluster lead through the relay too.

use std::{io, net::Ipv4Addr, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{
        TcpListener, TcpStream,
        tcp::{ReadHalf, WriteHalf},
    },
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// A node listens this far above the port that it advertises: between the client ports and the peer ports.
const DIRECT_ABOVE: u16 = 50;
const CHUNK_BYTES: usize = 256 * 1024;
/// For each direction of a connection. The flow control of HTTP/2 is reached first.
const CHUNKS_IN_FLIGHT: usize = 4096;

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

/// See the module. It ends when it is dropped.
#[derive(Debug)]
pub struct Relay {
    route: watch::Sender<Route>,
    _listeners: JoinSet<io::Result<()>>,
}

impl Relay {
    /// Listens on `count` ports of loopback, without a delay.
    ///
    /// # Errors
    /// A port is in use.
    pub async fn start(first_port: u16, count: u16) -> io::Result<Self> {
        let (route, mut listeners) =
            (watch::Sender::new(Route::Open(Duration::ZERO)), JoinSet::new());
        for port in first_port..first_port + count {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
            listeners.spawn(listen(listener, Self::direct_port(port), route.subscribe()));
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

async fn listen(listener: TcpListener, to: u16, route: watch::Receiver<Route>) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        // After any error, both ends see their connection closed.
        while connections.try_join_next().is_some() {}
        connections.spawn(carry(listener.accept().await?.0, to, route.clone()));
    }
}

async fn carry(mut client: TcpStream, to: u16, route: watch::Receiver<Route>) -> io::Result<()> {
    let mut node = TcpStream::connect((Ipv4Addr::LOCALHOST, to)).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let ((from_client, to_client), (from_node, to_node)) = (client.split(), node.split());
    // HTTP/2 doesn't use half-closed connections.
    tokio::select! {
        ended = pump(from_client, to_node, &route, |route| *route != Route::Cut) => ended,
        ended = pump(from_node, to_client, &route, |route| matches!(route, Route::Open(_))) => ended,
    }
}

async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    route: &watch::Receiver<Route>,
    passes: fn(&Route) -> bool,
) -> io::Result<()> {
    let (queue, mut in_flight) = mpsc::channel(CHUNKS_IN_FLIGHT);
    let read = async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let count @ 1.. = from.read(&mut buffer).await? {
            let delay = match *route.borrow() {
                Route::Open(round_trip) => round_trip / 2,
                Route::OneWay | Route::Cut => Duration::ZERO,
            };
            let chunk = (Instant::now() + delay, buffer[..count].to_vec());
            queue.send(chunk).await.map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    };
    let write = async {
        let mut route = route.clone();
        while let Some((due, bytes)) = in_flight.recv().await {
            // Even a timer that is due may take a millisecond.
            if due > Instant::now() {
                sleep_until(due).await;
            }
            route.wait_for(passes).await.map(drop).map_err(io::Error::other)?;
            to.write_all(&bytes).await?;
        }
        io::Result::Ok(())
    };
    tokio::try_join!(read, write).map(drop)
}

#[cfg(test)]
mod tests {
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
