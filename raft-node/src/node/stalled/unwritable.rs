//! Detects a group's state that has stopped accepting writes.

use std::time::Duration;

use crate::{
    observe::exit::{ExitCode, Fatal},
    replicas::Replicas,
    runtime,
};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Resolves when a group's state accepts no writes because it can't be flushed, and more disk space
/// would not help. RocksDB would silently wait, and every append with it.
pub async fn until_unwritable(replicas: &Replicas) -> Fatal {
    loop {
        runtime::next_beat(CHECK_EVERY).await;
        for group in replicas.local_groups() {
            let store = group.store();
            if !store.is_stopped() {
                continue;
            }
            // If flushes are only slow, this waits for one.
            if let Err(why) = runtime::blocking(move || store.flush()).await {
                if why.is_disk_full() {
                    tracing::error!(group = group.id.0, %why, "the state is waiting for disk space");
                    continue;
                }
                if group.state().damage.report_failure(&why) {
                    continue;
                }
                let message = format!("the state of group {} accepts no writes: {why}", group.id);
                return Fatal::new(ExitCode::Io, message);
            }
        }
    }
}
