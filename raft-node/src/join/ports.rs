//! Where a new node listens, and where others call it.

use std::{
    io,
    net::{IpAddr, TcpListener},
};

use super::Failed;
use crate::member::NodeAddress;

/// From the port for clients to those for peers and for HTTP.
const PEER: u16 = 100;
pub const HTTP: u16 = 200;

/// The three ports of a node. They stay bound until this is dropped.
#[derive(Debug)]
pub struct Ports {
    /// In `[listen]`: clients, peers, HTTP.
    pub listen: [String; 3],
    /// Where others call them.
    pub address: NodeAddress,
    _reserved: Vec<TcpListener>,
}

/// `host:port`, with brackets around an IPv6 address.
pub fn with_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The address to listen on: the node's own if this machine has it, else the wildcard. A name may
/// resolve differently on this machine, and an address may belong to a gateway.
fn interface(host: &str) -> io::Result<String> {
    let ip: IpAddr = match host.parse() {
        Ok(ip) => ip,
        Err(_) => return Ok("0.0.0.0".to_owned()),
    };
    match TcpListener::bind((ip, 0)) {
        Ok(_) => Ok(ip.to_string()),
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            Ok(if ip.is_ipv4() { "0.0.0.0" } else { "::" }.to_owned())
        }
        Err(error) => Err(error),
    }
}

impl Ports {
    /// Binds the ports of a node that others call at `host`.
    ///
    /// # Errors
    /// `host` is not an address that others can call, or a port is in use.
    pub fn reserve(host: &str, base: u16) -> Result<Self, Failed> {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let ip: Option<IpAddr> = host.parse().ok();
        let is_name = !host.is_empty()
            && host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-'));
        if ip.is_some_and(|ip| ip.is_unspecified()) || (ip.is_none() && !is_name) {
            return Err(Failed::wrong(format!(
                "--address {host}: give the IP address or the DNS name of this machine, without a \
                 port, that the other nodes use to reach it"
            )));
        }
        let interface = interface(host).map_err(|why| Failed::wrong(format!("{host}: {why}")))?;
        let ports = [base, base + PEER, base + HTTP];
        let mut reserved = Vec::new();
        for port in ports {
            reserved.push(TcpListener::bind((interface.as_str(), port)).map_err(|why| {
                let at = with_port(&interface, port);
                Failed::not_yet(format!(
                    "can't listen on {at}: {why}. Stop the program that uses the port, or choose \
                     other ports with --base-port"
                ))
            })?);
        }
        let address =
            NodeAddress { client: with_port(host, ports[0]), peer: with_port(host, ports[1]) };
        let listen = ports.map(|port| with_port(&interface, port));
        Ok(Self { listen, address, _reserved: reserved })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_listens_where_others_call_it() {
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let base = free.clamp(1024, 60_000);
        let ports = Ports::reserve("127.0.0.1", base).expect("free ports");
        assert_eq!(ports.listen[0], format!("127.0.0.1:{base}"));
        assert_eq!(ports.address.peer, format!("127.0.0.1:{}", base + 100));
        let taken = Ports::reserve("127.0.0.1", base).unwrap_err();
        assert!(taken.message.contains("--base-port"), "{taken}");
        for bad in ["", "0.0.0.0", "::", "10.0.0.1:7101", "a b"] {
            let refused = Ports::reserve(bad, 7101).unwrap_err();
            assert!(refused.message.contains("without a port"), "{bad}: {refused}");
        }
        assert_eq!([with_port("::1", 5), with_port("a.b", 5)], ["[::1]:5", "a.b:5"]);
    }
}
