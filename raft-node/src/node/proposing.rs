//! The tasks with which a leader proposes commands of its own, such as retention and expiry.

use std::sync::Arc;

use super::groups::Groups;
use crate::{
    api::access,
    raft::{compaction::LogSize, group::Group, log_storage::RaftLog},
    replicas::Replica,
    runtime,
    write::{
        compaction::Compactor, expiry::Expirer, floor, grace::Grace, producers::Sweeper, retention,
        splits::Finisher,
    },
};

impl<L: RaftLog + LogSize> Groups<L> {
    /// Starts the tasks that propose commands of their own while the replica leads.
    pub(super) fn start_proposing(&self, replica: &Replica) {
        let edge = &self.parts.edge;
        let context = &self.context;
        let group = replica.group();
        let proposer = &replica.proposer;
        let admission = &context.admission;
        let grace = Grace::new(group, &replica.stamps);
        let retention = retention::run(
            group.clone(),
            proposer.clone(),
            admission.clone(),
            replica.stamps.clone(),
            grace.clone(),
        );
        let compactor = Compactor {
            group: group.clone(),
            proposer: proposer.clone(),
            admission: admission.clone(),
            disk: context.disk.clone(),
            stamps: replica.stamps.clone(),
            grace: grace.clone(),
        };
        let expirer = Expirer {
            group: group.clone(),
            proposer: proposer.clone(),
            admission: admission.clone(),
            disk: context.disk.clone(),
            stamps: replica.stamps.clone(),
        };
        let sweeper = Sweeper {
            group: group.clone(),
            proposer: proposer.clone(),
            admission: admission.clone(),
            disk: context.disk.clone(),
            stamps: replica.stamps.clone(),
        };
        let levels = context.levels.clone().run(group.clone(), proposer.clone(), admission.clone());
        let splits = Finisher {
            group: group.clone(),
            proposer: proposer.clone(),
            admission: admission.clone(),
            check_every: self.parts.settings.release_interval,
            local: Box::new({
                let replicas = Arc::downgrade(&context.replicas);
                move |id| Some(replicas.upgrade()?.get(id).ok()?.group().clone())
            }),
        };
        let principals = access::copy_to(context.clone(), group.clone(), proposer.clone());
        replica.own([
            runtime::spawn(floor::reach(
                group.clone(),
                replica.stamps.clone(),
                context.levels.clone(),
            )),
            runtime::spawn(from_floor_on(group.clone(), splits.run())),
            runtime::spawn(context.placement.clone().follow_leaders(group.clone())),
            edge.spawn(grace.watch(group.clone(), replica.contact.clone())),
            edge.spawn(from_floor_on(group.clone(), retention)),
            edge.spawn(from_floor_on(group.clone(), compactor.run())),
            edge.spawn(from_floor_on(group.clone(), expirer.run())),
            edge.spawn(from_floor_on(group.clone(), sweeper.run())),
            runtime::spawn(from_floor_on(group.clone(), levels)),
            runtime::spawn(from_floor_on(group.clone(), principals)),
        ]);
    }
}

async fn from_floor_on(group: Group, task: impl Future<Output = ()>) {
    group.state().reaches_floor().await;
    task.await;
}
