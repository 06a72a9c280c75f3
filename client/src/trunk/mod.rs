//! A trunk is the append stream that a client's topic producers, table writes and pipes share.
//!
//! Batches that are ready together then leave in one write, and the leader proposes them as one Raft entry. A node
//! answers a stream in order, so each group has its own trunk: one without a quorum delays no other.
//!
//! - `stream`: one trunk, and the task that receives its answers
//! - `branch`: a producer's part of a trunk
//! - `attempt`: a single append on a trunk

mod attempt;
mod branch;
mod stream;
#[cfg(test)]
mod tests;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard},
};

pub(crate) use self::branch::{Branch, Event};
use self::stream::{State, Stream, Trunk};
use crate::{client::Shared, runtime, transport::Endpoint};

/// Which appends to a node share a trunk.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Scope {
    Group(u32),
    /// A log whose group is unknown may be in any, so it shares with no other log.
    Log(Arc<str>),
}

/// A client's trunks, by node and scope.
#[derive(Default)]
pub(crate) struct Trunks(Mutex<HashMap<(Endpoint, Scope), Arc<Trunk>>>);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics while holding it")
}

impl Shared {
    pub(crate) fn scope_of(&self, log: &str, at: &Endpoint) -> Scope {
        self.routing_of(at).group(log).map_or_else(|| Scope::Log(log.into()), Scope::Group)
    }
}

impl Trunks {
    /// Calls `enter` on a trunk that is not retired. If there is none, `open` provides its stream.
    fn enter(
        &self,
        to: &Endpoint,
        scope: Scope,
        open: impl FnOnce() -> Stream,
        enter: impl FnOnce(&mut State),
    ) -> Arc<Trunk> {
        let key = (to.clone(), scope);
        let mut trunks = lock(&self.0);
        if let Some(trunk) = trunks.get(&key) {
            let mut state = trunk.state();
            if !state.is_retired() {
                enter(&mut state);
                return trunk.clone();
            }
        }
        let (trunk, task) = Trunk::new(to.clone(), open());
        enter(&mut trunk.state());
        if trunks.len() == trunks.capacity() {
            trunks.retain(|_, trunk| !trunk.state().is_retired());
        }
        trunks.insert(key, trunk.clone());
        drop(trunks);
        runtime::spawn(task);
        trunk
    }
}

impl Drop for Trunks {
    fn drop(&mut self) {
        lock(&self.0).values().for_each(|trunk| trunk.retire());
    }
}
