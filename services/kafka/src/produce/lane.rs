//! The task that drives all windows of a connection.
//!
//! It gets the batches of a request together, and sends them without yielding. The SDK has one stream for each node
//! and group, so those of a group leave in one write, and become one Raft entry. Each is still an append with an
//! outcome of its own. A lane exists only while its window has batches, so an idle partition costs nothing.

use std::{
    collections::{HashMap, VecDeque},
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
    time::Duration,
};

use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use quorate_client::{AppendAttempt, AppendPipe, Appended, Error, ErrorKind};
use tokio::{sync::mpsc, time::Instant};
use uuid::Uuid;

use super::window::{Job, Memory, Producer, Step, Window};
use crate::{
    call::{Call, Caller, Gateway},
    transactions,
};

/// Maximum number of lanes of a connection whose last failure is remembered. Clients choose the keys.
const MAX_FAILED: usize = 4096;

/// Clients send nothing for as long as an answer tells them to, and give up on a request after 30 s.
const MAX_THROTTLE_MS: i32 = 10_000;

/// Clients repeat a batch that exceeds a storage quota at once, and for minutes. Its refusal is delayed, so that a
/// producer costs the gateway at most this much for each partition.
const REFUSED_BYTES_PER_S: f64 = (4 << 20) as f64;

/// A connection without batches keeps the capacity for this many lanes.
const SPARE_LANES: usize = 64;

/// Batches with the same key keep their order. The key of a client's producer depends only on the request, so that a
/// batch reaches its lane even if every lookup has failed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Key {
    /// The batches have no producer id.
    Own {
        log: Arc<str>,
    },
    ByName {
        producer_id: i64,
        log: Arc<str>,
    },
    ById {
        producer_id: i64,
        topic_id: Uuid,
        index: i32,
    },
}

/// The longest pause that a rate quota has imposed on a connection since its last answer.
#[derive(Clone, Default)]
pub(super) struct Throttle(Arc<AtomicI32>);

impl Throttle {
    fn note(&self, error: &Error) {
        if matches!(error.limit(), Some(("appends_per_s" | "bytes_per_s", _))) {
            let pause_ms = i32::try_from(error.retry_after().as_millis()).unwrap_or(i32::MAX);
            self.0.fetch_max(pause_ms.min(MAX_THROTTLE_MS), Ordering::Relaxed);
        }
    }

    /// For `throttle_time_ms`.
    pub fn take_ms(&self) -> i32 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// The lanes of a connection. They outlive it until their batches have ended.
#[derive(Default)]
pub(super) struct Lanes {
    /// Absent until the first batch. Unbounded, because each job holds a share of the budget.
    driver: Option<mpsc::UnboundedSender<Vec<(Key, Job)>>>,
    pub throttle: Throttle,
}

impl Lanes {
    /// Queues batches that are sent together. All calls of a connection have the same caller.
    pub fn submit(&mut self, call: &Call, jobs: Vec<(Key, Job)>) {
        if jobs.is_empty() {
            return;
        }
        let driver = self.driver.get_or_insert_with(|| {
            let (sender, submitted) = mpsc::unbounded_channel();
            let driver = Driver {
                gateway: call.gateway.clone(),
                caller: call.caller.clone(),
                throttle: self.throttle.clone(),
                lanes: HashMap::new(),
                failed: HashMap::new(),
                events: FuturesUnordered::new(),
            };
            tokio::spawn(driver.run(submitted));
            sender
        });
        // It fails only when the runtime stops. The client then gets timeouts.
        let _ = driver.send(jobs);
    }
}

/// A batch on its way to a node.
struct Attempt {
    answer: AppendAttempt,
    bytes: usize,
}

/// One producer's batches for one partition.
struct Lane {
    window: Window,
    /// The log of the latest attempt, and the pipe to it. A transactional producer's staging log can change.
    pipe: Option<(Arc<str>, AppendPipe)>,
    /// The unanswered attempts after the one that is awaited, oldest first.
    attempts: VecDeque<Attempt>,
    awaited: Awaited,
}

impl Lane {
    fn pipe(&mut self) -> &mut AppendPipe {
        let (_, pipe) = self.pipe.as_mut().expect("a lane with an answer has made an attempt");
        pipe
    }
}

/// The event that a lane has in [`Driver::events`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    Nothing,
    Answer,
    EndOfPause,
}

enum Event {
    Appended(Appended),
    Failed { error: Error, has_switched: bool },
    EndOfPause,
}

struct Driver {
    gateway: Arc<Gateway>,
    caller: Arc<Caller>,
    throttle: Throttle,
    /// Boxed, so that the spare capacity of an idle connection is small.
    lanes: HashMap<Key, Box<Lane>>,
    failed: HashMap<Key, Memory>,
    /// The next event of each lane. The driver waits for no single one, so a lane never delays another.
    events: FuturesUnordered<BoxFuture<'static, (Key, Event)>>,
}

impl Driver {
    async fn run(mut self, mut submitted: mpsc::UnboundedReceiver<Vec<(Key, Job)>>) {
        // A set that has polled all its futures wakes its task again, and with it another thread. This future is
        // polled only once, which prevents that.
        self.events.push(pending().boxed());
        let mut is_connected = true;
        while is_connected || !self.lanes.is_empty() {
            tokio::select! {
                biased;
                Some((key, event)) = self.events.next() => self.on_event(key, event),
                jobs = submitted.recv(), if is_connected => match jobs {
                    Some(jobs) => jobs.into_iter().for_each(|(key, job)| self.push(key, job)),
                    None => is_connected = false,
                },
            }
        }
    }

    fn push(&mut self, key: Key, job: Job) {
        let lane = self.lanes.entry(key.clone()).or_insert_with(|| {
            let memory = self.failed.remove(&key);
            let producer = match (&key, &memory) {
                (Key::ByName { producer_id, .. } | Key::ById { producer_id, .. }, _) => {
                    Producer::Client(*producer_id)
                }
                (Key::Own { .. }, Some(Memory::Own(own))) => Producer::Own(*own),
                (Key::Own { log }, _) => Producer::Own(self.gateway.producers.spares.take(log)),
            };
            Box::new(Lane {
                window: Window::new(producer, memory),
                pipe: None,
                attempts: VecDeque::new(),
                awaited: Awaited::Nothing,
            })
        });
        lane.window.push(job);
        if lane.awaited != Awaited::EndOfPause {
            self.advance(key);
        }
    }

    fn on_event(&mut self, key: Key, event: Event) {
        let lane = self.lanes.get_mut(&key).expect("a lane outlives its events");
        lane.awaited = Awaited::Nothing;
        match event {
            Event::Appended(appended) => {
                lane.pipe().confirm(&appended);
                lane.window.answer(Ok(appended));
            }
            Event::Failed { error, has_switched } => {
                self.throttle.note(&error);
                lane.window.has_switched = has_switched;
                lane.window.answer(Err(error));
            }
            Event::EndOfPause => {}
        }
        self.advance(key);
    }

    /// Lets a lane answer and send what it can. Afterwards it has exactly one event to come, or has ended.
    fn advance(&mut self, key: Key) {
        let lane = self.lanes.get_mut(&key).expect("only a lane with batches advances");
        let Lane { window, pipe, attempts, awaited } = &mut **lane;
        let step = window.advance(Instant::now(), |log, batch, options| {
            pipe.take_if(|(earlier, _)| earlier != log);
            let open = || (log.clone(), pipe_to(&self.gateway, &self.caller, log));
            let (_, pipe) = pipe.get_or_insert_with(open);
            let bytes = batch.bytes().len();
            attempts.push_back(Attempt { answer: pipe.send(batch, options), bytes });
        });
        if *awaited == Awaited::Answer {
            assert!(matches!(step, Step::Wait), "a window waits for all its attempts");
            return;
        }
        match step {
            Step::Idle => self.end(key),
            Step::Retry(error) => {
                *awaited = Awaited::EndOfPause;
                let pause = tokio::time::sleep(lane.pipe().redirect(&error));
                self.events.push(pause.map(move |()| (key, Event::EndOfPause)).boxed());
            }
            Step::Wait => {
                *awaited = Awaited::Answer;
                let oldest = attempts.pop_front().expect("a window waits only for an attempt");
                let answer = answer(self.gateway.clone(), oldest);
                self.events.push(answer.map(move |event| (key, event)).boxed());
            }
        }
    }

    fn end(&mut self, key: Key) {
        let mut lane = self.lanes.remove(&key).expect("a lane ends once");
        if self.lanes.is_empty() {
            self.lanes.shrink_to(SPARE_LANES);
        }
        match (lane.window.memory.take(), &lane.window.producer, key) {
            (Some(memory), _, key) => {
                if self.failed.len() >= MAX_FAILED {
                    self.failed.clear();
                }
                self.failed.insert(key, memory);
            }
            (None, Producer::Own(own), Key::Own { log }) => {
                self.gateway.producers.spares.put(log, *own);
            }
            (None, ..) => {}
        }
    }
}

fn pipe_to(gateway: &Gateway, caller: &Caller, log: &str) -> AppendPipe {
    if transactions::is_staging_log(log) {
        gateway.sites.client(gateway.sites.home()).append_pipe(log)
    } else {
        caller.client.append_pipe(log)
    }
}

async fn answer(gateway: Arc<Gateway>, attempt: Attempt) -> Event {
    match attempt.answer.await {
        Ok(appended) => Event::Appended(appended),
        Err(error) => {
            if error.kind() == ErrorKind::QuotaExceeded {
                let pause = Duration::from_secs_f64(attempt.bytes as f64 / REFUSED_BYTES_PER_S);
                // Boxed, or the future of each attempt would be larger.
                Box::pin(tokio::time::sleep(pause)).await;
            }
            let has_switched = has_switched(&gateway, &error).await;
            Event::Failed { error, has_switched }
        }
    }
}

/// Whether an append was refused because a site that the gateway doesn't know has taken over.
async fn has_switched(gateway: &Gateway, error: &Error) -> bool {
    if error.kind() != ErrorKind::ReadOnly || error.is_retryable() {
        return false;
    }
    let has_switched = Box::pin(gateway.sites.has_handed_over()).await;
    if has_switched {
        gateway.report(&format!(
            "producers are waiting: {}. Restart the gateways with --other-site, or stop them so \
             that clients turn to the other site's",
            error.message()
        ));
    }
    has_switched
}
