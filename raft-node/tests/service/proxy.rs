//! A TCP proxy in front of a node's port, which can be cut.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use quorate_local::forward::{self, Transparent};
use tokio::{
    io,
    net::{TcpListener, TcpStream},
    sync::watch,
};

/// Runs until the test's runtime ends.
pub struct Proxy {
    cut: watch::Sender<bool>,
    is_hidden: Arc<AtomicBool>,
}

impl Proxy {
    /// Listens on `from` and passes everything on to `to`, both on the loopback interface.
    pub async fn start(from: u16, to: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", from)).await.expect("a free port");
        let (cut, is_cut) = watch::channel(false);
        let is_hidden = Arc::new(AtomicBool::new(false));
        let hides = is_hidden.clone();
        quorate_raft_node::runtime::spawn(forward::serve(listener, move |caller, _| {
            let mut is_cut = is_cut.clone();
            let is_refused = hides.load(Ordering::Relaxed) && is_from_this_process(&caller);
            async move {
                if is_refused {
                    return Ok(());
                }
                tokio::select! {
                    // Dropping both connections cuts them.
                    _ = is_cut.wait_for(|cut| *cut) => Ok(()),
                    ended = pass(caller, to) => ended,
                }
            }
        }));
        Self { cut, is_hidden }
    }

    /// Closes all connections, and all new ones at once.
    pub async fn cut(&self) {
        self.cut.send_replace(true);
        // Each connection holds a receiver until it is dropped; one is the listener's.
        while self.cut.receiver_count() > 1 {
            tokio::task::yield_now().await;
        }
    }

    /// While it is hidden, the test's own new connections are closed at once. Those of the nodes pass.
    pub fn hide(&self, is_hidden: bool) {
        self.is_hidden.store(is_hidden, Ordering::Relaxed);
    }

    /// Passes new connections on again.
    pub fn reconnect(&self) {
        self.cut.send_replace(false);
    }
}

fn is_from_this_process(caller: &TcpStream) -> bool {
    let Ok(address) = caller.peer_addr() else { return false };
    let local = format!("0100007F:{:04X}", address.port());
    let own: Vec<_> = fs::read_dir("/proc/self/fd")
        .unwrap()
        .filter_map(|fd| fs::read_link(fd.ok()?.path()).ok())
        .collect();
    fs::read_to_string("/proc/self/net/tcp").unwrap().lines().any(|line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        fields[1] == local && own.contains(&format!("socket:[{}]", fields[9]).into())
    })
}

async fn pass(caller: TcpStream, to: u16) -> io::Result<()> {
    let node = TcpStream::connect(("127.0.0.1", to)).await?;
    forward::carry(caller, node, &Transparent).await
}
