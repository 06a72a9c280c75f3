//! In a ring of links, every site is a mirror, so none can write.
//!
//! A link can close a ring only if its source is a mirror of some logs, and its copy passes the same
//! logs on. Its two sites see only their neighbours, so they can recognize a ring of three, and a
//! node refuses one of two. A longer ring is ruled out by a log at the source: a new copy has none,
//! so that log comes from a site outside the chain that begins at the copy.

use quorate_client::copy::LinkStatus;
use quorate_proto::patterns;

use crate::{
    Error, Result,
    site::{Site, is_copy, overlap},
};

/// Two links that a link between them would join to a chain.
struct Joint<'a> {
    /// It leads to the source.
    incoming: &'a LinkStatus,
    /// It leads away from the copy.
    outgoing: &'a LinkStatus,
}

fn joints<'a>(source: &'a Site, copy: &'a Site, patterns: &[String]) -> Vec<Joint<'a>> {
    let links = |site: &'a Site| {
        site.others.chunk_by(|one, other| one.name == other.name).map(|rows| &rows[0])
    };
    let mut joints = Vec::new();
    for outgoing in links(copy).filter(|row| !is_copy(row)) {
        for incoming in links(source).filter(|row| is_copy(row)) {
            if have_common_logs(patterns, &outgoing.patterns, &incoming.patterns) {
                joints.push(Joint { incoming, outgoing });
            }
        }
    }
    joints
}

/// Whether some name matches a pattern of each list.
fn have_common_logs(first: &[String], second: &[String], third: &[String]) -> bool {
    first.iter().any(|a| {
        let mut shared = second.iter().filter(|b| overlap(a, b));
        shared.any(|b| third.iter().any(|c| overlap(a, c) && overlap(b, c)))
    })
}

/// Refuses to make `copy` a mirror of logs that `source` gets from it through a third site.
pub(crate) fn refuse_ring_of_three(source: &Site, copy: &Site, patterns: &[String]) -> Result<()> {
    let closes =
        |joint: &Joint<'_>| joint.incoming.peer_cluster_id == joint.outgoing.peer_cluster_id;
    match joints(source, copy, patterns).into_iter().find(closes) {
        None => Ok(()),
        Some(Joint { incoming, outgoing }) => Err(Error::State(format!(
            "link {:?} would close a ring with the links {:?} and {:?}, so no site could write \
             its logs; nothing was changed. Choose other patterns, or delete one of those links",
            copy.name, outgoing.name, incoming.name
        ))),
    }
}

/// Refuses any ring, for `patterns` of which `copy` has no logs yet.
pub(crate) async fn refuse_ring(source: &Site, copy: &Site, patterns: &[String]) -> Result<()> {
    refuse_ring_of_three(source, copy, patterns)?;
    let joints = joints(source, copy, patterns);
    if joints.is_empty() {
        return Ok(());
    }
    let logs = source.list_matching(patterns).await?.logs;
    let covers = |link: &LinkStatus, log: &str| {
        link.patterns.iter().any(|pattern| patterns::matches(pattern, log))
    };
    for Joint { incoming, outgoing } in joints {
        if !logs.keys().any(|log| covers(incoming, log) && covers(outgoing, log)) {
            return Err(Error::State(format!(
                "link {:?} may close a ring with the links {:?} and {:?}, in which no site could \
                 write; nothing was changed. If it is no ring, create a log that all three cover at \
                 the site that writes, and repeat this command when it has been copied to {}",
                copy.name,
                outgoing.name,
                incoming.name,
                source.address()
            )));
        }
    }
    Ok(())
}
