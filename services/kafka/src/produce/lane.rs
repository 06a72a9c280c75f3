//! The task that drives a window. It exists only while the window has batches, so an idle partition costs nothing.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use futures::future::OptionFuture;
use parking_lot::Mutex;
use quorate_client::{AppendAttempt, AppendPipe, Error, ErrorKind};
use tokio::{sync::mpsc, time::Instant};

use super::window::{Job, Memory, Producer, Step, Window};
use crate::call::{Call, Gateway};

/// Maximum number of lanes of a connection whose last failure is remembered. Clients choose the keys.
const MAX_FAILED: usize = 4096;

/// Batches with the same key keep their order.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub log: Arc<str>,
    pub producer_id: Option<i64>,
    pub caller: u64,
}

#[derive(Default)]
struct State {
    /// Unbounded, because each job holds a share of the budget.
    running: HashMap<Key, mpsc::UnboundedSender<Box<Job>>>,
    failed: HashMap<Key, Memory>,
}

/// The lanes of a connection. They outlive it until their batches have ended.
#[derive(Clone, Default)]
pub(super) struct Lanes(Arc<Mutex<State>>);

impl Lanes {
    pub fn submit(&self, call: &Call, key: Key, job: Job) {
        let mut state = self.0.lock();
        if let Some(lane) = state.running.get(&key) {
            // It fails only when the runtime stops. The job's client then gets a timeout.
            let _ = lane.send(Box::new(job));
            return;
        }
        let (sender, jobs) = mpsc::unbounded_channel();
        state.running.insert(key.clone(), sender);
        let memory = state.failed.remove(&key);
        drop(state);
        let producer = match (key.producer_id, &memory) {
            (Some(id), _) => Producer::Client(id),
            (None, Some(Memory::Own(own))) => Producer::Own(*own),
            (None, _) => Producer::Own(call.gateway.producers.spares.take(&key.log)),
        };
        let mut window = Window::new(producer, memory);
        window.push(job);
        let pipe = call.caller.client.append_pipe(&key.log);
        let lane =
            Lane { lanes: self.clone(), gateway: call.gateway.clone(), key, jobs, window, pipe };
        tokio::spawn(lane.run());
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

struct Lane {
    lanes: Lanes,
    gateway: Arc<Gateway>,
    key: Key,
    jobs: mpsc::UnboundedReceiver<Box<Job>>,
    window: Window,
    pipe: AppendPipe,
}

impl Lane {
    async fn run(mut self) {
        let mut attempts = VecDeque::<AppendAttempt>::new();
        loop {
            while let Ok(job) = self.jobs.try_recv() {
                self.window.push(*job);
            }
            let step = self.window.advance(Instant::now(), |batch, options| {
                attempts.push_back(self.pipe.send(batch, options));
            });
            match step {
                Step::Idle if self.end() => return,
                Step::Idle => {}
                Step::Retry(error) => tokio::time::sleep(self.pipe.redirect(&error)).await,
                Step::Wait => tokio::select! {
                    biased;
                    Some(result) = OptionFuture::from(attempts.front_mut()) => {
                        attempts.pop_front();
                        if let Ok(appended) = &result {
                            self.pipe.confirm(appended);
                        }
                        if let Err(error) = &result {
                            self.window.has_switched = has_switched(&self.gateway, error).await;
                        }
                        self.window.answer(result);
                    }
                    Some(job) = self.jobs.recv() => self.window.push(*job),
                },
            }
        }
    }

    /// Returns `false` if another job has arrived. Jobs are sent under the same lock, so none is lost.
    fn end(&mut self) -> bool {
        let mut state = self.lanes.0.lock();
        if !self.jobs.is_empty() {
            return false;
        }
        state.running.remove(&self.key);
        if state.running.is_empty() {
            state.running.shrink_to(16);
        }
        match (self.window.memory.take(), &self.window.producer) {
            (Some(memory), _) => {
                if state.failed.len() >= MAX_FAILED {
                    state.failed.clear();
                }
                state.failed.insert(self.key.clone(), memory);
            }
            (None, Producer::Own(own)) => {
                self.gateway.producers.spares.put(self.key.log.clone(), *own);
            }
            (None, Producer::Client(_)) => {}
        }
        true
    }
}
