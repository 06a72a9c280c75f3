//! `ON_UNMET_FORWARD`: this node sends a read on to the leader, within the limits of
//! [`crate::read::forward`]. The answer is the leader's own, including its header.

use std::sync::Arc;

use futures::StreamExt;
use quorate_proto::v1::{Consistency, Effect, ErrorKind, OnUnmet, ReadRequest};
use tonic::{Code, Status, transport::Channel};

use super::{Errand, reads::LogRead};
use crate::{
    api::{
        access::Credentials,
        context::{Context, Deadline},
        errors::{ApiError, refusal_in},
        read::{Answers, offering},
    },
    read::forward::NotForwarded,
};

/// Does the request ask to be forwarded if it can't be served here?
pub(in crate::api) fn requested(consistency: Option<&Consistency>) -> bool {
    consistency.is_some_and(|c| c.on_unmet() == OnUnmet::Forward)
}

/// Is the read to be forwarded after this refusal?
pub(in crate::api) fn applies(consistency: Option<&Consistency>, error: &ApiError) -> bool {
    let kinds = [ErrorKind::TooStale, ErrorKind::NotLeader, ErrorKind::Unavailable];
    requested(consistency) && kinds.contains(&error.0.kind())
}

/// Asks the leader. If that gives no answer, the caller gets `why`, the refusal that made forwarding necessary.
pub(in crate::api) async fn forward<Q: LogRead>(
    context: &Context,
    credentials: &Credentials,
    mut message: Q,
    deadline: Deadline,
    why: ApiError,
) -> Result<(Q::Answer, Arc<Channel>), ApiError> {
    let caller = context.access.authorize(context, credentials, &message)?;
    let (_, group) = context.locate(message.target().0)?;
    let replica = context.replicas.get(group)?;
    let reader = &replica.reader;
    let leader = reader
        .group()
        .leader()
        .filter(|leader| leader.id != context.node_id && !leader.client_address.is_empty());
    let Some(leader) = leader.filter(|_| context.relay.is_enabled() && caller.relayed.is_none())
    else {
        return Err(why);
    };
    let connection = context.relay.connect(&leader.client_address)?;
    let permit =
        context.relay.limits.begin(leader.id, reader.freshness().now()).map_err(|refusal| {
            context.metrics.forwarded(match refusal {
                NotForwarded::Budget => "budget",
                NotForwarded::Open => "open",
            });
            offering(context, group, why.clone()).not_forwarded(refusal)
        })?;
    if let Some(consistency) = message.consistency_mut() {
        consistency.set_on_unmet(OnUnmet::Wait);
    }
    // If the caller timed out first, a leader that does not answer could not be told from a caller that went away.
    let earlier = Deadline::within(deadline.left() / 8 * 7);
    let request = Errand::new(context, &caller, earlier).request(message, &[group])?;
    match Q::send((*connection).clone(), request).await {
        Err(status) if refusal_in(&status).is_none() => {
            context.metrics.forwarded("failed");
            match status.code() {
                Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => {
                    permit.failed(reader.freshness().now());
                }
                // The leader is up, and would answer other reads.
                _ => permit.succeeded(),
            }
            Err(offering(context, group, why).forwarding_failed(&status))
        }
        answer => {
            permit.succeeded();
            context.metrics.forwarded("answered");
            let answer =
                answer.map_err(|status| ApiError::of_replica(leader.id, &status, Effect::None))?;
            Ok((answer.into_inner(), connection))
        }
    }
}

/// [`forward`] for `Read`, whose first message has the header.
pub(in crate::api) async fn read(
    context: &Context,
    credentials: &Credentials,
    message: ReadRequest,
    deadline: Deadline,
    why: ApiError,
) -> Result<Answers, Status> {
    let (mut rest, connection) = forward(context, credentials, message, deadline, why).await?;
    let first = rest.message().await?;
    let first = first.ok_or_else(|| ApiError::internal("the leader answered without a header"))?;
    let header = first.header.clone().unwrap_or_default();
    let rest = rest.inspect(move |_| {
        let _kept = &connection;
    });
    Ok((Box::pin(futures::stream::iter([Ok(first)]).chain(rest)), header))
}
