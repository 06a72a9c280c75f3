//! Faults as data: drawn before the run starts, stored with it, and repeated from the file.

mod kind;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::kind::Kind;
use super::{
    half_alive::{Closure, Point, Task},
    lost_files::Files,
    members::{Change, Meanwhile},
    shape::Shape,
    target::Target,
};
use crate::world::{needs::Need, network::Gate, topology::Service};

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde's signature")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A fault with its parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "fault", rename_all = "kebab-case")]
pub enum Fault {
    /// Calls between nodes are cut off.
    Partition {
        /// Which calls.
        shape: Shape,
        /// Whether they are held or reset.
        gate: Gate,
    },
    /// SIGKILL; the nodes are restarted when the fault ends.
    Kill { target: Target },
    /// SIGSTOP, and SIGCONT when the fault ends.
    Pause {
        target: Target,
        /// Delay of its links to other nodes, in each direction, from some time before the pause. With it,
        /// the node is always paused between a question of its own and the answer.
        #[serde(default, skip_serializing_if = "is_zero")]
        delay_ms: u64,
    },
    /// The nodes process requests, but their replies do not arrive.
    ReplyLoss {
        target: Target,
        /// Whether replies to clients are lost, or those to nodes.
        clients: bool,
    },
    /// All links between nodes are slow.
    Delay {
        /// In each direction.
        delay_ms: u64,
        /// At most this much is added.
        jitter_ms: u64,
    },
    /// All links between nodes have little bandwidth.
    SlowLink {
        /// Bytes a second in each direction.
        bytes_per_s: u64,
    },
    /// The links between some nodes and the others lose large packets.
    WrongMtu { target: Target },
    /// The client port of some nodes is closed in one direction.
    ClientPort { target: Target, closure: Closure },
    /// The peer port of some nodes is closed in one direction.
    PeerPort { target: Target, closure: Closure },
    /// A follower and the next one can't reach each other.
    FollowersApart {
        /// Its number, as in [`Target::Follower`].
        follower: usize,
        gate: Gate,
    },
    /// The round trip between all nodes grows, but stays below the election timeout.
    RoundTrip { round_trip_ms: u64 },
    /// Nothing reads the stderr of some nodes, while another node restarts.
    BlockedStderr { target: Target },
    /// In each of two groups, a different minority restarts with a state that can't be opened.
    DamagedGroups,
    /// An operator's command is killed. It is repeated when the fault ends.
    KilledCommand { command: Task, point: Point },
    /// An operator's command is paused while another one runs.
    OverlappingCommands {
        first: Task,
        point: Point,
        second: Task,
        /// Whether a follower restarts before the second command.
        restarts: bool,
    },
    /// SIGKILL of all nodes at once.
    KillAll,
    /// The threads of consensus and apply are paused. Those that serve clients go on.
    StallApply { target: Target },
    /// The wall clock is set wrong, and corrected when the fault ends.
    ClockJump {
        target: Target,
        /// Seconds from the right time.
        seconds: i64,
    },
    /// All nodes are killed, and start again so many days later.
    OffForDays { days: u32 },
    /// All clocks of a node run fast. It is restarted at the start and at the end of the fault.
    FastClock {
        target: Target,
        /// Percent of the true rate.
        percent: u32,
    },
    /// A follower is killed until the others have purged the entries that it needs, so that it has to
    /// install a snapshot.
    FallBehind {
        /// Its number, as in [`Target::Follower`].
        follower: usize,
    },
    /// Power loss of all nodes at once, which loses all data that was not synced. Needs root.
    PowerAll,
    /// Each node in turn is stopped with SIGTERM and restarted.
    RollingRestart,
    /// The leadership is transferred repeatedly.
    Transfer,
    /// Syncs and writes of the Raft log and the state take longer.
    SlowDisk {
        target: Target,
        /// The additional time of each write and sync.
        stall_ms: u32,
    },
    /// A tenant replays logs of the past from the disk.
    ColdReplay,
    /// A tenant deletes and scans rows of the past that are not cached.
    ColdRows,
    /// Writes and syncs hang until the fault ends.
    StallDisk { target: Target },
    /// Writes fail because the disk is full, until the node has stopped. It is restarted when the fault ends.
    DiskFull { target: Target },
    /// A bit in the middle of the Raft log of a killed node is flipped. The node must refuse to start. The
    /// bit is restored when the fault ends.
    BitFlip { target: Target },
    /// A bit of a stored record is flipped while its node is stopped. The node must not serve that record.
    /// The bit is restored when the fault ends.
    BitRot { target: Target },
    /// A node with slow writes and syncs is killed and restarted at once: without the data that it had not
    /// written, and before the others notice.
    QuickRestart {
        target: Target,
        /// The additional time of each write and sync.
        stall_ms: u32,
    },
    /// Syncs fail until the node has stopped. It is restarted when the fault ends.
    SyncError { target: Target },
    /// A snapshot on every node, after which the log is purged.
    Snapshot,
    /// The leader's writes and syncs hang until another node leads.
    HungDisk,
    /// A bit of a stored record is flipped while its node runs. The cluster has to repair it.
    RottenByte { target: Target },
    /// Damages one batch on all replicas.
    LostBatch,
    /// Files disappear under running nodes. Each has to put them back, and is then killed and restarted.
    LostFile { target: Target, files: Files },
    /// A bit of an archived record is flipped. The archiver has to replace its chain.
    ArchiveRot,
    /// The store refuses the archiver's commits, and the archiver is killed.
    RefuseCommits,
    /// A node's certificate expires. It is renewed when the fault ends.
    ExpiringCertificate {
        target: Target,
        /// Whether the node restarts with it, which closes the connections of its clients.
        restarts: bool,
    },
    /// The token of a service expires. It is replaced when the fault ends.
    ExpiringToken { target: Target },
    /// A service can't call any node.
    Isolate { target: Target, gate: Gate },
    /// The line between a service and the nodes is long and narrow.
    SlowLine {
        target: Target,
        /// In each direction.
        delay_ms: u64,
        bytes_per_s: u64,
    },
    /// Another tenant sends far more than its quota of this rate.
    RateQuota { bytes_per_s: u64 },
    /// Another tenant keeps sending after it has stored its quota.
    StorageQuota { bytes: u64 },
    /// Another tenant's tails and fetches stop reading.
    StalledReaders {
        /// The streams of tails, each on a connection of its own.
        streams: usize,
    },
    /// Another tenant leaves Kafka transactions open.
    OpenTransactions {
        /// At each gateway.
        producers: usize,
    },
    /// Another tenant loses its capacity and its permissions in the middle of its commits.
    RestrictedCommits,
    /// Another tenant sends the largest legal requests.
    LargeRequests,
    /// The members change.
    Member {
        change: Change,
        /// What else happens at that moment.
        meanwhile: Meanwhile,
        /// So long after votes began to change.
        after_ms: u64,
    },
}

impl Fault {
    /// What its kind needs, and what its parameters need.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let mut needs = self.kind().needs().to_vec();
        if let Self::Pause { delay_ms: 1.., .. } = self {
            needs.push(Need::SlowLinks);
        }
        needs.extend(self.service().map(Need::Service));
        needs
    }

    /// The service that its target names.
    #[must_use]
    pub fn service(&self) -> Option<Service> {
        let target = serde_json::to_value(self).ok()?.get_mut("target")?.take();
        match serde_json::from_value(target).ok()? {
            Target::Service(service, _) => Some(service),
            _ => None,
        }
    }

    /// Whether a node joins under a new id.
    #[must_use]
    pub fn takes_newcomer(&self) -> bool {
        matches!(self, Self::Member { change, .. } if change.takes_newcomer())
            || matches!(self, Self::KilledCommand { .. } | Self::OverlappingCommands { .. })
    }

    /// Its kind, as given to `--nemesis`.
    #[must_use]
    pub fn kind(&self) -> Kind {
        match self {
            Self::Partition { shape: Shape::LeaderMute | Shape::LeaderDeaf, .. } => Kind::OneWay,
            Self::Partition { shape: Shape::OldLeaderAside | Shape::AsideMute, .. } => Kind::Aside,
            Self::Partition { .. } => Kind::Partition,
            Self::Kill { target: Target::Majority } => Kind::NoMajority,
            Self::Kill { target: Target::Zone } => Kind::KillZone,
            Self::Kill { target: Target::Service(..) } => Kind::KillService,
            Self::Pause { target: Target::Service(..), .. } => Kind::PauseService,
            Self::ClockJump { target: Target::Service(..), .. } => Kind::ServiceClock,
            Self::ExpiringCertificate { .. } => Kind::ExpiringCertificate,
            Self::ExpiringToken { .. } => Kind::ExpiringToken,
            Self::Isolate { .. } => Kind::IsolateService,
            Self::SlowLine { .. } => Kind::SlowLine,
            Self::RateQuota { .. } => Kind::RateQuota,
            Self::StorageQuota { .. } => Kind::StorageQuota,
            Self::StalledReaders { .. } => Kind::StalledReaders,
            Self::OpenTransactions { .. } => Kind::OpenTransactions,
            Self::RestrictedCommits => Kind::RestrictedCommits,
            Self::LargeRequests => Kind::LargeRequests,
            Self::ArchiveRot => Kind::ArchiveRot,
            Self::RefuseCommits => Kind::RefuseCommits,
            Self::HungDisk => Kind::HungDisk,
            Self::LostBatch => Kind::LostBatch,
            Self::RottenByte { .. } => Kind::RottenByte,
            Self::LostFile { .. } => Kind::LostFile,
            Self::Kill { .. } => Kind::Kill,
            Self::Pause { .. } => Kind::Pause,
            Self::ReplyLoss { .. } => Kind::ReplyLoss,
            Self::Delay { .. } => Kind::Delay,
            Self::SlowLink { .. } => Kind::SlowLink,
            Self::WrongMtu { .. } => Kind::WrongMtu,
            Self::ClientPort { .. } => Kind::ClientPort,
            Self::PeerPort { .. } => Kind::PeerPort,
            Self::FollowersApart { .. } => Kind::FollowersApart,
            Self::RoundTrip { .. } => Kind::RoundTrip,
            Self::BlockedStderr { .. } => Kind::BlockedStderr,
            Self::KilledCommand { .. } => Kind::KilledCommand,
            Self::OverlappingCommands { .. } => Kind::OverlappingCommands,
            Self::DamagedGroups => Kind::DamagedGroups,
            Self::StallApply { .. } => Kind::StallApply,
            Self::ClockJump { .. } => Kind::ClockJump,
            Self::OffForDays { .. } => Kind::OffForDays,
            Self::FastClock { .. } => Kind::FastClock,
            Self::FallBehind { .. } => Kind::FallBehind,
            Self::KillAll => Kind::KillAll,
            Self::PowerAll => Kind::PowerAll,
            Self::RollingRestart => Kind::RollingRestart,
            Self::Transfer => Kind::Transfer,
            Self::SlowDisk { .. } => Kind::SlowDisk,
            Self::ColdReplay => Kind::ColdReplay,
            Self::ColdRows => Kind::ColdRows,
            Self::StallDisk { .. } => Kind::StallDisk,
            Self::DiskFull { .. } => Kind::DiskFull,
            Self::BitFlip { .. } => Kind::BitFlip,
            Self::BitRot { .. } => Kind::BitRot,
            Self::QuickRestart { .. } => Kind::QuickRestart,
            Self::SyncError { .. } => Kind::SyncError,
            Self::Snapshot => Kind::Snapshot,
            Self::Member { .. } => Kind::Member,
        }
    }
}

/// Its kind and its parameters as in its JSON, without punctuation.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let json = serde_json::to_value(self).map_err(|_| fmt::Error)?;
        write!(f, "{}", self.kind())?;
        for (key, value) in
            json.as_object().into_iter().flatten().filter(|(key, _)| *key != "fault")
        {
            let value =
                value.to_string().replace(['"', '{', '}', '[', ']'], "").replace([':', ','], " ");
            write!(f, " {}={value}", key.replace('_', "-"))?;
        }
        Ok(())
    }
}
