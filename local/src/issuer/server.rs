//! The provider's HTTP server. It answers one request on each connection.

use std::{
    io::{self, BufRead as _, BufReader, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::Key;

/// Ends the thread of a client that was paused or killed during its request.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct State {
    /// Oldest first.
    pub keys: Vec<Key>,
    pub is_down: bool,
    pub fetches: u64,
}

impl State {
    pub(super) fn key_set(&self) -> Value {
        json!({ "keys": self.keys.iter().map(Key::jwk).collect::<Vec<_>>() })
    }
}

pub(super) struct Server {
    pub url: String,
    address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
}

impl Server {
    pub(super) fn start(state: Arc<Mutex<State>>) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let url = format!("http://{address}");
        let is_stopped = Arc::new(AtomicBool::new(false));
        let server = Self { url: url.clone(), address, is_stopped: is_stopped.clone() };
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                if is_stopped.load(Ordering::Acquire) {
                    break;
                }
                let url = url.clone();
                let state = state.clone();
                // A connection that fails is the client's to report.
                thread::spawn(move || answer(&stream, &url, &state));
            }
        });
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Release);
        // This wakes the thread. It fails only if the thread has ended already.
        drop(TcpStream::connect(self.address));
    }
}

fn answer(mut stream: &TcpStream, url: &str, state: &Mutex<State>) -> io::Result<()> {
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    let mut lines = BufReader::new(stream).lines();
    let request = lines.next().transpose()?.unwrap_or_default();
    for header in lines {
        if header?.is_empty() {
            break;
        }
    }
    let mut state = state.lock();
    if state.is_down {
        return Ok(());
    }
    let (status, body) = match request.split(' ').nth(1) {
        Some("/.well-known/openid-configuration") => {
            ("200 OK", json!({ "issuer": url, "jwks_uri": format!("{url}/keys") }))
        }
        Some("/keys") => {
            state.fetches += 1;
            ("200 OK", state.key_set())
        }
        _ => ("404 Not Found", json!({})),
    };
    drop(state);
    let body = body.to_string();
    let length = body.len();
    let head = "Content-Type: application/json\r\nConnection: close";
    let response = format!("HTTP/1.1 {status}\r\n{head}\r\nContent-Length: {length}\r\n\r\n{body}");
    stream.write_all(response.as_bytes())
}
