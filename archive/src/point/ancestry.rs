//! What a round has of a log and of its ancestors.

use quorate_proto::v1::LogInfo;

use super::Point;
use crate::Span;

/// Below this offset, `other` has the records of `log`. `None` unless it is that log or an ancestor.
/// Siblings and successors don't count, because a restore may have given them placeholders.
fn inherited_until(log: &LogInfo, other: &LogInfo) -> Option<u64> {
    // Unrelated clusters give out the same incarnations, and a restore only adds a prefix to a name.
    if log.created_ms != other.created_ms || !log.name.ends_with(&other.name) {
        return None;
    }
    if log.incarnation == other.incarnation {
        return (log.name == other.name).then_some(u64::MAX);
    }
    log.inherits_until(other.incarnation)
}

impl Point {
    /// The records of `log` that the chain has as those of its log `name`, in order. Each span has
    /// the incarnation under which it is stored.
    #[must_use]
    pub fn records_of(&self, log: &LogInfo, name: &str) -> Vec<Span> {
        let Some(other) = self.log(name) else { return Vec::new() };
        let Some(until) = inherited_until(log, &other.info) else { return Vec::new() };
        let incarnation = other.info.incarnation;
        let spans = self.archived(name, incarnation).into_iter().map(|offsets| Span {
            log: name.to_owned(),
            incarnation,
            from_offset: offsets.start,
            to_offset: offsets.end.min(until),
        });
        self.as_stored(spans)
    }

    /// Divides the spans among the incarnations under which their records are stored.
    pub(crate) fn as_stored(&self, spans: impl IntoIterator<Item = Span>) -> Vec<Span> {
        let mut stored = Vec::new();
        for span in spans {
            let Some(log) = self.incarnation(&span.log, span.incarnation) else {
                stored.push(span);
                continue;
            };
            for (incarnation, offsets) in log.stored_as() {
                stored.push(Span { incarnation, ..span.within(&offsets) });
            }
        }
        stored.retain(|span| !span.offsets().is_empty());
        stored
    }

    /// This round without the logs of other names.
    pub(crate) fn only(&self, name: &str) -> Self {
        let blocks = self.blocks.range((name.to_owned(), 0)..=(name.to_owned(), u64::MAX));
        let log = self.logs.get(name).map(|log| (name.to_owned(), log.clone()));
        Self {
            header: self.header.clone(),
            logs: log.into_iter().collect(),
            gaps: self.gaps.iter().filter(|gap| gap.log == name).cloned().collect(),
            blocks: blocks.map(|(key, blocks)| (key.clone(), blocks.clone())).collect(),
            ..Self::default()
        }
    }

    /// These logs as the state before the first round of another chain.
    pub(crate) fn before_chain(self, chain: u64) -> Self {
        Self { logs: self.logs, principals: self.principals, ..Self::empty(chain) }
    }
}
