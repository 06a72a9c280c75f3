//! A TCP proxy in front of a node's port, which can be cut.

use quorate_local::forward::{self, Transparent};
use tokio::{
    io,
    net::{TcpListener, TcpStream},
    sync::watch,
};

/// Runs until the test's runtime ends.
pub struct Proxy {
    cut: watch::Sender<bool>,
}

impl Proxy {
    /// Listens on `from` and passes everything on to `to`, both on the loopback interface.
    pub async fn start(from: u16, to: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", from)).await.expect("a free port");
        let (cut, is_cut) = watch::channel(false);
        quorate_raft_node::runtime::spawn(forward::serve(listener, move |caller, _| {
            let mut is_cut = is_cut.clone();
            async move {
                tokio::select! {
                    // Dropping both connections cuts them.
                    _ = is_cut.wait_for(|cut| *cut) => Ok(()),
                    ended = pass(caller, to) => ended,
                }
            }
        }));
        Self { cut }
    }

    /// Closes all connections, and all new ones at once.
    pub async fn cut(&self) {
        self.cut.send_replace(true);
        // Each connection holds a receiver until it is dropped; one is the listener's.
        while self.cut.receiver_count() > 1 {
            tokio::task::yield_now().await;
        }
    }

    /// Passes new connections on again.
    pub fn reconnect(&self) {
        self.cut.send_replace(false);
    }
}

async fn pass(caller: TcpStream, to: u16) -> io::Result<()> {
    let node = TcpStream::connect(("127.0.0.1", to)).await?;
    forward::carry(caller, node, &Transparent).await
}
