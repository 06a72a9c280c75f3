//! What an operation works with, and how it takes turns with the fault that strikes during it.

use std::time::Duration;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use quorate_jepsen_core::seed::Seed;
use quorate_local::Deadline;
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::sleep};

use crate::{
    finding::Finding, nemesis::strike::Phase, wait::TIMEOUT, workload::loads::Loads, world::World,
};

/// Between two attempts of a step.
const RETRY_EVERY: Duration = Duration::from_millis(400);

/// When a fault strikes during an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cue {
    /// The fault is on when the operation begins.
    Before,
    /// So long after it has begun, or at its critical moment if that comes first.
    AfterMs(u64),
    /// At its critical moment, such as a crash point, or just after a command has reported success.
    Critical,
}

/// The site and the group that an operation changes. Its fault aims there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub site: usize,
    pub group: u32,
}

/// One operation while it runs.
pub struct Context<'a> {
    pub world: &'a World,
    pub loads: &'a Loads,
    /// How far the fault has come. It stays at [`Phase::Waiting`] if there is none.
    pub phase: watch::Sender<Phase>,
    cue: Option<Cue>,
    place: watch::Sender<Option<Place>>,
    is_critical: watch::Sender<bool>,
    seed: Mutex<Seed>,
}

impl<'a> Context<'a> {
    /// Without a cue, no fault strikes.
    #[must_use]
    pub fn new(world: &'a World, loads: &'a Loads, cue: Option<Cue>, seed: Seed) -> Self {
        Self {
            world,
            loads,
            phase: watch::Sender::new(Phase::Waiting),
            cue,
            place: watch::Sender::new(None),
            is_critical: watch::Sender::new(false),
            seed: Mutex::new(seed),
        }
    }

    /// A new source of random choices.
    #[must_use]
    pub fn seed(&self) -> Seed {
        Seed::new(self.seed.lock().next_u64())
    }

    /// When the fault strikes, if there is one.
    #[must_use]
    pub fn cue(&self) -> Option<Cue> {
        self.cue
    }

    /// Adds a line to the history, and prints it.
    pub fn note(&self, what: impl Into<String>) {
        self.world.recorder.fault(what);
    }

    /// Ends the preparation. From here on, the fault may strike.
    pub async fn begin(&self, place: Place) {
        self.place.send_replace(Some(place));
        if self.cue == Some(Cue::Before) {
            self.reach(Phase::On).await;
        }
    }

    /// Marks the moment at which a fault would do the most harm. It strikes now, unless it has.
    pub async fn critical(&self) {
        assert!(self.cue.is_none() || self.place.borrow().is_some(), "`begin` comes first");
        self.is_critical.send_replace(true);
        self.reach(Phase::On).await;
    }

    /// Waits until the fault has struck and was healed. The nodes may still be recovering.
    pub async fn healed(&self) {
        self.critical().await;
        self.reach(Phase::Healed).await;
    }

    async fn reach(&self, wanted: Phase) {
        if self.cue.is_some() {
            let mut phase = self.phase.subscribe();
            phase.wait_for(|phase| *phase >= wanted).await.expect("this owns the sender");
        }
    }

    /// Whether a fault has struck. Deadlines apply only if none has.
    #[must_use]
    pub fn is_disturbed(&self) -> bool {
        *self.phase.borrow() > Phase::Waiting
    }

    /// Does a step that must succeed. If a fault has struck, a failed step is repeated after healing.
    pub async fn step<T>(&self, what: &str, mut step: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        match step().await {
            Err(why) if self.is_disturbed() && !why.is::<Finding>() => {
                self.note(format!("interrupted: {what}: {why:#}"));
                self.reach(Phase::Healed).await;
                self.until(what, step).await
            }
            result => result.with_context(|| what.to_owned()),
        }
    }

    /// Repeats an attempt until it succeeds or has a finding. Time under a fault doesn't count.
    pub async fn until<T>(
        &self,
        what: &str,
        mut attempt: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        let mut deadline = Deadline::after(TIMEOUT);
        loop {
            if matches!(*self.phase.borrow(), Phase::Injecting | Phase::On) {
                deadline = Deadline::after(TIMEOUT);
            }
            match attempt().await {
                Err(why) if !why.is::<Finding>() && !deadline.has_passed() => {
                    self.world.machines().iter().try_for_each(|machine| machine.check_alive())?;
                    sleep(RETRY_EVERY).await;
                }
                result => return result.with_context(|| what.to_owned()),
            }
        }
    }

    /// For the driver: waits for the cue, and returns where the fault aims.
    pub async fn cued(&self) -> Place {
        let mut place = self.place.subscribe();
        let place = *place.wait_for(Option::is_some).await.expect("this owns the sender");
        let critical = async {
            let mut is_critical = self.is_critical.subscribe();
            is_critical.wait_for(|is| *is).await.expect("this owns the sender");
        };
        match self.cue {
            Some(Cue::AfterMs(ms)) => tokio::select! {
                () = critical => {}
                () = sleep(Duration::from_millis(ms)) => {}
            },
            Some(Cue::Critical) => critical.await,
            Some(Cue::Before) | None => {}
        }
        place.expect("it was waited for")
    }
}
