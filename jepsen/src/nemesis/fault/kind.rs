//! The kinds of faults: their names for `--nemesis`, and what each needs of a topology.

use quorate_jepsen_core::named;
use serde::{Deserialize, Serialize};

use crate::world::{
    needs::Need,
    topology::{Service, Topology},
};

named! {
    /// Kinds of faults.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case")]
    pub enum Kind {
        /// Cuts off nodes in both directions: the leader alone, halves, a bridge, or a ring.
        Partition = "partition",
        /// Cuts off calls from the leader or to it, but not both.
        OneWay = "one-way",
        /// Cuts off the old leader and a follower, differently in each direction.
        Aside = "aside",
        /// Kills the leader, a follower or a minority (SIGKILL).
        Kill = "kill",
        /// Pauses the leader, a follower or a minority (SIGSTOP).
        Pause = "pause",
        /// Pauses consensus and apply of a node while it goes on answering clients.
        StallApply = "stall-apply",
        /// Drops the replies of a node that processes its requests.
        ReplyLoss = "reply-loss",
        /// Delays all messages between nodes, with jitter.
        Delay = "delay",
        /// Limits the bandwidth between nodes.
        SlowLink = "slow-link",
        /// Drops the large packets between a node and the others.
        WrongMtu = "wrong-mtu",
        /// Closes the client port of a node in one direction.
        ClientPort = "client-port",
        /// Closes the peer port of a node in one direction.
        PeerPort = "peer-port",
        /// Cuts the link between two followers.
        FollowersApart = "followers-apart",
        /// Raises the round trip between all nodes, which must keep serving.
        RoundTrip = "round-trip",
        /// Stops reading the stderr of nodes, which must keep serving.
        BlockedStderr = "blocked-stderr",
        /// Damages different groups on different nodes, which must repair each other.
        DamagedGroups = "damaged-groups",
        /// Kills an operator's command, and repeats it later.
        KilledCommand = "killed-command",
        /// Runs an operator's command in the middle of another one.
        OverlappingCommands = "overlapping-commands",
        /// Kills all nodes at once.
        KillAll = "kill-all",
        /// Cuts the power of all nodes at once, which loses data that was not synced (needs root).
        PowerAll = "power-all",
        /// Restarts each node in turn (SIGTERM).
        RollingRestart = "rolling-restart",
        /// Transfers the leadership repeatedly.
        Transfer = "transfer",
        /// Slows down writes and syncs of a node.
        SlowDisk = "slow-disk",
        /// Lets a tenant replay old logs from a slow disk (needs --past).
        ColdReplay = "cold-replay",
        /// Lets a tenant delete and scan old rows on a slow disk (needs --past).
        ColdRows = "cold-rows",
        /// Makes writes and syncs of a node hang.
        StallDisk = "stall-disk",
        /// Fills the disk of a node, which must stop.
        DiskFull = "disk-full",
        /// Flips a bit in the log of a killed node, which must refuse to start.
        BitFlip = "bit-flip",
        /// Flips a bit of a stored record, which must then not be served.
        BitRot = "bit-rot",
        /// Restarts a node with a slow disk before the others notice.
        QuickRestart = "quick-restart",
        /// Makes syncs of a node fail, which must stop.
        SyncError = "sync-error",
        /// Makes every node build a snapshot.
        Snapshot = "snapshot",
        /// Adds, removes or replaces a node while another one fails.
        Member = "member",
        /// Keeps a follower down until it needs a snapshot.
        FallBehind = "fall-behind",
        /// Sets the wall clock of a node forward or back by up to an hour (needs libfaketime).
        ClockJump = "clock-jump",
        /// Makes all clocks of a node run fast (needs libfaketime).
        FastClock = "fast-clock",
        /// Kills all nodes, and starts them days later (needs libfaketime).
        OffForDays = "off-for-days",
        /// Makes the disk of a leader hang until it is replaced.
        HungDisk = "hung-disk",
        /// Flips a bit of a stored record under a running node, which must repair it.
        RottenByte = "rotten-byte",
        /// Damages one batch on all replicas, and gives it up. All other records must stay.
        LostBatch = "lost-batch",
        /// Deletes files of one running node or of all, which must put them back.
        LostFile = "lost-file",
        /// Flips a bit in an archive, which must be reported and replaced by a new full copy.
        ArchiveRot = "archive-rot",
        /// Makes the store refuse the commits of an archiver, which is then killed.
        RefuseCommits = "refuse-commits",
        /// Kills a majority of one group, until an alarm reports that.
        NoMajority = "no-majority",
        /// Kills all nodes in the zone of a leader.
        KillZone = "kill-zone",
        /// Lets the certificate of a node expire, and renews it.
        ExpiringCertificate = "expiring-certificate",
        /// Lets the token of a service expire, and replaces it.
        ExpiringToken = "expiring-token",
        /// Adds a tenant that sends far more than its quota of bytes a second.
        RateQuota = "rate-quota",
        /// Adds a tenant that keeps sending after it has used up its quota of stored bytes.
        StorageQuota = "storage-quota",
        /// Adds a tenant whose tails and fetches stop reading.
        StalledReaders = "stalled-readers",
        /// Adds a tenant that leaves Kafka transactions open.
        OpenTransactions = "open-transactions",
        /// Adds a tenant that loses its capacity and its permissions in the middle of its commits.
        RestrictedCommits = "restricted-commits",
        /// Adds a tenant that sends the largest legal requests.
        LargeRequests = "large-requests",
        /// Kills a service (SIGKILL).
        KillService = "kill-service",
        /// Pauses a service (SIGSTOP).
        PauseService = "pause-service",
        /// Cuts a service off from all nodes.
        IsolateService = "isolate-service",
        /// Gives a service a long and narrow line to the nodes.
        SlowLine = "slow-line",
        /// Sets the wall clock of a service forward or back by up to an hour (needs libfaketime).
        ServiceClock = "service-clock",
    }
}

impl Kind {
    /// What a fault of this kind needs.
    #[must_use]
    pub fn needs(self) -> &'static [Need] {
        match self {
            Self::Kill | Self::KillAll | Self::NoMajority | Self::Pause | Self::RollingRestart => {
                &[]
            }
            Self::Transfer | Self::Snapshot | Self::FallBehind => &[],
            Self::KillZone => &[Need::Placement],
            Self::Partition | Self::OneWay | Self::Aside | Self::ReplyLoss => &[Need::Links],
            Self::Delay | Self::SlowLink | Self::RoundTrip => &[Need::SlowLinks],
            Self::WrongMtu | Self::ClientPort | Self::PeerPort => {
                &[Need::Links, Need::SelectiveLinks]
            }
            Self::FollowersApart => &[Need::Links],
            Self::BlockedStderr => &[Need::LogCollectors],
            Self::DamagedGroups => &[Need::Groups, Need::Files],
            Self::KilledCommand | Self::OverlappingCommands => {
                &[Need::Groups, Need::Newcomers, Need::PausedCommands]
            }
            Self::StallApply => &[Need::Tracing],
            Self::ClockJump | Self::FastClock => &[Need::Clocks],
            Self::OffForDays => &[Need::Clocks, Need::OnlyNodes],
            Self::ColdReplay | Self::ColdRows => &[Need::Past, Need::FaultyDisks],
            Self::SlowDisk | Self::StallDisk | Self::HungDisk => &[Need::FaultyDisks],
            Self::DiskFull | Self::SyncError | Self::QuickRestart => &[Need::FaultyDisks],
            Self::BitFlip | Self::BitRot | Self::RottenByte | Self::LostFile => &[Need::Files],
            Self::LostBatch => &[Need::Groups, Need::Files],
            Self::ArchiveRot | Self::RefuseCommits => &[Need::Service(Service::Archiver)],
            Self::PowerAll => &[Need::Power],
            Self::ExpiringCertificate => &[Need::Secured],
            Self::ExpiringToken => &[Need::Secured, Need::AnyService],
            Self::RateQuota | Self::StorageQuota => &[Need::Secured],
            Self::StalledReaders | Self::LargeRequests => &[],
            Self::OpenTransactions => &[Need::Service(Service::Kafka), Need::Transactions],
            Self::RestrictedCommits => {
                &[Need::Secured, Need::Service(Service::Kafka), Need::Transactions]
            }
            Self::Member => &[Need::Newcomers, Need::Links],
            Self::KillService | Self::PauseService => &[Need::AnyService],
            Self::IsolateService => &[Need::AnyService, Need::Links],
            Self::SlowLine => &[Need::AnyService, Need::SlowLinks],
            Self::ServiceClock => &[Need::AnyService, Need::Clocks],
        }
    }

    /// Whether it is the load of another tenant, which impairs no machine.
    #[must_use]
    pub fn is_neighbour(self) -> bool {
        matches!(
            self,
            Self::RateQuota
                | Self::StorageQuota
                | Self::StalledReaders
                | Self::ColdReplay
                | Self::ColdRows
                | Self::OpenTransactions
                | Self::RestrictedCommits
                | Self::LargeRequests
        )
    }

    /// Whether its purpose is to show that the bystander is still served.
    #[must_use]
    pub fn tests_service(self) -> bool {
        self.is_half_alive() || self.is_neighbour()
    }

    /// The kinds that are possible in a topology.
    #[must_use]
    pub fn possible_in(topology: &Topology) -> Vec<Self> {
        let is_met = |need: &Need| need.unmet_by(topology).is_none();
        Self::ALL.iter().copied().filter(|kind| kind.needs().iter().all(is_met)).collect()
    }
}

impl std::str::FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = Self::ALL.iter().find(|kind| kind.name() == text);
        known.copied().ok_or_else(|| {
            let names: Vec<_> = Self::ALL.iter().map(|kind| kind.name()).collect();
            format!("there is no fault {text:?}; the faults are {}", names.join(", "))
        })
    }
}
