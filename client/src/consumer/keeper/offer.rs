//! A partition's task offers the program one delivery at a time. The keeper's lock decides whether
//! the program takes it or the task withdraws it, so a partition is never handed over while the
//! program works on it.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::{Keeper, Open};
use crate::{
    dead_letter::DeadLetter,
    errors::Result,
    runtime::{self, Instant},
};

/// The move of a dead letter that the program has stopped waiting for.
type Moving = BoxFuture<'static, Result<DeadLetter>>;

/// What has become of a claim's current delivery.
#[derive(Default)]
pub(super) struct Offer {
    /// When the program took it.
    taken: Option<Instant>,
    /// The program has acknowledged all records below this offset.
    pub done_to: u64,
    /// The state that the program has set meanwhile.
    pub state: Option<Bytes>,
    /// Nothing more is delivered under this claim.
    withdrawn: bool,
    moving: Option<Moving>,
    /// Only the move may acknowledge the record at this offset.
    pub moving_offset: Option<u64>,
}

impl std::fmt::Debug for Offer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Offer").field("done_to", &self.done_to).finish_non_exhaustive()
    }
}

/// How a delivery has ended.
pub(in crate::consumer) enum Settled {
    Done {
        took: Duration,
        state: Option<Bytes>,
    },
    /// Its claim is lost or has to be released, after the move if there is one.
    Ended(Option<Moving>),
}

impl Keeper {
    fn change_offer<T>(&self, claim: u64, change: impl FnOnce(&mut Open) -> T) -> Option<T> {
        let result = self.with(|all| all.get_mut(&claim).map(change));
        self.changed.notify_one();
        result
    }

    /// Whether the program may have the delivery that ends at `end`. It may not if the lease has run
    /// out, because another worker may be further by now.
    pub fn take(&self, claim: u64, end: u64) -> bool {
        let take = |open: &mut Open| {
            open.offer.withdrawn |= open.renewed.elapsed() > self.lease;
            if !open.offer.withdrawn {
                open.offer.taken = Some(runtime::now());
                open.untried_from = end;
            }
            !open.offer.withdrawn
        };
        self.change_offer(claim, take).unwrap_or(false)
    }

    pub fn withdraw(&self, claim: u64) {
        self.change_offer(claim, |open| open.offer.withdrawn = true);
    }

    pub fn withdraw_unless_taken(&self, claim: u64) {
        self.change_offer(claim, |open| open.offer.withdrawn |= open.offer.taken.is_none());
    }

    /// Leaves it to the partition's task to finish moving the record at `offset`.
    pub fn withdraw_after(&self, claim: u64, offset: u64, moving: Moving) {
        self.change_offer(claim, |open| {
            open.untried_from = offset + 1;
            open.offer.withdrawn = true;
            open.offer.moving = Some(moving);
            open.offer.moving_offset = Some(offset);
        });
    }

    /// Drops the moves that nobody will finish. They refer to this keeper, and would keep it alive.
    pub fn forget_moves(&self) {
        self.with(|all| all.values_mut().for_each(|open| open.offer.moving = None));
    }

    /// Waits for the end of the delivery that reaches up to `end`. It is cancel safe.
    pub async fn settled(&self, claim: u64, end: u64) -> Settled {
        let outcome = |open: Option<&mut Open>| match open.map(|open| &mut open.offer) {
            None => Some(Settled::Ended(None)),
            Some(offer) if offer.withdrawn => Some(Settled::Ended(offer.moving.take())),
            Some(offer) if offer.done_to >= end => Some(Settled::Done {
                took: offer.taken.take().map(|taken| taken.elapsed()).unwrap_or_default(),
                state: offer.state.take(),
            }),
            Some(_) => None,
        };
        loop {
            if let Some(settled) = self.with(|all| outcome(all.get_mut(&claim))) {
                return settled;
            }
            self.changed.notified().await;
        }
    }
}
