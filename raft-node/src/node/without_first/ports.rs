//! The listeners of a node without group 0. Peers are served, clients are sent elsewhere, and the HTTP
//! port reports the damage.

use std::{sync::Arc, time::Duration};

use quorate_proto::v1::ErrorKind;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;

use super::WithoutFirst;
use crate::{
    advice,
    alarms::{alarm::AlarmKind, rules::About},
    api::errors::ApiError,
    certificates::Security,
    clock::Clock,
    connections::{
        Acceptor, Protocol,
        descriptors::{self, Shares},
    },
    listen::ReservedPorts,
    member::NodeId,
    node::{Fatal, running_node::budgeted_groups},
    observe::{
        health::{GroupLag, GroupLeader, Health, NotReady, ShownAlarm},
        http,
        metrics::{Collect, Name, Scrape},
    },
    peer::{options::PeerOptions, service as peer_service},
    repair::Repair,
    runtime,
};

/// Callers can't be authenticated, so they get no details.
const REFUSAL: &str = "this node serves no clients until its damaged replica of group 0 is \
    repaired. Ask another node. This node's log and its page /alarms show what the repair waits for";

impl WithoutFirst<'_> {
    /// Answers at all ports until `stop` is cancelled.
    pub(in crate::node) fn listen(
        &self,
        ports: &ReservedPorts,
        security: &Security,
        stop: &CancellationToken,
    ) -> Result<(), Fatal> {
        let parts = &self.base.parts;
        let shares = Shares::of(descriptors::raise(), budgeted_groups(self.config));

        let listener = ports.peer.duplicate()?.open()?;
        let endpoint = self.base.peer_endpoint.clone();
        let options =
            PeerOptions { connections: shares.peers, ..parts.settings.peer_options.clone() };
        let stopped = stop.clone().cancelled_owned();
        runtime::spawn(async move {
            if let Err(error) = peer_service::serve(listener, endpoint, &options, stopped).await {
                tracing::error!(%error, "the peer listener failed; it is opened again after the repair");
            }
        });

        let listener = ports.client.duplicate()?.open()?;
        let clients = security.clients.clone();
        let acceptor = Acceptor::new(listener, "client", Protocol::Http2, clients, shares.clients);
        parts.edge.spawn(refuse_clients(acceptor, stop.clone()));

        let vitals = Vitals {
            me: parts.settings.me.node_id,
            since_ms: parts.clock.wall_ms(),
            repair: self.base.repair.clone(),
            security: security.clone(),
        };
        parts.edge.spawn(http::serve(
            (ports.http.duplicate()?.open()?, security.http.clone()),
            parts.metrics.clone(),
            Arc::new(vitals),
            stop.clone().cancelled_owned(),
        ));
        Ok(())
    }
}

async fn refuse_clients(acceptor: Acceptor, stop: CancellationToken) {
    let routes: axum::Router = axum::Router::new().fallback(|| async {
        ApiError::of(ErrorKind::Unavailable, REFUSAL).into_status().into_http::<axum::body::Body>()
    });
    let server = Server::builder().add_routes(routes.into());
    let served =
        server.serve_with_incoming_shutdown(acceptor.into_stream(), stop.cancelled_owned());
    if let Err(error) = served.await {
        tracing::error!(%error, "the client listener failed; it is opened again after the repair");
    }
}

struct Vitals {
    me: NodeId,
    since_ms: u64,
    repair: Arc<Repair>,
    security: Security,
}

impl Health for Vitals {
    fn not_ready(&self) -> Vec<NotReady> {
        vec![NotReady { group: None, why: "waits for the repair of group 0".to_owned() }]
    }

    async fn lags(&self, _: Duration) -> Vec<GroupLag> {
        Vec::new()
    }

    async fn probation(&self, _: Duration) -> Vec<GroupLag> {
        Vec::new()
    }

    fn leaders(&self) -> Vec<GroupLeader> {
        Vec::new()
    }

    async fn overview(&self, _: Option<u64>) -> String {
        let alarms = self.repair.findings.alarms(self.me);
        let texts: Vec<String> = alarms.into_iter().map(|(_, text)| text).collect();
        let text = format!("This node serves no clients. {}", texts.join(" "));
        serde_json::json!({ "verdict": { "level": "warning", "text": text } }).to_string()
    }

    async fn alarms(&self) -> Vec<ShownAlarm> {
        let shown = |((kind, _, group), text): (About, String)| ShownAlarm {
            name: kind.name().to_owned(),
            level: if kind.is_critical() { "critical" } else { "warning" },
            since_ms: self.since_ms,
            node: Some(self.me),
            group: group.map(|group| group.0),
            text,
            action: advice::qualify(kind.action()),
        };
        self.repair.findings.alarms(self.me).into_iter().map(shown).collect()
    }
}

impl Collect for Vitals {
    fn collect(&self, scrape: &mut Scrape) {
        self.security.collect(scrape);
        self.repair.findings.collect(scrape);
        scrape.set(Name::Alarm, &[&AlarmKind::DataDamaged.name()], 1_u64);
    }
}
