//! What each tenant holds and waits for, and whose turn it is.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::Waker,
};

/// A share's place in its tenant's queue. It keeps that place while it grows, so requests that arrive in parts are
/// completed one after the other.
pub(crate) type Ticket = u64;

#[derive(Debug)]
pub(crate) struct Waiter {
    pub ticket: Ticket,
    pub bytes: usize,
    /// See [`crate::Account::take_patiently`].
    pub is_patient: bool,
    pub waker: Waker,
}

#[derive(Debug)]
pub(crate) struct Ledger {
    pub limit_bytes: usize,
    /// Without the overdraft.
    pub used_bytes: usize,
    /// The size of the share that is outside the limit, if there is one.
    pub overdraft_bytes: Option<usize>,
    /// Each tenant's part of `used_bytes`. No entry is 0.
    held: BTreeMap<Arc<str>, usize>,
    /// Oldest first. No queue is empty.
    waiting: BTreeMap<Arc<str>, VecDeque<Waiter>>,
    next_ticket: Ticket,
}

impl Ledger {
    pub fn new(limit_bytes: usize) -> Self {
        Self {
            limit_bytes,
            used_bytes: 0,
            overdraft_bytes: None,
            held: BTreeMap::new(),
            waiting: BTreeMap::new(),
            next_ticket: 0,
        }
    }

    pub fn held_by(&self, tenant: &str) -> usize {
        self.held.get(tenant).copied().unwrap_or(0)
    }

    /// The oldest request of each tenant that waits.
    fn heads(&self) -> impl Iterator<Item = (&str, &Waiter)> {
        self.waiting.iter().map(|(tenant, queue)| (&**tenant, &queue[0]))
    }

    /// What the request with this ticket may take now. One without a ticket comes after all that wait.
    pub fn available(&self, tenant: &str, ticket: Option<Ticket>) -> usize {
        let held = self.held_by(tenant);
        let goes_first = |(other, head): (&str, &Waiter)| {
            if other == tenant {
                ticket.is_none_or(|ticket| head.ticket < ticket)
            } else {
                self.held_by(other).saturating_add(head.bytes) <= held
            }
        };
        if self.heads().any(goes_first) {
            return 0;
        }
        crate::allowance(self.limit_bytes, self.used_bytes, held)
    }

    /// The overdraft goes to the tenant that holds least, and among equals to the oldest request.
    pub fn may_overdraw(&self, ticket: Ticket) -> bool {
        let lone_tenant_bytes = crate::allowance(self.limit_bytes, 0, 0);
        let candidates = self
            .heads()
            .filter(|(tenant, head)| !head.is_patient || self.held_by(tenant) <= lone_tenant_bytes);
        let next = candidates.min_by_key(|(tenant, head)| (self.held_by(tenant), head.ticket));
        self.overdraft_bytes.is_none() && next.is_some_and(|(_, head)| head.ticket == ticket)
    }

    /// Whether a request waits that would gain from this tenant's memory, or the limit is exceeded.
    pub fn is_needed(&self, tenant: &str) -> bool {
        let held = self.held_by(tenant);
        let gains = |(other, _): (&str, &Waiter)| other == tenant || self.held_by(other) < held;
        let is_excessive =
            self.used_bytes > self.limit_bytes && held * self.held.len() >= self.used_bytes;
        is_excessive || self.heads().any(gains)
    }

    pub fn add(&mut self, tenant: &Arc<str>, bytes: usize) {
        if bytes > 0 {
            self.used_bytes += bytes;
            *self.held.entry(tenant.clone()).or_default() += bytes;
        }
    }

    pub fn remove(&mut self, tenant: &str, bytes: usize) {
        if bytes == 0 {
            return;
        }
        let held = self.held.get_mut(tenant).expect("a tenant returns only what it holds");
        *held -= bytes;
        if *held == 0 {
            self.held.remove(tenant);
        }
        self.used_bytes -= bytes;
    }

    pub fn issue_ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        self.next_ticket
    }

    pub fn enqueue(&mut self, tenant: &Arc<str>, waiter: Waiter) {
        let queue = self.waiting.entry(tenant.clone()).or_default();
        let at = queue.partition_point(|earlier| earlier.ticket < waiter.ticket);
        queue.insert(at, waiter);
    }

    pub fn set_waker(&mut self, tenant: &str, ticket: Ticket, waker: &Waker) {
        let (queue, at) = self.find(tenant, ticket);
        queue[at].waker.clone_from(waker);
    }

    pub fn dequeue(&mut self, tenant: &str, ticket: Ticket) {
        let (queue, at) = self.find(tenant, ticket);
        queue.remove(at);
        if queue.is_empty() {
            self.waiting.remove(tenant);
        }
    }

    fn find(&mut self, tenant: &str, ticket: Ticket) -> (&mut VecDeque<Waiter>, usize) {
        let queue = self.waiting.get_mut(tenant).expect("a ticket's tenant waits");
        let at = queue.binary_search_by_key(&ticket, |waiter| waiter.ticket);
        (queue, at.expect("a ticket stays in its queue until it is removed"))
    }

    /// Wakes the requests that can proceed. Every change of the ledger is followed by this.
    pub fn wake(&self) {
        for (tenant, head) in self.heads() {
            let fits = head.bytes <= self.available(tenant, Some(head.ticket));
            if fits || self.may_overdraw(head.ticket) {
                head.waker.wake_by_ref();
            }
        }
    }
}
