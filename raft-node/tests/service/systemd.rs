//! What a node reports to systemd. `deploy/packages/check.sh` runs it under the real one.

use std::{fs, os::unix::net::UnixDatagram, time::Duration};

use tempfile::TempDir;

use crate::service::cluster::Cluster;

const TIMEOUT: Duration = Duration::from_secs(30);
const WATCHDOG: Duration = Duration::from_secs(1);

/// The socket at which systemd would listen.
struct Manager {
    socket: UnixDatagram,
    _dir: TempDir,
}

impl Manager {
    /// Starts the first node.
    fn start(cluster: &mut Cluster) -> Self {
        let dir = TempDir::new().expect("a directory");
        let path = dir.path().join("notify");
        let socket = UnixDatagram::bind(&path).expect("a socket");
        let (path, usec) = (path.to_str().expect("text"), WATCHDOG.as_micros().to_string());
        cluster.write_config(0, "");
        cluster.run_with(0, &[("NOTIFY_SOCKET", path), ("WATCHDOG_USEC", &usec)]);
        Self { socket, _dir: dir }
    }

    fn next(&self, within: Duration) -> Option<String> {
        self.socket.set_read_timeout(Some(within)).expect("a socket");
        let mut message = [0; 256];
        loop {
            match self.socket.recv(&mut message) {
                Ok(length) => return Some(String::from_utf8_lossy(&message[..length]).into()),
                Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
                Err(_) => return None,
            }
        }
    }

    #[track_caller]
    fn expect(&self, line: &str) {
        let mut messages = std::iter::from_fn(|| self.next(TIMEOUT)).take(120);
        assert!(messages.any(|message| message.lines().any(|l| l == line)), "no {line}");
    }
}

/// The threads of consensus, stopped until this is dropped.
struct Frozen(Vec<libc::pid_t>);

impl Frozen {
    /// `None`: this machine allows no tracing.
    fn consensus_of(process: u32) -> Option<Self> {
        let threads = fs::read_dir(format!("/proc/{process}/task")).expect("it runs").flatten();
        let threads = threads.filter(|thread| {
            fs::read_to_string(thread.path().join("comm")).is_ok_and(|name| name == "raft\n")
        });
        let ids = threads.filter_map(|thread| thread.file_name().to_str()?.parse().ok());
        // SAFETY: these calls get no memory.
        let stopped = ids.filter(|id: &libc::pid_t| unsafe {
            libc::ptrace(libc::PTRACE_SEIZE, *id, 0_usize, 0_usize) == 0
                && libc::ptrace(libc::PTRACE_INTERRUPT, *id, 0_usize, 0_usize) == 0
                && libc::waitpid(*id, std::ptr::null_mut(), libc::__WALL) == *id
        });
        Some(Self(stopped.collect())).filter(|frozen| !frozen.0.is_empty())
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        for id in &self.0 {
            // SAFETY: this call gets no memory.
            unsafe { libc::ptrace(libc::PTRACE_DETACH, *id, 0_usize, 0_usize) };
        }
    }
}

#[test]
fn the_watchdog_is_fed_while_consensus_runs_even_without_a_quorum() {
    let mut cluster = Cluster::prepared(3);
    let manager = Manager::start(&mut cluster);
    manager.expect("STATUS=running");
    (0..4).for_each(|_| manager.expect("WATCHDOG=1"));
    match Frozen::consensus_of(cluster.process(0).id().expect("it runs")) {
        // A few may be queued.
        Some(_frozen) => assert!((0..20).any(|_| manager.next(2 * WATCHDOG).is_none())),
        None => quorate_local::skip("ptrace", "a stuck node needs the right to trace"),
    }
    manager.expect("WATCHDOG=1");
    cluster.process(0).signal(libc::SIGTERM).expect("it runs");
    manager.expect("STOPPING=1");
}

#[test]
fn the_unit_lets_a_node_write_where_init_puts_its_files() {
    let unit = include_str!("../../../deploy/systemd/quorate-node@.service");
    assert!(unit.lines().any(|line| line == "ReadWritePaths=-/etc/quorate"));
}
