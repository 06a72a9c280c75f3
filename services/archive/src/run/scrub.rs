//! Reads back what is stored, so that damage is found before a restore needs the data.
//!
//! Each chain has a mark in the store that cycles through its rounds. A sweep advances it in proportion
//! to the time that has passed, so it makes no difference how often the archiver is started.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    time::{Duration, Instant},
};

use quorate_archive::{Chain, Error, Verifier};
use quorate_kit::output::progress::Progress;

use super::{
    archiver::Archiver,
    problem::{Problem, warn},
};
use crate::{chains, gaps};

/// The time for one cycle at a chain's present size. Half a week, so that the cycle of a growing
/// chain ends within a whole one.
const CYCLE: Duration = Duration::from_secs(7 * 86_400 / 2);

/// A sweep first loads the chain's state at the mark, so sweeps are rare.
const SWEEP_EVERY: Duration = Duration::from_secs(3600);

/// How much work a restart may lose.
const SAVE_EVERY: Duration = Duration::from_secs(10);

/// A chain's verification keeps failing once it has failed for this long, or for `--alarm-after`.
const FAILING_AFTER: Duration = Duration::from_secs(180);

pub async fn keep_verifying(archiver: &Archiver) -> Infallible {
    let mut trouble = archiver.trouble("verify the archive");
    let mut swept = BTreeMap::<u64, Instant>::new();
    let mut failing_since = BTreeMap::<u64, Instant>::new();
    let mut recorded = BTreeSet::new();
    let limit = archiver.timing.limit.unwrap_or(FAILING_AFTER).min(FAILING_AFTER);
    let mut scrub = Scrub::new(archiver, Progress::none());
    loop {
        let sound: Vec<Chain> = archiver.chains().into_iter().filter(chains::is_sound).collect();
        swept.retain(|number, _| sound.iter().any(|chain| chain.number == *number));
        for chain in sound.iter().rev() {
            // The previous archiver may have stopped just before a sweep.
            let unknown = archiver.downtime + SWEEP_EVERY;
            let time = swept.get(&chain.number).map_or(unknown, Instant::elapsed);
            if time >= SWEEP_EVERY {
                let began = Instant::now();
                let Err(mut problem) = scrub.sweep(chain, time).await else {
                    swept.insert(chain.number, began);
                    failing_since.remove(&chain.number);
                    continue;
                };
                let since = *failing_since.entry(chain.number).or_insert_with(Instant::now);
                if since.elapsed() >= limit && recorded.insert(chain.number) {
                    problem = record_failure(archiver, chain.number, problem).await;
                }
                trouble.back_off(problem).await;
            }
        }
        failing_since.retain(|number, _| sound.iter().any(|chain| chain.number == *number));
        recorded.retain(|number| failing_since.contains_key(number));
        if failing_since.is_empty() {
            trouble.succeeded();
            archiver.unverified.set(false);
        }
        tokio::time::sleep(archiver.timing.every.min(Duration::from_secs(1))).await;
    }
}

/// Raises the alarm for a chain that can't be read back, tells `archive status` why, and returns the
/// problem.
pub async fn record_failure(archiver: &Archiver, chain: u64, problem: Problem) -> Problem {
    archiver.unverified.set(true);
    if let Problem::Store(why) = &problem
        && let Err(error) =
            archiver.archive.record_failed_verification(chain, &why.to_string()).await
    {
        warn(archiver.output, &format!("can't record the failed verification: {error}"));
    }
    problem
}

/// How many of a chain's rounds are due after `time`. `chance`, from 0 to below 1, rounds the number
/// at random, so that many short times add up.
fn share(rounds: u64, time: Duration, chance: f64) -> u64 {
    ((rounds as f64 * time.div_duration_f64(CYCLE) + chance) as u64).min(rounds)
}

pub struct Scrub<'a> {
    archiver: &'a Archiver,
    progress: Progress,
    /// Read so far.
    pub bytes: u64,
}

impl<'a> Scrub<'a> {
    pub fn new(archiver: &'a Archiver, progress: Progress) -> Self {
        Self { archiver, progress, bytes: 0 }
    }

    /// Verifies the rounds that are due after `time`, and a full copy that was never verified.
    pub async fn sweep(&mut self, chain: &Chain, time: Duration) -> Result<(), Problem> {
        let archive = &self.archiver.archive;
        let has_failed = !archive.verification(chain.number).await?.failure.is_empty();
        let mut mark = archive.verified(chain.number).await?;
        let mut due =
            share(chain.last_round, time, rand::random()).max(u64::from(mark == 0 || has_failed));
        while due > 0 {
            let is_first = mark == 0;
            let after = if mark >= chain.last_round { 0 } else { mark };
            mark = chain.last_round.min(after + due);
            due -= mark - after;
            if !self.verify(chain.number, after, mark, true).await? {
                return Ok(());
            }
            if is_first || mark == chain.last_round {
                self.complete(chain.number, mark).await?;
            }
        }
        // The cycle may take days to return to the oldest objects.
        if let Some(point) = gaps::last_point(archive, &mut chain.clone()).await? {
            match archive.probe(&point).await {
                Err(Error::Damaged(damage)) => return self.archiver.condemn(&damage).await,
                probed => probed?,
            }
        }
        if has_failed {
            archive.record_failed_verification(chain.number, "").await?;
        }
        Ok(())
    }

    /// Verifies a round that was just written. Returns whether it is intact.
    pub async fn verify_round(&mut self, chain: u64, round: u64) -> Result<bool, Problem> {
        let is_intact = self.verify(chain, round - 1, round, round == 1).await?;
        if is_intact && round == 1 {
            self.complete(chain, round).await?;
        }
        Ok(is_intact)
    }

    async fn complete(&self, chain: u64, round: u64) -> Result<(), Error> {
        let now_ms = self.archiver.clock.now().earliest_ms;
        self.archiver.archive.record_verification(chain, round, now_ms).await
    }

    /// Verifies the rounds after `after`, up to `through`. Returns whether they are intact.
    async fn verify(
        &mut self,
        chain: u64,
        after: u64,
        through: u64,
        moves_mark: bool,
    ) -> Result<bool, Problem> {
        match self.read(chain, after, through, moves_mark).await {
            Ok(()) => Ok(true),
            Err(Error::Damaged(damage)) => self.archiver.condemn(&damage).await.map(|()| false),
            Err(error) => Err(error.into()),
        }
    }

    async fn read(
        &mut self,
        chain: u64,
        after: u64,
        through: u64,
        moves_mark: bool,
    ) -> Result<(), Error> {
        let Archiver { archive, output, args, .. } = self.archiver;
        let mut verifier = Verifier::new(archive, chain, after).await?.repair_indexes();
        let (mut saved, mut saved_at) = (after, Instant::now());
        while verifier.verified_round() < through {
            let began = Instant::now();
            let Some(step) = verifier.step().await? else { break };
            self.bytes += step.bytes;
            self.progress.moved(self.bytes, || format!("verifying chain {chain}"));
            for damage in step.findings {
                if damage.round.is_some() {
                    return Err(Error::Damaged(Box::new(damage)));
                }
                warn(*output, &format!("damage that affects no restore: {damage}"));
            }
            if moves_mark && verifier.verified_round() > saved && saved_at.elapsed() >= SAVE_EVERY {
                (saved, saved_at) = (verifier.verified_round(), Instant::now());
                archive.set_verified(chain, saved).await?;
            }
            if !args.once {
                // Leaves half of the time, and so of the bandwidth, to the rounds.
                tokio::time::sleep(began.elapsed()).await;
            }
        }
        if moves_mark {
            archive.set_verified(chain, through).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_runs_verify_as_much_as_one_long_run() {
        let chances = (0..1000).map(|n| (f64::from(n) + 0.5) / 1000.0);
        assert_eq!(chances.map(|chance| share(7, CYCLE / 1000, chance)).sum::<u64>(), 7);
        assert_eq!(share(7, CYCLE, 0.0), 7);
        assert_eq!(share(7, 100 * CYCLE, 0.99), 7);
        assert_eq!(share(7, Duration::ZERO, 0.99), 0);
    }
}
