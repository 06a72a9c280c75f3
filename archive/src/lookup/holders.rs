//! Which chains have records of a log, under its own incarnation or that of an ancestor.

use std::{collections::HashSet, sync::Arc};

use futures::FutureExt;
use quorate_proto::v1::LogInfo;

use super::{Key, Lookup, heads::Snapshot, memory_of};
use crate::{Error, Point, Result, Span};

/// Consecutive records in one chain.
pub(super) struct Holder {
    /// A round that has all of them.
    pub(super) head: Arc<Point>,
    pub(super) span: Span,
}

impl Holder {
    pub(super) fn key(&self) -> Key {
        (self.span.log.clone(), self.span.incarnation)
    }

    pub(super) fn has(&self, offset: u64) -> bool {
        self.span.offsets().contains(&offset)
    }
}

/// Adds what the log `name` of `head` has of `log`.
fn add(holders: &mut Vec<Holder>, head: &Arc<Point>, log: &LogInfo, name: &str) {
    // An original that lives on next to its copy keeps the say over its records.
    let original = head.log(name).filter(|_| name != log.name);
    let allowed = original.map_or(0, |original| original.trimmed_on_request)..u64::MAX;
    let spans = head.records_of(log, name).into_iter().map(|span| span.within(&allowed));
    let spans = spans.filter(|span| !span.offsets().is_empty());
    holders.extend(spans.map(|span| Holder { head: head.clone(), span }));
}

impl Lookup {
    /// The records of a log. The chains' last rounds are enough if they have `offset`. Otherwise it
    /// searches for ancestors that have ended or have another name, once for each log and chain.
    pub(super) async fn holders(
        &self,
        heads: &Snapshot,
        log: &LogInfo,
        offset: u64,
    ) -> Result<Vec<Holder>> {
        let mut holders = Vec::new();
        for head in &heads.points {
            add(&mut holders, head, log, &log.name);
        }
        let is_inherited = log.lineage.last().is_some_and(|fork| offset < fork.next_offset);
        if !is_inherited || holders.iter().any(|holder| holder.has(offset)) {
            return Ok(holders);
        }
        for head in &heads.points {
            let endings = self.ancestors(head, log).await?;
            for ending in endings.iter() {
                for info in ending.logs().map(|ancestor| &ancestor.info) {
                    let is_alive = head.incarnation(&info.name, info.incarnation).is_some();
                    add(&mut holders, if is_alive { head } else { ending }, log, &info.name);
                }
            }
        }
        Ok(holders)
    }

    async fn ancestors(&self, head: &Point, log: &LogInfo) -> Result<Arc<Vec<Arc<Point>>>> {
        let wanted: HashSet<u64> = log.lineage.iter().map(|fork| fork.incarnation).collect();
        let search = async {
            let endings = self.archive().await?.endings(head, &wanted).await?;
            let bytes: usize = endings.iter().map(memory_of).sum();
            Ok::<_, Error>((endings.into_iter().map(Arc::new).collect::<Vec<_>>(), bytes))
        };
        let key = (log.name.clone(), log.incarnation);
        self.0.ancestors.get((key, head.header().chain), search.boxed()).await
    }
}
