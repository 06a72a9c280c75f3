//! Draws the parameters of each kind of fault, and calls the function that injects it.

use std::time::Duration;

use anyhow::Result;
use quorate_jepsen_core::seed::Seed;

use super::{
    archives, clocks, cold, consensus, credentials, disks,
    fault::{Fault, Kind},
    half_alive::{self, commands, damage, network, stderr},
    links, lost_batch,
    lost_files::{self, Files},
    members, neighbours, processes, rot,
    rotten_byte::{self, Place},
    shape::Shape,
    strike::{Effect, Strike},
    target::Target,
};
use crate::world::{
    disk,
    network::{Condition, Gate},
    rack::Port,
    topology::{Service, Topology},
};

impl Fault {
    /// The `turn`-th variant of a kind. Leader and followers take turns, because a run that hits followers only
    /// proves little.
    #[must_use]
    pub fn draw(kind: Kind, turn: usize, topology: &Topology, seed: &mut Seed) -> Self {
        let some = seed.below(16) as usize;
        let target = match turn % 2 {
            0 => Target::Leader,
            _ => *seed.pick(&[Target::Follower(some), Target::Minority(some)]),
        };
        let one = if turn.is_multiple_of(2) { Target::Leader } else { Target::Follower(some) };
        let services = topology.running_services();
        // Without services, the plan is refused for lack of one.
        let service =
            services.get(turn % services.len().max(1)).copied().unwrap_or(Service::Archiver);
        let service = Target::Service(service, some);
        match kind {
            Kind::Partition => {
                let shapes =
                    [Shape::LeaderAlone, Shape::Halves, Shape::Bridge, Shape::MajoritiesRing];
                let gate = if seed.one_in(3) { Gate::Reset } else { Gate::Hold };
                Self::Partition { shape: shapes[turn % shapes.len()], gate }
            }
            Kind::OneWay => {
                let shapes = [Shape::LeaderMute, Shape::LeaderDeaf];
                Self::Partition { shape: shapes[turn % shapes.len()], gate: Gate::Hold }
            }
            Kind::Aside => {
                let shapes = [Shape::OldLeaderAside, Shape::AsideMute];
                Self::Partition { shape: shapes[turn % shapes.len()], gate: Gate::Hold }
            }
            Kind::StallApply => Self::StallApply { target },
            Kind::ClockJump => {
                let seconds = *seed.pick(&[-3600, -60, 60, 3600]);
                Self::ClockJump { target, seconds }
            }
            Kind::FastClock => Self::FastClock { target, percent: *seed.pick(&[110, 150, 200]) },
            Kind::OffForDays => Self::OffForDays { days: *seed.pick(&[2, 3, 14]) },
            Kind::FallBehind => Self::FallBehind { follower: some },
            Kind::Kill => Self::Kill { target },
            Kind::Pause => Self::Pause { target, delay_ms: 0 },
            // Replies of the leader to its clients come first: they are the best source of unknown outcomes.
            Kind::ReplyLoss => match turn % 3 {
                0 => Self::ReplyLoss { target: Target::Leader, clients: true },
                1 => Self::ReplyLoss { target: Target::Minority(some), clients: false },
                _ => Self::ReplyLoss { target: Target::All, clients: true },
            },
            Kind::Delay => {
                let delay_ms = *seed.pick(&[5, 20, 60, 150]);
                Self::Delay { delay_ms, jitter_ms: delay_ms / 2 }
            }
            Kind::SlowLink => Self::SlowLink { bytes_per_s: *seed.pick(&[16_384, 131_072]) },
            Kind::WrongMtu => Self::WrongMtu { target: half_alive::mostly_leader(target, seed) },
            Kind::ClientPort => network::draw_client_port(target, seed),
            Kind::PeerPort => network::draw_peer_port(target, seed),
            Kind::FollowersApart => Self::FollowersApart {
                follower: some,
                gate: *seed.pick(&[Gate::Hold, Gate::Reset]),
            },
            Kind::RoundTrip => network::draw_round_trip(topology, seed),
            Kind::BlockedStderr => Self::BlockedStderr {
                target: *seed.pick(&[Target::All, Target::All, Target::Leader]),
            },
            Kind::DamagedGroups => Self::DamagedGroups,
            Kind::KilledCommand => commands::draw_killed(turn, seed),
            Kind::OverlappingCommands => commands::draw_overlap(turn, seed),
            Kind::KillAll => Self::KillAll,
            Kind::PowerAll => Self::PowerAll,
            Kind::RollingRestart => Self::RollingRestart,
            Kind::Transfer => Self::Transfer,
            Kind::SlowDisk => Self::SlowDisk { target, stall_ms: *seed.pick(&[5, 50, 300]) },
            Kind::ColdReplay => Self::ColdReplay,
            Kind::ColdRows => Self::ColdRows,
            // At most a minority: the others must go on.
            Kind::StallDisk => Self::StallDisk { target },
            Kind::DiskFull => Self::DiskFull { target: one },
            Kind::BitFlip => Self::BitFlip { target: one },
            Kind::SyncError => Self::SyncError { target: one },
            Kind::BitRot => Self::BitRot { target: one },
            Kind::QuickRestart => {
                Self::QuickRestart { target: one, stall_ms: *seed.pick(&[20, 100, 300]) }
            }
            Kind::Snapshot => Self::Snapshot,
            Kind::Member => members::draw(turn, seed),
            Kind::ArchiveRot => Self::ArchiveRot,
            Kind::RefuseCommits => Self::RefuseCommits,
            Kind::HungDisk => Self::HungDisk,
            Kind::LostBatch => Self::LostBatch,
            Kind::RottenByte => Self::RottenByte { target: one },
            Kind::LostFile => Self::LostFile {
                target: *seed.pick(&[one, Target::All]),
                files: Files::draw(turn, seed),
            },
            Kind::NoMajority => Self::Kill { target: Target::Majority },
            Kind::KillZone => Self::Kill { target: Target::Zone },
            Kind::ExpiringCertificate => {
                Self::ExpiringCertificate { target: one, restarts: !seed.one_in(3) }
            }
            Kind::ExpiringToken => Self::ExpiringToken { target: service },
            Kind::RateQuota => Self::RateQuota { bytes_per_s: 100 << 10 },
            Kind::StorageQuota => Self::StorageQuota { bytes: *seed.pick(&[1 << 20, 5 << 20]) },
            Kind::StalledReaders => Self::StalledReaders { streams: 128 },
            Kind::OpenTransactions => Self::OpenTransactions { producers: 16 },
            Kind::RestrictedCommits => Self::RestrictedCommits,
            Kind::LargeRequests => Self::LargeRequests,
            Kind::KillService => Self::Kill { target: service },
            Kind::PauseService => Self::Pause { target: service, delay_ms: 0 },
            Kind::IsolateService => {
                Self::Isolate { target: service, gate: *seed.pick(&[Gate::Hold, Gate::Reset]) }
            }
            Kind::SlowLine => Self::SlowLine {
                target: service,
                delay_ms: 100,
                bytes_per_s: *seed.pick(&[32_768, 131_072]),
            },
            Kind::ServiceClock => {
                Self::ClockJump { target: service, seconds: *seed.pick(&[-3600, -60, 60, 3600]) }
            }
        }
    }

    /// Injects it, lets it last, and heals it. A fault that can't be injected is an error, never skipped.
    pub async fn inject(&self, strike: &mut Strike<'_>) -> Result<Effect> {
        match *self {
            Self::Partition { shape, gate } => links::partition(strike, shape, gate).await,
            Self::ReplyLoss { target, clients } => {
                links::lose_replies(strike, target, clients).await
            }
            Self::Isolate { target, gate } => links::isolate(strike, target, gate).await,
            Self::Delay { delay_ms, jitter_ms } => {
                links::slow_down(strike, Target::All, slow(delay_ms, jitter_ms, 0)).await
            }
            Self::SlowLink { bytes_per_s } => {
                links::slow_down(strike, Target::All, slow(0, 0, bytes_per_s)).await
            }
            Self::SlowLine { target, delay_ms, bytes_per_s } => {
                links::slow_down(strike, target, slow(delay_ms, 0, bytes_per_s)).await
            }
            Self::WrongMtu { target } => network::lose_large_packets(strike, target).await,
            Self::ClientPort { target, closure } => {
                network::close_port(strike, target, Port::Client, closure).await
            }
            Self::PeerPort { target, closure } => {
                network::close_port(strike, target, Port::Peer, closure).await
            }
            Self::FollowersApart { follower, gate } => {
                network::separate_followers(strike, follower, gate).await
            }
            Self::RoundTrip { round_trip_ms } => {
                network::raise_round_trip(strike, round_trip_ms).await
            }
            Self::BlockedStderr { target } => stderr::block(strike, target).await,
            Self::DamagedGroups => damage::damage_groups(strike).await,
            Self::KilledCommand { command, point } => commands::kill(strike, command, point).await,
            Self::OverlappingCommands { first, point, second, restarts } => {
                commands::overlap(strike, [first, second], point, restarts).await
            }
            Self::Kill { target: Target::Majority } => processes::lose_majority(strike).await,
            Self::Kill { target } => processes::kill(strike, target).await,
            Self::KillAll => processes::kill(strike, Target::All).await,
            Self::Pause { target, delay_ms } => processes::pause(strike, target, delay_ms).await,
            Self::StallApply { target } => processes::stall_apply(strike, target).await,
            Self::RollingRestart => processes::rolling_restart(strike).await,
            Self::ClockJump { target, seconds } => clocks::jump(strike, target, seconds).await,
            Self::OffForDays { days } => clocks::off_for_days(strike, days).await,
            Self::FastClock { target, percent } => clocks::run_fast(strike, target, percent).await,
            Self::ExpiringCertificate { target, restarts } => {
                credentials::expire_certificate(strike, target, restarts).await
            }
            Self::ExpiringToken { target } => credentials::expire_token(strike, target).await,
            Self::RateQuota { bytes_per_s } => {
                neighbours::quotas::exceed_rate(strike, bytes_per_s).await
            }
            Self::StorageQuota { bytes } => neighbours::quotas::exceed_storage(strike, bytes).await,
            Self::StalledReaders { streams } => neighbours::readers::stall(strike, streams).await,
            Self::OpenTransactions { producers } => {
                neighbours::transactions::leave_open(strike, producers).await
            }
            Self::RestrictedCommits => neighbours::decided::restrict(strike).await,
            Self::LargeRequests => neighbours::large::send(strike).await,
            Self::Transfer => consensus::transfer(strike).await,
            Self::Snapshot => consensus::snapshot(strike).await,
            Self::FallBehind { follower } => consensus::fall_behind(strike, follower).await,
            Self::PowerAll => disks::lose_power(strike).await,
            Self::SlowDisk { target, stall_ms } => disks::stall(strike, target, stall_ms).await,
            Self::ColdReplay => cold::replay(strike).await,
            Self::ColdRows => cold::delete_rows(strike).await,
            Self::StallDisk { target } => disks::stall(strike, target, u32::MAX).await,
            Self::ArchiveRot => archives::rot(strike).await,
            Self::RefuseCommits => archives::refuse_commits(strike).await,
            Self::HungDisk => disks::hang(strike).await,
            Self::QuickRestart { target, stall_ms } => {
                disks::quick_restart(strike, target, stall_ms).await
            }
            Self::DiskFull { target } => {
                disks::fail(strike, target, disk::Fault::WriteError(libc::ENOSPC)).await
            }
            Self::SyncError { target } => {
                disks::fail(strike, target, disk::Fault::SyncError(libc::EIO)).await
            }
            Self::BitFlip { target } => disks::flip_bit(strike, target).await,
            Self::BitRot { target } if strike.is_only_group() => rot::rot(strike, target).await,
            // Among several groups and sites, the clients' records may all be elsewhere.
            Self::BitRot { target } => rotten_byte::rot(strike, target, Place::Table).await,
            Self::LostBatch => lost_batch::lose(strike).await,
            Self::RottenByte { target } => rotten_byte::rot(strike, target, Place::Segment).await,
            Self::LostFile { target, files } => lost_files::delete(strike, target, files).await,
            Self::Member { change, meanwhile, after_ms } => {
                members::change(strike, change, meanwhile, after_ms).await
            }
        }
    }
}

fn slow(delay_ms: u64, jitter_ms: u64, bytes_per_s: u64) -> Condition {
    let delay = Duration::from_millis(delay_ms);
    let jitter = Duration::from_millis(jitter_ms);
    Condition { delay, jitter, bytes_per_s, ..Condition::default() }
}
