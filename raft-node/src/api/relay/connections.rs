//! A relay's connections to the other nodes.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tonic::transport::Channel;

use crate::{
    api::{context::Context, errors::ApiError},
    connections::dial::Dialer,
    member::NodeId,
    read::forward::ForwardLimits,
    runtime::{self, Instant},
    write::admission::Admission,
};

const CONNECT: Duration = Duration::from_secs(1);

/// While calls are open, a node that does not answer a ping is noticed within the sum of these.
const PING_EVERY: Duration = Duration::from_secs(1);
const PING_WITHIN: Duration = Duration::from_secs(2);

/// How long a node that has failed is asked last.
const AVOID_FOR: Duration = Duration::from_secs(5);

/// A connection's window covers those of all its streams, so a reader that stalls holds up no other.
const STREAMS: u32 = 64;
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// One per node.
pub struct Relay {
    dialer: Option<Dialer>,
    host: OnceLock<Weak<Context>>,
    /// By address. Each call holds a reference.
    open: Mutex<BTreeMap<String, Vec<Arc<Channel>>>>,
    failed: Mutex<BTreeMap<NodeId, Instant>>,
    /// For the reads that ask to be forwarded.
    pub limits: ForwardLimits,
    /// Bounds the writes that are being forwarded. They have a bound of their own, so that a slow leader takes nothing
    /// from the groups that this node leads, and a drain does not wait for them.
    pub writes: Admission,
}

impl Relay {
    /// Without a dialer, callers are redirected instead.
    #[must_use]
    pub fn new(dialer: Option<Dialer>, inflight_bytes: usize) -> Self {
        Self {
            dialer,
            host: OnceLock::new(),
            open: Mutex::default(),
            failed: Mutex::default(),
            limits: ForwardLimits::default(),
            writes: Admission::new(inflight_bytes),
        }
    }

    /// Names the node that this belongs to.
    pub fn attach(&self, host: &Arc<Context>) {
        self.host.get_or_init(|| Arc::downgrade(host));
    }

    /// That node, for work that outlives a request.
    pub(in crate::api) fn host(&self) -> Result<Arc<Context>, ApiError> {
        self.host.get().and_then(Weak::upgrade).ok_or_else(ApiError::shutting_down)
    }

    pub(in crate::api) fn is_enabled(&self) -> bool {
        self.dialer.is_some()
    }

    pub(super) fn avoid(&self, node: NodeId) {
        self.failed.lock().insert(node, runtime::now());
    }

    pub(super) fn avoids(&self, node: NodeId) -> bool {
        self.failed.lock().get(&node).is_some_and(|at| at.elapsed() < AVOID_FOR)
    }

    /// A connection with capacity for one more stream.
    pub(in crate::api) fn connect(&self, address: &str) -> Result<Arc<Channel>, ApiError> {
        let dialer =
            self.dialer.as_ref().expect("invariant: only an enabled relay has nodes to ask");
        let mut open = self.open.lock();
        let all = open.entry(address.to_owned()).or_default();
        if let Some(free) =
            all.iter().find(|channel| Arc::strong_count(channel) <= STREAMS as usize)
        {
            return Ok(free.clone());
        }
        let endpoint = dialer
            .endpoint(address)
            .map_err(|why| ApiError::internal(format!("address {address:?}: {why}")))?;
        let channel = endpoint
            .connect_timeout(CONNECT)
            .http2_keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PING_WITHIN)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(2 * STREAMS * STREAM_WINDOW_BYTES)
            .connect_with_connector_lazy(dialer.connector(None));
        let channel = Arc::new(channel);
        all.push(channel.clone());
        Ok(channel)
    }
}
