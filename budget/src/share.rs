//! A tenant's access to a budget, and the bytes that one request holds.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Poll, Waker},
};

use crate::{
    Budget,
    ledger::{Ledger, Ticket, Waiter},
};

/// One tenant's access to a budget.
#[derive(Clone, Debug)]
pub struct Account {
    budget: Budget,
    tenant: Arc<str>,
}

impl Account {
    pub(crate) fn new(budget: Budget, tenant: Arc<str>) -> Self {
        Self { budget, tenant }
    }

    /// A share of no bytes.
    #[must_use]
    pub fn share(&self) -> Share {
        Share {
            account: self.clone(),
            bytes: 0,
            is_overdraft: false,
            is_patient: false,
            ticket: None,
        }
    }

    /// Never waits, and never takes the overdraft.
    #[must_use]
    pub fn try_take(&self, bytes: usize) -> Option<Share> {
        let mut share = self.share();
        share.try_grow(bytes).then_some(share)
    }

    /// Waits for a share. A tenant's requests are served in their order. Cancel safe.
    pub async fn take(&self, bytes: usize) -> Share {
        let mut share = self.share();
        share.grow(bytes).await;
        share
    }

    /// Like [`Self::take`], but it doesn't get the overdraft while the tenant holds more than a lone tenant may take.
    /// That is for memory which [`Share::set`] keeps after this share has ended: one overdraft after another would
    /// add to it without a bound.
    pub async fn take_patiently(&self, bytes: usize) -> Share {
        let mut share = self.share();
        share.is_patient = true;
        share.grow(bytes).await;
        share
    }

    /// The most that [`Self::try_take`] would get now.
    #[must_use]
    pub fn available_bytes(&self) -> usize {
        self.budget.0.lock().available(&self.tenant, None)
    }

    /// Whether other requests need this tenant's memory. A caller that holds some without progress should be ended then.
    #[must_use]
    pub fn is_needed(&self) -> bool {
        self.budget.0.lock().is_needed(&self.tenant)
    }
}

/// The bytes of one request. Dropping it returns them.
#[derive(Debug)]
pub struct Share {
    account: Account,
    bytes: usize,
    is_overdraft: bool,
    /// See [`Account::take_patiently`].
    is_patient: bool,
    /// Issued when it first grows.
    ticket: Option<Ticket>,
}

impl Share {
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds bytes if that needs no waiting.
    #[must_use]
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        self.change(|share, ledger| {
            let ticket = Some(share.ticket(ledger));
            let fits =
                share.is_overdraft || bytes <= ledger.available(&share.account.tenant, ticket);
            if fits {
                share.book(ledger, share.bytes + bytes, share.is_overdraft);
            }
            fits
        })
    }

    /// Waits until it can add bytes. Cancel safe.
    pub async fn grow(&mut self, bytes: usize) {
        if !self.try_grow(bytes) {
            let mut request = Request { share: self, bytes, ticket: None };
            poll_fn(|context| request.poll(context.waker())).await;
        }
    }

    /// Replaces an estimate by the real size. It never waits, because the memory is in use already.
    pub fn set(&mut self, bytes: usize) {
        self.change(|share, ledger| {
            let is_overdraft =
                share.is_overdraft && bytes > ledger.available(&share.account.tenant, None);
            share.book(ledger, bytes, is_overdraft);
        });
    }

    fn ticket(&mut self, ledger: &mut Ledger) -> Ticket {
        *self.ticket.get_or_insert_with(|| ledger.issue_ticket())
    }

    fn change<T>(&mut self, change: impl FnOnce(&mut Self, &mut Ledger) -> T) -> T {
        let budget = self.account.budget.clone();
        let mut ledger = budget.0.lock();
        let result = change(self, &mut ledger);
        ledger.wake();
        result
    }

    /// Replaces what the ledger has about this share.
    fn book(&mut self, ledger: &mut Ledger, bytes: usize, is_overdraft: bool) {
        if self.is_overdraft {
            ledger.overdraft_bytes = None;
        } else {
            ledger.remove(&self.account.tenant, self.bytes);
        }
        if is_overdraft {
            assert!(ledger.overdraft_bytes.is_none(), "one share at a time exceeds the budget");
            ledger.overdraft_bytes = Some(bytes);
        } else {
            ledger.add(&self.account.tenant, bytes);
        }
        self.bytes = bytes;
        self.is_overdraft = is_overdraft;
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if self.bytes > 0 || self.is_overdraft {
            self.change(|share, ledger| share.book(ledger, 0, false));
        }
    }
}

/// A share that waits for more bytes.
struct Request<'a> {
    share: &'a mut Share,
    bytes: usize,
    /// Set while the request is in its tenant's queue.
    ticket: Option<Ticket>,
}

impl Request<'_> {
    fn poll(&mut self, waker: &Waker) -> Poll<()> {
        let Self { share, bytes, ticket: queued } = self;
        share.change(|share, ledger| {
            let tenant = share.account.tenant.clone();
            let ticket = share.ticket(ledger);
            if queued.replace(ticket).is_none() {
                let is_patient = share.is_patient;
                ledger.enqueue(
                    &tenant,
                    Waiter { ticket, bytes: *bytes, is_patient, waker: waker.clone() },
                );
            }
            let fits = *bytes <= ledger.available(&tenant, Some(ticket));
            if !fits && !ledger.may_overdraw(ticket) {
                ledger.set_waker(&tenant, ticket, waker);
                return Poll::Pending;
            }
            ledger.dequeue(&tenant, ticket);
            *queued = None;
            share.book(ledger, share.bytes + *bytes, !fits);
            Poll::Ready(())
        })
    }
}

impl Drop for Request<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.share.change(|share, ledger| ledger.dequeue(&share.account.tenant, ticket));
        }
    }
}
