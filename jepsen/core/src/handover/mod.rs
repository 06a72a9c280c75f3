//! Another site becomes the one that accepts appends: by a switch, or by a forced promotion.
//!
//! Handovers divide a history into *eras*. A switch loses nothing, so its two eras are checked
//! together. A promotion forks the history. The *abandoned* branch ends with the logs of the old
//! site, which must have everything that it acknowledged. The *surviving* branch continues with
//! what was copied (`survivors`). The usual checkers see each branch as a history of its own.

mod survivors;

use std::{
    borrow::Cow,
    collections::{BTreeMap, HashMap, HashSet},
};

use serde::{Deserialize, Serialize};

use crate::{
    history::History,
    ids::{Incarnation, Moment, Offset, OpId, Process},
    op::{Op, ReplicaLog},
};

/// The positions of two sites can't be compared, so those of each era are raised by this much more
/// than those of the era before it. It is a power of ten so that reports stay readable.
const ERA_STEP: u64 = 1_000_000_000_000;

/// The clients have moved to another site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    /// Later calls belong to the new site.
    pub at: Moment,
    pub from: usize,
    pub to: usize,
    /// A switch has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Loss>,
}

/// What a forced promotion may lose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// Everything that was answered before this moment must survive.
    pub since: Moment,
    /// The logs that the promoted site has, by name.
    pub forks: BTreeMap<String, Fork>,
    /// Clients that stay with the old site. They end before the next handover.
    pub stragglers: Vec<Process>,
}

/// The copy of a log when it was promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The incarnation at the old site.
    pub incarnation: Incarnation,
    /// The incarnation that continues it.
    pub promoted: Incarnation,
    pub start_offset: Offset,
    /// The old site's records from here on are lost.
    pub next_offset: Offset,
}

/// The logs of the old site, once it was sealed after a promotion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Abandoned {
    /// When they were read, which is before the next handover.
    pub at: Moment,
    pub logs: Vec<ReplicaLog>,
}

/// A history, taken apart into histories without handovers.
#[derive(Debug)]
pub struct Branches<'a> {
    /// One for each promotion.
    pub abandoned: Vec<History>,
    pub surviving: Cow<'a, History>,
}

impl<'a> Branches<'a> {
    #[must_use]
    pub fn of(history: &'a History) -> Self {
        if history.handovers.is_empty() {
            return Self { abandoned: Vec::new(), surviving: Cow::Borrowed(history) };
        }
        let mut surviving = history.clone();
        let handovers = std::mem::take(&mut surviving.handovers);
        let old_sites = std::mem::take(&mut surviving.abandoned);
        order_positions(&mut surviving, &handovers);
        let mut abandoned = Vec::new();
        for (number, handover) in handovers.iter().enumerate() {
            let Some(loss) = &handover.loss else { continue };
            let end = handovers.get(number + 1).map_or(Moment(u64::MAX), |next| next.at);
            let old_site = old_sites.iter().find(|site| (handover.at..end).contains(&site.at));
            let mut branch = History {
                replicas: old_site.map(|site| site.logs.clone()).unwrap_or_default(),
                expected_replicas: 1,
                digests: Vec::new(),
                ..surviving.clone()
            };
            branch.ops.retain(|op| handover.follows(op));
            let earlier: HashSet<OpId> = branch.ops.iter().map(|op| op.id).collect();
            survivors::keep(&mut surviving, &earlier, loss);
            survivors::adopt_lagging_reads(&mut surviving, &earlier, loss);
            abandoned.push(branch);
        }
        Self { abandoned, surviving: Cow::Owned(surviving) }
    }
}

impl Handover {
    /// Whether a call belongs to an earlier era.
    fn follows(&self, op: &Op) -> bool {
        op.invoked < self.at
            || self.loss.as_ref().is_some_and(|loss| loss.stragglers.contains(&op.process))
    }
}

/// The era of a log index in a branch.
pub(crate) fn era_of(log_index: u64) -> u64 {
    log_index / ERA_STEP
}

fn order_positions(history: &mut History, handovers: &[Handover]) {
    let mut raised = HashMap::new();
    for op in &mut history.ops {
        let era = handovers.iter().filter(|handover| !handover.follows(op)).count() as u64;
        raised.insert(op.id, era * ERA_STEP);
        if let Some(stamp) = op.answer.stamp_mut() {
            stamp.term += era * ERA_STEP;
            stamp.log_index += era * ERA_STEP;
        }
    }
    for voter in &mut history.voter_logs {
        voter.last_log_index += raised.get(&voter.op).copied().unwrap_or_default();
    }
}
