//! Finds the process at the other end of a local connection.

use std::{collections::BTreeMap, fs, io, net::SocketAddr};

use quorate_jepsen_core::ids::Node;

use super::Caller;

/// Finds the caller of a connection by the inode of its socket. `None` if the socket is closed already.
pub(super) fn find(
    from: SocketAddr,
    to: SocketAddr,
    pids: &BTreeMap<u32, Node>,
) -> io::Result<Option<Caller>> {
    let Some(inode) = inode(&fs::read_to_string("/proc/net/tcp")?, from, to) else {
        return Ok(None);
    };
    let wanted = format!("socket:[{inode}]");
    let holds = |pid: u32| {
        let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
        files
            .flatten()
            .any(|file| fs::read_link(file.path()).is_ok_and(|to| to.as_os_str() == &*wanted))
    };
    let node = pids.iter().find(|(pid, _)| holds(**pid)).map(|(_, node)| Caller::Node(*node));
    Ok(Some(node.unwrap_or(Caller::Clients)))
}

/// An address as in `/proc/net/tcp`: hexadecimal, and the IP in the byte order of the machine.
fn hex(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else { return None };
    let ip = u32::from_ne_bytes(address.ip().octets());
    Some(format!("{ip:08X}:{:04X}", address.port()))
}

fn inode(table: &str, from: SocketAddr, to: SocketAddr) -> Option<u64> {
    let (from, to) = (hex(from)?, hex(to)?);
    table.lines().find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let (local, remote) = (fields.next()?, fields.next()?);
        // Then: st, tx_queue:rx_queue, tr:when, retrnsmt, uid, timeout, inode.
        let inode = fields.nth(6)?;
        (local == from && remote == to).then(|| inode.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use std::{
        net::{TcpListener, TcpStream},
        process,
    };

    use super::*;

    #[test]
    fn this_process_is_found_by_its_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (from, to) = (stream.local_addr().unwrap(), stream.peer_addr().unwrap());
        let here = BTreeMap::from([(1, Node(2)), (process::id(), Node(7))]);
        assert_eq!(find(from, to, &here).unwrap(), Some(Caller::Node(Node(7))));
        let elsewhere = BTreeMap::from([(u32::MAX, Node(2))]);
        assert_eq!(find(from, to, &elsewhere).unwrap(), Some(Caller::Clients));
        let nobody = SocketAddr::from(([127, 0, 0, 1], 1));
        assert_eq!(find(nobody, to, &here).unwrap(), None);
    }
}
