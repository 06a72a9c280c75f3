//! Scans of all logs, shared by the requests of a caller.
//!
//! A scan takes time in proportion to the number of partitions. If each group started its own, the
//! work would grow with the product of groups and partitions. Callers share nothing, because they
//! may be allowed to see different logs.

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long after its end a scan counts as [`Age::Recent`].
const RECENT: Duration = Duration::from_secs(5);

/// How old the result of a scan may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Age {
    /// The scan must begin after the request.
    Current,
    /// It may have ended a few seconds before the request.
    Recent,
}

struct Finished<T, E> {
    began: Instant,
    ended: Instant,
    result: Result<Arc<T>, E>,
}

impl<T, E> Finished<T, E> {
    /// Whether this is the result for a request that was made at `asked`.
    fn answers(&self, asked: Instant, age: Age) -> bool {
        match (&self.result, age) {
            (Ok(_), Age::Current) => self.began > asked,
            (Ok(_), Age::Recent) => asked < self.ended + RECENT,
            // During an outage, a request waits for one timeout, not for two in a row.
            (Err(_), _) => self.ended > asked,
        }
    }
}

struct OfCaller<T, E> {
    last: Mutex<Option<Finished<T, E>>>,
    /// Held during a scan.
    turn: tokio::sync::Mutex<()>,
}

impl<T, E: Clone> OfCaller<T, E> {
    fn result_for(&self, asked: Instant, age: Age) -> Option<Result<Arc<T>, E>> {
        let last = self.last.lock();
        last.as_ref().filter(|last| last.answers(asked, age)).map(|last| last.result.clone())
    }
}

/// The scans of one kind. Each caller has at most one under way.
pub(crate) struct Scans<T, E> {
    by_caller: Mutex<HashMap<u64, Arc<OfCaller<T, E>>>>,
}

impl<T, E> Default for Scans<T, E> {
    fn default() -> Self {
        Self { by_caller: Mutex::default() }
    }
}

impl<T, E: Clone> Scans<T, E> {
    /// Returns the result of another request's scan if that is new enough, and otherwise runs `scan`.
    ///
    /// A request waits for at most two scans. A timeout belongs inside `scan`: one that included the wait
    /// would leave each request too little time for its turn, and no scan would finish.
    pub async fn share(
        &self,
        caller: u64,
        age: Age,
        scan: impl Future<Output = Result<T, E>>,
    ) -> Result<Arc<T>, E> {
        let asked = Instant::now();
        let scans = self.of_caller(caller, asked);
        if let Some(result) = scans.result_for(asked, age) {
            return result;
        }
        let _turn = scans.turn.lock().await;
        if let Some(result) = scans.result_for(asked, age) {
            return result;
        }
        let began = Instant::now();
        let result = scan.await.map(Arc::new);
        let ended = Instant::now();
        *scans.last.lock() = Some(Finished { began, ended, result: result.clone() });
        result
    }

    /// Also forgets the callers that have neither a request nor a recent result.
    fn of_caller(&self, caller: u64, now: Instant) -> Arc<OfCaller<T, E>> {
        let mut by_caller = self.by_caller.lock();
        by_caller.retain(|_, scans| {
            Arc::strong_count(scans) > 1 || scans.result_for(now, Age::Recent).is_some()
        });
        let new = || Arc::new(OfCaller { last: Mutex::new(None), turn: Default::default() });
        by_caller.entry(caller).or_insert_with(new).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::future::join_all;
    use tokio::time::{advance, sleep};

    use super::*;

    const SCAN_TIME: Duration = Duration::from_secs(2);

    /// The result of a scan is its number.
    #[derive(Default)]
    struct Counted {
        scans: Scans<u32, u32>,
        count: Cell<u32>,
        is_down: Cell<bool>,
    }

    impl Counted {
        async fn ask(&self, caller: u64, age: Age) -> Result<u32, u32> {
            let scan = async {
                let number = self.count.get() + 1;
                self.count.set(number);
                sleep(SCAN_TIME).await;
                if self.is_down.get() { Err(number) } else { Ok(number) }
            };
            self.scans.share(caller, age, scan).await.map(|number| *number)
        }

        /// A thousand groups ask, one each millisecond.
        async fn ask_for_many_groups(&self, age: Age) -> Vec<Result<u32, u32>> {
            let ask = |group| async move {
                sleep(Duration::from_millis(group)).await;
                self.ask(1, age).await
            };
            join_all((0..1000).map(ask)).await
        }
    }

    #[tokio::test(start_paused = true)]
    async fn many_groups_share_a_current_scan_but_never_one_that_began_before_them() {
        let counted = Counted::default();
        let results = counted.ask_for_many_groups(Age::Current).await;
        assert_eq!(results[0], Ok(1));
        assert_eq!(results[1..], [Ok(2); 999]);
        assert_eq!(counted.ask(1, Age::Current).await, Ok(3));
    }

    #[tokio::test(start_paused = true)]
    async fn one_recent_scan_serves_many_groups_until_it_is_too_old() {
        let counted = Counted::default();
        assert_eq!(counted.ask_for_many_groups(Age::Recent).await, [Ok(1); 1000]);
        assert_eq!(counted.ask(1, Age::Recent).await, Ok(1));
        advance(RECENT).await;
        assert_eq!(counted.ask(1, Age::Recent).await, Ok(2));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_goes_to_the_waiting_requests_and_to_no_later_one() {
        let counted = Counted::default();
        counted.is_down.set(true);
        assert_eq!(counted.ask_for_many_groups(Age::Current).await, [Err(1); 1000]);
        counted.is_down.set(false);
        assert_eq!(counted.ask(1, Age::Recent).await, Ok(2));
    }

    #[tokio::test(start_paused = true)]
    async fn callers_share_no_scan_and_old_results_are_dropped() {
        let counted = Counted::default();
        assert_eq!(counted.ask(1, Age::Recent).await, Ok(1));
        assert_eq!(counted.ask(2, Age::Recent).await, Ok(2));
        advance(RECENT).await;
        assert_eq!(counted.ask(3, Age::Recent).await, Ok(3));
        assert_eq!(counted.scans.by_caller.lock().len(), 1);
    }
}
