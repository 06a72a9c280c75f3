//! Free ports on loopback.

use std::{
    io,
    net::{Ipv4Addr, TcpListener, UdpSocket},
    sync::atomic::{AtomicU16, Ordering},
};

/// Below the range from which the kernel draws ports for outgoing connections (32768 and up), so that
/// none of those occupies a server's port while the server is restarted.
const FIRST: u16 = 12_000;
/// Ports are reserved in blocks of this size.
const BLOCK: u16 = 32;
const BLOCKS: u16 = 600;

/// Consecutive ports that nobody listens on. No other program gets them from here until this is
/// dropped.
///
/// A UDP socket on the first port of a block is the block's lock: the servers use TCP only, and the
/// kernel releases the lock however a program exits.
#[derive(Debug)]
pub struct Ports {
    first: u16,
    _locks: Vec<UdpSocket>,
}

impl Ports {
    /// Reserves `count` ports.
    ///
    /// # Errors
    /// So many consecutive ports are not free.
    pub fn reserve(count: u16) -> io::Result<Self> {
        /// Where the next search begins. Ports that were given back come last, so that whatever still
        /// calls them doesn't meet another server there.
        static NEXT: AtomicU16 = AtomicU16::new(0);
        let blocks = count.div_ceil(BLOCK);
        // Programs that run at the same time begin in different places.
        let start = (std::process::id() * 97 % u32::from(BLOCKS)) as u16;
        for _ in 0..BLOCKS {
            let block = (start + NEXT.fetch_add(blocks, Ordering::Relaxed) % BLOCKS) % BLOCKS;
            if block + blocks > BLOCKS {
                continue;
            }
            let first = FIRST + block * BLOCK;
            let locks = (0..blocks).map(|n| lock(first + n * BLOCK));
            let Some(locks) = locks.collect::<io::Result<Option<Vec<_>>>>()? else { continue };
            if (first..first + count).all(is_free) {
                return Ok(Self { first, _locks: locks });
            }
        }
        let range = FIRST..FIRST + BLOCK * BLOCKS;
        Err(io::Error::other(format!(
            "no {count} consecutive ports of 127.0.0.1 in {range:?} are free"
        )))
    }

    /// The first of them.
    #[must_use]
    pub fn first(&self) -> u16 {
        self.first
    }

    /// Reserves them until this program exits, and returns the first.
    #[must_use]
    pub fn keep(self) -> u16 {
        let first = self.first;
        std::mem::forget(self);
        first
    }
}

/// `None` if somebody else has it.
fn lock(port: u16) -> io::Result<Option<UdpSocket>> {
    match UdpSocket::bind((Ipv4Addr::LOCALHOST, port)) {
        Ok(socket) => Ok(Some(socket)),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
        Err(error) => Err(error),
    }
}

fn is_free(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_port_is_reserved_twice() {
        let counts = [15, 1, 205, 90, 15, 32, 33];
        let all: Vec<_> = counts.map(|count| Ports::reserve(count).expect("free ports")).into();
        let ranges: Vec<_> =
            all.iter().zip(counts).map(|(p, count)| p.first..p.first + count).collect();
        for (i, a) in ranges.iter().enumerate() {
            assert!(ranges[..i].iter().all(|b| a.end <= b.start || b.end <= a.start), "{ranges:?}");
        }
        assert!(lock(all[0].first()).expect("an answer").is_none(), "others see that it is taken");
    }

    #[test]
    fn a_port_in_use_is_not_free() {
        let busy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
        assert!(!is_free(busy.local_addr().expect("its address").port()));
    }
}
