//! When all splits have ended, each log is stored by exactly the group that requests are routed to (G2).

use super::Violation;
use crate::cluster;

/// A group stores a log that belongs to another one.
pub const MISPLACED: &str = "log-misplaced";

/// Checks all replicas.
pub fn look(found: &mut Vec<Violation>) {
    for id in cluster::in_service() {
        let Some(node) = cluster::node(id) else { continue };
        let layout = node.logs.context.replicas.layout();
        for group in node.groups() {
            // A replica that can't be read is a violation of its own.
            let Ok(view) = group.view() else { continue };
            let shown =
                view.list("", None, usize::MAX).unwrap_or_default().into_iter().map(|log| log.name);
            let stored = shown.chain(view.moved_logs(None, usize::MAX).unwrap_or_default());
            for log in stored.filter(|log| layout.group_of(log.as_str()) != group.id.0) {
                found.push(Violation::new(
                    MISPLACED,
                    format!("n{id} has {log} in group {}", group.id),
                ));
            }
        }
    }
}
