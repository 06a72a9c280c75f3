//! Which chains have records of a log, under its own incarnation or that of an ancestor.

use std::{collections::HashSet, sync::Arc};

use futures::FutureExt;
use quorate_proto::v1::LogInfo;

use super::{Key, Lookup, heads::Snapshot, memory_of};
use crate::{Error, Point, Result, Span};

/// See [`Archive::endings`](crate::Archive::endings).
pub(super) type Endings = Vec<Arc<Point>>;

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
        if is_inherited && !holders.iter().any(|holder| holder.has(offset)) {
            for head in &heads.points {
                let endings = self.ancestors(head, log).await?;
                for ending in endings.iter() {
                    for info in ending.logs().map(|ancestor| &ancestor.info) {
                        let is_alive = head.incarnation(&info.name, info.incarnation).is_some();
                        add(&mut holders, if is_alive { head } else { ending }, log, &info.name);
                    }
                }
            }
        }
        holders.retain(|holder| holder.span.to_offset > offset);
        for holder in &mut holders {
            self.anchor(holder, log).await?;
        }
        Ok(holders)
    }

    /// A binary search over the periods needs the incarnation in the first or the last of them. If
    /// it is in neither, the holder gets an earlier head.
    async fn anchor(&self, holder: &mut Holder, log: &LogInfo) -> Result<()> {
        let key = holder.key();
        let header = holder.head.header();
        if holder.head.incarnation(&key.0, key.1).is_some()
            || header.period == 1
            || self.extract(header.chain, 1, &key).await?.end.is_some()
        {
            return Ok(());
        }
        let endings = self.endings(&holder.head, log.incarnation, vec![key.1]).await?;
        if let Some(ending) = endings.iter().find(|point| point.log(&key.0).is_some()) {
            holder.head = ending.clone();
        }
        Ok(())
    }

    async fn ancestors(&self, head: &Point, log: &LogInfo) -> Result<Arc<Endings>> {
        let incarnations = log.lineage.iter().map(|fork| fork.incarnation).collect();
        self.endings(head, log.incarnation, incarnations).await
    }

    /// Cached for each successor, because a later one may inherit more records.
    async fn endings(
        &self,
        head: &Point,
        successor: u64,
        incarnations: Vec<u64>,
    ) -> Result<Arc<Endings>> {
        let wanted: HashSet<u64> = incarnations.iter().copied().collect();
        let search = async {
            // The result is kept, so it must not come from a head that is older than the successor.
            let archive = self.archive().await?;
            let fresh = self.0.heads.refresh(&archive).await?;
            let newer = fresh.points.iter().find(|it| it.header().chain == head.header().chain);
            let endings = archive.endings(newer.map_or(head, |newer| &**newer), &wanted).await?;
            let bytes: usize = endings.iter().map(memory_of).sum();
            Ok::<_, Error>((endings.into_iter().map(Arc::new).collect::<Vec<_>>(), bytes))
        };
        self.0.endings.get((successor, incarnations, head.header().chain), search.boxed()).await
    }
}
