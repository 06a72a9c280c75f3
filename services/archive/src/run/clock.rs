//! The time of rounds: this machine's while it agrees with the cluster, and otherwise the cluster's.

use std::{
    cell::Cell,
    convert::Infallible,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_client::{Client, copy::InspectRequest};
use quorate_kit::output::{Output, units};
use quorate_proto::time::{ANSWER_WITHIN, Time};

use super::{archiver::Archiver, problem::warn};

/// How often the nodes are asked while this machine's clock is in doubt, and otherwise.
const ASK_IN_DOUBT: Duration = Duration::from_secs(5);
const ASK_EVERY: Duration = Duration::from_secs(60);

/// A node's time, which the monotonic clock carries forward.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Reading {
    wall_ms: u64,
    asked: Instant,
    answered: Instant,
}

fn own_time() -> Time {
    Time::at(units::now_ms())
}

impl Reading {
    fn now(&self) -> Time {
        let since_answer = self.answered.elapsed();
        Time::reported(self.wall_ms, self.asked.elapsed(), since_answer)
    }
}

/// A reading with which at least this many agree, including itself.
fn agreed(readings: &[Reading], votes: usize) -> Option<Reading> {
    let clocks: Vec<Time> = readings.iter().map(Reading::now).collect();
    readings.iter().copied().find(|reading| reading.now().is_backed(&clocks, votes))
}

#[derive(Default)]
pub struct Clock {
    /// `None` until most nodes have agreed on a time.
    cluster: Cell<Option<Reading>>,
    has_warned: Cell<bool>,
}

impl Clock {
    pub fn now(&self) -> Time {
        let own = own_time();
        self.correction(own).unwrap_or(own)
    }

    /// The present, if the cluster has confirmed it.
    pub fn confirmed_ms(&self) -> Option<u64> {
        self.cluster.get().map(|_| self.now().latest_ms)
    }

    /// A time that both this machine and the cluster have reached. Deletions go by it.
    pub fn reached_by_all_ms(&self) -> u64 {
        self.now().earliest_ms.min(units::now_ms())
    }

    fn correction(&self, own: Time) -> Option<Time> {
        Some(self.cluster.get()?.now()).filter(|cluster| !cluster.agrees_with(own))
    }

    /// Asks the nodes. If too few answer or agree, the last result stays.
    pub async fn check(&self, client: &Client, patterns: &[String], output: Output) {
        let nodes = client.endpoints();
        let mut answers = FuturesUnordered::new();
        for node in &nodes {
            let client = client.pinned_to(node).with_timeout(ANSWER_WITHIN);
            let request = InspectRequest { patterns: patterns.to_vec(), with_rules: false };
            answers.push(async move {
                let asked = Instant::now();
                let wall_ms = client.inspect_for_archive(request).await.ok()?.wall_ms;
                Some(Reading { wall_ms, asked, answered: Instant::now() })
            });
        }
        let mut readings = Vec::new();
        while agreed(&readings, nodes.len() / 2 + 1).is_none()
            && let Some(answer) = answers.next().await
        {
            readings.extend(answer);
        }
        // One node of several never overrules this machine.
        let votes = (readings.len() / 2 + 1).max(nodes.len().min(2));
        self.cluster.set(agreed(&readings, votes).or(self.cluster.get()));
        let own = own_time();
        let correction = self.correction(own);
        if !self.has_warned.replace(correction.is_some())
            && let Some(cluster) = correction
        {
            let text = format!(
                "this machine's clock shows {}, and the cluster's {}. The archive gets the \
                 cluster's time. Correct the clock that is wrong",
                units::timestamp(own.earliest_ms),
                units::timestamp(cluster.earliest_ms)
            );
            warn(output, &text);
        }
    }
}

pub async fn keep_checking(archiver: &Archiver) -> Infallible {
    let Archiver { clock, client, args, output, .. } = archiver;
    loop {
        tokio::time::sleep(ASK_IN_DOUBT).await;
        let is_old = clock.cluster.get().is_none_or(|last| last.asked.elapsed() >= ASK_EVERY);
        if is_old || clock.correction(own_time()).is_some() {
            clock.check(client, &args.logs, *output).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn reading(wall_ms: u64) -> Reading {
        Reading { wall_ms, asked: Instant::now(), answered: Instant::now() }
    }

    #[test]
    fn one_wrong_node_is_outvoted() {
        let right = reading(DAY_MS);
        let readings = [reading(9 * DAY_MS), right, right];
        assert_eq!(agreed(&readings, 2), Some(right));
        assert_eq!(agreed(&readings[..2], 2), None);
    }

    #[test]
    fn rounds_get_the_clusters_time_and_deletions_the_earlier_one() {
        let own_ms = units::now_ms();
        for cluster_ms in [own_ms - DAY_MS, own_ms + DAY_MS] {
            let clock = Clock { cluster: Cell::new(Some(reading(cluster_ms))), ..Clock::default() };
            assert!(clock.now().earliest_ms.abs_diff(cluster_ms) < DAY_MS / 2);
            assert!(clock.reached_by_all_ms().abs_diff(cluster_ms.min(own_ms)) < DAY_MS / 2);
        }
    }
}
