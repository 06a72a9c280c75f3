//! Several `quorate lock` commands compete for one lock, while its holders are evicted and killed.
//! `contender` runs them, and `checker` has the rules.

mod checker;
mod contender;

use std::{fs::File, sync::Arc};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::history::Event;
use tokio::{task::JoinSet, time::Instant};

use self::contender::{Contest, LEASE};
use crate::{
    finding::Finding,
    record::Recorder,
    wait::{TIMEOUT, until_slowly},
    world::World,
};

const CONTENDERS: usize = 5;

/// One overlap often causes many more, so only the first ones are reported.
const EXAMPLES: usize = 3;

/// The file in a run's folder with the messages of the commands.
const MESSAGES: &str = "locks.log";

/// What was checked so far, at all sites.
#[derive(Clone, Copy, Debug, Default)]
struct Coverage {
    holders: usize,
    evictions: usize,
}

/// The running commands, which are killed when this is dropped.
#[derive(Debug)]
pub(super) struct LocksLoad {
    contest: Arc<Contest>,
    site: usize,
    /// Leases may end early.
    has_fast_clocks: bool,
    recorder: Recorder,
    coverage: Coverage,
    /// They end only if they fail.
    contenders: JoinSet<Result<()>>,
}

impl LocksLoad {
    /// Starts the contenders for a new lock at this site.
    pub(super) fn start(world: &World, site: usize, has_fast_clocks: bool) -> Result<Self> {
        let recorder = world.recorder.clone();
        let contest = Arc::new(Contest {
            site: world.site(site),
            client: world.site(site).client()?.with_timeout(LEASE),
            name: format!("contested-{}", recorder.process().0),
            messages: File::options().create(true).append(true).open(world.dir.join(MESSAGES))?,
            began: Instant::now(),
            tenures: Default::default(),
        });
        let mut contenders = JoinSet::new();
        for _ in 0..CONTENDERS {
            contenders.spawn(recorder.clone().noting_failure(contest.clone().contend()));
        }
        Ok(Self {
            contest,
            site,
            has_fast_clocks,
            recorder,
            coverage: Coverage::default(),
            contenders,
        })
    }

    /// Waits until the lock has another holder.
    pub(super) async fn until_served(&self) -> Result<()> {
        let holders = || self.contest.tenures.lock().len();
        let before = holders();
        let has_changed = async || {
            ensure!(holders() > before, "nobody gets it; see {MESSAGES}");
            Ok(())
        };
        let changed = until_slowly("waiting for the lock", TIMEOUT, has_changed).await;
        changed.map_err(|why| Finding { name: "lock-stalled", what: format!("{why:#}") }.into())
    }

    /// Checks this lock, and continues with a new one at another site.
    pub(super) async fn move_to(&mut self, world: &World, site: usize) -> Result<()> {
        self.end_and_check().await?;
        *self = Self { coverage: self.coverage, ..Self::start(world, site, self.has_fast_clocks)? };
        Ok(())
    }

    /// Ends the commands, and checks everything.
    pub(super) async fn stop(mut self) -> Result<()> {
        self.end_and_check().await?;
        let Coverage { holders, evictions } = self.coverage;
        let summary = format!("the lock had {holders} holders, and {evictions} evictions");
        match evictions {
            0 => self.recorder.not_covered(summary),
            _ => self.recorder.summarize(summary),
        }
        Ok(())
    }

    async fn end_and_check(&mut self) -> Result<()> {
        self.contenders.try_join_next().transpose().context("a contender panicked")?.transpose()?;
        self.contenders.shutdown().await;
        let tenures = self.contest.tenures.lock();
        self.coverage.holders += tenures.len();
        // The last holder has no successor that could have started too early.
        let succeeded = tenures.iter().rev().skip(1);
        self.coverage.evictions += succeeded.filter(|tenure| tenure.was_evicted).count();
        let seen = serde_json::json!({ "locks": *tenures });
        self.recorder.add(Event::Application { at: self.recorder.moment(), site: self.site, seen });
        let lease_ms = (!self.has_fast_clocks).then_some(LEASE.as_millis() as u64);
        let checked = checker::check(&tenures, lease_ms);
        checked.findings.iter().take(EXAMPLES).for_each(|finding| self.recorder.found(finding));
        checked
            .doubts
            .into_iter()
            .take(EXAMPLES)
            .for_each(|doubt| self.recorder.not_covered(doubt));
        Ok(())
    }
}
