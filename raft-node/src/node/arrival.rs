//! Logs a new node's progress in joining the cluster.

use std::{sync::Arc, time::Duration};

use crate::{member::NodeId, replicas::Replicas, runtime};

/// Time between checks.
const PAUSE: Duration = Duration::from_millis(500);

/// Time between log lines while only the amount of data changes.
const REMIND: Duration = Duration::from_secs(10);

/// Returns when the node is a voter in all groups.
pub(super) async fn report(me: NodeId, replicas: Arc<Replicas>) {
    let (mut before, mut logged) = ((0, 0), runtime::now());
    loop {
        if replicas.placement().is_some() {
            tracing::info!(
                "this node is a full member: `quorate placement` shows the replicas that it gets"
            );
            return;
        }
        let (mut learner, mut voter, mut missing) = (0, 0, 0);
        for group in replicas.local_groups() {
            match group.members().nodes.get(&me).map(|member| member.voter) {
                Some(true) => voter += 1,
                Some(false) => learner += 1,
                None => {}
            }
            let vitals = group.vitals();
            missing += vitals.commit_index.0.saturating_sub(vitals.applied_index.0);
        }
        let group_count = replicas.group_count();
        if voter == group_count {
            tracing::info!("this node is a full member: it is a voter in all groups");
            return;
        }
        let now = (learner, voter);
        if now != before || (now != (0, 0) && logged.elapsed() >= REMIND) {
            tracing::info!(
                groups = group_count,
                learner,
                voter,
                missing_entries = missing,
                "this node is joining the cluster"
            );
            (before, logged) = (now, runtime::now());
        }
        runtime::sleep(PAUSE).await;
    }
}
