//! What a restore would get from a running replica. It works on a temporary copy of the state.

use std::{
    io,
    sync::{Arc, Weak},
};

use futures::FutureExt;
use quorate_proto::{
    admin::v1::Survivor,
    copy::v1::Salvaged,
    raft::v1::{Rehearsal, RehearsalCall, VoterSet},
    route::Layout,
};
use quorate_state_machine::{
    store::{Store, StoreOptions},
    types::GroupId,
};

use super::groups::Groups;
use crate::{
    layout,
    member::NodeId,
    placement::restores::Rehearse,
    raft::{
        compaction::LogSize, generations, log_storage::RaftLog, replay, state_machine::GroupState,
    },
    runtime,
};

/// Keeps the answer small.
const MAX_UNCONFIRMED: usize = 100;

pub(super) fn answerer<L: RaftLog + LogSize>(groups: Weak<Groups<L>>) -> Rehearse {
    Box::new(move |call| answer(groups.clone(), call).boxed())
}

async fn answer<L: RaftLog + LogSize>(
    groups: Weak<Groups<L>>,
    call: RehearsalCall,
) -> Option<Rehearsal> {
    let groups = groups.upgrade()?;
    let group = GroupId(call.group);
    let replicas = &groups.context.replicas;
    let map = replicas.placement()?;
    let state = replicas.running_one(group)?.group().state().clone();
    if state.replica().generation != call.generation || map.group(call.group).is_none() {
        return None;
    }
    let job = Job {
        node_id: groups.context.node_id,
        state,
        log: groups.log(group),
        layout: replicas.layout().with_groups(map.group_count()),
        options: groups.parts.settings.store.clone(),
    };
    let done = runtime::blocking_async(move || job.run()).await;
    Some(done.unwrap_or_else(|why| Rehearsal { obstacle: why.to_string(), ..Rehearsal::default() }))
}

struct Job<L> {
    node_id: NodeId,
    state: Arc<GroupState>,
    log: L,
    layout: Layout,
    options: StoreOptions,
}

impl<L: RaftLog> Job<L> {
    async fn run(self) -> io::Result<Rehearsal> {
        let scratch = generations::scratch(self.state.dir());
        self.state.store().checkpoint(scratch.path()).map_err(io::Error::other)?;
        let copy = Store::open(scratch.path(), &self.options).map_err(io::Error::other)?;
        let salvaged = replay::all_entries(&copy, &self.log, None, |_, _| {}).await?;
        // Survivors are compared by their last entries, which the raise must not count among.
        let last = copy.applied().ok_or_else(|| io::Error::other("it has no data yet"))?;
        replay::raise_to_floor(&copy)?;
        let view = copy.view().map_err(io::Error::other)?;
        let modulus = view.share().map_or(self.layout.initial(), |share| share.modulus);
        if modulus != layout::share_in(self.layout, self.state.replica().group).modulus {
            return Err(io::Error::other("it has not completed the group's latest split"));
        }
        let survivor = Survivor {
            node_id: self.node_id,
            term: last.term.0,
            log_index: last.index.0,
            complete_until_ms: salvaged.committed_ms,
            logs: view.log_count(),
            unconfirmed: unconfirmed(&salvaged),
        };
        let voters = salvaged.voters.into_iter().map(|set| VoterSet { nodes: set.ids }).collect();
        Ok(Rehearsal { survivor: Some(survivor), obstacle: String::new(), voters })
    }
}

fn unconfirmed(salvaged: &Salvaged) -> Vec<String> {
    let mut changes = Vec::new();
    for removal in &salvaged.removals {
        changes.push(match removal.deleted {
            true => format!("the deletion of {}", removal.log),
            false => format!("the trim of {} before offset {}", removal.log, removal.to_offset),
        });
    }
    for append in &salvaged.unconfirmed {
        changes.push(format!("the records of {} from offset {}", append.log, append.from_offset));
    }
    if changes.len() > MAX_UNCONFIRMED {
        let more = changes.split_off(MAX_UNCONFIRMED).len();
        changes.push(format!("{more} more changes"));
    }
    changes
}
