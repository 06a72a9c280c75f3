//! A session that reads from all replicas as soon as its log has moved to a new group, while some may not know that yet.

use std::time::Duration;

use quorate_proto::v1 as wire;
use quorate_raft_node::{api::position::Position, runtime};

use super::{Client, run, stopped};
use crate::{
    cluster, node,
    record::{self, Token},
};

/// How many positions in the new group are followed by reads.
const ROUNDS: u32 = 4;

fn group_of(token: &Token) -> u32 {
    Position::decode(&token.bytes, node::cluster_of(1)).expect("a node has made it").group.0
}

impl Client {
    pub(super) async fn read_across_splits(self, log: String) {
        let (mut last, mut moved): (Option<Token>, _) = (None, None);
        while !stopped() {
            runtime::sleep(Duration::from_millis(2)).await;
            let is_newer =
                |new: &Token| last.as_ref().is_none_or(|last| new.next_offset > last.next_offset);
            let Some(new) = record::latest_token(&log).filter(is_newer) else { continue };
            if let Some(old) =
                last.replace(new.clone()).filter(|old| group_of(old) < group_of(&new))
            {
                moved = Some((old, 0..ROUNDS));
            }
            let Some((old, rounds)) = &mut moved else { continue };
            let child = group_of(&new);
            let Some(leader) =
                rounds.next().and(cluster::leader(child)).and_then(|id| cluster::group(id, child))
            else {
                continue;
            };
            // A released SDK sends the old position if it has seen the new group only through other logs.
            let outdated = Token { bytes: old.bytes.clone(), ..new.clone() };
            for node in leader.vitals().voters {
                for token in [None, Some(new.clone()), Some(outdated.clone())] {
                    let (log, request) = (log.clone(), request(&log, token.as_ref()));
                    run(async move {
                        Self::alone(node).read_drawn(log, node, (request, None, token)).await
                    });
                }
            }
        }
    }
}

/// Linearizable, or at least as new as a position.
fn request(log: &str, token: Option<&Token>) -> wire::ReadRequest {
    wire::ReadRequest {
        log: log.to_owned(),
        // So few are in the cache of recent batches.
        from: Some(wire::ReadFrom { from: Some(wire::read_from::From::Last(1)) }),
        consistency: Some(wire::Consistency {
            level: token.map_or(wire::Level::Linearizable, |_| wire::Level::Eventual).into(),
            at_least: token.iter().map(|token| token.bytes.clone()).collect(),
            ..wire::Consistency::default()
        }),
        ..wire::ReadRequest::default()
    }
}
