//! Logs that are deleted and created again. A name then stands for several logs, one after the other,
//! each with its incarnation, and nothing of one may appear in another (docs/adr/0004).
//!
//! The log that has the name at the end goes through all other checkers, with the calls that were
//! about it. Of the earlier ones nothing is left to read back, so [`past`] checks the answers that readers
//! and writers got. [`identity`] checks which incarnation may answer when.

mod identity;
mod past;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::{FinalLog, Findings, fencing};
use crate::{
    history::History,
    ids::{Incarnation, Moment, OpId},
    op::{Answer, Identity, Op},
};

/// Which incarnation each call was about.
#[derive(Debug)]
pub(super) struct Lives<'a> {
    of: HashMap<OpId, &'a Identity>,
    names: BTreeSet<&'a str>,
    /// By log, in the order of the positions of their answers.
    ranks: BTreeMap<&'a str, Vec<Ranked>>,
}

/// One of the incarnations of a log.
#[derive(Clone, Copy, Debug)]
struct Ranked {
    incarnation: Incarnation,
    /// Its first answer that reflects the present. A read of an older state may show a log whose
    /// creation was committed but not yet acknowledged.
    first: Option<(Moment, OpId)>,
    /// The range of the log indexes of its answers. One without a stamp counts as `u64::MAX`.
    lowest_index: u64,
    highest_index: u64,
}

/// Whether the answer must reflect everything that was answered before the call.
fn ordered(op: &Op) -> bool {
    op.call.linearizable() != Some(false)
}

impl<'a> Lives<'a> {
    /// The incarnations in a history.
    pub(super) fn of(history: &'a History) -> Self {
        let of: HashMap<OpId, &Identity> =
            history.identities.iter().map(|identity| (identity.op, identity)).collect();
        let about = history.ops.iter().filter(|op| of.contains_key(&op.id));
        let names = about.map(|op| op.call.log()).collect();
        let mut this = Self { of, names, ranks: BTreeMap::new() };
        let mut seen: BTreeMap<&str, BTreeMap<Incarnation, Ranked>> = BTreeMap::new();
        for op in &history.ops {
            let (Some(incarnation), Some(returned)) = (this.answered(op), op.returned) else {
                continue;
            };
            let index = op.answer.stamp().map_or(u64::MAX, |stamp| stamp.log_index);
            let new =
                Ranked { incarnation, first: None, lowest_index: index, highest_index: index };
            let life = seen.entry(op.call.log()).or_default().entry(incarnation).or_insert(new);
            life.lowest_index = life.lowest_index.min(index);
            life.highest_index = life.highest_index.max(index);
            if ordered(op) {
                let this = (returned, op.id);
                life.first = Some(life.first.map_or(this, |first| first.min(this)));
            }
        }
        for (log, lives) in seen {
            let mut ranked: Vec<_> = lives.into_values().collect();
            // After a handover, incarnations are random numbers. Without stamps, time gives the order.
            ranked.sort_by_key(|life| {
                let time = life.first.filter(|_| life.lowest_index == u64::MAX);
                (life.lowest_index, life.highest_index, time)
            });
            this.ranks.insert(log, ranked);
        }
        this
    }

    /// The incarnation that answered, if that is known. A refusal comes from none.
    pub(super) fn answered(&self, op: &Op) -> Option<Incarnation> {
        let identity = self.of.get(&op.id)?;
        match op.answer {
            Answer::Refused { .. } | Answer::Unknown { .. } => None,
            _ => identity.answered.or(identity.asked),
        }
    }

    /// Whether this name stands for several logs.
    pub(super) fn has(&self, log: &str) -> bool {
        self.names.contains(log)
    }

    fn asked(&self, op: &Op) -> Option<Incarnation> {
        self.of.get(&op.id)?.asked
    }

    /// The calls that this incarnation answered or, where that is not known, may have executed.
    pub(super) fn ops<'h>(
        &'h self,
        history: &'h History,
        log: &'h str,
        incarnation: Option<Incarnation>,
    ) -> impl Iterator<Item = &'h Op> {
        let may_be =
            move |about: Option<Incarnation>| about.is_none_or(|about| Some(about) == incarnation);
        let on_log = history.ops.iter().filter(move |op| op.call.log() == log);
        on_log.filter(move |op| {
            incarnation.is_none() || may_be(self.answered(op).or_else(|| self.asked(op)))
        })
    }

    /// The first operation that was answered by a later incarnation before `before`, if there is one.
    pub(super) fn replaced_before(&self, op: &Op, before: Moment) -> Option<OpId> {
        let incarnation = self.answered(op)?;
        let ranks = self.ranks.get(op.call.log())?;
        let rank = ranks.iter().position(|life| life.incarnation == incarnation)?;
        let later = ranks[rank + 1..].iter().filter_map(|life| life.first);
        later.filter(|(returned, _)| *returned < before).min().map(|(_, op)| op)
    }

    /// Checks all logs that are deleted in the history.
    pub(super) fn check(
        &self,
        history: &History,
        logs: &BTreeMap<String, FinalLog>,
        found: &mut Findings,
    ) {
        identity::never_reused(history, self, found);
        for name in &self.names {
            let ops: Vec<&Op> = history.ops.iter().filter(|op| op.call.log() == *name).collect();
            let last = logs.get(*name);
            identity::check(name, &ops, self, found);
            if let Some(last) = last {
                identity::at_the_end(name, &ops, last, self, found);
            }
            // Epochs rise across incarnations: a writer fenced off in one stays so in the next.
            fencing::granted_once_and_upwards(name, &ops, found);
            past::check(name, &ops, last, self, found);
        }
    }
}
