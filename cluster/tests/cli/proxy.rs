//! A proxy in front of a node, which can delay and lose answers.

use std::{
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{Arc, Condvar, Mutex},
    thread,
};

struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Whether answers are held back.
    held: bool,
    /// Checked whenever an answer has arrived, until it is true once.
    hold_when: Option<Box<dyn Fn() -> bool + Send>>,
    /// The client's and the node's side of all connections.
    ends: Vec<TcpStream>,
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
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("it listens").to_string();
        let shared = Arc::new(Shared { state: Mutex::default(), changed: Condvar::new() });
        let of_thread = shared.clone();
        thread::spawn(move || {
            for client in listener.incoming() {
                let (Ok(client), Ok(server)) = (client, TcpStream::connect(&node)) else {
                    continue;
                };
                of_thread.carry(client, server);
            }
        });
        Self { address, shared }
    }

    /// Holds back answers from now on.
    pub fn hold_answers(&self) {
        self.shared.state.lock().unwrap().held = true;
    }

    /// Holds back the first answer on whose arrival the condition is true, and all later ones.
    pub fn hold_answers_when(&self, condition: impl Fn() -> bool + Send + 'static) {
        self.shared.state.lock().unwrap().hold_when = Some(Box::new(condition));
    }

    pub fn holds_answers(&self) -> bool {
        self.shared.state.lock().unwrap().held
    }

    /// Passes them on.
    pub fn release_answers(&self) {
        self.shared.state.lock().unwrap().held = false;
        self.shared.changed.notify_all();
    }

    /// Breaks all connections, so that the answers that are held back are lost. New connections work.
    pub fn lose_answers(&self) {
        for end in self.shared.state.lock().unwrap().ends.drain(..) {
            // It may already be closed.
            let _ = end.shutdown(Shutdown::Both);
        }
        self.release_answers();
    }
}

impl Shared {
    fn carry(self: &Arc<Self>, client: TcpStream, server: TcpStream) {
        let copy = |stream: &TcpStream| stream.try_clone().expect("a descriptor");
        self.state.lock().unwrap().ends.extend([copy(&client), copy(&server)]);
        let (mut from, mut to) = (copy(&client), copy(&server));
        thread::spawn(move || {
            let _ = std::io::copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Write);
        });
        let (shared, mut from, mut to) = (self.clone(), server, client);
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(have @ 1..) = from.read(&mut bytes) {
                let mut state = shared.state.lock().unwrap();
                state.held |= state.hold_when.take_if(|condition| condition()).is_some();
                drop(shared.changed.wait_while(state, |state| state.held).unwrap());
                if to.write_all(&bytes[..have]).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    }
}
