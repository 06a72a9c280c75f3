//! Finds the process at the other end of a local connection.

use std::{fs, io, net::SocketAddr, sync::Arc, time::Instant};

use tokio::{sync::Mutex, task::spawn_blocking};

/// The inode of a socket that no process has open any more.
const CLOSED: u64 = 0;

/// The kernel's table of sockets.
///
/// Reading it takes milliseconds, so connections that wait at the same time share one reading.
/// With one for each, callers on a busy machine time out and reconnect faster than they are served.
#[derive(Debug, Default)]
pub struct Sockets(Mutex<Option<Reading>>);

#[derive(Debug)]
struct Reading {
    began: Instant,
    table: Arc<str>,
}

impl Sockets {
    /// A table with all sockets that exist when this is called.
    async fn table(&self) -> io::Result<Arc<str>> {
        let asked = Instant::now();
        let mut last = self.0.lock().await;
        if let Some(reading) = last.as_ref().filter(|reading| reading.began > asked) {
            return Ok(reading.table.clone());
        }
        let began = Instant::now();
        let table = spawn_blocking(|| fs::read_to_string("/proc/net/tcp")).await??.into();
        Ok(last.insert(Reading { began, table }).table.clone())
    }

    /// The calling end of a connection. `None` if that is closed already.
    ///
    /// # Errors
    /// The kernel's table can't be read.
    pub async fn caller(&self, from: SocketAddr, to: SocketAddr) -> io::Result<Option<Socket>> {
        Ok(inode(&self.table().await?, from, to)
            .filter(|inode| *inode != CLOSED)
            .map(|inode| Socket { inode }))
    }
}

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Socket {
    inode: u64,
}

impl Socket {
    /// Whether this process has it open. It is false for the processes of other users.
    #[must_use]
    pub fn belongs_to(self, pid: u32) -> bool {
        let wanted = format!("socket:[{}]", self.inode);
        let Ok(files) = fs::read_dir(format!("/proc/{pid}/fd")) else { return false };
        files
            .flatten()
            .any(|file| fs::read_link(file.path()).is_ok_and(|to| to.as_os_str() == &*wanted))
    }
}

/// An address as in `/proc/net/tcp`: hexadecimal, and the IP in the byte order of the machine.
fn hex(address: SocketAddr) -> Option<String> {
    let SocketAddr::V4(address) = address else { return None };
    let ip = u32::from_ne_bytes(address.ip().octets());
    Some(format!("{ip:08X}:{:04X}", address.port()))
}

fn inode(table: &str, from: SocketAddr, to: SocketAddr) -> Option<u64> {
    let (_, rest) = table.split_once(&format!(": {} {} ", hex(from)?, hex(to)?))?;
    // Then: st, tx_queue:rx_queue, tr:when, retrnsmt, uid, timeout, inode.
    rest.split_whitespace().nth(6)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::{
        net::{TcpListener, TcpStream},
        process,
    };

    use super::*;

    #[tokio::test]
    async fn connections_that_wait_together_share_a_reading_but_never_get_an_earlier_one() {
        let sockets = Sockets::default();
        let earlier = sockets.table().await.unwrap();
        let busy = sockets.0.lock().await;
        let (first, second, ()) =
            tokio::join!(biased; sockets.table(), sockets.table(), async { drop(busy) });
        let first = first.unwrap();
        assert!(Arc::ptr_eq(&first, &second.unwrap()));
        assert!(!Arc::ptr_eq(&first, &earlier));
    }

    #[tokio::test]
    async fn this_process_is_found_by_its_connection() {
        let sockets = Sockets::default();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let from = stream.local_addr().unwrap();
        let to = stream.peer_addr().unwrap();
        let socket = sockets.caller(from, to).await.unwrap().unwrap();
        assert!(socket.belongs_to(process::id()));
        assert!(!socket.belongs_to(1) && !socket.belongs_to(u32::MAX));
        let nobody = SocketAddr::from(([127, 0, 0, 1], 1));
        assert_eq!(sockets.caller(nobody, to).await.unwrap(), None);
    }
}
