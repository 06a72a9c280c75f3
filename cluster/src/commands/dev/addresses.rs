//! Where the servers listen, and where clients reach them.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener},
};

use quorate_kit::{
    exit::Failure,
    local_config::{HTTP_PORT_ABOVE, PEER_PORT_ABOVE},
};
use quorate_local::Ports;

use crate::args::DevArgs;

/// Clients use these ports by default.
const BASE_PORT: u16 = 7101;
const KAFKA_PORT: u16 = 9092;
const HTTP_PORT: u16 = 7180;

const GATEWAY_PORTS: u16 = 2;
const PORTS_PER_NODE: u16 = 3;

/// Where a node listens.
pub struct NodeAddresses {
    pub client: SocketAddr,
    /// Always on loopback, as only the other nodes call it.
    pub peer: SocketAddr,
    pub http: SocketAddr,
}

/// Where all servers listen.
pub struct Addresses {
    /// Ordered by node id, from 1.
    pub nodes: Vec<NodeAddresses>,
    pub kafka: SocketAddr,
    pub http: SocketAddr,
    advertised_host: Option<String>,
    /// Keeps other runs from choosing the same free ports.
    _reserved: Option<Ports>,
}

impl Addresses {
    /// Chooses the ports, and checks that they are available.
    pub fn choose(args: &DevArgs, nodes: u16) -> Result<Self, Failure> {
        let wants_free_ports = args.free_ports || !args.command.is_empty();
        let reserved = wants_free_ports
            .then(|| Ports::reserve(GATEWAY_PORTS + PORTS_PER_NODE * nodes))
            .transpose()
            .map_err(|why| Failure::refused(format!("can't find free ports: {why}")))?;
        let free = |index: u16| reserved.as_ref().map(|ports| ports.first() + index);
        let listener = |port: u16| SocketAddr::new(args.listen, port);
        let node = |index: u16| {
            let [client, peer, http] = match free(GATEWAY_PORTS + PORTS_PER_NODE * index) {
                Some(port) if args.base_port.is_none() => [port, port + 1, port + 2],
                _ => {
                    let port = args.base_port.unwrap_or(BASE_PORT) + index;
                    [port, port + PEER_PORT_ABOVE, port + HTTP_PORT_ABOVE]
                }
            };
            NodeAddresses {
                client: listener(client),
                peer: SocketAddr::from((Ipv4Addr::LOCALHOST, peer)),
                http: listener(http),
            }
        };
        let addresses = Self {
            nodes: (0..nodes).map(node).collect(),
            kafka: listener(args.kafka_port.or(free(0)).unwrap_or(KAFKA_PORT)),
            http: listener(args.http_port.or(free(1)).unwrap_or(HTTP_PORT)),
            advertised_host: args.advertise.clone(),
            _reserved: reserved,
        };
        addresses.check_available()?;
        Ok(addresses)
    }

    /// The servers would fail too, but later, and without naming the option that helps.
    fn check_available(&self) -> Result<(), Failure> {
        let of_nodes = self.nodes.iter().flat_map(|node| [node.client, node.peer, node.http]);
        let of_gateway = [(self.kafka, "--kafka-port"), (self.http, "--http-port")];
        // All stay open until the end, which also detects a port that was given twice.
        let mut listeners = Vec::new();
        for (address, option) in of_nodes.map(|at| (at, "--base-port")).chain(of_gateway) {
            let listener = TcpListener::bind(address);
            listeners.push(listener.map_err(|why| cannot_listen(address, option, &why))?);
        }
        Ok(())
    }

    /// The `HOST:PORT` at which clients reach a listener.
    pub fn advertised(&self, listener: SocketAddr) -> String {
        match &self.advertised_host {
            Some(host) => format!("{host}:{}", listener.port()),
            None => local(listener).to_string(),
        }
    }

    /// The URLs at which this machine reaches the nodes.
    pub fn local_endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(|node| format!("http://{}", local(node.client))).collect()
    }
}

/// The address at which this machine reaches a listener.
fn local(listener: SocketAddr) -> SocketAddr {
    let ip: IpAddr = match listener.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, listener.port())
}

fn cannot_listen(address: SocketAddr, option: &str, why: &io::Error) -> Failure {
    let advice = match why.kind() {
        io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied => {
            format!("choose another port with {option}, or use --free-ports instead")
        }
        _ => "--listen needs an address of this machine".to_owned(),
    };
    Failure::refused(format!("can't listen on {address}: {why}")).advise(advice)
}
