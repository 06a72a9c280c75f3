//! What the answers of the old site still promise after a forced promotion.
//!
//! Those from before [`Loss::since`] hold without exception. The later ones are *in doubt*. The forks
//! decide about records exactly. They don't show whether a trim, a deletion or an acknowledgement was
//! copied, so such a call counts as one without an answer.

use std::collections::{HashMap, HashSet};

use super::{Fork, Loss};
use crate::{
    history::History,
    ids::OpId,
    op::{Answer, Call, Op},
    work::Grant,
};

/// Reduces the `earlier` operations to what the promoted site has inherited.
pub(super) fn keep(history: &mut History, earlier: &HashSet<OpId>, loss: &Loss) {
    let mut identities: HashMap<_, _> =
        history.identities.iter_mut().map(|identity| (identity.op, identity)).collect();
    let mut in_doubt = HashSet::new();
    history.ops.retain_mut(|op| {
        if !earlier.contains(&op.id) {
            return true;
        }
        let mut fork = loss.forks.get(op.call.log());
        if let Some((own, identity)) = fork.zip(identities.get_mut(&op.id)) {
            fork = fork.filter(|_| identity.answered.is_none_or(|it| it == own.incarnation));
            // To the checkers, a log and its promoted copy are one log.
            for named in [&mut identity.asked, &mut identity.answered] {
                if *named == Some(own.incarnation) {
                    *named = Some(own.promoted);
                }
            }
        }
        if op.returned.is_some_and(|returned| returned < loss.since) {
            return true;
        }
        in_doubt.insert(op.id);
        reduce(op, fork)
    });
    history.claims.retain(|claim| !in_doubt.contains(&claim.op));
}

/// A replica of the promoted site that has not applied the promotion yet still has the old
/// incarnations. It may show them to a read that is not linearizable, which then counts as a read
/// of the promoted log. At or past a position where that log has answered, the old one is an anomaly.
pub(super) fn adopt_lagging_reads(history: &mut History, earlier: &HashSet<OpId>, loss: &Loss) {
    let mut identities: HashMap<_, _> =
        history.identities.iter_mut().map(|identity| (identity.op, identity)).collect();
    let position = |op: &Op| op.answer.stamp().map(|stamp| stamp.log_index);
    for (log, fork) in &loss.forks {
        let is_later = |op: &&Op| op.call.log() == log && !earlier.contains(&op.id);
        let later: Vec<&Op> = history.ops.iter().filter(is_later).collect();
        let is_promoted = |op: &&&Op| {
            identities.get(&op.id).is_some_and(|identity| identity.answered == Some(fork.promoted))
        };
        let promoted_at = later.iter().filter(is_promoted).filter_map(|op| position(op)).min();
        for op in later {
            let Some(identity) = identities.get_mut(&op.id) else { continue };
            let may_lag = op.call.linearizable() == Some(false);
            let lags = position(op).is_some_and(|at| promoted_at.is_none_or(|first| at < first));
            let is_old = identity.answered == Some(fork.incarnation);
            let accepts_old = identity.asked.is_none_or(|asked| asked == fork.incarnation);
            if may_lag && lags && is_old && accepts_old {
                identity.asked = None;
                identity.answered = Some(fork.promoted);
            }
        }
    }
}

/// Reduces an operation that is in doubt, and returns whether anything of it remains. Without a
/// fork, its log was deleted or never copied.
fn reduce(op: &mut Op, fork: Option<&Fork>) -> bool {
    let unknown = Answer::Unknown { kind: "before a promotion".to_owned() };
    match (&mut op.call, &mut op.answer, fork) {
        (_, Answer::Refused { .. }, _) => return false,
        (_, Answer::Appended { first_offset, .. }, Some(fork)) => {
            return *first_offset < fork.next_offset;
        }
        // These may be the only evidence of what a table had before it was trimmed.
        (
            Call::Read { linearizable, .. },
            Answer::Read { batches, next_offset, .. },
            Some(fork),
        ) => {
            batches.retain(|batch| batch.next_offset() <= fork.next_offset);
            let Some(last) = batches.last() else { return false };
            *next_offset = last.next_offset();
            *linearizable = false;
        }
        (Call::Read { .. } | Call::Rows { .. }, ..) => return false,
        // The promoted site grants higher epochs, whether or not it knows of this one.
        (_, Answer::Fenced { next_offset, .. }, Some(fork)) => {
            *next_offset = fork.next_offset.min(*next_offset);
        }
        (_, Answer::Claimed(grant), Some(fork)) => {
            let missed = grant.missed.filter(|(span, _)| span.to <= fork.start_offset);
            *grant = Grant { missed, stamp: grant.stamp, ..Grant::default() };
        }
        (Call::Acknowledge(ack), answer, Some(fork)) => {
            // Past the fork, the same offsets mean other records.
            ack.done.retain(|span| span.to <= fork.next_offset);
            *answer = unknown;
        }
        (_, answer, _) => *answer = unknown,
    }
    true
}
