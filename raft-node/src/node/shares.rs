//! Divides the node's [memory budget](crate::budget) anew whenever it gains or loses replicas.

use quorate_state_machine::store::StoreOptions;

use crate::{budget, replicas::Replicas, runtime};

/// Gives each running replica its share of the memtables and of the cache of recent batches.
pub(super) async fn divide(replicas: &Replicas, options: &StoreOptions, cache_bytes: usize) {
    let running = replicas.running();
    options.set_share(budget::fraction(running.len() as u32));
    let mut stores = Vec::new();
    for replica in &running {
        replica.group().recent().set_limit(cache_bytes / running.len());
        stores.push((replica.group().id, replica.group().store()));
    }
    let options = options.clone();
    runtime::blocking(move || {
        for (group, store) in stores {
            if let Err(error) = store.resize_memtables(&options) {
                tracing::warn!(group = group.0, %error, "can't resize the group's memtables");
            }
        }
    })
    .await;
}
