//! What a neighbour has achieved on each of its paths into the cluster.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::{nemesis::strike::Effect, wait::TIMEOUT};

/// The effects so far, by their description.
#[derive(Debug, Default)]
pub(super) struct Tally(Mutex<BTreeMap<String, Line>>);

#[derive(Debug, Default)]
struct Line {
    count: u64,
    first_error: Option<String>,
}

impl Tally {
    /// Makes an attempt, and records its error if it fails or takes too long. That is no finding,
    /// because the cluster may turn a neighbour away.
    pub(super) async fn attempt<T>(
        &self,
        what: &str,
        attempt: impl Future<Output = Result<T>>,
    ) -> Option<T> {
        self.0.lock().entry(what.to_owned()).or_default();
        match timeout(TIMEOUT, attempt).await.context("no answer").and_then(|result| result) {
            Ok(value) => Some(value),
            Err(why) => {
                let mut lines = self.0.lock();
                let line = lines.entry(what.to_owned()).or_default();
                line.first_error.get_or_insert_with(|| format!("{why:#}"));
                None
            }
        }
    }

    /// As [`Tally::attempt`], for an attempt whose success is an effect.
    pub(super) async fn count_success<T>(
        &self,
        what: &str,
        attempt: impl Future<Output = Result<T>>,
    ) -> Option<T> {
        self.attempt(what, attempt).await.inspect(|_| self.count(what))
    }

    pub(super) fn count(&self, what: &str) {
        self.0.lock().entry(what.to_owned()).or_default().count += 1;
    }

    /// Its count is the lowest of all, so that a path without an effect can't hide among the others.
    pub(super) fn effect(&self) -> Effect {
        let lines = self.0.lock();
        let texts = lines.iter().map(|(what, line)| match &line.first_error {
            Some(error) => format!("{what}: {} (first error: {error})", line.count),
            None => format!("{what}: {}", line.count),
        });
        Effect {
            count: lines.values().map(|line| line.count).min().unwrap_or_default(),
            what: texts.collect::<Vec<_>>().join(", "),
        }
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[tokio::test]
    async fn a_neighbour_has_an_effect_only_if_each_of_its_paths_has_one() {
        let tally = Tally::default();
        assert_eq!(tally.effect().count, 0);
        tally.count_success("tails", async { Ok(()) }).await;
        assert_eq!(tally.effect().count, 1);
        tally.count_success::<()>("fetches", async { Err(anyhow!("closed")) }).await;
        let what = "fetches: 0 (first error: closed), tails: 1".to_owned();
        assert_eq!(tally.effect(), Effect { count: 0, what });
    }
}
