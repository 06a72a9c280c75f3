//! A proxy on loopback between archivers and an S3 server.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_jepsen_core::seed::Seed;
use quorate_local::forward::{self, Direction, Policy};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

/// What the proxy does to requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// Requests and answers are delayed.
    Slow,
    /// The server executes requests, but every other answer is lost.
    LoseAnswers,
    /// Requests that would create a round don't reach the server.
    RefuseCommits,
}

#[derive(Debug)]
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

/// A running proxy. It ends when it is dropped.
#[derive(Debug)]
pub struct Proxy {
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
    _listener: JoinSet<()>,
}

impl Proxy {
    pub async fn start(server: SocketAddr, seed: Seed) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let state = Arc::new(Mutex::new(State { trouble: None, hits: 0, seed }));
        let mut task = JoinSet::new();
        let path = Path { server, state: state.clone() };
        task.spawn(forward::serve(listener, move |client, _| path.clone().carry(client)));
        Ok(Self { address, state, _listener: task })
    }

    pub fn set(&self, trouble: Option<Trouble>) {
        let mut state = self.state.lock();
        state.trouble = trouble;
        state.hits = 0;
    }

    /// The number of messages that the current trouble has affected.
    #[must_use]
    pub fn hits(&self) -> u64 {
        self.state.lock().hits
    }
}

/// The path to the server.
#[derive(Clone)]
struct Path {
    server: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Path {
    async fn carry(self, client: TcpStream) -> io::Result<()> {
        forward::carry(client, TcpStream::connect(self.server).await?, &self).await
    }
}

impl Policy for Path {
    /// The delays of chunks add up, and reading ahead would cut a message into more of them.
    const CHUNKS_IN_FLIGHT: usize = 1;

    async fn admit(&self, direction: Direction, chunk: &[u8]) -> bool {
        let delay = self.state.lock().judge(chunk, direction == Direction::Answers);
        let Some(delay) = delay else { return false };
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        true
    }
}
