//! The connections of the gRPC transport: a few to each node, made when they are first needed.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use quorate_tls::{
    connector::Coalescing,
    net::line::{Keepalive, LONGEST_TRANSFER, Progress},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::transport::Channel;

use super::{Endpoint, level_check::LevelCheck, receive, reconnects::CheckedConnector};
use crate::{
    errors::{Error, Result},
    security::Security,
};

/// Flow-control window of one stream. Enough to use a link of 10 Gbit/s and 3 ms fully.
pub(super) const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// Flow-control window of a connection, shared by its streams.
pub(super) const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// Largest HTTP/2 frame accepted. The default (16 KiB) would split an answer into many.
const FRAME_BYTES: u32 = 256 * 1024;

/// Exports cross long distances, so they have a connection of their own, whose windows are this many times larger:
/// enough for 160 MB/s at a round trip of 100 ms.
const EXPORT_WINDOWS: u32 = 4;

/// Tails without records are made to be many, and nodes limit the streams of a connection. So they are spread over
/// this many connections of their own, where they can't hold up other calls.
pub(super) const WATCH_CONNECTIONS: u32 = 4;

/// Producers and tails keep their streams open. They may take half of the streams that nodes allow a connection by default,
/// and further ones get further connections.
const LASTING_STREAMS: usize = 500;

/// A connection counts as broken if the node does not answer for this long: interval + timeout.
const KEEPALIVE: Keepalive =
    Keepalive { interval: Duration::from_secs(5), timeout: Duration::from_secs(2) };

/// What a connection is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Purpose {
    Calls,
    Exports,
    /// Copies fill the buffers of a slow line, and other calls would wait behind them.
    Copies,
    /// With a number below [`WATCH_CONNECTIONS`].
    Watches(u32),

    /// For the producers and tails that don't fit on the connection for calls.
    Overflow(u32),
}

#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) channel: Channel,
    pub(super) check: Arc<LevelCheck>,
    /// For reads that may be held back by their window (`receive`).
    pub(super) held_back: Arc<Semaphore>,
    lasting_streams: Arc<Semaphore>,
}

/// The connections of one client, or of those that [share](super::pool) them.
#[derive(Debug, Default)]
pub(crate) struct Open {
    /// Only grows, up to a few for each node.
    connections: Mutex<HashMap<(Endpoint, Purpose), Connection>>,
    /// The connections to a node share their progress, because they share the line.
    progress: Mutex<HashMap<Endpoint, Progress>>,
}

#[derive(Debug)]
pub(super) struct Connections {
    connect_timeout: Duration,
    pub(super) security: Security,
    open: Arc<Open>,
}

impl Connections {
    pub(super) fn new(connect_timeout: Duration, security: Security, open: Arc<Open>) -> Self {
        Self { connect_timeout, security, open }
    }

    pub(super) fn progress(&self, to: &Endpoint) -> Progress {
        let mut by_node = self.open.progress.lock().expect("nothing panics while holding it");
        by_node.entry(to.clone()).or_default().clone()
    }

    pub(super) fn for_calls(&self, to: &Endpoint) -> Result<Connection> {
        self.for_purpose(to, Purpose::Calls)
    }

    pub(super) fn for_purpose(&self, to: &Endpoint, purpose: Purpose) -> Result<Connection> {
        let key = (to.clone(), purpose);
        let windows = if purpose == Purpose::Exports { EXPORT_WINDOWS } else { 1 };
        let mut connections =
            self.open.connections.lock().expect("nothing panics while holding it");
        if let Some(connection) = connections.get(&key) {
            return Ok(connection.clone());
        }
        let connector = self.security.connector(to)?;
        let endpoint = tonic::transport::Endpoint::from_shared(to.as_str().to_owned())
            .map_err(|e| Error::invalid(format!("{to} is not the address of a node: {e}")))?
            .initial_stream_window_size(windows * STREAM_WINDOW_BYTES)
            .initial_connection_window_size(windows * CONNECTION_WINDOW_BYTES)
            .max_frame_size(FRAME_BYTES)
            .http2_keep_alive_interval(KEEPALIVE.interval)
            .keep_alive_timeout(LONGEST_TRANSFER);
        let progress = self.progress(to);
        let check = Arc::<LevelCheck>::default();
        let channel = match connector {
            Some(connector) => {
                let connector = Coalescing(connector).watching(KEEPALIVE, progress);
                let connector = CheckedConnector { connector, check: check.clone() };
                endpoint
                    .connect_timeout(self.connect_timeout)
                    .connect_with_connector_lazy(connector)
            }
            None => {
                let connector =
                    Coalescing::plaintext(self.connect_timeout).watching(KEEPALIVE, progress);
                let connector = CheckedConnector { connector, check: check.clone() };
                endpoint.connect_with_connector_lazy(connector)
            }
        };
        let held_back = Arc::new(Semaphore::new(receive::HELD_BACK));
        let lasting_streams = Arc::new(Semaphore::new(LASTING_STREAMS));
        let connection = Connection { channel, check, held_back, lasting_streams };
        connections.insert(key, connection.clone());
        Ok(connection)
    }

    /// A connection that can take the stream of another producer or tail. The stream has to keep the permit.
    pub(super) fn for_lasting_stream(
        &self,
        to: &Endpoint,
    ) -> Result<(Connection, OwnedSemaphorePermit)> {
        let (mut connection, mut number) = (self.for_calls(to)?, 0);
        loop {
            if let Ok(permit) = connection.lasting_streams.clone().try_acquire_owned() {
                return Ok((connection, permit));
            }
            connection = self.for_purpose(to, Purpose::Overflow(number))?;
            number += 1;
        }
    }
}
