//! Compares this replica with the others from time to time, and takes it out of service when a
//! majority of the replicas agrees on a different state (G9).
//!
//! Each round replicates a marker, asks every node for its digest at that marker, and decides about
//! this node only: every node finds out for itself that it differs. A node that has left service
//! stays out, because its answers can't be trusted: a file in its data directory prevents the next
//! start.

use std::{io, path::Path, sync::Arc, time::Duration};

use quorate_proto::admin::v1::{DigestAtRequest, MarkDigestRequest};
use tonic::Status;

use super::{
    Fatal,
    other_nodes::{Node, Nodes, signed},
};
use crate::{
    api::context::Context,
    config::Config,
    connections::dial::Dialer,
    durable,
    observe::exit::ExitCode,
    runtime::{self, Instant},
};

/// Contains the reason why this node left service, and prevents the next start.
pub(super) const FILE: &str = "DIFFERS";

/// Time limit for one call. A replica that lags further is compared in the next round.
const CALL: Duration = Duration::from_secs(10);

/// The result of a comparison, for this replica.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Verdict {
    /// It has the same state as all that answered.
    Same,
    /// These replicas, a majority of all, agree on a different state.
    Different(Vec<u64>),
    /// These replicas have a different state, and no majority agrees on one.
    Disputed(Vec<u64>),
}

/// Compares this replica's digest with those of the others. `replicas` is the number of all voters,
/// including this one and those that did not answer.
fn verdict_of(mine: &[u8], others: &[(u64, Vec<u8>)], replicas: usize) -> Verdict {
    let differ: Vec<u64> =
        others.iter().filter(|(_, digest)| digest != mine).map(|(node, _)| *node).collect();
    if differ.is_empty() {
        return Verdict::Same;
    }
    for (_, digest) in others.iter().filter(|(_, digest)| digest != mine) {
        let with: Vec<u64> =
            others.iter().filter(|(_, other)| other == digest).map(|(node, _)| *node).collect();
        if with.len() > replicas / 2 {
            return Verdict::Different(with);
        }
    }
    Verdict::Disputed(differ)
}

fn list(nodes: &[u64]) -> String {
    let words: Vec<String> = nodes.iter().map(|node| format!("node {node}")).collect();
    words.join(" and ")
}

/// Refuses to start after this node has taken itself out of service.
///
/// # Errors
/// [`Fatal`] with the reason and what to do.
pub(super) fn refuse_what_differed(data_dir: &Path) -> Result<(), Fatal> {
    let path = data_dir.join(FILE);
    match std::fs::read_to_string(&path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(e) => Err(Fatal::new(ExitCode::Io, format!("{}: {e}", path.display()))),
        Ok(why) => {
            let why = match why.trim() {
                // The disk was full when the file was created.
                "" => {
                    "its state differs from that of a majority; `quorate-node rebuild` gets it from them"
                }
                why => why,
            };
            let message = format!("{} keeps this node out of service: {why}", path.display());
            Err(Fatal::new(ExitCode::Config, message))
        }
    }
}

fn remember(data_dir: &Path, why: &str) -> io::Result<()> {
    durable::write(&data_dir.join(FILE), format!("{why}\n").as_bytes())
}

async fn digest_of(
    node: &Node,
    context: &Context,
    group: u32,
    log_index: u64,
) -> Result<Vec<u8>, Status> {
    let request = signed(context, CALL, DigestAtRequest { group, log_index });
    let answer = node.client.clone().digest_at(request).await?;
    Ok(answer.into_inner().digest.to_vec())
}

/// Has the leader replicate a new marker, and returns its log index.
async fn mark(context: &Context, nodes: &[Node], group: u32) -> Option<u64> {
    for node in nodes {
        let request = signed(context, CALL, MarkDigestRequest { group });
        match node.client.clone().mark_digest(request).await {
            Ok(answer) => return Some(answer.into_inner().log_index),
            Err(status) => {
                tracing::trace!(group, node = node.id, %status, "no marker through this node")
            }
        }
    }
    None
}

/// Where this replica was found to differ, and from which nodes.
struct Difference {
    group: u32,
    log_index: u64,
    with: Vec<u64>,
}

/// Compares all groups once.
async fn round(context: &Context, known: &mut Nodes) -> Option<Difference> {
    let me = context.node_id;
    for id in context.replicas.ids() {
        // No handle is kept during the calls, because it would delay the deletion of a replica that has moved.
        let Ok(nodes) = context.replicas.get(id).map(|replica| known.voters_of(replica.group()))
        else {
            continue;
        };
        if !nodes.iter().any(|node| node.id == me) {
            continue;
        }
        let group = id.0;
        // The marker also moves an idle group's clock, which would otherwise be late after the next election.
        let Some(log_index) = mark(context, &nodes, group).await else {
            tracing::debug!(group, "not compared this time: no leader replicated a marker");
            continue;
        };
        if nodes.len() < 3 {
            // If two replicas differ, nothing shows which one is right.
            continue;
        }
        let answers = nodes
            .iter()
            .map(|node| async move { (node.id, digest_of(node, context, group, log_index).await) });
        let mut mine = None;
        let mut others = Vec::new();
        for (id, digest) in runtime::join_all(answers).await {
            match digest {
                Ok(digest) if id == me => mine = Some(digest),
                Ok(digest) => others.push((id, digest)),
                Err(status) => tracing::debug!(group, node = id, %status, "not compared"),
            }
        }
        let Some(mine) = mine else { continue };
        match verdict_of(&mine, &others, nodes.len()) {
            Verdict::Same => tracing::debug!(group, log_index, with = others.len(), "same state"),
            Verdict::Different(with) => return Some(Difference { group, log_index, with }),
            Verdict::Disputed(with) => tracing::error!(
                group,
                log_index,
                "the state of this replica differs from that of {}, and no majority agrees on one; \
                 run `quorate verify --deep` to find the difference",
                list(&with)
            ),
        }
    }
    None
}

/// Compares every `state.compare_interval_s` seconds. Resolves when this replica has to leave
/// service.
pub(super) async fn until_different(
    config: Arc<Config>,
    context: Arc<Context>,
    dialer: Dialer,
) -> Fatal {
    let interval = Duration::from_secs(config.state.compare_interval_s);
    if interval.is_zero() {
        return std::future::pending().await;
    }
    let mut nodes = Nodes::new(dialer);
    let different = loop {
        let began: Instant = runtime::now();
        // Each node has its own offset, because they were probably started together.
        let share = config.node_id % config.nodes.len() as u64;
        let offset = interval.mul_f64(share as f64 / config.nodes.len() as f64 / 2.0);
        runtime::sleep(interval / 2 + offset).await;
        if let Some(different) = round(&context, &mut nodes).await {
            break different;
        }
        runtime::sleep(interval.saturating_sub(began.elapsed())).await;
    };
    let Difference { group, log_index, with } = different;
    let why = format!(
        "at log index {log_index} of group {group} its state differed from that of {}, which \
         agree. Nothing acknowledged is lost: they have it, and `quorate-node rebuild` gets it \
         from them. The usual cause is a disk or memory that corrupts data",
        list(&with)
    );
    if let Err(error) = remember(&config.data_dir, &why) {
        tracing::error!(%error, "can't write {FILE}; never start this node again");
    }
    Fatal::new(ExitCode::Io, format!("this node takes itself out of service: {why}"))
        .proven_if(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digests(answers: &[(u64, u8)]) -> Vec<(u64, Vec<u8>)> {
        answers.iter().map(|(node, digest)| (*node, vec![*digest])).collect()
    }

    #[test]
    fn a_majority_decides_which_replica_is_wrong() {
        // replicas, mine, the others' => verdict
        let table: [(usize, u8, &[(u64, u8)], Verdict); 9] = [
            (3, 1, &[(2, 1), (3, 1)], Verdict::Same),
            (3, 1, &[(2, 1)], Verdict::Same),
            (3, 1, &[], Verdict::Same),
            (3, 9, &[(2, 1), (3, 1)], Verdict::Different(vec![2, 3])),
            // One other replica is not a majority of three.
            (3, 9, &[(2, 1)], Verdict::Disputed(vec![2])),
            (3, 1, &[(2, 9), (3, 1)], Verdict::Disputed(vec![2])),
            (3, 1, &[(2, 2), (3, 3)], Verdict::Disputed(vec![2, 3])),
            (5, 9, &[(2, 1), (3, 1), (4, 1)], Verdict::Different(vec![2, 3, 4])),
            (5, 9, &[(2, 1), (3, 1), (4, 9)], Verdict::Disputed(vec![2, 3])),
        ];
        for (replicas, mine, others, expected) in table {
            assert_eq!(
                verdict_of(&[mine], &digests(others), replicas),
                expected,
                "{mine} {others:?}"
            );
        }
    }

    #[test]
    fn a_node_that_left_service_stays_out() {
        let dir = tempfile::tempdir().unwrap();
        assert!(refuse_what_differed(dir.path()).is_ok());
        remember(dir.path(), "bits have changed").unwrap();
        let refused = refuse_what_differed(dir.path()).unwrap_err();
        assert_eq!(refused.code, ExitCode::Config);
        assert!(refused.message.contains("bits have changed"), "{}", refused.message);
        std::fs::write(dir.path().join(FILE), "").unwrap();
        let refused = refuse_what_differed(dir.path()).unwrap_err();
        assert!(refused.message.contains("quorate-node rebuild"), "{}", refused.message);
    }
}
