//! Asks another node for a place in its cluster, or learns that it is waiting for one too.

use std::time::Duration;

use quorate_proto::{
    admin::v1::{
        JoinByNameRequest, NodePlace, WaitingNode, join_by_name_response::Answer as Wire,
        join_service_client::JoinServiceClient,
    },
    refusals::detail_of,
    v1::ErrorKind,
};
use quorate_tls::connector::Connector;
use sha2::{Digest, Sha256};
use tonic::{Request, Status};
use uuid::Uuid;

use super::{
    by_token,
    founder::{Answer, Waiting},
};
use crate::{config::Node, connections::dial::Dialer, membership::place::Place};

/// Connect timeout. A machine that is switched off doesn't refuse connections.
const CONNECT: Duration = Duration::from_secs(2);

/// Includes the cluster's call back to this node, and a membership change.
const ANSWER: Duration = Duration::from_secs(15);

/// A new certificate, and those of the authorities, as PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub own: String,
    pub authority: String,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    /// A place in a cluster, with a certificate if one was asked for.
    Place(Place, Option<Certificate>),
    /// A rebuild has to wait until the remaining replicas have verified their data.
    Verifying(String),
    /// The other node has no place to offer.
    Other(Answer),
}

/// An unusable answer, with the reason.
const UNUSABLE: &str = "can't decode its answer; is it running a newer version?";

/// The nonce of a node that asks for a certificate. When the cluster calls it back, the nonce
/// proves that the request came from this node.
#[must_use]
pub fn nonce_of(certificate_request: &str) -> Uuid {
    let digest = Sha256::digest(certificate_request);
    let (nonce, _) = digest.split_first_chunk().expect("it has 32 bytes");
    Uuid::from_bytes(*nonce)
}

fn place(wire: NodePlace) -> Option<(Place, Option<Certificate>)> {
    let certificate = Certificate { own: wire.certificate, authority: wire.authority };
    let certificate = Some(certificate).filter(|certificate| !certificate.own.is_empty());
    let nodes = wire.nodes.into_iter();
    let nodes =
        nodes.map(|n| Node { id: n.node_id, peer: n.peer_address, client: n.client_address });
    let place = Place {
        cluster_id: Uuid::from_slice(&wire.cluster_id).ok()?,
        node_id: wire.node_id,
        groups: wire.groups,
        nodes: nodes.collect(),
        past_members: wire.past_members.into_iter().collect(),
        configured_id: None,
        rebuilt_by_itself_ms: None,
    };
    // If it were alone in its list, it would create a cluster.
    let has_others = place.nodes.iter().any(|node| node.id != place.node_id);
    (place.node_id > 0 && place.groups > 0 && has_others).then_some((place, certificate))
}

fn waiting(wire: WaitingNode) -> Option<Waiting> {
    Some(Waiting {
        name: wire.name,
        nonce: Uuid::from_slice(&wire.nonce).ok()?,
        client: wire.client_address,
        join: wire.join.into_iter().collect(),
    })
}

fn is_verifying(refusal: &Status) -> bool {
    detail_of(refusal)
        .is_some_and(|detail| detail.kind() == ErrorKind::Unavailable && detail.retry_after_ms > 0)
}

/// Sends the request to `address`, whose name is resolved again for each call.
pub async fn ask(
    dialer: &Dialer,
    connector: Connector,
    address: &str,
    request: JoinByNameRequest,
) -> Asked {
    let no_place = |why: String| Asked::Other(Answer::NoPlace(why));
    let endpoint = match dialer.endpoint(address) {
        Ok(endpoint) => endpoint.connect_timeout(CONNECT),
        Err(why) => return no_place(why.to_string()),
    };
    let channel = match endpoint.connect_with_connector(connector).await {
        Ok(channel) => channel,
        Err(why) => return no_place(by_token::reason(&why)),
    };
    let mut request = Request::new(request);
    request.set_timeout(ANSWER);
    let answer = match JoinServiceClient::new(channel).join_by_name(request).await {
        Ok(answer) => answer.into_inner().answer,
        Err(status) if is_verifying(&status) => {
            return Asked::Verifying(status.message().to_owned());
        }
        Err(status) => return no_place(status.message().to_owned()),
    };
    let understood = match answer {
        Some(Wire::Place(wire)) => {
            place(wire).map(|(place, certificate)| Asked::Place(place, certificate))
        }
        Some(Wire::Waiting(wire)) => waiting(wire).map(|node| Asked::Other(Answer::Waiting(node))),
        None => None,
    };
    understood.unwrap_or_else(|| no_place(UNUSABLE.to_owned()))
}
