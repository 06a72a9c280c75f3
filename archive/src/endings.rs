//! The last state of logs that a chain may have seen deleted or replaced.

use std::collections::{BTreeMap, HashSet};

use futures::{StreamExt, stream};

use crate::{Archive, Point, Result, error::split_damage, task};

/// Indexes that are fetched at once.
const PARALLEL_INDEXES: usize = 4;

struct Endings<'a> {
    incarnations: &'a HashSet<u64>,
    /// By name and incarnation.
    found: BTreeMap<(String, u64), Point>,
}

impl Endings<'_> {
    /// Keeps the wanted logs of `point` that `later` lacks.
    fn compare(&mut self, point: &Point, later: &Point) {
        for info in point.logs().map(|log| &log.info) {
            if self.incarnations.contains(&info.incarnation)
                && later.incarnation(&info.name, info.incarnation).is_none()
            {
                self.found.insert((info.name.clone(), info.incarnation), point.only(&info.name));
            }
        }
    }

    /// Adds the logs that end in the period between the two points.
    async fn add_period(&mut self, archive: &Archive, mut point: Point, end: &Point) -> Result<()> {
        self.compare(&point, end);
        let mut ended = Vec::new();
        for (key, blocks) in &end.blocks {
            if self.incarnations.contains(&key.1) && end.incarnation(&key.0, key.1).is_none() {
                ended.extend(blocks.last().map(|block| (block.round, key.clone())));
            }
        }
        ended.sort_unstable();
        for (round, key) in ended {
            // What a lost round has added shows as missing blocks.
            archive.replay_past_damage(&mut point, round).await?;
            if point.incarnation(&key.0, key.1).is_some() {
                let ending = point.only(&key.0);
                self.found.insert(key, ending);
            }
        }
        Ok(())
    }
}

impl Archive {
    /// For each log that the chain has had with one of these incarnations, a point that has only
    /// this log, with all its records up to `head`. It reads every index of the chain.
    pub async fn endings(&self, head: &Point, incarnations: &HashSet<u64>) -> Result<Vec<Point>> {
        let chain = head.header().chain;
        let archive = self.clone();
        let fetch = move |period: u64| {
            let archive = archive.clone();
            task::spawn(async move { (period, archive.index(chain, period).await) })
        };
        let periods = stream::iter(1..head.header().period);
        let mut indexes = periods.map(fetch).buffered(PARALLEL_INDEXES).boxed();
        let mut endings = Endings { incarnations, found: BTreeMap::new() };
        let mut start = Point::empty(chain);
        while let Some((period, index)) = indexes.next().await {
            let end = match split_damage(index)? {
                Ok(index) => index,
                Err(_) => {
                    let mut end = start.clone();
                    self.replay_period(&mut end, period).await?;
                    end
                }
            };
            endings.add_period(self, start, &end).await?;
            start = end;
        }
        endings.add_period(self, start, head).await?;
        endings.compare(head, &Point::empty(chain));
        Ok(endings.found.into_values().collect())
    }
}
