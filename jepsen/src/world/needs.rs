//! What a fault, an operation or a workload needs.
//!
//! A need of the topology is checked before the run starts. A need of the equipment makes the run
//! provide it, and `doctor` checks that this machine can.

use super::{
    kafka::Library,
    topology::{Install, Service, Topology},
};

/// The setting for [`Need::QuickRepairs`].
pub const QUICK_REPAIRS: &str = "membership.replace_after_s=20";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Need {
    /// TLS and principals.
    Secured,
    /// Placement, and a node to move a replica to.
    Placement,
    /// Several groups in the first site.
    Groups,
    /// Spare machines, and no placement yet.
    Spares,
    /// The replicas of a silent node are rebuilt soon.
    QuickRepairs,
    /// The data of a past, which is written under clocks that are set back.
    Past,
    /// This service.
    Service(Service),
    /// Archives in S3.
    S3,
    /// Any service.
    AnyService,
    /// No certificates and no services, which go by the runner's own time.
    OnlyNodes,

    /// Links that can be cut.
    Links,
    /// Links that can be made slow.
    SlowLinks,
    /// Links that drop packets by their port or their size.
    SelectiveLinks,
    /// The stderr of each node is a pipe, whose reader can hang.
    LogCollectors,
    /// Disks that fail on command.
    FaultyDisks,
    /// Disks that can lose power.
    Power,
    /// Small disks in memory, which can be filled.
    SmallDisks,
    /// Clocks that can be set wrong.
    Clocks,
    /// The right to pause single threads.
    Tracing,
    /// Commands that change files are usually killed at a random step first. A machine without
    /// `strace` skips that, and says so.
    KilledCommands,
    /// The kernel counts the writes of a command, so that it can be paused after some.
    PausedCommands,
    /// Kafka gateways that accept transactions.
    Transactions,
    /// The nodes accept the JWTs of an identity provider.
    Issuer,
    /// This Kafka library, which the run installs.
    Library(Library),
    /// Access to the files of nodes.
    Files,
    /// Machines for more nodes.
    Newcomers,
}

impl Need {
    /// The options that this topology lacks for it.
    #[must_use]
    pub fn unmet_by(self, topology: &Topology) -> Option<String> {
        let can_move = (topology.placement && topology.nodes > 3) || topology.spares > 0;
        match self {
            Self::Secured if topology.install != Install::Secured => {
                Some("--install secured".to_owned())
            }
            Self::Placement if !can_move => Some("--placement and --nodes 4 or more".to_owned()),
            Self::Groups if topology.first_groups() < 2 && !topology.placement => {
                Some("--groups 2 or more".to_owned())
            }
            Self::Spares if topology.spares == 0 || topology.placement => {
                Some("the spare machines of `jepsen scale`".to_owned())
            }
            Self::QuickRepairs if !topology.set.iter().any(|set| set == QUICK_REPAIRS) => {
                Some(format!("--set {QUICK_REPAIRS}"))
            }
            Self::Past if !topology.past => Some("--past".to_owned()),
            Self::Service(Service::Mirror) if topology.sites < 2 => Some("--sites 2".to_owned()),
            Self::Service(service) if !topology.has(service) => {
                Some(format!("--services {}", service.name()))
            }
            Self::S3 if topology.archiving.weed.is_none() => {
                Some("S3, as in `archive --weed`".to_owned())
            }
            Self::OnlyNodes
                if topology.install != Install::Files
                    || !topology.running_services().is_empty() =>
            {
                Some("--install files, one site and no services".to_owned())
            }
            Self::AnyService if topology.running_services().is_empty() => {
                Some("--services archiver or kafka, or --sites 2".to_owned())
            }
            _ => None,
        }
    }

    /// Why the user's hosts can't meet it.
    #[must_use]
    pub fn unmet_by_ssh(self) -> Option<&'static str> {
        match self {
            Self::Links | Self::OnlyNodes => None,
            Self::SlowLinks => Some("a packet filter can't slow links down"),
            Self::SelectiveLinks => Some("the rules there treat all packets of a link alike"),
            Self::LogCollectors => Some("the runner doesn't own the nodes' stderr there"),
            Self::Groups => Some("the hosts run only one group"),
            Self::Tracing => Some("the runner can't trace processes there"),
            Self::Clocks | Self::FaultyDisks | Self::Past => Some("no library is preloaded there"),
            Self::Files => Some("the runner has no access to the files there"),
            Self::Power => Some("the runner can't cut off the hosts' disks"),
            Self::Newcomers => Some("no host is left for one more node"),
            _ => Some("the hosts run only nodes without TLS"),
        }
    }
}
