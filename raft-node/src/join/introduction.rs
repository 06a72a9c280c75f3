//! Answers at the node's ports until it has a place in a cluster. The cluster's leader calls back
//! before it assigns one, and other waiting nodes use the answer to decide which of them creates
//! the cluster. Probes get the reason why the node is not ready.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_proto::admin::v1::{
    JoinByNameRequest, JoinByNameResponse, WaitingNode,
    join_by_name_response::Answer as Wire,
    join_service_server::{JoinService, JoinServiceServer},
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, service::Routes, transport::Server};

use super::founder::Waiting;
use crate::{
    certificates::Security,
    connections::{Acceptor, MAX_ANONYMOUS_BYTES, Protocol, descriptors, secure::PortSecurity},
    listen::{Port, ReservedPorts},
    observe::{
        Metrics,
        exit::Fatal,
        health::{GroupLag, GroupLeader, Health, NotReady, ShownAlarm},
        http,
        metrics::{Collect, Scrape},
    },
    runtime::{self, Task},
};

/// Timeout for closing the listeners. Their calls take milliseconds.
const CLOSE: Duration = Duration::from_secs(2);

/// The services that clients call, and that a node can serve only in a cluster.
const CLIENT_SERVICES: [&str; 4] = [
    "quorate.v1.LogService",
    "quorate.v1.TopicService",
    "quorate.admin.v1.AdminService",
    "quorate.copy.v1.CopyService",
];

/// `quorate member replace`, also of earlier releases, recognizes a waiting node by UNIMPLEMENTED for this call.
const STATUS_ROUTE: &str = "/quorate.admin.v1.AdminService/Status";

/// The open ports.
pub(crate) struct Introduction {
    vitals: Arc<Vitals>,
    stop: CancellationToken,
    tasks: [Task<()>; 3],
}

impl Introduction {
    /// Opens all ports. Clients' calls are answered with `refusal`.
    pub(crate) fn begin(
        me: &Waiting,
        ports: ReservedPorts,
        security: &Security,
        refusal: fn() -> Status,
    ) -> Result<Self, Fatal> {
        let vitals = Arc::new(Vitals {
            waits_for: Mutex::new("no place in a cluster yet".to_owned()),
            security: security.clone(),
        });
        let stop = CancellationToken::new();
        let tasks = [
            serve(me, "client", ports.client, security.clients.clone(), refusal, &stop)?,
            serve(me, "peer", ports.peer, security.peers.clone(), refusal, &stop)?,
            runtime::spawn(http::serve(
                (ports.http.open()?, security.http.clone()),
                Arc::new(Metrics::new()),
                vitals.clone(),
                stop.clone().cancelled_owned(),
            )),
        ];
        Ok(Self { vitals, stop, tasks })
    }

    /// Tells probes why there is no place yet.
    pub(crate) fn waits_for(&self, why: String) {
        *self.vitals.waits_for.lock() = why;
    }

    /// Closes all ports.
    pub(crate) async fn end(self) {
        self.stop.cancel();
        for task in self.tasks {
            // A caller that keeps its connection open does not keep the node from starting.
            let abort = task.abort_handle();
            if runtime::timeout(CLOSE, task).await.is_err() {
                abort.abort();
            }
        }
    }
}

/// Answers who this node is.
struct Answers(WaitingNode);

#[tonic::async_trait]
impl JoinService for Answers {
    async fn join_by_name(
        &self,
        _: Request<JoinByNameRequest>,
    ) -> Result<Response<JoinByNameResponse>, Status> {
        Ok(Response::new(JoinByNameResponse { answer: Some(Wire::Waiting(self.0.clone())) }))
    }
}

fn serve(
    me: &Waiting,
    name: &'static str,
    port: Port,
    security: PortSecurity,
    refusal: fn() -> Status,
    stop: &CancellationToken,
) -> Result<Task<()>, Fatal> {
    let answers = Answers(WaitingNode {
        name: me.name.clone(),
        nonce: me.nonce.as_bytes().to_vec().into(),
        client_address: me.client.clone(),
        join: me.join.iter().cloned().collect(),
    });
    let listener = port.open()?;
    let incoming = Acceptor::new(listener, name, Protocol::Http2, security, descriptors::HTTP);
    let stopped = stop.clone().cancelled_owned();
    // Without these routes, clients would get UNIMPLEMENTED, and would not try another node.
    let not_yet =
        axum::routing::post(move || async move { refusal().into_http::<axum::body::Body>() });
    let service = JoinServiceServer::new(answers).max_decoding_message_size(MAX_ANONYMOUS_BYTES);
    let mut routes = Routes::new(service).into_axum_router();
    for service in CLIENT_SERVICES {
        routes = routes.route(&format!("/{service}/{{method}}"), not_yet.clone());
    }
    let no_status = || async {
        Status::unimplemented("this node waits to join").into_http::<axum::body::Body>()
    };
    routes = routes.route(STATUS_ROUTE, axum::routing::post(no_status));
    Ok(runtime::spawn(async move {
        let served = Server::builder()
            .add_routes(routes.into())
            .serve_with_incoming_shutdown(incoming.into_stream(), stopped)
            .await;
        if let Err(error) = served {
            // The others then say that this node does not answer.
            tracing::error!(port = name, %error, "a listener failed");
        }
    }))
}

struct Vitals {
    waits_for: Mutex<String>,
    security: Security,
}

impl Health for Vitals {
    fn not_ready(&self) -> Vec<NotReady> {
        let why = self.waits_for.lock().clone();
        vec![NotReady { group: None, why }]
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
        let why = self.waits_for.lock().clone();
        let text = format!("This node is in no cluster yet: {why}.");
        serde_json::json!({ "verdict": { "level": "warning", "text": text } }).to_string()
    }

    async fn alarms(&self) -> Vec<ShownAlarm> {
        Vec::new()
    }
}

impl Collect for Vitals {
    fn collect(&self, scrape: &mut Scrape) {
        self.security.collect(scrape);
    }
}
