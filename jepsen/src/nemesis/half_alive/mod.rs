//! Faults that leave a node half alive, or an operator's work half done.
//!
//! - `network`: links that carry only some packets, or carry them late.
//! - `stderr`: a log collector that hangs.
//! - `damage`: different groups that are damaged on different nodes.
//! - `commands`: commands that are killed or overlap. `tasks` has what each one must achieve.
//!
//! Each leaves every group a healthy majority, so the checks of every run expect service throughout.

pub(super) mod commands;
pub(super) mod damage;
pub(super) mod network;
pub(super) mod stderr;
mod tasks;

use quorate_jepsen_core::seed::Seed;

pub use self::{commands::Point, network::Closure, tasks::Task};
use super::{fault::Kind, target::Target};

impl Kind {
    /// Whether it leaves nodes running that do only a part of their work. Such a fault has to last
    /// long enough for the cluster to react.
    #[must_use]
    pub fn is_half_alive(self) -> bool {
        matches!(
            self,
            Self::WrongMtu
                | Self::ClientPort
                | Self::PeerPort
                | Self::FollowersApart
                | Self::RoundTrip
                | Self::BlockedStderr
                | Self::DamagedGroups
                | Self::KilledCommand
                | Self::OverlappingCommands
                | Self::ExpiringCertificate
                | Self::LostFile
        )
    }
}

/// Replaces half of all targets by the leader, because a group hardly depends on one follower.
pub(super) fn mostly_leader(target: Target, seed: &mut Seed) -> Target {
    *seed.pick(&[Target::Leader, target])
}
