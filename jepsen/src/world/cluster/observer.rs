//! The runner's own connections to nodes, which no fault of the network affects.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use anyhow::Result;
use quorate_jepsen_core::ids::Node;
use quorate_local::forward::{self, Transparent};
use tokio::{
    net::{TcpListener, TcpSocket, TcpStream},
    task::JoinSet,
};
use tonic::transport::{Channel, Endpoint};

use super::Cluster;
use crate::world::node_api::{ANSWER, NodeApi};

/// A connection to one node.
#[derive(Debug)]
pub(super) struct Observer {
    channel: Channel,
    _detour: JoinSet<()>,
}

impl Cluster {
    /// A client for a single node.
    pub fn api(&self, node: Node) -> Result<NodeApi> {
        let mut state = self.state.lock();
        if let Some(observer) = state.observers.get(&node) {
            return Ok(NodeApi::over(node, observer.channel.clone()));
        }
        let observer = self.observe(node)?;
        let api = NodeApi::over(node, observer.channel.clone());
        state.observers.insert(node, observer);
        Ok(api)
    }

    fn observe(&self, node: Node) -> Result<Observer> {
        let mut address = self.rack.observed(node);
        let mut detour = JoinSet::new();
        // The connector for TLS can't choose its source address, so it goes through a local port.
        if let Some(source) = self.rack.observer().filter(|_| self.is_secured()) {
            let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            listener.set_nonblocking(true)?;
            let onward = std::mem::replace(&mut address, listener.local_addr()?);
            let listener = TcpListener::from_std(listener)?;
            detour.spawn(forward::serve(listener, move |caller, _| carry(caller, source, onward)));
        }
        let endpoint = Endpoint::from_shared(self.settings.url(address))?
            .connect_timeout(Duration::from_secs(2))
            .timeout(ANSWER)
            .local_address(self.rack.observer());
        Ok(Observer { channel: self.endpoints.connect(&endpoint), _detour: detour })
    }
}

async fn carry(caller: TcpStream, source: IpAddr, onward: SocketAddr) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.bind((source, 0).into())?;
    forward::carry(caller, socket.connect(onward).await?, &Transparent).await
}
