//! Values that exist anyway, for the metrics: read only when somebody scrapes.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use quorate_state_machine::{limits::MAX_TABLE_KEYS, table::Table, types::GroupId};

use super::vitals::NodeVitals;
use crate::{
    alarms::{
        alarm::AlarmKind,
        archives,
        links::{self, Link},
    },
    api::context::Context,
    clock::Agreement,
    log_store::{LogStore, SYNC_BUCKETS_US},
    observe::metrics::{Collect, HistogramSample, Name, Scrape},
    peer::stats::PeerStats,
    raft::group::{GroupVitals, Role},
    read::forward::MAX_FORWARDED,
};

impl Collect for NodeVitals {
    fn runs(&self, group: GroupId) -> bool {
        self.context.replicas.running_one(group).is_some()
    }

    fn collect(&self, scrape: &mut Scrape) {
        for (id, changes) in self.context.replicas.ids().zip(&self.leader_changes) {
            let Ok(replica) = self.context.replicas.get(id) else { continue };
            let vitals = replica.group().vitals();
            raft(id, &vitals, scrape);
            scrape.set(Name::RaftLeaderChanges, &[&id], changes.count(&vitals));
            scrape.set(Name::RecentBytes, &[&id], replica.group().recent().bytes() as u64);
            let store = replica.group().store();
            scrape.set(Name::StateStore, &[&id, &"disk"], store.approximate_disk_bytes());
            scrape.set(Name::StateStore, &[&id, &"memtable"], store.memtable_bytes());
            let freshness = replica.reader.freshness();
            for (name, duration) in [
                (Name::ReadAge, freshness.age(vitals.applied_index)),
                (Name::ReadAgeWorst, freshness.worst_age()),
                (Name::ReadProbe, freshness.round_trip()),
            ] {
                if let Some(duration) = duration {
                    scrape.set(name, &[&id], duration);
                }
            }
        }
        scrape.set(Name::Groups, &[], u64::from(self.context.replicas.group_count()));
        scrape.set(Name::AdmissionInFlight, &[], self.context.admission.in_flight_bytes());
        scrape.set(Name::AdmissionLimit, &[], self.context.admission.limit_bytes());
        let forward = &self.context.relay.limits;
        scrape.set(Name::ReadForwardInFlight, &[], forward.in_flight() as u64);
        scrape.set(Name::ReadForwardLimit, &[], MAX_FORWARDED as u64);
        scrape.set(Name::ReadForwardOpen, &[], u64::from(forward.is_open()));
        if let Agreement::Agreed { correction_ms } = self.context.clock.agreement() {
            scrape.set(Name::ClockError, &[], Duration::from_millis(correction_ms.unsigned_abs()));
        }
        cursors(&self.context, scrape);
        tables(&self.context, scrape);
        exposures(&self.context, scrape);
        for one in self.monitor.links() {
            link(&one, scrape);
        }
        if let Some(volume) = self.monitor.volume() {
            scrape.set(Name::DiskFree, &[], volume.free_bytes);
            scrape.set(Name::DiskSize, &[], volume.total_bytes);
        }
        log_store(&self.log_store, scrape);
        peers(&self.peer_stats, scrape);
        self.security.collect(scrape);
        let expiring = self.context.access.expiring();
        for kind in ["token", "certificate"] {
            if let Some(first) = expiring.iter().find(|it| it.credential.kind() == kind) {
                scrape.set(Name::CredentialValid, &[&kind], first.left);
            }
        }
        self.context.repair.findings.collect(scrape);
        let alarms = self.monitor.alarms();
        for kind in AlarmKind::ALL {
            let applies = alarms.iter().any(|alarm| alarm.kind == *kind);
            scrape.set(Name::Alarm, &[&kind.name()], u64::from(applies));
        }
        for port in self.context.access.ports(&self.context) {
            scrape.set(Name::PortOpen, &[&port.name], u64::from(port.is_open()));
        }
    }
}

/// The leader of a group last seen, and how often it changed.
#[derive(Debug, Default)]
pub(super) struct LeaderChanges {
    leader: AtomicU64,
    count: AtomicU64,
}

impl LeaderChanges {
    /// Counted at each scrape. A leader that came and went in between is missed; the term shows it.
    fn count(&self, vitals: &GroupVitals) -> u64 {
        if let Some(leader) = &vitals.leader
            && self.leader.swap(leader.id, Ordering::Relaxed) != leader.id
        {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        self.count.load(Ordering::Relaxed)
    }
}

/// The values of the label `role`.
const ROLES: [&str; 5] = ["leader", "follower", "candidate", "learner", "stopped"];

fn role(vitals: &GroupVitals) -> &'static str {
    match vitals.role {
        // The last role of a core that has stopped means nothing.
        _ if vitals.stopped.is_some() => "stopped",
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Learner => "learner",
    }
}

fn raft(id: GroupId, vitals: &GroupVitals, scrape: &mut Scrape) {
    scrape.set(Name::RaftTerm, &[&id], vitals.term.0);
    for one in ROLES {
        scrape.set(Name::RaftRole, &[&id, &one], u64::from(one == role(vitals)));
    }
    scrape.set(Name::RaftLeaderId, &[&id], vitals.leader.as_ref().map_or(0, |leader| leader.id));
    if let Some(age) = vitals.quorum_ack_age {
        scrape.set(Name::RaftQuorumAckAge, &[&id], age);
    }
    for (name, index) in [
        (Name::RaftLastLogIndex, vitals.last_log_index),
        (Name::RaftCommitIndex, vitals.commit_index),
        (Name::RaftAppliedIndex, vitals.applied_index),
        (Name::RaftPurgedIndex, vitals.purged_index),
        (Name::RaftSnapshotIndex, vitals.snapshot_index),
    ] {
        scrape.set(name, &[&id], index.0);
    }
    for (node, index) in &vitals.matched {
        scrape.set(Name::RaftMatchedIndex, &[&id, node], index.0);
        scrape.set(Name::RaftVoter, &[&id, node], u64::from(vitals.voters.contains(node)));
    }
}

/// Cursors that one scrape reads at most. Each takes a few lookups in the state.
const MAX_CURSORS: usize = 10_000;

/// By group and not by name: that bounds the series, and this port must not reveal the logs of a closed cluster.
fn cursors(context: &Context, scrape: &mut Scrape) {
    let mut led = context.replicas.local_groups();
    led.retain(|group| group.role() == Role::Leader);
    for group in &led {
        let lag = match group.view().and_then(|view| view.cursor_lag(MAX_CURSORS / led.len())) {
            Ok(lag) => lag,
            Err(error) => {
                tracing::error!(group = group.id.0, %error, "can't measure the cursors");
                continue;
            }
        };
        for (name, value) in [
            (Name::CursorsMeasured, lag.cursors),
            (Name::CursorLagRecords, lag.records),
            (Name::CursorLagBytes, lag.bytes),
            (Name::CursorMissed, lag.missed_records),
        ] {
            scrape.set(name, &[&group.id], value);
        }
        let age_ms = lag.oldest.map_or(0, |at| context.access.wall_ms().saturating_sub(at.0));
        scrape.set(Name::CursorLagAge, &[&group.id], Duration::from_millis(age_ms));
    }
}

/// Tables that one scrape reads at most.
const MAX_TABLES: usize = 10_000;

/// By group, like the cursors.
fn tables(context: &Context, scrape: &mut Scrape) {
    let share_used = |table: &Table| {
        let of_bytes = table.limits.max_bytes.map_or(0.0, |max| table.bytes as f64 / max as f64);
        of_bytes.max(table.keys as f64 / MAX_TABLE_KEYS as f64)
    };
    let mut led = context.replicas.local_groups();
    led.retain(|group| group.role() == Role::Leader);
    for group in &led {
        match group.view().and_then(|view| view.tables(MAX_TABLES / led.len())) {
            Ok(tables) => {
                let keys: u64 = tables.iter().map(|table| table.keys).sum();
                let bytes: u64 = tables.iter().map(|table| table.bytes).sum();
                let fullest = tables.iter().map(share_used).fold(0.0, f64::max);
                scrape.set(Name::TableKeys, &[&group.id], keys);
                scrape.set(Name::TableRows, &[&group.id], bytes);
                scrape.set(Name::TableFullest, &[&group.id], fullest);
            }
            Err(error) => tracing::error!(group = group.id.0, %error, "can't measure the tables"),
        }
    }
}

fn exposures(context: &Context, scrape: &mut Scrape) {
    for archive in archives::on_leader(context.replicas.first().group(), context.access.wall_ms()) {
        let name = &archive.name;
        scrape.set(Name::ArchiveExposure, &[name], Duration::from_millis(archive.exposure_ms));
        if let Some(ms) = archive.max_exposure_ms {
            scrape.set(Name::ArchiveExposureLimit, &[name], Duration::from_millis(ms));
        }
        scrape.set(Name::ArchiveGaps, &[name], archive.gaps);
        scrape.set(Name::ArchiveDamaged, &[name], u64::from(archive.damaged));
    }
}

fn link(link: &Link, scrape: &mut Scrape) {
    let name = &link.name;
    for role in links::ROLES {
        scrape.set(Name::LinkRole, &[name, &role], u64::from(role == link.role));
    }
    for (metric, ms) in [
        (Name::LinkAge, link.age_ms),
        (Name::LinkAgeLimit, link.max_age_ms),
        (Name::LinkUnconfirmed, link.max_loss_ms.map(|_| link.unconfirmed_ms.unwrap_or(0))),
        (Name::LinkSilence, link.silent_ms),
        (Name::LinkSilenceLimit, link.max_silence_ms),
        (Name::LinkLossLimit, link.max_loss_ms),
    ] {
        if let Some(ms) = ms {
            scrape.set(metric, &[name], Duration::from_millis(ms));
        }
    }
    if link.is_copy {
        scrape.set(Name::LinkAgeUnknown, &[name], u64::from(link.age_ms.is_none()));
    }
    if let Some(records) = link.behind_records {
        scrape.set(Name::LinkBehind, &[name], records);
    }
    scrape.set(Name::LinkSkipped, &[name], link.skipped_records);
}

fn log_store(log: &LogStore, scrape: &mut Scrape) {
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let counters = log.counters();
    let bounds = SYNC_BUCKETS_US.iter().map(|us| Duration::from_micros(*us).as_secs_f64());
    let syncs = HistogramSample {
        buckets: bounds.chain([f64::MAX]).zip(counters.sync_buckets.iter().map(load)).collect(),
        sum: Duration::from_micros(load(&counters.sync_us)).as_secs_f64(),
    };
    scrape.set(Name::LogStoreSyncDuration, &[], syncs);
    for (name, value) in [
        (Name::LogStoreWritten, load(&counters.written_bytes)),
        (Name::LogStorePayload, load(&counters.payload_bytes)),
        (Name::LogStoreEntries, load(&counters.entries)),
        (Name::LogStoreQueueDepth, log.queue_depth()),
        (Name::LogStoreDisk, log.disk_bytes()),
        (Name::LogStoreSegments, log.segments()),
        (Name::LogStoreRecycled, load(&counters.recycled)),
        (Name::LogStoreUnprepared, load(&counters.unprepared)),
    ] {
        scrape.set(name, &[], value);
    }
}

fn peers(stats: &PeerStats, scrape: &mut Scrape) {
    for (name, counter) in [
        (Name::PeerConnected, &stats.connected),
        (Name::PeerBroken, &stats.broken),
        (Name::PeerAppendFrames, &stats.append_frames),
        (Name::PeerAppendBytes, &stats.append_bytes),
        (Name::PeerControlRequests, &stats.control_requests),
        (Name::PeerTimeouts, &stats.timeouts),
        (Name::PeerRefusedCallers, &stats.refused_callers),
        (Name::PeerLostConfirmed, &stats.lost_confirmed),
        (Name::PeerSnapshotSent, &stats.snapshot_bytes_sent),
        (Name::PeerSnapshotReceived, &stats.snapshot_bytes_received),
    ] {
        scrape.set(name, &[], counter.load(Ordering::Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::vitals, *};
    use crate::log_store::{Options, VoteRecord};

    fn text(collect: impl FnOnce(&mut Scrape)) -> String {
        let mut scrape = Scrape::default();
        collect(&mut scrape);
        scrape.into_text()
    }

    fn has(text: &str, line: &str) {
        assert!(text.lines().any(|l| l == line), "no line `{line}` in\n{text}");
    }

    #[test]
    fn a_group_is_shown_by_its_vitals() {
        let leading = text(|scrape| raft(GroupId(0), &vitals(), scrape));
        for line in [
            r#"quorate_raft_term{group="0"} 7"#,
            r#"quorate_raft_role{group="0",role="leader"} 1"#,
            r#"quorate_raft_role{group="0",role="follower"} 0"#,
            r#"quorate_raft_leader_id{group="0"} 1"#,
            r#"quorate_raft_quorum_ack_age_seconds{group="0"} 0.025"#,
            r#"quorate_raft_last_log_index{group="0"} 50"#,
            r#"quorate_raft_commit_index{group="0"} 40"#,
            r#"quorate_raft_applied_index{group="0"} 39"#,
            r#"quorate_raft_purged_index{group="0"} 10"#,
            r#"quorate_raft_snapshot_index{group="0"} 20"#,
            r#"quorate_raft_matched_index{group="0",node="3"} 30"#,
        ] {
            has(&leading, line);
        }
        let lost =
            GroupVitals { role: Role::Follower, leader: None, quorum_ack_age: None, ..vitals() };
        let lost = text(|scrape| raft(GroupId(1), &lost, scrape));
        has(&lost, r#"quorate_raft_role{group="1",role="follower"} 1"#);
        has(&lost, r#"quorate_raft_leader_id{group="1"} 0"#);
        assert!(!lost.contains("quorum_ack_age"), "only a leader has one");
        let stopped = GroupVitals { stopped: Some("storage".to_owned()), ..vitals() };
        let stopped = text(|scrape| raft(GroupId(0), &stopped, scrape));
        has(&stopped, r#"quorate_raft_role{group="0",role="stopped"} 1"#);
        has(&stopped, r#"quorate_raft_role{group="0",role="leader"} 0"#);
    }

    #[test]
    fn a_link_of_unknown_age_has_no_age() {
        let of = |age_ms| {
            let summary = links::summarize([&links::tests::copy("dr", 0, age_ms)]);
            text(|scrape| link(&summary[0], scrape))
        };
        for line in [
            r#"quorate_link_role{link="dr",role="copy"} 1"#,
            r#"quorate_link_age_seconds{link="dr"} 0.25"#,
            r#"quorate_link_age_unknown{link="dr"} 0"#,
            r#"quorate_link_behind_records{link="dr"} 0"#,
            r#"quorate_link_skipped_records{link="dr"} 5"#,
        ] {
            has(&of(Some(250)), line);
        }
        has(&of(None), r#"quorate_link_age_unknown{link="dr"} 1"#);
        assert!(!of(None).contains("quorate_link_age_seconds"));
    }

    #[test]
    fn a_leader_counts_once() {
        let changes = LeaderChanges::default();
        let none = GroupVitals { leader: None, ..vitals() };
        let counts = [&none, &vitals(), &vitals(), &none, &vitals()].map(|v| changes.count(v));
        assert_eq!(counts, [0, 1, 1, 1, 1]);
    }

    #[tokio::test]
    async fn a_log_on_disk_is_measured() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { segment_bytes: 1 << 20, ..Options::default() };
        let (log, _) = LogStore::open(dir.path(), options).unwrap();
        log.group(0).save_vote(VoteRecord { term: 1, node: 1, committed: false }).await.unwrap();
        let text = text(|scrape| log_store(&log, scrape));
        let value = |series: &str| -> f64 {
            let line = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
            line.unwrap_or_else(|| panic!("no {series} in\n{text}")).parse().unwrap()
        };
        assert!(value("quorate_log_store_sync_duration_seconds_count") >= 1.0);
        let sum = value("quorate_log_store_sync_duration_seconds_sum");
        assert!(sum > 0.0 && sum < 60.0, "{sum}");
        assert!(value("quorate_log_store_written_bytes_total") > 0.0);
        assert!(value("quorate_log_store_disk_bytes") >= f64::from(1 << 20));
        has(&text, "quorate_log_store_segments 1");
        log.close();
    }

    #[test]
    fn peers_are_counted_where_they_are_called() {
        let stats = PeerStats::default();
        stats.append_bytes.fetch_add(77, Ordering::Relaxed);
        has(&text(|scrape| peers(&stats, scrape)), "quorate_peer_append_bytes_total 77");
    }
}
