//! Keeps the [agreed time](crate::clock::AgreedClock) current. The voters of group 0 decide it, because
//! every node knows them.

use std::{sync::Weak, time::Duration};

use quorate_proto::time::{ANSWER_WITHIN, TOLERANCE_MS};
use quorate_state_machine::simulation;

use crate::{api::context::Context, clock::Clock, runtime};

/// Time between checks for a step of the machine's clock, and for old readings.
const EVERY: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(super) async fn compare(context: Weak<Context>) {
    while let Some(context) = context.upgrade() {
        let clock = context.clock.clone();
        let first = context.replicas.first().group();
        let voters = first.vitals().voters;
        // Until the cluster is created, the configured nodes count.
        if !voters.is_empty() {
            clock.set_voters(voters);
        }
        // Each question has a task, so that a peer that is down delays no other question.
        for peer in clock.peers_to_ask() {
            let facts = context.peer_facts.clone();
            let first = first.clone();
            runtime::spawn(async move { facts.answers_within(&first, peer, ANSWER_WITHIN).await });
        }
        drop(context);
        // The nodes of a simulation share a process, and have no TLS.
        if !simulation::is_on() {
            let correction_ms = clock.wall_ms().wrapping_sub(clock.own_ms()).cast_signed();
            let is_wrong = correction_ms.unsigned_abs() > TOLERANCE_MS;
            quorate_tls::clock::correct_by(if is_wrong { correction_ms / 1000 } else { 0 });
        }
        tokio::select! {
            biased;
            () = clock.wanted.notified() => {}
            () = runtime::next_beat(EVERY) => {}
        }
    }
}
