//! The sockets on which nodes and services listen.
//!
//! `[::]` means every address of the machine: it serves IPv4 too, whatever the system's default is,
//! and only IPv4 on a machine without IPv6. So one configuration works everywhere.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};

/// Connections that may wait to be accepted. The system has its own limit, too.
pub const BACKLOG: u32 = 1024;

/// Listens on an address. Must be called within a Tokio runtime.
///
/// # Errors
/// The address is in use, is not this machine's, or needs a privilege.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    reserve(address)?.listen(BACKLOG)
}

/// Binds an address. Callers are refused until the socket listens.
///
/// # Errors
/// As [`bind`].
pub fn reserve(address: SocketAddr) -> io::Result<TcpSocket> {
    reserve_with(address, TcpSocket::new_v6)
}

fn reserve_with(
    mut address: SocketAddr,
    new_v6: fn() -> io::Result<TcpSocket>,
) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(v6) if v6.ip().is_unspecified() => match new_v6() {
            Ok(socket) => {
                SockRef::from(&socket).set_only_v6(false)?;
                socket
            }
            // The system has no IPv6. Any other cause, such as a lack of descriptors, fails here too.
            Err(_) => {
                address.set_ip(Ipv4Addr::UNSPECIFIED.into());
                TcpSocket::new_v4()?
            }
        },
        SocketAddr::V6(_) => new_v6()?,
    };
    // Connections of the program's previous run may still be timing out on its port.
    #[cfg(unix)]
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without_ipv6() -> io::Result<TcpSocket> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// As on a system with `net.ipv6.bindv6only = 1`.
    fn only_ipv6() -> io::Result<TcpSocket> {
        let socket = TcpSocket::new_v6()?;
        SockRef::from(&socket).set_only_v6(true)?;
        Ok(socket)
    }

    #[test]
    fn the_wildcard_serves_ipv4_whatever_the_default_of_the_system_is() {
        let socket = reserve_with("[::]:0".parse().unwrap(), only_ipv6).unwrap();
        let has_ipv6 = TcpSocket::new_v6().is_ok();
        assert_eq!(socket.local_addr().unwrap().is_ipv6(), has_ipv6);
        assert!(!has_ipv6 || !SockRef::from(&socket).only_v6().unwrap());
    }

    #[test]
    fn only_the_wildcard_falls_back_on_a_machine_without_ipv6() {
        let socket = reserve_with("[::]:0".parse().unwrap(), without_ipv6).unwrap();
        assert_eq!(socket.local_addr().unwrap().ip(), Ipv4Addr::UNSPECIFIED);
        assert!(reserve_with("[::1]:0".parse().unwrap(), without_ipv6).is_err());
    }
}
