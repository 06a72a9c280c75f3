//! Asks the other nodes about the services that have fallen silent here.
//!
//! A service reports to three nodes, and not always to the same ones. So it may only have moved on
//! to others, or have told them that it stops, and must then raise no alarm on this node.

use std::{sync::Arc, time::Duration};

use quorate_proto::admin::v1::{StatusRequest, StatusResponse};

use super::other_nodes::{Node, Nodes, signed};
use crate::{alarms::alarm::AlarmKind, api::context::Context, connections::dial::Dialer, runtime};

const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Longest wait for a node.
const CALL: Duration = Duration::from_secs(2);

/// The pause while a service stays silent, which it does for an hour if it is gone.
const CONFIRMED_FOR: Duration = Duration::from_secs(60);

const _: () = assert!(
    CHECK_EVERY.as_secs() + CALL.as_secs() < AlarmKind::ServiceFailing.delay().as_secs(),
    "the answers arrive before the alarm is raised"
);

/// Never ends.
pub(super) async fn verify(context: Arc<Context>, dialer: Dialer) {
    let mut nodes = Nodes::new(dialer);
    loop {
        runtime::sleep(CHECK_EVERY).await;
        if !context.services.has_silent(runtime::now()) {
            continue;
        }
        let members = context.replicas.first().group().members().nodes.into_iter();
        let others = members.filter(|(id, _)| *id != context.node_id);
        let others = others.filter_map(|(id, member)| nodes.node(id, member.address.client));
        let calls: Vec<_> = others.map(|node| status(&context, node)).collect();
        let answers: Vec<_> = runtime::join_all(calls).await.into_iter().flatten().collect();
        context.services.forget_outdated(&answers, runtime::now());
        if context.services.has_silent(runtime::now()) {
            runtime::sleep(CONFIRMED_FOR).await;
        }
    }
}

async fn status(context: &Context, mut node: Node) -> Option<StatusResponse> {
    let answer = node.client.status(signed(context, CALL, StatusRequest {})).await;
    let answer = answer.inspect_err(|why| tracing::debug!(node = node.id, %why, "no status"));
    answer.ok().map(tonic::Response::into_inner)
}
