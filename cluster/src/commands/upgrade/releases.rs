//! A rolling upgrade starts from the previous release, at that release's highest format level.

use std::collections::BTreeSet;

use quorate_client::StatusResponse;
use quorate_kit::{exit::Failure, options::Global, sdk};

use super::{
    obstacles::Obstacle,
    page::{Node, Overview},
};
use crate::commands::nodes;

/// The major and minor version of the only other release that can be in one cluster with this one.
const PREVIOUS: (u32, u32) = (0, 10);

/// That release's highest format level, from which a rolling upgrade starts.
pub const PREVIOUS_LEVEL: u32 = 15;

/// How to upgrade from a release before that.
pub const STOP_AND_START: &str = "Stop all nodes, and start them with the new release";

fn release_of(node: &Node) -> Option<(u32, u32)> {
    let mut numbers = node.version.as_ref()?.split('.').map(|number| number.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

/// The node's version, if it can't run next to this release.
pub fn too_old(node: &Node) -> Option<&str> {
    node.version.as_deref().filter(|_| release_of(node).is_some_and(|release| release < PREVIOUS))
}

/// Whether the node answers, and runs the previous release.
pub fn is_previous(node: &Node) -> bool {
    release_of(node) == Some(PREVIOUS)
}

/// Whether `upgrade.hold` may keep a group below the level that this release needs.
pub fn may_be_held(page: &Overview) -> bool {
    page.nodes.iter().any(is_previous)
}

/// The statuses of the page's nodes, as far as they show them to this caller. Only these have the levels.
///
/// `is_at_endpoints` says that the global options are meant for this cluster. Otherwise the nodes are
/// asked at the page's addresses, and get no credentials.
pub async fn statuses(
    page: &Overview,
    global: &Global,
    is_at_endpoints: bool,
) -> Result<Vec<StatusResponse>, Failure> {
    let mut global = global.clone();
    if !is_at_endpoints {
        let up = page.nodes.iter().filter(|node| node.answers);
        let addresses: Vec<&str> = up.map(|node| node.client.as_str()).collect();
        let endpoints = addresses.join(",").parse().map_err(|why| {
            Failure::refused(format!("a status page has an invalid client address: {why}"))
        })?;
        global = Global { given_endpoints: Some(endpoints), ..global.without_credentials() };
    }
    let answers = nodes::ask_all_briefly(&sdk::client(&global)?).await;
    let is_own = |status: &&StatusResponse| status.cluster_id[..] == page.cluster.as_bytes()[..];
    Ok(nodes::answered(&answers).filter(is_own).cloned().collect())
}

/// The groups that have a replica below the level that this release needs.
pub fn unfinished(statuses: &[StatusResponse]) -> Option<Obstacle> {
    let replicas = statuses.iter().flat_map(|status| &status.groups);
    let low = replicas.filter(|replica| replica.level < PREVIOUS_LEVEL);
    let groups: BTreeSet<u32> = low.map(|replica| replica.group).collect();
    (!groups.is_empty()).then(|| Obstacle::LowLevel(groups.into_iter().collect()))
}

#[cfg(test)]
mod tests {
    use quorate_client::GroupStatus;

    use super::*;

    /// A node whose groups have these levels.
    fn node_at(levels: &[u32]) -> StatusResponse {
        let replica = |(group, level)| GroupStatus { group, level, ..GroupStatus::default() };
        let groups = (0..).zip(levels.iter().copied()).map(replica).collect();
        StatusResponse { groups, ..StatusResponse::default() }
    }

    #[test]
    fn a_held_upgrade_has_to_be_finished_first() {
        assert_eq!(unfinished(&[node_at(&[15, 15]), node_at(&[15, 15])]), None);
        for level in [1, 7, 13, 14] {
            let found = unfinished(&[node_at(&[15, level]), node_at(&[15, level])]).unwrap();
            assert_eq!(found, Obstacle::LowLevel(vec![1]));
            assert!(found.action().ends_with("quorate upgrade finish"), "{}", found.action());
        }
    }

    #[test]
    fn the_previous_release_is_the_one_before_this() {
        let number = |text: &str| text.parse::<u32>().unwrap();
        let major = number(env!("CARGO_PKG_VERSION_MAJOR"));
        let minor = number(env!("CARGO_PKG_VERSION_MINOR"));
        assert_eq!((PREVIOUS.0, PREVIOUS.1 + 1), (major, minor));
    }
}
