//! The identity in each frame: its sender and its target. Pure: no I/O, no clock.
//!
//! Every frame names the cluster, the sender (replica id and disk uuid), the target and the group.
//! The uuid matters most: a replica that comes back under its old id with another disk has lost its
//! votes and its log, and could help to elect a leader that lacks acknowledged entries. Its peers
//! have pinned its disk ([`super::book`]) and refuse the new one.
//!
//! A copy of a disk has the same uuid, and may lack votes and entries too. So every frame also
//! names the start of its sender: any but the newest has to send a Hello first, which refuses a
//! copy ([`super::start_check`]).

mod mismatch;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use bytes::Bytes;
use quorate_proto::raft::v1 as pb;
use quorate_state_machine::limits::MAX_GROUPS;
use uuid::Uuid;

pub use self::mismatch::Mismatch;
use super::book::PeerBook;
use crate::{
    member::{NodeId, ReplicaId},
    membership::start::Start,
};

/// This node's identity, as stored on its disk.
#[derive(Clone, Debug)]
pub struct LocalIdentity {
    pub cluster_id: [u8; 16],
    /// This replica's id.
    pub node_id: NodeId,
    /// Made when the data directory was created; tells disks apart that use the same id.
    pub node_uuid: [u8; 16],
    /// Number of groups, fixed at bootstrap.
    pub groups: u32,
    /// This start, with its first number; `None`: frames carry none (simulation, tests).
    start: Option<Start>,
    /// Its current number; shared by all clones.
    number: Arc<AtomicU64>,
    /// Shared by all clones; see [`Self::bar`].
    barred: Arc<AtomicBool>,
    // Reference-counted copies for the frames.
    cluster_bytes: Bytes,
    uuid_bytes: Bytes,
}

impl LocalIdentity {
    /// An identity without a start.
    #[must_use]
    pub fn new(cluster_id: [u8; 16], node_id: NodeId, node_uuid: [u8; 16], groups: u32) -> Self {
        Self {
            cluster_id,
            node_id,
            node_uuid,
            groups,
            start: None,
            number: Arc::default(),
            barred: Arc::default(),
            cluster_bytes: Bytes::copy_from_slice(&cluster_id),
            uuid_bytes: Bytes::copy_from_slice(&node_uuid),
        }
    }

    /// Adds the start.
    #[must_use]
    pub fn started(self, start: Start) -> Self {
        self.number.store(start.number, Ordering::Release);
        Self { start: Some(start), ..self }
    }

    /// This start, with its current number.
    #[must_use]
    pub fn start(&self) -> Option<Start> {
        let number = self.number.load(Ordering::Acquire);
        self.start.map(|start| Start { number, ..start })
    }

    /// Tells peers this higher number from now on. It must be durable.
    pub fn renewed(&self, start: Start) {
        self.number.store(start.number, Ordering::Release);
    }

    /// From now on this node neither calls nor answers peers, because it must stop.
    pub fn bar(&self) {
        self.barred.store(true, Ordering::Release);
    }

    /// Whether [`Self::bar`] was called.
    #[must_use]
    pub fn is_barred(&self) -> bool {
        self.barred.load(Ordering::Acquire)
    }

    /// An identity without the start, for a Hello that only asks
    /// ([`super::client::PeerClient::identify`]).
    #[must_use]
    pub fn frame_without_start(&self, target: NodeId) -> pb::Identity {
        pb::Identity { start: 0, ..self.frame(target, 0) }
    }

    /// The identity in a frame to `target`.
    #[must_use]
    pub fn frame(&self, target: NodeId, group: u32) -> pb::Identity {
        pb::Identity {
            cluster_id: self.cluster_bytes.clone(),
            from_uuid: self.uuid_bytes.clone(),
            from: self.node_id,
            target,
            group,
            start: self.start.map_or(0, |start| start.tag()),
            generation: 0,
        }
    }

    /// The identity in a request to a replica on `target`.
    #[must_use]
    pub fn frame_to(&self, target: NodeId, replica: ReplicaId) -> pb::Identity {
        pb::Identity { generation: replica.generation, ..self.frame(target, replica.group.0) }
    }
}

/// Sixteen bytes from a frame.
///
/// # Errors
/// [`Mismatch::Malformed`] naming the field.
pub fn sixteen_bytes(bytes: &[u8], what: &'static str) -> Result<[u8; 16], Mismatch> {
    bytes.try_into().map_err(|_| Mismatch::Malformed(what))
}

/// Checks everything in an identity except the sender's disk and start, and returns the disk's
/// uuid.
///
/// # Errors
/// The first [`Mismatch`]. The cluster is checked first: ids of another one mean nothing here.
pub fn check_addressing(me: &LocalIdentity, frame: &pb::Identity) -> Result<[u8; 16], Mismatch> {
    let cluster = sixteen_bytes(&frame.cluster_id, "cluster id")?;
    if cluster != me.cluster_id {
        return Err(Mismatch::ForeignCluster {
            theirs: Uuid::from_bytes(cluster),
            ours: Uuid::from_bytes(me.cluster_id),
            me: me.node_id,
        });
    }
    if frame.target != me.node_id {
        return Err(Mismatch::WrongTarget { target: frame.target, me: me.node_id });
    }
    if frame.from == me.node_id {
        return Err(Mismatch::DuplicateId(me.node_id));
    }
    sixteen_bytes(&frame.from_uuid, "node uuid")
}

/// Checks the identity of a frame or of a reply, and returns its sender.
///
/// # Errors
/// The first [`Mismatch`].
pub fn check(
    me: &LocalIdentity,
    book: &PeerBook,
    frame: Option<&pb::Identity>,
) -> Result<NodeId, Mismatch> {
    let frame = frame.ok_or(Mismatch::Malformed("identity"))?;
    let uuid = check_addressing(me, frame)?;
    match book.known(frame.from) {
        None => return Err(Mismatch::Stranger(frame.from)),
        Some(known) if known != uuid => {
            return Err(Mismatch::ReplacedDisk {
                node: frame.from,
                known: Uuid::from_bytes(known),
                now: Uuid::from_bytes(uuid),
            });
        }
        Some(_) => {}
    }
    // 0: a build that does not number its starts.
    if frame.start != 0 && book.starts().tag(frame.from) != Some(frame.start) {
        return Err(Mismatch::OtherStart(frame.from));
    }
    // Any lower number may be that of a group whose split this node has not applied yet.
    if frame.group >= MAX_GROUPS {
        return Err(Mismatch::UnknownGroup { group: frame.group });
    }
    Ok(frame.from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{member::NodeAddress, peer::known_starts::KnownStart};

    const CLUSTER: [u8; 16] = [7; 16];

    fn node(id: NodeId, disk: u8) -> LocalIdentity {
        LocalIdentity::new(CLUSTER, id, [disk; 16], 2)
    }

    /// Node 1 has pinned disk 2 for node 2.
    #[test]
    fn identity_matrix() {
        use pb::IdentityReason as Reason;
        type Change = fn(&mut pb::Identity);
        let table: [(&str, Change, Option<Reason>); 9] = [
            (
                "foreign cluster",
                |i| i.cluster_id = vec![8; 16].into(),
                Some(Reason::ForeignCluster),
            ),
            ("short cluster id", |i| i.cluster_id = vec![7; 15].into(), Some(Reason::Malformed)),
            ("for another node", |i| i.target = 3, Some(Reason::WrongTarget)),
            ("my own id", |i| i.from = 1, Some(Reason::DuplicateId)),
            ("wiped disk", |i| i.from_uuid = vec![9; 16].into(), Some(Reason::ReplacedDisk)),
            ("no uuid", |i| i.from_uuid = Bytes::new(), Some(Reason::Malformed)),
            ("unknown group", |i| i.group = MAX_GROUPS, Some(Reason::UnknownGroup)),
            // The cluster is checked first.
            (
                "all wrong",
                |i| {
                    i.cluster_id = vec![8; 16].into();
                    i.from_uuid = vec![9; 16].into();
                    i.target = 9;
                },
                Some(Reason::ForeignCluster),
            ),
            ("stranger", |i| i.from = 5, None),
        ];
        let (me, book) = (node(1, 1), PeerBook::in_memory());
        book.pin(2, [2; 16], 1).unwrap();
        assert_eq!(check(&me, &book, Some(&node(2, 2).frame(1, 0))), Ok(2));
        assert_eq!(check(&me, &book, None), Err(Mismatch::Malformed("identity")));
        for (name, change, reason) in table {
            let mut frame = node(2, 2).frame(1, 1);
            change(&mut frame);
            let mismatch = check(&me, &book, Some(&frame)).expect_err(name);
            assert_eq!(mismatch.reason(), reason, "{name}: {mismatch}");
        }
    }

    /// Node 1 knows start 5 of node 2.
    #[test]
    fn frames_of_another_start_count_for_nothing() {
        let (me, book) = (node(1, 1), PeerBook::in_memory());
        book.pin(2, [2; 16], 1).unwrap();
        let start = |number| Start { number, nonce: Uuid::new_v4() };
        let [met, copy, older, newer] = [5, 5, 4, 6].map(start);
        let stranger = check(&me, &book, Some(&node(2, 2).started(met).frame(1, 0)));
        assert_eq!(stranger, Err(Mismatch::OtherStart(2)), "it has yet to say Hello");
        book.starts().record(2, KnownStart { start: met, address: NodeAddress::default() });
        assert_eq!(check(&me, &book, Some(&node(2, 2).started(met).frame(1, 0))), Ok(2));
        assert_eq!(check(&me, &book, Some(&node(2, 2).frame(1, 0))), Ok(2), "a released build");
        for other in [copy, older, newer] {
            let refused = check(&me, &book, Some(&node(2, 2).started(other).frame(1, 0)));
            let mismatch = refused.expect_err("it is not the start that was met");
            let hello_first = pb::peer_error::Kind::HelloFirst;
            assert_eq!(mismatch.to_frame().kind(), hello_first, "{other:?}: {mismatch}");
        }
    }

    #[test]
    fn a_copy_is_told_what_to_do() {
        let copy = Mismatch::CopiedDisk { node: 2, start: 4, newest: 5, me: 1 };
        let runs = Mismatch::RunsElsewhere { node: 2, address: "h:1".to_owned() };
        for mismatch in [copy, runs] {
            assert_eq!(mismatch.reason(), Some(pb::IdentityReason::CopiedDisk));
            let text = mismatch.to_string();
            for part in
                ["node 2", "is a copy", "delete this data directory", "quorate-node rebuild"]
            {
                assert!(text.contains(part), "{part} is not in {text}");
            }
        }
    }

    #[test]
    fn a_replaced_disk_is_told_what_to_do() {
        let (me, book) = (node(1, 1), PeerBook::in_memory());
        book.pin(2, [2; 16], 1).unwrap();
        let text = check(&me, &book, Some(&node(2, 3).frame(1, 0))).unwrap_err().to_string();
        for part in
            ["node 2", "02020202", "03030303", "original data directory", "quorate-node rebuild"]
        {
            assert!(text.contains(part), "{part} is not in {text}");
        }
    }
}
