//! Checks the three paths to one peer: small calls, large messages, and its port for clients.

use std::{error::Error as _, sync::Arc, time::Duration};

use futures::FutureExt;
use parking_lot::Mutex;
use quorate_proto::raft::v1::{PathState, PeerPaths, ServiceReport};
use tonic::transport::Channel;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::{
    fitness::path::{Path, Seen},
    member::{NodeAddress, NodeId},
    peer::{client::PeerClient, transport::PeerAddress},
    runtime::{self, Task},
};

const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// A large message may share a slow line with entries.
const LARGE_WITHIN: Duration = Duration::from_secs(4);

/// What is checked at one tick.
#[derive(Clone, Copy)]
pub(super) struct Round {
    /// This node may be the reason why a check fails.
    pub is_overloaded: bool,
    pub begins_calls: bool,
    pub large_messages: bool,
    pub client_port: bool,
}

/// A path with at most one call in flight, which returns whether it was answered.
#[derive(Default)]
struct Check {
    path: Path,
    call: Option<Task<bool>>,
}

impl Check {
    fn begin(&mut self, call: impl Future<Output = bool> + Send + 'static) {
        self.call.get_or_insert_with(|| runtime::spawn(call));
    }

    fn tick(&mut self, expects_answer: bool) -> PathState {
        let result = self.call.as_mut().and_then(FutureExt::now_or_never);
        if result.is_some() {
            self.call = None;
        }
        self.path.tick(match result {
            Some(Ok(true)) => Seen::Answer,
            _ if expects_answer => Seen::Silence,
            _ => Seen::Nothing,
        })
    }
}

pub(super) struct PeerChecks {
    target: Arc<Target>,
    calls: Check,
    large_messages: Check,
    client_port: Check,
}

impl PeerChecks {
    pub(super) fn new(node_id: NodeId, address: NodeAddress) -> Self {
        Self {
            target: Arc::new(Target { node_id, address, channel: Mutex::default() }),
            calls: Check::default(),
            large_messages: Check::default(),
            client_port: Check::default(),
        }
    }

    pub(super) fn address(&self) -> &NodeAddress {
        &self.target.address
    }

    /// Collects the answers, and begins the calls that are due. `report` is the peer's current one.
    pub(super) fn tick(
        &mut self,
        client: &Arc<PeerClient>,
        round: Round,
        report: Option<&ServiceReport>,
    ) -> PeerPaths {
        let should_answer =
            !round.is_overloaded && report.is_some_and(|report| report.answers_checks);
        let calls = self.calls.tick(should_answer);
        let is_reached = calls == PathState::Works;
        let checks_large = round.large_messages && is_reached;
        let checks_port = round.client_port && is_reached;
        let large_messages = self.large_messages.tick(should_answer && checks_large);
        let client_port = self.client_port.tick(should_answer && checks_port);
        if round.begins_calls {
            self.calls.begin(self.target.clone().exchange_reports(client.clone()));
            // These two open connections, which would add to an overload.
            if should_answer && checks_large {
                self.large_messages.begin(self.target.clone().send_large(client.clone()));
            }
            if should_answer && checks_port {
                self.client_port.begin(self.target.clone().call_as_client(client.clone()));
            }
        }
        // Without checks, a finding would outlive its fault.
        let client_port = if checks_port { client_port } else { PathState::Unspecified };
        // A path to a node that is down is not broken.
        let reported = |state: PathState| match state {
            PathState::Broken if report.is_none() => PathState::Unspecified.into(),
            state => i32::from(state),
        };
        PeerPaths {
            node_id: self.target.node_id,
            calls: reported(calls),
            large_messages: reported(large_messages),
            client_port: reported(client_port),
        }
    }
}

struct Target {
    node_id: NodeId,
    address: NodeAddress,
    /// To its port for clients. It is kept for as long as it works.
    channel: Mutex<Option<Channel>>,
}

impl Target {
    fn peer(&self) -> PeerAddress {
        PeerAddress { node_id: self.node_id, address: self.address.peer.clone() }
    }

    async fn exchange_reports(self: Arc<Self>, client: Arc<PeerClient>) -> bool {
        client.exchange_reports(&self.peer(), ANSWER_WITHIN).await
    }

    async fn send_large(self: Arc<Self>, client: Arc<PeerClient>) -> bool {
        client.delivers_large_message(&self.peer(), LARGE_WITHIN).await
    }

    async fn call_as_client(self: Arc<Self>, client: Arc<PeerClient>) -> bool {
        let answer = self.ask_health(&client).await;
        let peer = self.node_id;
        answer.inspect_err(|error| tracing::debug!(peer, %error, "a client port failed")).is_ok()
    }

    async fn ask_health(&self, client: &PeerClient) -> anyhow::Result<()> {
        let kept = self.channel.lock().take();
        let channel = match kept {
            Some(channel) => channel,
            None => client.options().dialer.channel(&self.address.client, ANSWER_WITHIN)?,
        };
        // An unknown name is refused at once, while a known one would check every group.
        let request = HealthCheckRequest { service: "path-check".to_owned() };
        let mut health = HealthClient::new(channel.clone());
        if let Err(status) = runtime::timeout(ANSWER_WITHIN, health.check(request)).await? {
            // A proxy answers with `Unavailable` if it can't reach the node.
            let is_answer = status.source().is_none() && status.code() != tonic::Code::Unavailable;
            anyhow::ensure!(is_answer, status);
        }
        *self.channel.lock() = Some(channel);
        Ok(())
    }
}
