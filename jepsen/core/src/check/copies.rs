//! An append that was acknowledged at `ALL` or `ALL_APPLIED` is in the Raft log of every voter. The evidence comes
//! from the voters, not from the leader's receipt.

use std::collections::HashMap;

use super::{Findings, Kind};
use crate::history::History;

pub(super) fn check(history: &History, found: &mut Findings) {
    if history.voter_logs.is_empty() {
        return;
    }
    let ops: HashMap<_, _> = history.ops.iter().map(|op| (op.id, op)).collect();
    for voter in &history.voter_logs {
        if let Some(op) = ops.get(&voter.op)
            && let Some(stamp) = op.answer.stamp()
            && voter.last_log_index < stamp.log_index
        {
            let what = format!(
                "acknowledged for all voters at log index {}; afterwards the log of n{} ended at {}",
                stamp.log_index, voter.node, voter.last_log_index
            );
            found.add(Kind::CopyMissing, op.call.log(), &[op.id], what);
        }
    }
}
