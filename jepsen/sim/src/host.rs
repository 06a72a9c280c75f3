//! A host: an async runtime with a paused clock, which the world moves at the host's own rate.
//!
//! All code of a node runs on its host's runtime, unchanged. A crash drops the runtime with all its
//! tasks. During a pause the runtime is not run, while its clock goes on. Drift moves the clock by more or
//! less than a tick per tick.
//!
//! A host never stops in the middle of a task: tasks run to their next await.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    future::Future,
    time::Duration,
};

use quorate_jepsen_core::seed::Seed;
use quorate_raft_node::clock::{BootInstant, Clock};
use tokio::{
    runtime::{Builder, Handle, RngSeed, Runtime},
    time::Instant,
};

use crate::world::{self, HostId};

thread_local! {
    static HANDLES: RefCell<BTreeMap<HostId, Handle>> = const { RefCell::new(BTreeMap::new()) };
}

/// Starts a task on a host. Does nothing if the host is down.
pub fn spawn(host: HostId, task: impl Future<Output = ()> + Send + 'static) {
    let handle = HANDLES.with_borrow(|handles| handles.get(&host).cloned());
    if let Some(handle) = handle {
        drop(handle.spawn(task));
    }
}

/// A running host.
pub struct Host {
    id: HostId,
    runtime: Option<Runtime>,
    /// Its start, on the runtime's clock.
    started: Instant,
    /// Time since then on the host's own clock, in microseconds.
    elapsed_us: u64,
    /// For how long it was paused so far.
    stopped_ms: u64,
    /// How much faster its clock runs, in millionths.
    pub rate_ppm: i64,
}

impl Host {
    /// Starts a host; `life` counts its starts.
    #[must_use]
    pub fn start(id: HostId, life: u64, seed: &Seed) -> Self {
        let mut seed = seed.fork(&format!("host-{id}-{life}"));
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .rng_seed(RngSeed::from_bytes(&seed.next_u64().to_le_bytes()))
            .build()
            .expect("a runtime without I/O needs nothing of the system");
        HANDLES.with_borrow_mut(|handles| handles.insert(id, runtime.handle().clone()));
        let started = runtime.block_on(async { Instant::now() });
        Self { id, runtime: Some(runtime), started, elapsed_us: 0, stopped_ms: 0, rate_ppm: 0 }
    }

    fn within<T>(&self, work: impl FnOnce(&Runtime) -> T) -> T {
        let before = world::current();
        world::enter(self.id);
        #[cfg(feature = "planted")]
        quorate_state_machine::planted::thread::set_unseen(Duration::from_millis(self.stopped_ms));
        let done = work(self.runtime.as_ref().expect("a host has a runtime until it is dropped"));
        world::enter(before);
        done
    }

    /// Lets the host run for one tick of the world.
    pub fn step(&mut self) {
        let us = 1000 + self.rate_ppm / 1000;
        self.elapsed_us += u64::try_from(us).expect("no clock runs backwards");
        // Timers have a granularity of a millisecond.
        let target = self.started + Duration::from_millis(self.elapsed_us / 1000);
        self.within(|runtime| runtime.block_on(async { tokio::time::sleep_until(target).await }));
    }

    /// Ends a pause of this many ticks: the clock went on, so everything that became due is overdue at once.
    pub fn jump(&mut self, ticks: u64) {
        self.elapsed_us += ticks * 1000;
        self.stopped_ms += ticks;
        let target = self.started + Duration::from_millis(self.elapsed_us / 1000);
        self.within(|runtime| {
            runtime.block_on(async {
                let ahead = target.saturating_duration_since(Instant::now());
                tokio::time::advance(ahead).await;
            });
        });
    }
}

impl Drop for Host {
    /// Like the death of a process: every task ends where it is.
    fn drop(&mut self) {
        HANDLES.with_borrow_mut(|handles| handles.remove(&self.id));
        let before = world::current();
        world::enter(self.id);
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        world::enter(before);
    }
}

/// A host's clocks. They go on when the process restarts, and also when the machine does: a boot clock
/// that began again would only make proofs look older.
#[derive(Clone, Copy, Debug)]
pub struct HostClock {
    /// When the process started, on the world's clock.
    started_tick: u64,
    started: Instant,
    host: HostId,
}

thread_local! {
    /// Differences between hosts' wall clocks and the truth.
    static WALL_OFFSETS: RefCell<BTreeMap<HostId, i64>> = const { RefCell::new(BTreeMap::new()) };
    static SKIPPED_MS: Cell<u64> = const { Cell::new(0) };
}

/// Moves the wall and boot clocks of all hosts forward, as if all machines had been suspended for that long.
pub fn skip(ms: u64) {
    SKIPPED_MS.set(SKIPPED_MS.get() + ms);
}

/// From now on a host's wall clock is wrong by this.
pub fn set_wall_offset(host: HostId, ms: i64) {
    WALL_OFFSETS.with_borrow_mut(|offsets| offsets.insert(host, ms));
}

/// The wall-clock time at which the world begins.
const EPOCH_MS: u64 = 1_750_000_000_000;

/// Where boot clocks begin, so that no computed time is before boot.
const BOOT_MS: u64 = 100_000;

impl HostClock {
    /// The clock of a process that starts now; must be called on its host.
    #[must_use]
    pub fn start(host: HostId) -> Self {
        Self { started_tick: world::tick(), started: Instant::now(), host }
    }

    fn ms(&self) -> u64 {
        let elapsed = Instant::now().saturating_duration_since(self.started);
        let elapsed = u64::try_from(elapsed.as_millis()).expect("runs are short");
        self.started_tick + SKIPPED_MS.get() + elapsed
    }
}

impl Clock for HostClock {
    fn wall_ms(&self) -> u64 {
        let truth = i64::try_from(EPOCH_MS + self.ms()).expect("far in the future");
        let offset = WALL_OFFSETS.with_borrow(|offsets| offsets.get(&self.host).copied());
        u64::try_from(truth + offset.unwrap_or(0)).expect("after 1970")
    }

    fn boot(&self) -> BootInstant {
        BootInstant::at(Duration::from_millis(BOOT_MS + self.ms()))
    }
}
