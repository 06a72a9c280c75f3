//! Sends commit indexes together with entries, by delaying when openraft is asked for its next
//! request.
//!
//! openraft builds a request when it is asked for one, from the entries and the commit index at
//! that moment. As soon as a quorum has an entry, there is a new commit index to send. If openraft
//! were asked at once, each commit index would travel in a message of its own, before the leader
//! answers its client: half of all messages between nodes, and a third of the processor time of a
//! sequential append. So while there are no new entries, openraft is not asked for up to
//! [`COMMIT_LINGER`]. Usually the next entry carries the commit index.
//!
//! To openraft this looks like a peer that reads slowly. No client waits for the delayed commit
//! index: the leader answers when it has applied the entry, and a linearizable read on a follower
//! gets the commit index with the heartbeats of its own round.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use futures::{Stream, StreamExt, stream::Fuse, task::AtomicWaker};

use super::wire::AppendRequest;
use crate::runtime::{self, Alarm, Instant};

/// How long a commit index may wait for an entry to travel with; the timer adds up to a
/// millisecond. Followers show eventual reads and tails data that is older by at most this much,
/// and only while appends are rare.
const COMMIT_LINGER: Duration = Duration::from_millis(1);

/// The index of the last entry that this node's log has for the group.
pub(super) type LastAppended = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Records that the input has a request, as opposed to other reasons why the session is polled.
#[derive(Default)]
struct InputReady {
    ready: AtomicBool,
    session: AtomicWaker,
}

impl Wake for InputReady {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ready.store(true, Ordering::Release);
        self.session.wake();
    }
}

/// The requests of a session. See the module.
pub(super) struct CoalescedCommits<S> {
    /// Fused, because it may be polled again after its end.
    input: Fuse<S>,
    last_appended: LastAppended,
    /// The index of the last entry that was taken from `input`.
    taken: u64,
    input_ready: Arc<InputReady>,
    waker: Waker,
    /// The input had no request when it was last polled. It sets `input_ready` when that changes.
    idle: bool,
    /// Until this deadline the input is not polled for just a commit index.
    linger: Option<Instant>,
    /// Reused for each wait. The next one usually begins before the previous would have ended, so
    /// the timer is moved, and rarely fires while appends are frequent.
    alarm: Alarm,
}

impl<S: Stream> CoalescedCommits<S> {
    pub(super) fn new(input: S, last_appended: LastAppended) -> Self {
        let input_ready = Arc::new(InputReady::default());
        let waker = Waker::from(input_ready.clone());
        Self {
            input: input.fuse(),
            last_appended,
            taken: 0,
            input_ready,
            waker,
            idle: false,
            linger: None,
            alarm: Alarm::default(),
        }
    }

    /// Whether the input is to be polled now.
    fn is_time(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.idle {
            return true;
        }
        if !self.input_ready.ready.load(Ordering::Acquire) {
            return false;
        }
        if (self.last_appended)() > self.taken {
            return true;
        }
        let until = *self.linger.get_or_insert_with(|| runtime::now() + COMMIT_LINGER);
        self.alarm.poll_until(until, cx).is_ready()
    }
}

impl<S: Stream<Item = AppendRequest> + Unpin> Stream for CoalescedCommits<S> {
    type Item = AppendRequest;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<AppendRequest>> {
        let this = &mut *self;
        // Before `ready` is read, so that a later change wakes this task.
        this.input_ready.session.register(cx.waker());
        if !this.is_time(cx) {
            return Poll::Pending;
        }
        this.linger = None;
        this.input_ready.ready.store(false, Ordering::Release);
        let next = this.input.poll_next_unpin(&mut Context::from_waker(&this.waker));
        this.idle = next.is_pending();
        if let Poll::Ready(Some(request)) = &next {
            let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
            this.taken = last.map_or(0, |last| last.index);
        }
        next
    }
}

#[cfg(test)]
#[path = "commit_coalescing_tests.rs"]
mod tests;
