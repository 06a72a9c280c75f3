//! A proxy in front of a node, which can delay and lose answers.

use std::{io, sync::Arc, thread, time::Duration};

use parking_lot::Mutex;
use quorate_local::forward::{self, Direction, Policy, Transit};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
};

struct Shared {
    node: String,
    state: watch::Sender<State>,
    /// Checked whenever an answer has arrived, until it is true once.
    hold_when: Mutex<Option<Box<dyn Fn() -> bool + Send>>>,
}

#[derive(Default)]
struct State {
    /// Whether answers are held back.
    held: bool,
    /// Connections of an earlier generation are broken.
    generation: u64,
    /// For each direction of each connection.
    time_per_byte: Duration,
}

/// It runs until the end of the test process.
pub struct Proxy {
    /// Its address for clients.
    pub address: String,
    shared: Arc<Shared>,
}

impl Proxy {
    /// A proxy for `node`.
    pub fn to(node: String) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a free port");
        let address = listener.local_addr().expect("it listens").to_string();
        let state = watch::Sender::new(State::default());
        let shared = Arc::new(Shared { node, state, hold_when: Mutex::default() });
        let proxy = Self { address, shared: shared.clone() };
        let serve = forward::serve(listener, move |client, _| {
            let generation = shared.state.borrow().generation;
            Connection { shared: shared.clone(), generation }.carry(client)
        });
        thread::spawn(move || runtime.block_on(serve));
        proxy
    }

    pub fn slow_down(&self, time_per_byte: Duration) {
        self.shared.state.send_modify(|state| state.time_per_byte = time_per_byte);
    }

    /// Holds back answers from now on.
    pub fn hold_answers(&self) {
        self.shared.state.send_modify(|state| state.held = true);
    }

    /// Holds back the first answer on whose arrival the condition is true, and all later ones.
    pub fn hold_answers_when(&self, condition: impl Fn() -> bool + Send + 'static) {
        *self.shared.hold_when.lock() = Some(Box::new(condition));
    }

    pub fn holds_answers(&self) -> bool {
        self.shared.state.borrow().held
    }

    /// Passes them on.
    pub fn release_answers(&self) {
        self.shared.state.send_modify(|state| state.held = false);
    }

    /// Breaks all connections, so that the answers that are held back are lost. New connections work.
    pub fn lose_answers(&self) {
        self.shared.state.send_modify(|state| state.generation += 1);
        self.release_answers();
    }
}

impl Shared {
    fn check_condition(&self) {
        // The lock keeps the answers of other connections waiting until `held` is set.
        let mut hold_when = self.hold_when.lock();
        if hold_when.take_if(|condition| condition()).is_some() {
            self.state.send_modify(|state| state.held = true);
        }
    }
}

struct Connection {
    shared: Arc<Shared>,
    generation: u64,
}

impl Connection {
    async fn carry(self, client: TcpStream) -> io::Result<()> {
        let node = TcpStream::connect(&self.shared.node).await?;
        let mut state = self.shared.state.subscribe();
        tokio::select! {
            ended = forward::carry(client, node, &self) => ended,
            _ = state.wait_for(|state| state.generation != self.generation) => Ok(()),
        }
    }
}

impl Policy for Connection {
    /// The node must notice soon that its answers are not read.
    const CHUNK_BYTES: usize = 4096;
    const CHUNKS_IN_FLIGHT: usize = 1;

    fn transit(&self, length: usize) -> Transit {
        let transmission = self.shared.state.borrow().time_per_byte * length as u32;
        Transit { transmission, ..Transit::default() }
    }

    async fn admit(&self, direction: Direction, _chunk: &[u8]) -> bool {
        if direction == Direction::Answers {
            // The condition may block, for example to run a program.
            let shared = self.shared.clone();
            let checked = tokio::task::spawn_blocking(move || shared.check_condition());
            checked.await.expect("the condition does not panic");
        }
        let mut state = self.shared.state.subscribe();
        let released = state.wait_for(|state| direction == Direction::Requests || !state.held);
        released.await.is_ok_and(|state| state.generation == self.generation)
    }
}
