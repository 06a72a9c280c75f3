//! The builds of this node and its peers, as reported in Hellos.
//!
//! The format level of a group determines what its entries and rows may contain
//! (`quorate_state_machine::level`). A peer whose build can't apply the floor, or the level of a
//! group here, is refused: nothing is sent to it or accepted from it. `crate::write::levels` decides
//! when a level may rise.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::RwLock;
use quorate_proto::{admin::v1::PlacementMap, raft::v1 as pb};
use quorate_state_machine::{
    level::FormatLevel,
    types::{AccessRevision, GroupId, LogIndex, Term},
};

use super::{identity::Mismatch, leaders::KnownLeaders};
use crate::{
    disk::{
        health::{Disks, PeerDisk},
        reserve::Reserve,
    },
    fitness::Fitness,
    layout::KnownLayout,
    member::NodeId,
    raft::state_machine::GroupState,
};

/// A node's build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Build {
    pub version: String,
    /// The highest level that it can apply.
    pub supported: FormatLevel,
    /// The highest level that its operator allows.
    pub accepted: FormatLevel,
    /// The oldest version of the table of principals among its groups.
    pub access: AccessRevision,
    /// Its setting `zone`; empty: none.
    pub zone: String,
    /// It is drained, and should not lead.
    pub drained: bool,
    /// A digest of its setting `auth.issuers`; 0: none.
    pub issuers: u64,
}

impl Build {
    /// As reported by a node. One that reports nothing supports no level.
    fn of(frame: Option<&pb::Build>) -> Self {
        let unknown = pb::Build { version: "an unknown release".to_owned(), ..Default::default() };
        let frame = frame.unwrap_or(&unknown);
        Self {
            version: frame.version.clone(),
            supported: FormatLevel(frame.supported_level),
            accepted: FormatLevel(frame.accepted_level),
            access: AccessRevision(frame.access_revision),
            zone: frame.zone.clone(),
            drained: frame.drained,
            issuers: frame.issuers,
        }
    }

    fn frame(self) -> pb::Build {
        pb::Build {
            version: self.version,
            supported_level: self.supported.0,
            accepted_level: self.accepted.0,
            access_revision: self.access.0,
            zone: self.zone,
            drained: self.drained,
            issuers: self.issuers,
            ..pb::Build::default()
        }
    }
}

/// One per node.
#[derive(Default)]
pub struct Builds {
    /// The setting `upgrade.hold`.
    hold: AtomicBool,
    /// The setting `zone`.
    zone: OnceLock<String>,
    /// A digest of the setting `auth.issuers`.
    issuers: AtomicU64,
    /// This node is drained.
    drained: AtomicBool,
    /// This node's replicas.
    groups: RwLock<BTreeMap<GroupId, Arc<GroupState>>>,
    /// What each peer reported in the last Hello, whichever side sent it.
    known: RwLock<BTreeMap<NodeId, Build>>,
    /// The last entries that each peer had applied then, by group.
    applied: RwLock<BTreeMap<NodeId, Vec<u64>>>,
    /// This node's disk.
    reserve: OnceLock<Arc<Reserve>>,
    /// Peers whose disks were nearly full then.
    full: RwLock<BTreeSet<NodeId>>,
    any_full: AtomicBool,
    pub disks: Arc<Disks>,
    pub fitness: Arc<Fitness>,
    pub leaders: KnownLeaders,
    pub restores: Arc<super::restores::KnownRestores>,
    /// This node, and the groups that it knows of.
    layout: OnceLock<(NodeId, Arc<KnownLayout>)>,
}

impl Builds {
    /// Whether this node keeps its groups at their current format levels.
    pub fn hold(&self, hold: bool) {
        self.hold.store(hold, Ordering::Release);
    }

    /// Reports this zone from now on.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_zone(&self, zone: String) {
        assert!(self.zone.set(zone).is_ok(), "invariant: a node is in one zone");
    }

    /// Reports this digest of `auth.issuers` from now on.
    pub fn set_issuers(&self, digest: u64) {
        self.issuers.store(digest, Ordering::Release);
    }

    /// Reports from now on whether this node is drained.
    pub fn set_drained(&self, drained: bool) {
        self.drained.store(drained, Ordering::Release);
    }

    /// With placement, reports this layout and the leaderships of `me` from now on, and learns those of peers.
    ///
    /// # Panics
    /// On the second call.
    pub fn share_layout(&self, me: NodeId, layout: Arc<KnownLayout>) {
        assert!(self.layout.set((me, layout)).is_ok(), "invariant: a node has one layout");
    }

    fn placement(&self) -> Option<Arc<PlacementMap>> {
        self.groups.read().get(&GroupId(0))?.placement()
    }

    /// Whether a replica of this group is being moved to `node`.
    pub(super) fn is_receiving(&self, node: NodeId, group: GroupId) -> bool {
        self.placement()
            .and_then(|map| map.group(group.0)?.moving)
            .is_some_and(|moving| moving.to == node)
    }

    /// Adds a replica of this node.
    pub fn follow(&self, id: GroupId, group: Arc<GroupState>) {
        self.groups.write().insert(id, group);
    }

    /// The state of a replica of this node.
    pub(super) fn state(&self, id: GroupId) -> Option<Arc<GroupState>> {
        self.groups.read().get(&id).cloned()
    }

    /// Removes a replica of this node.
    pub fn unfollow(&self, id: GroupId) {
        self.groups.write().remove(&id);
    }

    /// The highest level of this node's groups.
    fn in_force(&self) -> FormatLevel {
        let groups = self.groups.read();
        groups.values().map(|group| group.level()).max().unwrap_or_default()
    }

    /// This node's build.
    #[must_use]
    pub fn mine(&self) -> Build {
        Build {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            supported: FormatLevel::HIGHEST,
            accepted: match self.hold.load(Ordering::Acquire) {
                true => self.in_force().max(FormatLevel::FLOOR),
                false => FormatLevel::HIGHEST,
            },
            access: {
                // Reads are authorized by group 0, and a replica that is being moved here may have nothing yet.
                let counted = if self.placement().is_some() { 1 } else { usize::MAX };
                let groups = self.groups.read();
                groups
                    .values()
                    .take(counted)
                    .map(|group| group.access_revision())
                    .min()
                    .unwrap_or_default()
            },
            zone: self.zone.get().cloned().unwrap_or_default(),
            drained: self.drained.load(Ordering::Acquire),
            issuers: self.issuers.load(Ordering::Acquire),
        }
    }

    /// What this node reports in a Hello.
    #[must_use]
    pub fn frame(&self) -> pb::Build {
        let groups = self.groups.read();
        let mut applied = Vec::new();
        for (id, group) in groups.iter() {
            // The list is indexed by group; one that does not run here counts as having applied nothing.
            applied.resize(id.0 as usize, 0);
            applied.push(group.watch_applied().borrow().index.0);
        }
        drop(groups);
        let storage_full = self.reserve.get().is_some_and(|reserve| reserve.is_full());
        let mut frame = pb::Build { applied_index: applied, storage_full, ..self.mine().frame() };
        frame.set_disk_health(self.disks.own().into());
        frame.last_free_bytes = self.reserve.get().and_then(|reserve| reserve.last_free_bytes());
        if let Some((me, layout)) = self.placement().and(self.layout.get()) {
            let layout = layout.get();
            (frame.leads, frame.groups, frame.heir) =
                (self.leaders.led_by(*me), layout.groups(), layout.heir());
        }
        frame
    }

    /// Reports the disk of this node from now on.
    ///
    /// # Panics
    /// On the second call.
    pub fn watch_disk(&self, reserve: Arc<Reserve>) {
        assert!(self.reserve.set(reserve).is_ok(), "invariant: a node has one data directory");
    }

    /// The bytes that must stay free after this node has received a snapshot. On a full disk, one
    /// that is smaller than the state that it replaces may use most of the `usual` reserve.
    pub(super) fn reserve_for(&self, group: GroupId, begin: &pb::SnapshotBegin, usual: u64) -> u64 {
        let Some(reserve) = self.reserve.get().filter(|reserve| reserve.is_full()) else {
            return usual;
        };
        let sizes = begin.files.iter().map(|file| file.sparse_bytes.unwrap_or(file.size));
        let bytes = sizes.fold(0, u64::saturating_add);
        let state = self.groups.read().get(&group).cloned();
        match state.is_some_and(|state| bytes < state.store().approximate_disk_bytes()) {
            true => usual.min(reserve.free_bytes() / 4),
            false => usual,
        }
    }

    /// Whether the disk of any peer is nearly full. Cheap.
    #[must_use]
    pub fn any_full(&self) -> bool {
        self.any_full.load(Ordering::Acquire)
    }

    /// Whether the disk of `node` was nearly full at its last Hello.
    #[must_use]
    pub fn is_full(&self, node: NodeId) -> bool {
        self.full.read().contains(&node)
    }

    fn note_disk(&self, node: NodeId, is_full: bool) {
        let mut full = self.full.write();
        match is_full {
            true => full.insert(node),
            false => full.remove(&node),
        };
        self.any_full.store(!full.is_empty(), Ordering::Release);
    }

    /// The last entry of a group that `node` had applied at its last Hello.
    #[must_use]
    pub fn applied(&self, node: NodeId, group: GroupId) -> Option<LogIndex> {
        let applied = self.applied.read();
        applied.get(&node)?.get(group.0 as usize).copied().map(LogIndex)
    }

    /// The build of `node`; `None` if it has sent no Hello since [`Self::forget`].
    #[must_use]
    pub fn of(&self, node: NodeId) -> Option<Build> {
        self.known.read().get(&node).cloned()
    }

    /// To be called when `node` does not answer: it may come back with another build.
    pub fn forget(&self, node: NodeId) {
        self.note_disk(node, false);
        self.disks.note(node, PeerDisk::default());
        self.known.write().remove(&node);
    }

    /// Records the build of `node` from a Hello.
    ///
    /// # Errors
    /// It can't apply the floor, or what a group here contains.
    pub fn record(&self, node: NodeId, frame: Option<&pb::Build>) -> Result<(), Mismatch> {
        let build = Build::of(frame);
        let applied = frame.map(|frame| frame.applied_index.clone()).unwrap_or_default();
        self.applied.write().insert(node, applied);
        if let Some((frame, (_, layout))) = frame.zip(self.layout.get()) {
            frame
                .leads
                .iter()
                .for_each(|led| self.leaders.note(GroupId(led.group), (Term(led.term), node)));
            layout.extend(frame.groups, frame.heir);
        }
        self.note_disk(node, frame.is_some_and(|frame| frame.storage_full));
        let disk = frame.map(|frame| PeerDisk {
            health: frame.disk_health().into(),
            last_free_bytes: frame.last_free_bytes,
        });
        self.disks.note(node, disk.unwrap_or_default());
        let needed = self.in_force();
        let (runs, supported) = (build.version.clone(), build.supported);
        let mut known = self.known.write();
        let before = known.insert(node, build.clone());
        drop(known);
        let refused = if supported >= needed.max(FormatLevel::FLOOR) {
            return Ok(());
        } else if needed < FormatLevel::FLOOR {
            Mismatch::BelowFloor { node, runs }
        } else {
            let install = needed.version().unwrap_or_default();
            Mismatch::TooOld { node, runs, level: needed.0, install }
        };
        // Hellos are repeated; one line is enough.
        if before.is_none_or(|before| before.version != build.version) {
            tracing::error!(peer = node, "{refused}");
        }
        Err(refused)
    }
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::{
        apply::ApplyItem,
        entry::EntryBuilder,
        store::StoreOptions,
        types::{LogPoint, TimestampMs},
    };

    use super::*;
    use crate::{
        observe::Metrics,
        peer::refusals::Refusal,
        raft::{replay::raise_to, tail_cache::TailCache},
    };

    fn reported(version: &str, supported_level: u32, accepted_level: u32) -> pb::Build {
        pb::Build {
            version: version.to_owned(),
            supported_level,
            accepted_level,
            ..pb::Build::default()
        }
    }

    fn stops_the_peer(refused: &Mismatch) -> bool {
        let reason = refused.reason().expect("it is a refusal");
        Refusal { address: String::new(), reason, message: refused.to_string() }.must_stop()
    }

    #[test]
    fn a_peer_below_the_floor_is_refused_and_may_keep_serving_its_old_cluster() {
        let builds = Builds::default();
        let refused = builds.record(2, Some(&reported("0.9.0", 14, 14))).unwrap_err();
        let text = refused.to_string();
        for part in ["node 2 runs 0.9.0", "Stop all nodes"] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        assert!(!stops_the_peer(&refused));
        builds.record(3, None).expect_err("it supports no level");
    }

    #[test]
    fn a_build_that_cannot_read_a_group_gets_advice_what_to_install() {
        let dir = tempfile::tempdir().unwrap();
        let open = || {
            let (options, metrics) = (StoreOptions::default(), Arc::new(Metrics::new()));
            GroupState::open(GroupId(0), dir.path(), options, metrics, TailCache::new(0)).unwrap()
        };
        let state = open();
        let mut entry = EntryBuilder::new();
        entry.push(&raise_to(FormatLevel::FLOOR).into());
        let raise = ApplyItem {
            at: LogPoint { term: Term(1), index: LogIndex(1) },
            payload: Some(entry.finish(TimestampMs(1))),
            ..ApplyItem::default()
        };
        state.store().apply(&[raise]).unwrap();
        state.store().flush().unwrap();
        drop(state);

        let builds = Builds::default();
        builds.follow(GroupId(0), open());
        let refused = builds.record(4, Some(&reported("0.9.0", 14, 14))).unwrap_err();
        let text = refused.to_string();
        for part in ["node 4 runs 0.9.0", "written by a newer version", "install at least 0.10.0"] {
            assert!(text.contains(part), "{part} is not in {text}");
        }
        assert!(stops_the_peer(&refused));
    }

    #[test]
    fn no_hold_counts_below_the_floor() {
        let builds = Builds::default();
        builds.hold(true);
        assert_eq!(builds.mine().accepted, FormatLevel::FLOOR);
        builds.record(2, Some(&reported("0.10.0", 15, 7))).unwrap();
        assert_eq!(builds.of(2).unwrap().supported, FormatLevel::FLOOR);
        builds.forget(2);
        assert_eq!(builds.of(2), None);
    }
}
