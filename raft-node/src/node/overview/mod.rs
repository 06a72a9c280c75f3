//! Collects the state of all nodes, for the status page.
//!
//! - `verdict`: the answer in words.
//! - `history`: joins the last 15 minutes of all nodes.
//! - `logs`: the busiest and the largest logs.
//! - `cursors`: the cursors that lag most.
//! - `topics`: the topics with their lag, and the Kafka gateways.
//! - `services`: the gateways, archivers and mirrors.
//! - `protection`: what is wrong with each archive and link.
//! - `placement`: which nodes have each group, and the moves.
//! - `document`: what the page shows, as JSON.
//!
//! Each node is asked through its port for clients, as an operator would ask it. The page of a
//! partitioned node shows the cluster as that node sees it.
mod cursors;
mod document;
mod history;
mod logs;
mod placement;
mod protection;
mod services;
mod topics;
mod verdict;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_proto::{
    admin::v1::{RecentRequest, RecentResponse, StatusRequest, StatusResponse},
    alarms::joined,
};
use tokio::sync::Mutex;

use self::{
    document::{Changes, Document},
    logs::Rates,
};
use super::other_nodes::{Node, Nodes, signed};
use crate::{
    alarms::archives::{self, Archive},
    api::context::Context,
    connections::dial::Dialer,
    member::NodeId,
    observe::health::ShownAlarm,
    runtime::{self, Instant},
};

/// Longest wait for a node.
const CALL: Duration = Duration::from_secs(2);

/// Answers are cached for this long, so each node is asked once a second however many pages are open.
const FRESH: Duration = Duration::from_millis(900);

/// A node's answers; `None`: there was none.
struct Answer {
    id: NodeId,
    client: String,
    status: Option<StatusResponse>,
    recent: Option<RecentResponse>,
}

/// See the module. One per node.
pub(super) struct Overview {
    context: Arc<Context>,
    state: Mutex<State>,
}

struct State {
    nodes: Nodes,
    rates: Rates,
    changes: Changes,
    last: Option<(Instant, Arc<Document>)>,
}

impl Overview {
    pub(super) fn new(context: Arc<Context>, dialer: Dialer) -> Self {
        let state = State {
            nodes: Nodes::new(dialer),
            rates: Rates::default(),
            changes: Changes::default(),
            last: None,
        };
        Self { context, state: Mutex::new(state) }
    }

    /// What the page shows, as JSON.
    pub(super) async fn page(&self, since_ms: Option<u64>) -> String {
        self.document().await.json(since_ms)
    }

    pub(super) async fn alarms(&self) -> Vec<ShownAlarm> {
        self.document().await.alarms.clone()
    }

    async fn document(&self) -> Arc<Document> {
        // The lock is held meanwhile, so that others wait for the same answers.
        let mut state = self.state.lock().await;
        if let Some((at, document)) = &state.last
            && at.elapsed() < FRESH
        {
            return document.clone();
        }
        let answers = self.ask(&mut state.nodes).await;
        let ports = self.context.access.ports(&self.context);
        // This port authenticates nobody, so it shows names only if the cluster has anonymous access.
        let anyone = ports.iter().any(|port| port.anonymous);
        let logs = state.rates.shown(&answers, runtime::now(), anyone);
        let me = (self.context.node_id, self.context.cluster);
        let now_ms = self.context.access.wall_ms();
        let archives = self.archives(now_ms, anyone).await;
        let document = Document::of(me, now_ms, &answers, logs, archives, &mut state.changes);
        let document = Arc::new(document);
        state.last = Some((runtime::now(), document.clone()));
        document
    }

    /// From this node's replica. If it lacks the latest report, the exposure is still an upper bound.
    async fn archives(&self, now_ms: u64, locations: bool) -> Vec<Archive> {
        let first = self.context.replicas.first().group().clone();
        let known = runtime::blocking(move || archives::known(&first, now_ms)).await;
        let shown = |one: Archive| Archive { location: one.location.filter(|_| locations), ..one };
        known.into_iter().map(shown).collect()
    }

    async fn ask(&self, nodes: &mut Nodes) -> Vec<Answer> {
        let mut members = BTreeMap::new();
        // With placement, another group may still list a node that has left the cluster.
        let lists = if self.context.replicas.placement().is_some() { 1 } else { usize::MAX };
        for group in self.context.replicas.local_groups().into_iter().take(lists) {
            let listed = group.members().nodes.into_iter();
            members.extend(listed.map(|(id, member)| (id, member.address.client)));
        }
        let asked = members.into_iter().map(|(id, client)| {
            let node = nodes.node(id, client.clone());
            async move {
                let (status, recent) = match node {
                    Some(node) => self.ask_one(&node).await,
                    None => (None, None),
                };
                Answer { id, client, status, recent }
            }
        });
        runtime::join_all(asked).await
    }

    async fn ask_one(&self, node: &Node) -> (Option<StatusResponse>, Option<RecentResponse>) {
        let (mut one, mut other) = (node.client.clone(), node.client.clone());
        let status = one.status(signed(&self.context, CALL, StatusRequest {}));
        let recent = other.recent(signed(&self.context, CALL, RecentRequest {}));
        let (status, recent) = tokio::join!(status, recent);
        let status = status.inspect_err(|why| tracing::debug!(node = node.id, %why, "no status"));
        (status.ok().map(|s| s.into_inner()), recent.ok().map(|r| r.into_inner()))
    }
}

/// The alarms of all nodes that answered.
fn alarms(answers: &[Answer]) -> Vec<ShownAlarm> {
    let joined = joined(answers.iter().filter_map(|answer| answer.status.as_ref()));
    let shown = joined.into_iter().map(|alarm| ShownAlarm {
        name: alarm.name,
        level: if alarm.critical { "critical" } else { "warning" },
        since_ms: alarm.since_ms,
        node: Some(alarm.node_id).filter(|id| *id != 0),
        group: alarm.group,
        text: alarm.text,
        action: alarm.action,
    });
    shown.collect()
}
