//! Commands take turns at an outbox, which only one process can have open. A command that needs it
//! holds a shared lock on a file in the folder. The one that has it checks that file, and gives way.

use std::{fs::File, io, path::Path, time::Duration};

use quorate_client::OutboxError;
use quorate_kit::options::Global;
use rustix::fs::{FlockOperation, flock};
use tokio::time::{Instant, sleep};

const FILE: &str = "wanted";

/// How often both sides check.
pub const POLL: Duration = Duration::from_millis(25);

/// A short `--timeout` is meant for the cluster, and must not make staging fail.
const SHORTEST_WAIT: Duration = Duration::from_secs(10);

/// Repeats `attempt` while the outbox is locked, and asks its holder to give way.
pub async fn take<T>(
    dir: &Path,
    global: &Global,
    attempt: impl AsyncFn() -> Result<T, OutboxError>,
) -> Result<T, OutboxError> {
    let began = Instant::now();
    let limit = global.append_timeout().max(SHORTEST_WAIT);
    let mut request = None;
    loop {
        match attempt().await {
            Err(OutboxError::Locked) if began.elapsed() < limit => {}
            ended => return ended,
        }
        if request.is_none() {
            let file = File::options().create(true).read(true).append(true).open(dir.join(FILE))?;
            flock(&file, FlockOperation::LockShared).map_err(io::Error::from)?;
            request = Some(file);
        }
        sleep(POLL).await;
    }
}

/// Whether another command is waiting in [`take`].
pub fn is_wanted(dir: &Path) -> bool {
    File::open(dir.join(FILE)).is_ok_and(|file| {
        flock(&file, FlockOperation::NonBlockingLockExclusive) == Err(rustix::io::Errno::WOULDBLOCK)
    })
}
