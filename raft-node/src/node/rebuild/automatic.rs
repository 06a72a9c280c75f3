//! `membership.auto_replace`: a node whose data was proved to be wrong copies all data from the
//! others, without an operator. The process restarts first, so that nothing has the old data open.
//!
//! It waits until the others are a majority that is up to date. Damage that comes back within a day
//! is left to the operator: the machine is corrupting data.

use std::{fs, io, path::Path, time::Duration};

use super::{Cause, rebuild};
use crate::{
    clock::{Clock, SystemClock},
    config::Config,
    durable,
    join::startup::refused,
    membership::{given_up::Fate, place},
    node::{Fatal, compare},
    observe::exit::ExitCode,
    runtime,
};

/// Contains the damage that a start has found. A replica that differs from the others uses another file.
const FILE: &str = "DAMAGED";

/// Minimum time between automatic rebuilds.
const DAY: Duration = Duration::from_secs(86_400);

/// Pause between attempts while the others don't form a majority.
const PAUSE: Duration = Duration::from_secs(30);

/// Records the reason, and makes the process restart.
pub(in crate::node) fn prepare(fatal: Fatal, data_dir: &Path) -> Fatal {
    let path = data_dir.join(FILE);
    match durable::write(&path, format!("{}\n", fatal.message).as_bytes()) {
        Ok(()) => Fatal { start_again: true, ..fatal },
        Err(error) => {
            tracing::error!(path = %path.display(), %error, "can't record the damage: rebuild this node");
            fatal
        }
    }
}

/// Forgets damage that somebody has repaired: the data could be opened.
pub(in crate::node) fn forget(data_dir: &Path) {
    let path = data_dir.join(FILE);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(path = %path.display(), %error, "can't remove an outdated file: remove it by hand");
        }
        _ => {}
    }
}

/// What was proved; `None` if nothing was.
fn proof(data_dir: &Path) -> Result<Option<String>, Fatal> {
    for file in [FILE, compare::FILE] {
        let path = data_dir.join(file);
        match fs::read_to_string(&path) {
            Ok(why) => return Ok(Some(why.trim().to_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                return Err(Fatal::new(ExitCode::Io, format!("{}: {error}", path.display())));
            }
        }
    }
    Ok(None)
}

/// Rebuilds the node if an earlier start has proved that its data is wrong.
pub(in crate::node) async fn run(config: &Config) -> Result<(), Fatal> {
    let Some(why) = proof(&config.data_dir)? else { return Ok(()) };
    let now_ms = SystemClock.wall_ms();
    let place = place::find(&config.data_dir, config.node_id).map_err(refused)?;
    let last_ms = place.and_then(|place| place.rebuilt_by_itself_ms);
    if last_ms.is_some_and(|last| now_ms.saturating_sub(last) < DAY.as_millis() as u64) {
        return Err(Fatal::new(
            ExitCode::Config,
            format!(
                "the data of this node is wrong again ({why}), less than a day after it was \
                 rebuilt automatically. Check the disk and the memory of this machine, then use \
                 `quorate-node rebuild`"
            ),
        ));
    }
    tracing::warn!("this node is being rebuilt automatically (membership.auto_replace): {why}");
    loop {
        let progress = |why: &str| tracing::info!("waiting for the others: {why}");
        match rebuild(config, &[], Fate::Keep, Cause::Itself(now_ms), progress).await {
            Ok(done) => {
                tracing::warn!("{done}. Delete it when you have found the cause");
                return Ok(());
            }
            Err(fatal) if fatal.code == ExitCode::NotYet => tracing::warn!("{fatal}"),
            Err(fatal) => return Err(fatal),
        }
        runtime::sleep(PAUSE).await;
    }
}
