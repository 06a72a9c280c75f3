//! A proxy on loopback between archivers and an S3 server.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_jepsen_core::seed::Seed;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// What the proxy does to requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    /// Requests and answers are delayed.
    Slow,
    /// The server executes requests, but every other answer is lost.
    LoseAnswers,
    /// Requests that would create a round don't reach the server.
    RefuseCommits,
}

struct State {
    trouble: Option<Trouble>,
    /// Messages that the trouble has affected.
    hits: u64,
    seed: Seed,
}

impl State {
    /// The delay of these bytes, or `None` if their connection is closed instead.
    fn judge(&mut self, bytes: &[u8], is_answer: bool) -> Option<Duration> {
        let line = bytes.split(|byte| *byte == b'\r').next().unwrap_or_default();
        let is_commit = line.starts_with(b"PUT ") && line.windows(8).any(|at| at == b"/rounds/");
        let delay = match self.trouble {
            Some(Trouble::Slow) => Some(Duration::from_millis(self.seed.below(200))),
            Some(Trouble::LoseAnswers) if is_answer && self.seed.one_in(2) => None,
            Some(Trouble::RefuseCommits) if is_commit => None,
            _ => return Some(Duration::ZERO),
        };
        self.hits += 1;
        delay
    }
}

/// See the module. It ends when it is dropped.
pub(super) struct Proxy {
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
    _listener: JoinSet<io::Result<()>>,
}

impl Proxy {
    pub(super) async fn start(server: SocketAddr, seed: Seed) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let state = Arc::new(Mutex::new(State { trouble: None, hits: 0, seed }));
        let mut task = JoinSet::new();
        task.spawn(listen(listener, server, state.clone()));
        Ok(Self { address, state, _listener: task })
    }

    pub(super) fn set(&self, trouble: Option<Trouble>) {
        let mut state = self.state.lock();
        (state.trouble, state.hits) = (trouble, 0);
    }

    /// The number of messages that the current trouble has affected.
    pub(super) fn hits(&self) -> u64 {
        self.state.lock().hits
    }
}

async fn listen(
    listener: TcpListener,
    server: SocketAddr,
    state: Arc<Mutex<State>>,
) -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        // After any error, both ends see their connection closed.
        while connections.try_join_next().is_some() {}
        connections.spawn(carry(listener.accept().await?.0, server, state.clone()));
    }
}

/// HTTP/1.1 sends in one direction at a time, so one loop serves both.
async fn carry(
    mut client: TcpStream,
    server: SocketAddr,
    state: Arc<Mutex<State>>,
) -> io::Result<()> {
    let mut server = TcpStream::connect(server).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut request, mut answer) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    loop {
        let (count, is_answer) = tokio::select! {
            count = client.read(&mut request) => (count?, false),
            count = server.read(&mut answer) => (count?, true),
        };
        let (bytes, to) = match is_answer {
            true => (&answer[..count], &mut client),
            false => (&request[..count], &mut server),
        };
        let delay = if count == 0 { None } else { state.lock().judge(bytes, is_answer) };
        let Some(delay) = delay else { return Ok(()) };
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        to.write_all(bytes).await?;
    }
}
