//! Finding the last round that had a log.

use futures::{StreamExt, TryStreamExt, stream};

use crate::{Archive, Point, Result, format::Header};

/// Rounds that are fetched at once.
const PARALLEL_ROUNDS: usize = 8;

impl Archive {
    /// The last round up to `point`, in its chain, that has a log with a `wanted` name. A log that
    /// was created and deleted within one period, and had no records, is not found.
    pub async fn last_seen(
        &self,
        point: &Point,
        wanted: impl Fn(&str) -> bool,
    ) -> Result<Option<Header>> {
        let has = |point: &Point| point.logs().any(|log| wanted(&log.info.name));
        if has(point) {
            return Ok(Some(point.header().clone()));
        }
        let (chain, mut end) = (point.header().chain, point.clone());
        while end.header().round > 0 {
            let start = self.last_index(chain, end.header().period.saturating_sub(1)).await?;
            // Only then can the period have deleted such a log.
            if has(&start) || end.blocks.keys().any(|(log, _)| wanted(log)) {
                let numbers = (start.header().round + 1..=end.header().round).rev();
                let fetch = |number| async move {
                    self.round(chain, number).await.map(|round| (number, round.message))
                };
                let mut rounds = stream::iter(numbers).map(fetch).buffered(PARALLEL_ROUNDS);
                while let Some((number, round)) = rounds.try_next().await? {
                    if round.deleted_logs.iter().any(|log| wanted(log)) {
                        return self.header(chain, number - 1).await.map(Some);
                    }
                }
            }
            end = start;
        }
        Ok(None)
    }
}
