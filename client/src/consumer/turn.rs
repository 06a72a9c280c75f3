//! A crash counts as an attempt in every partition that the worker has claimed. So while a record
//! has its last attempt, the worker claims no further partition. Otherwise a record that always
//! crashes it would make dead letters of records that were never tried.

use std::{sync::Arc, time::Duration};

use tokio::sync::{Mutex, watch};

use super::PARTITION_TIMEOUT;
use crate::runtime;

/// Shared by the partitions of one worker.
#[derive(Clone, Default)]
pub(super) struct Turns(Arc<Mutex<()>>);

/// The right to claim. It ends when it is dropped, or after a time limit in case a group is down.
pub(super) struct Turn(watch::Sender<Duration>);

impl Turns {
    pub async fn take(&self) -> Turn {
        let guard = self.0.clone().lock_owned().await;
        let turn = Turn(watch::Sender::new(PARTITION_TIMEOUT));
        let mut limits = turn.0.subscribe();
        runtime::spawn(async move {
            let mut limit = PARTITION_TIMEOUT;
            while let Some(Ok(())) = runtime::timeout(limit, limits.changed()).await {
                limit = *limits.borrow();
            }
            drop(guard);
        });
        turn
    }
}

impl Turn {
    pub fn extend(&self, limit: Duration) {
        self.0.send_replace(limit);
    }
}
