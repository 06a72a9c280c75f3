//! Whose disks complete their writes. `node::stalled` decides that for this node, and its peers
//! report it in Hellos.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::RwLock;
use quorate_proto::raft::v1::DiskHealth;
use quorate_state_machine::planted;

use crate::{member::NodeId, runtime};

/// A report leaves out what the disk has not answered within this time.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Health {
    #[default]
    Well,
    /// A write is taking long, so the node may be about to stall.
    Suspect,
    /// A write does not end. The node counts as down.
    Stalled,
    /// The node was stalled a short time ago.
    Recovering,
}

impl Health {
    /// Whether a leader may hand a group over to the node.
    #[must_use]
    pub fn accepts_hand_over(self) -> bool {
        matches!(self, Self::Well | Self::Suspect) || planted::is("hand_over_to_stalled")
    }
}

impl From<DiskHealth> for Health {
    fn from(wire: DiskHealth) -> Self {
        match wire {
            DiskHealth::Unspecified => Self::Well,
            DiskHealth::Suspect => Self::Suspect,
            DiskHealth::Stalled => Self::Stalled,
            DiskHealth::Recovering => Self::Recovering,
        }
    }
}

impl From<Health> for DiskHealth {
    fn from(health: Health) -> Self {
        match health {
            Health::Well => Self::Unspecified,
            Health::Suspect => Self::Suspect,
            Health::Stalled => Self::Stalled,
            Health::Recovering => Self::Recovering,
        }
    }
}

/// What a peer has reported about its disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerDisk {
    pub health: Health,
    /// See [`super::reserve::Reserve::last_free_bytes`].
    pub last_free_bytes: Option<u64>,
}

/// One per node.
#[derive(Debug, Default)]
pub struct Disks {
    own: RwLock<Health>,
    peers: RwLock<BTreeMap<NodeId, PeerDisk>>,
}

impl Disks {
    #[must_use]
    pub fn own(&self) -> Health {
        *self.own.read()
    }

    pub fn set_own(&self, health: Health) {
        *self.own.write() = health;
    }

    /// Whether this node is stalled.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.own() == Health::Stalled
    }

    /// A peer that has reported nothing counts as well.
    #[must_use]
    pub fn of(&self, peer: NodeId) -> PeerDisk {
        self.peers.read().get(&peer).copied().unwrap_or_default()
    }

    pub fn note(&self, peer: NodeId, disk: PeerDisk) {
        self.peers.write().insert(peer, disk);
    }

    /// Reads from this node's disk for a report, on another thread. `None`: the disk hangs.
    pub async fn ask<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        // Each attempt would take another thread.
        if self.is_stalled() {
            return None;
        }
        runtime::timeout(ANSWER_WITHIN, runtime::blocking(read)).await.ok()
    }
}
