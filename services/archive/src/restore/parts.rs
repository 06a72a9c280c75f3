//! Where in the archive each part of a log comes from, and the order in which parts are read.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use quorate_archive::Span;

use super::{archived::Round, plan::Log};

/// What a part supplies, in the order of writing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    StoredRows,
    /// Records from before a table's copy, which are written as rows.
    RowRecords,
    Records,
}

/// Consecutive offsets of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub kind: Kind,
    /// The round that has them. `None`: they are lost.
    pub round: Option<Round>,
    /// With the name and the incarnation that this round knows.
    pub span: Span,
    /// Its blocks were read, and are intact.
    pub is_checked: bool,
}

impl Part {
    pub fn new(kind: Kind, round: Round, span: Span) -> Self {
        Self { kind, round: Some(round), span, is_checked: false }
    }

    pub fn within(&self, offsets: Range<u64>) -> Self {
        Self { span: self.span.within(&offsets), ..self.clone() }
    }

    pub fn is_lost(&self) -> bool {
        self.round.is_none()
    }

    /// The same offsets, taken from `others` wherever one of those has them.
    pub fn overlaid(&self, mut others: Vec<Self>) -> Vec<Self> {
        others.sort_by_key(|other| other.span.from_offset);
        let mut rest = self.span.offsets();
        let mut parts = Vec::new();
        for other in others {
            let other = other.within(rest.clone());
            if !other.span.offsets().is_empty() {
                parts.push(self.within(rest.start..other.span.from_offset));
                rest.start = other.span.to_offset;
                parts.push(other);
            }
        }
        parts.push(self.within(rest));
        join(&mut parts);
        parts
    }
}

/// Removes empty parts, and joins those that continue each other.
pub(super) fn join(parts: &mut Vec<Part>) {
    parts.retain(|part| !part.span.offsets().is_empty());
    parts.dedup_by(|next, part| {
        let continues = part.span.to_offset == next.span.from_offset
            && (part.kind, part.round, part.is_checked) == (next.kind, next.round, next.is_checked)
            && (&part.span.log, part.span.incarnation) == (&next.span.log, next.span.incarnation);
        if continues {
            part.span.to_offset = next.span.to_offset;
        }
        continues
    });
}

/// One sequential read of a chain, for many logs.
pub(super) struct Pass {
    pub kind: Kind,
    pub round: Option<Round>,
    /// By the name in the archive.
    pub members: BTreeMap<String, Member>,
}

/// A log's share of a pass.
pub(super) struct Member {
    /// Indexes into the logs, and into this log's parts.
    pub log: usize,
    pub part: usize,
    pub span: Span,
}

impl Pass {
    pub fn spans(&self) -> Vec<Span> {
        self.members.values().map(|member| member.span.clone()).collect()
    }
}

/// Groups the wanted parts into passes that keep each log's order.
pub(super) fn passes(logs: &[Log], is_wanted: impl Fn(&Part) -> bool) -> Vec<Pass> {
    let mut queues: Vec<(usize, VecDeque<usize>)> = Vec::new();
    for (index, log) in logs.iter().enumerate() {
        queues
            .push((index, (0..log.parts.len()).filter(|at| is_wanted(&log.parts[*at])).collect()));
    }
    let mut passes = Vec::new();
    loop {
        queues.retain(|(_, queue)| !queue.is_empty());
        let next = queues.iter().map(|(log, queue)| &logs[*log].parts[queue[0]]);
        let Some((kind, round)) = next.map(|part| (part.kind, part.round)).min() else {
            return passes;
        };
        let mut members = BTreeMap::new();
        for (log, queue) in &mut queues {
            let part = &logs[*log].parts[queue[0]];
            // A log and its earlier restore under another name have the same history.
            if (part.kind, part.round) == (kind, round) && !members.contains_key(&part.span.log) {
                let member = Member { log: *log, part: queue[0], span: part.span.clone() };
                members.insert(part.span.log.clone(), member);
                queue.pop_front();
            }
        }
        passes.push(Pass { kind, round, members });
    }
}
