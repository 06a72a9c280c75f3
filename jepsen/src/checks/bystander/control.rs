//! The control does what a node does for an append, but no fault and no tenant can reach it. While
//! it is slow too, the machine is to blame, and the time doesn't count against the cluster.

use std::{
    fs::File, hint::black_box, ops::AddAssign, os::unix::fs::FileExt as _, path::PathBuf,
    sync::Arc, time::Duration,
};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep},
};

const PAUSE: Duration = Duration::from_millis(100);

/// A round takes a few milliseconds on an idle machine. A delay of this much can cause elections.
const LATE: Duration = Duration::from_millis(100);

/// About a millisecond of work, so that a round needs a share of the processor.
const CHECKSUMS: usize = 2_000;

/// A span of time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tick {
    pub elapsed: Duration,
    /// The part in which the control was on time.
    pub counted: Duration,
}

impl AddAssign for Tick {
    fn add_assign(&mut self, other: Self) {
        self.elapsed += other.elapsed;
        self.counted += other.counted;
    }
}

#[derive(Clone, Debug, Default)]
pub struct Control(Arc<Mutex<Tick>>);

impl Control {
    /// Runs until it is aborted. `dir` is on the disk of the nodes.
    pub async fn run(self, dir: PathBuf) -> Result<()> {
        let file = Arc::new(tempfile::tempfile_in(dir)?);
        loop {
            let began = Instant::now();
            sleep(PAUSE).await;
            let file = file.clone();
            spawn_blocking(move || append(&file)).await?.context("the control's write")?;
            let elapsed = began.elapsed();
            let counted = if elapsed < PAUSE + LATE { elapsed } else { Duration::ZERO };
            *self.0.lock() += Tick { elapsed, counted };
        }
    }

    /// The time since the last call.
    pub fn take(&self) -> Tick {
        std::mem::take(&mut self.0.lock())
    }
}

fn append(file: &File) -> std::io::Result<()> {
    let block = [1; 4096];
    for _ in 0..CHECKSUMS {
        black_box(crc32c::crc32c(black_box(&block)));
    }
    file.write_all_at(&block, 0)?;
    file.sync_data()
}
