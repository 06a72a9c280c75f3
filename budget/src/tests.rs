use std::{
    iter,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
};

use proptest::prelude::*;

use super::*;

/// Is polled only after it was woken, so a lost wake-up fails a test.
struct Task {
    future: Pin<Box<dyn Future<Output = Share>>>,
    woken: Arc<Woken>,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Task {
    fn growing(mut share: Share, bytes: usize) -> Self {
        let future = Box::pin(async move {
            share.grow(bytes).await;
            share
        });
        Self { future, woken: Arc::new(Woken(AtomicBool::new(true))) }
    }

    fn poll(&mut self) -> Option<Share> {
        if !self.woken.0.swap(false, Ordering::Relaxed) {
            return None;
        }
        let waker = Waker::from(self.woken.clone());
        match self.future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(share) => Some(share),
            Poll::Pending => None,
        }
    }
}

fn take_all(account: &Account, bytes: usize) -> Vec<Share> {
    iter::from_fn(|| account.try_take(bytes)).collect()
}

fn overdraft(budget: &Budget) -> Share {
    Task::growing(budget.account("large").share(), 10 * budget.limit_bytes()).poll().unwrap()
}

#[test]
fn tenants_that_never_return_their_memory_leave_some_to_the_next() {
    let budget = Budget::new(6400);
    let first = take_all(&budget.account("first"), 10);
    let second = take_all(&budget.account("second"), 10);
    assert_eq!((first.len(), second.len()), (560, 70));
    assert_eq!(budget.account("third").available_bytes(), 87);
    drop((first, second));
    assert_eq!(budget.used_bytes(), 0);
}

#[test]
fn a_larger_tenant_gets_nothing_while_a_smaller_one_waits() {
    let budget = Budget::new(800);
    let _overdraft = overdraft(&budget);
    let greedy = budget.account("greedy");
    let mut held = take_all(&greedy, 50);
    let mut small = Task::growing(budget.account("small").share(), 200);
    assert!(small.poll().is_none());
    assert!(greedy.is_needed());
    assert!(!budget.account("idle").is_needed());
    held.truncate(12);
    assert!(small.poll().is_none());
    assert!(greedy.try_take(50).is_none(), "it would take back what the other one waits for");
    held.truncate(11);
    assert_eq!(small.poll().unwrap().bytes(), 200);
    assert!(!greedy.is_needed());
}

#[test]
fn a_tenant_that_waits_for_its_own_part_delays_no_other() {
    let budget = Budget::new(800);
    let _overdraft = overdraft(&budget);
    let greedy = budget.account("greedy");
    let _held = take_all(&greedy, 100);
    let mut waiting = Task::growing(greedy.share(), 100);
    assert!(waiting.poll().is_none());
    let other = budget.account("other");
    let _share = other.try_take(80).unwrap();
    assert!(!other.is_needed());
}

#[test]
fn requests_of_one_tenant_keep_their_order_unless_one_is_cancelled() {
    let budget = Budget::new(800);
    let _overdraft = overdraft(&budget);
    let account = budget.account("only");
    let _held = account.try_take(600).unwrap();
    let mut large = Task::growing(account.share(), 500);
    let mut small = Task::growing(account.share(), 10);
    assert!(large.poll().is_none() && small.poll().is_none());
    assert!(account.try_take(1).is_none());
    drop(large);
    assert!(small.poll().is_some());
}

#[test]
fn one_share_at_a_time_exceeds_the_budget_and_takes_nothing_from_the_others() {
    let budget = Budget::new(800);
    let part = budget.account("a").try_take(600).unwrap();
    let mut first = Task::growing(part, 5000).poll().unwrap();
    assert_eq!((budget.used_bytes(), budget.account("b").available_bytes()), (5600, 700));
    assert!(first.try_grow(1000));
    let mut second = Task::growing(budget.account("b").share(), 5000);
    assert!(second.poll().is_none());
    first.set(100);
    assert!(second.poll().is_some(), "a share that fits again gives the overdraft back");
    assert_eq!(budget.used_bytes(), 100);
}

#[test]
fn memory_above_the_limit_is_needed_from_the_larger_tenant() {
    let budget = Budget::new(800);
    let [large, small] = ["large", "small"].map(|name| budget.account(name));
    let _small = small.try_take(100).unwrap();
    let mut share = large.share();
    share.set(700);
    assert!(!large.is_needed());
    share.set(701);
    assert!(large.is_needed() && !small.is_needed());
}

proptest! {
    /// Each request grows in steps and then returns its share. Some are cancelled.
    #[test]
    fn requests_never_wait_for_each_other_permanently_or_exceed_the_limit(
        requests in prop::collection::vec((0..3_u8, prop::collection::vec(1..700_usize, 1..4)), 1..20),
        turns in prop::collection::vec((any::<prop::sample::Index>(), prop::bool::weighted(0.05)), 0..60),
    ) {
        let budget = Budget::new(1000);
        let largest = requests.iter().map(|(_, steps)| steps.iter().sum::<usize>()).max().unwrap();
        let begin = |(tenant, steps): (u8, Vec<usize>)| {
            (Task::growing(budget.account(tenant.to_string()).share(), 0), steps)
        };
        let mut running: Vec<_> = requests.into_iter().map(begin).collect();
        let advance = |running: &mut Vec<(Task, Vec<usize>)>, at: usize| {
            let Some(share) = running[at].0.poll() else { return false };
            assert!(budget.used_bytes() <= 1000 + largest);
            match running[at].1.pop() {
                Some(bytes) => running[at].0 = Task::growing(share, bytes),
                None => drop(running.remove(at)),
            }
            true
        };
        for (index, is_cancelled) in turns {
            if running.is_empty() {
                break;
            }
            let at = index.index(running.len());
            if is_cancelled {
                running.remove(at);
            } else {
                advance(&mut running, at);
            }
        }
        while !running.is_empty() {
            let has_advanced = (0..running.len()).any(|at| advance(&mut running, at));
            let is_woken = running.iter().any(|(task, _)| task.woken.0.load(Ordering::Relaxed));
            prop_assert!(has_advanced || is_woken, "a deadlock");
        }
        prop_assert_eq!(budget.used_bytes(), 0);
    }
}

#[test]
fn a_patient_request_leaves_the_overdraft_to_others_until_its_tenant_is_within_its_part() {
    let budget = Budget::new(80);
    let mut unsent = budget.account("a").share();
    unsent.set(75);
    let account = budget.account("a");
    let future = Box::pin(async move { account.take_patiently(20).await });
    let mut patient = Task { future, woken: Arc::new(Woken(AtomicBool::new(true))) };
    assert!(patient.poll().is_none() && budget.account("a").is_needed());
    assert!(Task::growing(budget.account("b").share(), 100).poll().is_some());
    assert!(patient.poll().is_none());
    unsent.set(70);
    assert!(patient.poll().is_some());
}
