//! What is in flight, so that closing a client can wait for it.

use std::sync::{Arc, Mutex, Weak, atomic::AtomicBool};

use tokio::sync::watch;

use crate::{consumer, lock, notices::Notices, producer::Opening, topic_producer};

/// What a client has to deliver before it is closed. Shared with its variants.
#[derive(Default)]
pub struct Work {
    pub closed: AtomicBool,
    pub notices: Arc<Notices>,
    /// The number of appends in flight.
    appends: watch::Sender<usize>,
    pub producers: Mutex<Vec<Weak<Opening>>>,
    pub topic_producers: Mutex<Vec<Weak<topic_producer::Opening>>>,
    pub consumers: Mutex<Vec<Weak<consumer::Shared>>>,
    pub locks: Mutex<Vec<Weak<lock::Shared>>>,
}

/// Adds to `all`, and forgets those that are gone.
pub fn add<T>(all: &Mutex<Vec<Weak<T>>>, new: &Arc<T>) {
    let mut all = all.lock().expect("nothing panics while holding it");
    all.retain(|one| one.strong_count() > 0);
    all.push(Arc::downgrade(new));
}

/// An append in flight.
pub struct Append(Arc<Work>);

impl Append {
    pub fn begin(work: &Arc<Work>) -> Self {
        work.appends.send_modify(|appends| *appends += 1);
        Self(work.clone())
    }
}

impl Drop for Append {
    fn drop(&mut self) {
        self.0.appends.send_modify(|appends| *appends -= 1);
    }
}

impl Work {
    pub fn consumers(&self) -> Vec<Arc<consumer::Shared>> {
        let consumers = self.consumers.lock().expect("nothing panics while holding it");
        consumers.iter().filter_map(Weak::upgrade).collect()
    }

    pub async fn deliver(&self) {
        let locks = self.locks.lock().expect("nothing panics while holding it").clone();
        let locks: Vec<_> = locks.iter().filter_map(Weak::upgrade).collect();
        locks.iter().for_each(|lock| lock.stop_waiting());
        // It fails only without a sender, and `self` is one.
        let _ = self.appends.subscribe().wait_for(|appends| *appends == 0).await;
        let producers = self.producers.lock().expect("nothing panics while holding it").clone();
        for producer in producers.iter().filter_map(Weak::upgrade) {
            // The tickets have the errors.
            let _ = producer.close().await;
        }
        let producers =
            self.topic_producers.lock().expect("nothing panics while holding it").clone();
        for producer in producers.iter().filter_map(Weak::upgrade) {
            // The tickets have the errors.
            let _ = producer.close().await;
        }
        for consumer in self.consumers() {
            // What does not arrive is delivered again.
            let _ = consumer.close().await;
        }
        for lock in locks {
            lock.released().await;
        }
    }
}
