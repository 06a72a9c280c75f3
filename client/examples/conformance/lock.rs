//! The example in `docs/applications/locks.md`.

use quorate_client::{Client, Result};

pub async fn with_lock(
    client: &Client,
    name: &str,
    mut step: impl AsyncFnMut(u64) -> Result<bool>,
) -> Result<()> {
    let lock = client.lock(name).acquire().await?;
    let work = async {
        while step(lock.token()).await? {}
        Result::Ok(())
    };
    // After an error, the lock is dropped, and is free when its lease expires.
    tokio::select! {
        worked = work => worked?,
        why = lock.lost() => return Err(why),
    }
    lock.release().await
}
