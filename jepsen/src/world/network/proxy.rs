//! A proxy in front of a node, which applies the condition of each caller's link.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use quorate_jepsen_core::{ids::Node, seed::Seed};
use quorate_local::forward::{self, Direction, Policy, Transit};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::watch,
};

use super::{
    Caller, Shared,
    link::{Condition, Gate, Link, SMALL_MTU, Way},
};
use crate::world::rack::Port;

pub(super) async fn run(
    listener: TcpListener,
    node: Node,
    port: Port,
    to: SocketAddr,
    shared: Arc<Shared>,
) {
    forward::serve(listener, move |stream, from| {
        let shared = shared.clone();
        async move { connection(stream, from, node, port, to, &shared).await }
    })
    .await;
}

async fn connection(
    stream: TcpStream,
    from: SocketAddr,
    node: Node,
    port: Port,
    to: SocketAddr,
    shared: &Shared,
) -> std::io::Result<()> {
    let local = stream.local_addr()?;
    let pids = shared.pids();
    let Some(socket) = shared.sockets.caller(from, local).await? else { return Ok(()) };
    let owner = pids.into_iter().find(|(pid, _)| socket.belongs_to(*pid));
    let caller = owner.map_or(Caller::Clients, |(_, node)| Caller::Node(node));
    let link = shared.link(caller, node);
    let mut condition = link.watch(port);
    // If packets are dropped, the handshake does not reach the other side.
    if !open(&mut condition, Way::Calls, &link).await {
        return refuse(&stream, &link);
    }
    let onward = match TcpStream::connect(to).await {
        Ok(onward) => onward,
        // The node is down: the caller sees the same as without a proxy.
        Err(_) => return refuse(&stream, &link),
    };
    // Jitter only affects times, so it need not be reproducible.
    let line = Line { link: &link, port, jitter: Mutex::new(Seed::new(from.port().into())) };
    let reset = {
        let mut condition = link.watch(port);
        async move { condition.wait_for(Condition::is_reset).await.is_ok() }
    };
    tokio::select! {
        ended = forward::carry(stream, onward, &line) => ended?,
        true = reset => {
            link.counters.reset.fetch_add(1, Ordering::Relaxed);
        }
    }
    Ok(())
}

/// Closes with a reset, as a host does if no program listens.
fn refuse(stream: &TcpStream, link: &Link) -> std::io::Result<()> {
    link.counters.reset.fetch_add(1, Ordering::Relaxed);
    stream.set_zero_linger()
}

/// Waits until the gate is open. Returns false if the connection must be reset instead.
async fn open(condition: &mut watch::Receiver<Condition>, way: Way, link: &Link) -> bool {
    let now = condition.borrow_and_update().clone();
    if now.is_reset() {
        return false;
    }
    if now.gate(way) == Gate::Open {
        return true;
    }
    held(link, way).fetch_add(1, Ordering::Relaxed);
    if now.gate(way) == Gate::Lose {
        // Ends when the gate changes or the proxy ends.
        let _ = condition.wait_for(|c| c.gate(way) != Gate::Lose).await;
        return false;
    }
    match condition.wait_for(|c| c.is_reset() || c.gate(way) == Gate::Open).await {
        Ok(condition) => !condition.is_reset(),
        Err(_) => false,
    }
}

fn held(link: &Link, way: Way) -> &AtomicU64 {
    match way {
        Way::Calls => &link.counters.held_calls,
        Way::Replies => &link.counters.held_replies,
    }
}

/// One connection over a link.
struct Line<'a> {
    link: &'a Link,
    port: Port,
    jitter: Mutex<Seed>,
}

impl Policy for Line<'_> {
    fn transit(&self, length: usize) -> Transit {
        let now = self.link.watch(self.port).borrow().clone();
        let mut transit = Transit { latency: now.delay, transmission: Duration::ZERO };
        if !now.jitter.is_zero() {
            let jitter_us = self.jitter.lock().below(now.jitter.as_micros() as u64 + 1);
            transit.latency += Duration::from_micros(jitter_us);
        }
        if now.bytes_per_s > 0 {
            transit.transmission = Duration::from_secs_f64(length as f64 / now.bytes_per_s as f64);
        }
        if !transit.latency.is_zero() || now.bytes_per_s > 0 {
            self.link.counters.delayed.fetch_add(1, Ordering::Relaxed);
        }
        transit
    }

    async fn admit(&self, direction: Direction, chunk: &[u8]) -> bool {
        let way = match direction {
            Direction::Requests => Way::Calls,
            Direction::Answers => Way::Replies,
        };
        let mut condition = self.link.watch(self.port);
        if chunk.len() > SMALL_MTU && condition.borrow().loses_large {
            self.link.counters.held_large.fetch_add(1, Ordering::Relaxed);
            if condition.wait_for(|now| !now.loses_large).await.is_err() {
                return false;
            }
        }
        open(&mut condition, way, self.link).await
    }

    fn delivered(&self) {
        self.link.counters.passed.fetch_add(1, Ordering::Relaxed);
    }
}
