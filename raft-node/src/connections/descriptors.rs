//! The limit of open files, and how many of them connections may use.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::budget;

/// Open files of the Raft log, snapshot transfers, connections to other nodes, and the runtime.
const OF_THE_NODE: u64 = 256;

/// Maximum connections at the HTTP port, from probes and scrapers. Further ones wait.
pub const HTTP: usize = 64;

/// The highest limit of a process, by default (`fs.nr_open` of the kernel).
const MOST: u64 = 1 << 20;

/// Snapshots get an eighth of [`OF_THE_NODE`], and a quarter of what is left after this many clients.
const CLIENTS_FIRST: u64 = 4096;

/// The usual limit.
const USUAL: u64 = 1024;

/// Raises the soft limit of open files to the hard one, and returns it. The soft limit is usually
/// 1,024, for the sake of programs that use `select`.
pub fn raise() -> u64 {
    match raised() {
        Ok(limit) => limit,
        Err(error) => {
            tracing::warn!(%error, "can't raise the limit of open files; assuming {USUAL}");
            USUAL
        }
    }
}

fn raised() -> io::Result<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum {
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    }
    Ok(maximum.unwrap_or(u64::MAX))
}

/// The connection limit of each port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shares {
    /// Clients and operators.
    pub clients: usize,
    /// Other nodes.
    pub peers: usize,
    /// Not connections: the files that snapshots keep open.
    pub snapshots: u64,
}

impl Shares {
    /// Divides `limit` open files between the ports, after subtracting the files of a node with
    /// `groups` groups. Those files are rarely all open, so clients get a share even if the limit
    /// is too low.
    #[must_use]
    pub fn of(limit: u64, groups: u32) -> Self {
        let limit = limit.min(MOST);
        let states = budget::share(budget::STATE_FILES, groups) * u64::from(groups);
        let files = (OF_THE_NODE + states).min(limit / 2);
        let peers = (limit / 8).min(1024);
        let clients = (limit - files - peers).saturating_sub(HTTP as u64);
        let spare = clients.saturating_sub(CLIENTS_FIRST) / 4;
        let count = |n: u64| usize::try_from(n.max(1)).expect("at most a million");
        Self {
            clients: count(clients - spare),
            peers: count(peers),
            snapshots: files.min(OF_THE_NODE) / 8 + spare,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_keeps_what_its_own_files_need() {
        let shares = |limit, groups| {
            let Shares { clients, peers, .. } = Shares::of(limit, groups);
            [clients, peers]
        };
        assert_eq!(shares(1024, 1), [320, 128]);
        assert_eq!(shares(4096, 1), [2752, 512]);
        assert_eq!(shares(4096, 100), [1472, 512], "half of it at least");
        assert_eq!(
            Shares::of(1 << 20, 16),
            Shares { clients: 780_304, peers: 1024, snapshots: 258_768 }
        );
        assert_eq!(shares(u64::MAX, 1), shares(1 << 20, 1), "no limit");
        assert_eq!(shares(0, 1), [1, 1]);
    }
}
