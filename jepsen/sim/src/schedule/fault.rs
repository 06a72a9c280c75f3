//! Faults, and the nodes that they are for.

use std::fmt;

use crate::world::{HostId, Rejection};

/// The node that a fault is for, determined when the fault begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Who {
    /// The node with this number.
    Node(HostId),
    /// The leader of this group.
    Leader(u32),
    /// One of the nodes that don't lead this group, chosen by a number.
    Follower(u32, u64),
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(id) => write!(f, "n{id}"),
            Self::Leader(group) => write!(f, "leader of {group}"),
            Self::Follower(group, _) => write!(f, "follower in {group}"),
        }
    }
}

/// A fault. `ticks` (its duration), `down` and `most` (a delay) are in ticks; `who` is its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The process dies; a part of what was not synced may survive.
    Kill { who: Who, down: u64 },
    /// The machine loses its power: the same, and its peers' connections are not reset.
    PowerLoss { who: Who, down: u64 },
    /// All machines lose their power.
    PowerLossOfAll { down: u64 },
    /// The process dies at a crash point, after passing it `after` times.
    DieAt { who: Who, point: &'static str, after: u32 },
    /// The process dies within milliseconds after it saves its next vote.
    DieAfterVote { who: Who },
    /// The process is paused; its clocks go on.
    Pause { who: Who, ticks: u64 },
    /// Nothing gets through between it and its peers, nor, with `clients`, between it and clients.
    Isolate { who: Who, clients: bool, ticks: u64 },
    /// The nodes are split in two parts; clients reach both.
    Split { minority: Vec<HostId>, ticks: u64 },
    /// The nodes are split in two parts, and only one node reaches both.
    Bridge { middle: Who, ticks: u64 },
    /// Everything from one node to another is lost, but not in the other direction.
    OneWay { from: Who, to: Who, ticks: u64 },
    /// Its connections with one peer, or with all, break. Further calls are rejected in this way.
    Reject { who: Who, peer: Option<Who>, how: Rejection, ticks: u64 },
    /// The node executes requests, and its answers to clients are lost.
    ReplyLoss { who: Who, ticks: u64 },
    /// Messages are late or lost everywhere, and some requests arrive twice.
    BadNetwork { most: u64, loss_per_mille: u64, twice_per_mille: u64, ticks: u64 },
    /// Messages from and to one node are late.
    SlowLink { who: Who, most: u64, ticks: u64 },

    /// Messages from its peers to one node wait, and then arrive all at once.
    Stall { who: Who, ticks: u64 },
    /// Syncs of its disk take long.
    SlowDisk { who: Who, most: u64, ticks: u64 },
    /// No sync of its disk ends.
    HungDisk { who: Who, ticks: u64 },
    /// What it reads of its state has flipped bits.
    ReadFlips { who: Who, ticks: u64 },
    /// Its clocks run faster or slower.
    Drift { who: Who, ppm: i64 },
    /// Its wall clock jumps.
    WallClock { who: Who, ms: i64 },
    /// The leader of a group is asked to hand over.
    Transfer { group: u32, to: HostId },
    /// The node takes a snapshot, then purges the Raft log up to it.
    SnapshotAndPurge { who: Who },
    /// The node stops one group, and starts it again later. Only in schedules that are written by hand.
    StopGroup { who: Who, group: u32, ticks: u64 },
    /// The next group is split.
    SplitGroup,
    /// Another fault, which begins when the first replica has applied the next division.
    AtDivision(Box<Fault>),
    /// A replica is moved, chosen by a number. The node that passes this crash point dies there.
    Move { number: u64, point: Option<&'static str> },
    /// A replica moves away and returns while another voter is isolated. Then those two reach only each other.
    Return { number: u64 },
    /// All nodes of a zone lose their power, or with `cut` their links to the other zones.
    ZoneLoss { zone: u64, cut: bool, ticks: u64 },
    /// A new node becomes a learner, then a voter.
    AddNode,
    /// A node is removed from all groups, then permanently stopped.
    RemoveNode { who: Who },
    /// A node and its disk are permanently lost, and a new node replaces it.
    LoseDisk { who: Who },
    /// The same, while another node is to be removed.
    RemoveAfterLoss { who: Who, lost: Who },
    /// Nothing gets from one site to the others, or back.
    CutSite { site: u64, ticks: u64 },
    /// The operator begins a planned switch between the first two sites.
    Switch,
    /// The operator promotes the second site by force, and later lets the first one rejoin.
    Promote,
    /// The outbox stops while it waits for answers, and two days pass until it starts again.
    Offline,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill { who, down } => write!(f, "kill {who}, down {down}"),
            Self::PowerLoss { who, down } => write!(f, "power loss of {who}, down {down}"),
            Self::PowerLossOfAll { down } => write!(f, "power loss of all, down {down}"),
            Self::DieAt { who, point, after } => write!(f, "{who} dies at {point} after {after}"),
            Self::DieAfterVote { who } => write!(f, "{who} dies after a vote"),
            Self::Pause { who, ticks } => write!(f, "pause {who} for {ticks}"),
            Self::Isolate { who, clients, ticks } => {
                let whom = if *clients { "everybody" } else { "its peers" };
                write!(f, "isolate {who} from {whom} for {ticks}")
            }
            Self::Split { minority, ticks } => write!(f, "split off {minority:?} for {ticks}"),
            Self::Bridge { middle, ticks } => write!(f, "only {middle} sees all, for {ticks}"),
            Self::OneWay { from, to, ticks } => write!(f, "one way {from} to {to} for {ticks}"),
            Self::Reject { who, peer, ticks, .. } => {
                let peer = peer.map_or_else(|| "its peers".to_owned(), |peer| peer.to_string());
                write!(f, "{} between {who} and {peer} for {ticks}", self.name())
            }
            Self::ReplyLoss { who, ticks } => write!(f, "reply loss of {who} for {ticks}"),
            Self::BadNetwork { most, loss_per_mille, twice_per_mille, ticks } => write!(
                f,
                "bad network for {ticks}: up to {most} late, {loss_per_mille}/1000 lost, \
                 {twice_per_mille}/1000 twice"
            ),
            Self::Stall { who, ticks } => write!(f, "stall the messages to {who} for {ticks}"),
            Self::SlowLink { who, most, ticks } => {
                write!(f, "slow link of {who} for {ticks}: up to {most}")
            }
            Self::SlowDisk { who, most, ticks } => {
                write!(f, "slow disk of {who} for {ticks}: up to {most}")
            }
            Self::HungDisk { who, ticks } => write!(f, "hung disk of {who} for {ticks}"),
            Self::ReadFlips { who, ticks } => write!(f, "flipped bits read on {who} for {ticks}"),
            Self::Drift { who, ppm } => write!(f, "clock of {who} {ppm} ppm fast"),
            Self::WallClock { who, ms } => write!(f, "wall clock of {who} off by {ms} ms"),
            Self::Transfer { group, to } => write!(f, "hand group {group} over to n{to}"),
            Self::SnapshotAndPurge { who } => write!(f, "snapshot and purge on {who}"),
            Self::StopGroup { who, group, ticks } => {
                write!(f, "stop group {group} on {who} for {ticks}")
            }
            Self::SplitGroup => write!(f, "split a group"),
            Self::AtDivision(fault) => write!(f, "at the next division: {fault}"),
            Self::Move { number, point: None } => write!(f, "move replica {number}"),
            Self::Move { number, point: Some(point) } => {
                write!(f, "move replica {number}, and die at {point}")
            }
            Self::Return { number } => write!(f, "move replica {number} away and back"),
            Self::ZoneLoss { zone, cut: true, ticks } => {
                write!(f, "cut off zone {zone} for {ticks}")
            }
            Self::ZoneLoss { zone, ticks, .. } => {
                write!(f, "power loss of zone {zone} for {ticks}")
            }
            Self::AddNode => write!(f, "add a node"),
            Self::RemoveNode { who } => write!(f, "remove {who}"),
            Self::LoseDisk { who } => write!(f, "{who} loses its disk, and is replaced"),
            Self::RemoveAfterLoss { who, lost } => {
                write!(f, "{lost} loses its disk, and {who} is to be removed")
            }
            Self::CutSite { site, ticks } => write!(f, "cut off site {site} for {ticks}"),
            Self::Switch => write!(f, "switch the writing site"),
            Self::Promote => write!(f, "promote site 1"),
            Self::Offline => write!(f, "the outbox is offline for two days"),
        }
    }
}

impl Fault {
    /// Its name, for counting.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Kill { .. } => "kill",
            Self::PowerLoss { .. } => "power-loss",
            Self::PowerLossOfAll { .. } => "power-loss-all",
            Self::DieAt { .. } => "crash-point",
            Self::DieAfterVote { .. } => "death-after-vote",
            Self::Pause { .. } => "pause",
            Self::Isolate { .. } => "isolate",
            Self::Split { .. } => "split",
            Self::Bridge { .. } => "bridge",
            Self::OneWay { .. } => "one-way",
            Self::Reject { how: Rejection::Refused, .. } => "refusals",
            Self::Reject { how: Rejection::Reset, .. } => "resets",
            Self::ReplyLoss { .. } => "reply-loss",
            Self::BadNetwork { .. } => "bad-network",
            Self::SlowLink { .. } => "slow-link",
            Self::Stall { .. } => "stall",
            Self::SlowDisk { .. } => "slow-disk",
            Self::HungDisk { .. } => "hung-disk",
            Self::ReadFlips { .. } => "read-flips",
            Self::Drift { .. } => "drift",
            Self::WallClock { .. } => "wall-clock",
            Self::Transfer { .. } => "transfer",
            Self::SnapshotAndPurge { .. } => "snapshot",
            Self::StopGroup { .. } => "stop-group",
            Self::SplitGroup => "split-group",
            Self::AtDivision(_) => "at-division",
            Self::Move { .. } => "move",
            Self::Return { .. } => "return",
            Self::ZoneLoss { .. } => "zone-loss",
            Self::AddNode => "add-node",
            Self::RemoveNode { .. } => "remove-node",
            Self::LoseDisk { .. } => "lose-disk",
            Self::RemoveAfterLoss { .. } => "remove-after-loss",
            Self::CutSite { .. } => "cut-site",
            Self::Switch => "switch",
            Self::Promote => "promote",
            Self::Offline => "offline",
        }
    }
}
