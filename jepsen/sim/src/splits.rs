//! Splits groups as `quorate group split` does: through the operators' API, again and again until it succeeds.
//!
//! A second operator does this, so splits overlap with changes of members.

use std::{
    cell::{Cell, RefCell},
    time::Duration,
};

use quorate_jepsen_core::seed::Seed;
use quorate_proto::admin::v1::{
    SplitGroupRequest, admin_service_server::AdminService as _, change_placement_request::Change,
};
use quorate_raft_node::runtime;
use quorate_state_machine::split::Phase;

use crate::{
    cluster::{self, Shape},
    host, placement, record, rpc,
    world::{self, CLIENTS},
};

const ATTEMPT: Duration = Duration::from_millis(1500);

thread_local! {
    static AT_WORK: Cell<bool> = const { Cell::new(false) };
    /// Splits that are known to be made, and how many of them during the faults.
    static MADE: Cell<u32> = const { Cell::new(0) };
    static AFTER_FAULTS: Cell<u32> = const { Cell::new(0) };
    static LAST_FAILURE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Why the last attempt failed.
#[must_use]
pub fn last_failure() -> String {
    LAST_FAILURE.with_borrow(Clone::clone)
}

#[must_use]
pub fn counts() -> [(&'static str, u64); 2] {
    [
        ("splits made", MADE.get().into()),
        ("splits begun after the faults", AFTER_FAULTS.get().into()),
    ]
}

/// Begins the next split. `None`: one is in progress, or the run has had all of its splits.
pub fn start(shape: &Shape, seed: &Seed) -> Option<()> {
    if MADE.get() == shape.added_groups() || AT_WORK.replace(true) {
        return None;
    }
    let new_group = shape.groups - shape.splits + MADE.get();
    let mut seed = seed.fork(&format!("split-{new_group}"));
    let enable = (new_group == shape.heir).then_some(Change::Replicas(shape.replicas));
    // The second site is split too, if it ends with two groups.
    let mut sites = vec![(0, new_group)];
    sites.extend((shape.sites > 1 && shape.groups_at(1) == 2).then_some((1, 1)));
    seed.shuffle(&mut sites);
    host::spawn(CLIENTS, async move {
        for (site, new_group) in sites {
            match enable {
                Some(enable) => while !placement::change(enable).await {},
                None => split(site, new_group, &mut seed).await,
            }
        }
        record::fault(format!("group {new_group} was added"));
        MADE.set(MADE.get() + 1);
        AT_WORK.set(false);
    });
    Some(())
}

async fn split(site: u64, new_group: u32, seed: &mut Seed) {
    let mut hint = None;
    loop {
        let all = cluster::at_site(site);
        let node = hint.filter(|hint| all.contains(hint)).unwrap_or_else(|| *seed.pick(&all));
        let request = rpc::request(SplitGroupRequest { new_group, force: false }, ATTEMPT);
        let split =
            rpc::call_admin(
                node,
                ATTEMPT,
                move |admin| async move { admin.split_group(request).await },
            );
        let Err(failure) = split.await else { return };
        hint = failure.detail.as_ref().and_then(|detail| Some(detail.leader.as_ref()?.node_id));
        let why = failure.detail.map_or(failure.kind, |detail| detail.message);
        world::trace(format_args!("split: n{node}: {why}"));
        LAST_FAILURE.set(format!("n{node}: {why}"));
        runtime::sleep(Duration::from_millis(5 + seed.below(40))).await;
    }
}

/// To be called every tick after the faults. Makes the remaining splits, and returns whether all have ended everywhere.
pub fn all_made(shape: &Shape, seed: &Seed) -> bool {
    if start(shape, seed).is_some() {
        AFTER_FAULTS.set(AFTER_FAULTS.get() + 1);
    }
    shape.added_groups() == 0
        || MADE.get() == shape.added_groups() && phases().all(|phase| phase == Phase::Whole)
}

/// Whether placement was enabled.
#[must_use]
pub fn is_placed(shape: &Shape) -> bool {
    shape.heir > 0 && shape.groups - shape.splits + MADE.get() > shape.heir
}

/// Whether any replica has just applied a division.
#[must_use]
pub fn is_dividing() -> bool {
    phases().any(|phase| phase == Phase::Divided)
}

fn phases() -> impl Iterator<Item = Phase> {
    let nodes = cluster::in_service().into_iter().filter_map(cluster::node);
    nodes.flat_map(|node| node.groups()).filter_map(|group| Some(group.state().share()?.phase))
}
