//! The nodes by number, and which of them leads, for code that has no [`super::Cluster`].

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use openraft::async_runtime::WatchReceiver as _;
use quorate_raft_node::raft::group::Group;
use quorate_state_machine::types::GroupId;

use crate::{
    node::Node,
    world::{HostId, PER_SITE, site_of},
};

thread_local! {
    pub(super) static NODES: RefCell<BTreeMap<HostId, Rc<Node>>> =
        const { RefCell::new(BTreeMap::new()) };
    /// Switched on once, and not permanently gone.
    pub(super) static IN_SERVICE: RefCell<BTreeSet<HostId>> =
        const { RefCell::new(BTreeSet::new()) };
    /// To be ended permanently.
    pub(super) static RETIRING: RefCell<BTreeSet<HostId>> = const { RefCell::new(BTreeSet::new()) };
}

/// A node, if its process runs and has started.
#[must_use]
pub fn node(id: HostId) -> Option<Rc<Node>> {
    NODES.with_borrow(|nodes| nodes.get(&id).cloned())
}

/// The nodes that were switched on and are not permanently gone, up or not.
#[must_use]
pub fn in_service() -> Vec<HostId> {
    IN_SERVICE.with_borrow(|all| all.iter().copied().collect())
}

/// Those of them that are at this site.
#[must_use]
pub fn at_site(site: u64) -> Vec<HostId> {
    in_service().into_iter().filter(|id| site_of(*id) == site).collect()
}

/// Whether this run has more than one cluster.
#[must_use]
pub fn several_sites() -> bool {
    IN_SERVICE.with_borrow(|all| all.last().is_some_and(|id| site_of(*id) > 0))
}

/// The number by which the simulation knows a group of this node. It is unique among all sites.
#[must_use]
pub fn group_number(id: HostId, group: GroupId) -> u32 {
    (site_of(id) * PER_SITE) as u32 + group.0
}

/// Stops a node permanently at the end of this tick.
pub fn retire(id: HostId) {
    RETIRING.with_borrow_mut(|retiring| retiring.insert(id));
}

/// The group with this [`group_number`] on a node, if it runs there.
#[must_use]
pub fn group(id: HostId, group: u32) -> Option<Group> {
    let group = group.checked_sub(group_number(id, GroupId(0)))?;
    let replica = node(id)?.logs.context.replicas.get(GroupId(group)).ok()?;
    Some(replica.group().clone())
}

/// The node that claims to lead a group; of several, the one with the highest term.
#[must_use]
pub fn leader(of: u32) -> Option<HostId> {
    let claims = in_service().into_iter().filter_map(|id| {
        let group = group(id, of)?;
        let metrics = group.raft().metrics();
        let metrics = metrics.borrow_watched();
        let leads = metrics.state == openraft::ServerState::Leader;
        leads.then_some((metrics.current_term, id))
    });
    claims.max().map(|(_, id)| id)
}

/// Why a group's core has stopped, if it has.
#[must_use]
pub fn stopped(group: &Group) -> Option<String> {
    let metrics = group.raft().metrics();
    let metrics = metrics.borrow_watched();
    metrics.running_state.as_ref().err().map(ToString::to_string)
}
