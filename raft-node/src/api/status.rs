//! `Status`: what this node and its replicas are doing.

use std::time::Duration;

use quorate_proto::admin::v1::{
    DiskStatus, ForwardStatus, GroupStatus, ReadCount, ReplicaProgress, StatusResponse,
};
use quorate_state_machine::level::FormatLevel;

use super::{
    access::Port,
    admin::Admin,
    errors::{self, ApiError},
    levels, members, read,
};
use crate::{disk::volume::Volume, read::forward::MAX_FORWARDED, replicas::Replica, runtime};

/// A proof of a replica's age that is younger than this is not renewed.
const PROOF_AGE: Duration = Duration::from_millis(100);

/// Longest wait for a proof: a status is wanted most where no quorum answers.
const PROOF_TIMEOUT: Duration = Duration::from_millis(300);

impl Admin {
    pub(super) async fn node_status(&self) -> Result<StatusResponse, ApiError> {
        let context = &self.context;
        let replicas = context.replicas.local();
        let each: Vec<_> = replicas.iter().map(|replica| self.group_status(replica)).collect();
        // All at once, so that one probe brings all proofs.
        let groups = futures::future::try_join_all(each).await?;
        let forward = &context.relay.limits;
        let reads = context.metrics.reads().into_iter();
        let ports = context.access.ports(context);
        let open_ports = ports.iter().filter(|port| port.is_open());
        Ok(StatusResponse {
            cluster_id: bytes::Bytes::copy_from_slice(&context.cluster),
            node_id: context.node_id,
            node_uuid: bytes::Bytes::copy_from_slice(&self.facts.node_uuid),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: self.facts.started.elapsed().as_millis() as u64,
            client_address: self.facts.client_address.clone(),
            peer_address: self.facts.peer_address.clone(),
            out_of_service: self.out_of_service().unwrap_or_default(),
            groups,
            disk: Some(self.disk().await),
            inflight_bytes: context.admission.in_flight_bytes(),
            inflight_limit_bytes: context.admission.limit_bytes(),
            forward: Some(ForwardStatus {
                in_flight: forward.in_flight() as u64,
                limit: MAX_FORWARDED as u64,
                breaker_open: forward.is_open(),
            }),
            reads: reads
                .map(|(level, outcome, count)| ReadCount {
                    level: level.to_owned(),
                    outcome: outcome.to_owned(),
                    count,
                })
                .collect(),
            supported_level: FormatLevel::HIGHEST.0,
            open_ports: open_ports.map(Port::wire).collect(),
            alarms: self.alarms(),
            certificate_ends_ms: self.monitor.as_ref().and_then(|c| c.certificate_ends_ms()),
            agreed_time_ms: context.clock.agreed_ms(),
            zone: context.zone.clone(),
            scrub: Some(context.repair.findings.status()),
            placement: context.replicas.placement().as_deref().cloned(),
            links: super::links::statuses(context)?,
            protections: self.monitor.as_ref().map(|m| m.protections()).unwrap_or_default(),
            services: context.services.statuses(runtime::now()),
        })
    }

    /// Why this node serves nothing any more: it is stopping, or the core of a group has stopped.
    fn out_of_service(&self) -> Option<String> {
        if self.context.stop.is_cancelled() {
            return Some("shutting down".to_owned());
        }
        self.context.replicas.local_groups().iter().find_map(|group| {
            let why = group.vitals().stopped?;
            Some(format!("group {} stopped: {why}", group.id))
        })
    }

    async fn group_status(&self, replica: &Replica) -> Result<GroupStatus, ApiError> {
        let reader = &replica.reader;
        let group = reader.group();
        let v = group.vitals();
        // After a time without reads there is no recent proof.
        reader.freshness().lag(PROOF_AGE, PROOF_TIMEOUT).await;
        let view = group.view()?;
        let applied = view.applied().unwrap_or_default().index;
        let standing = self.context.levels.of(group);
        Ok(GroupStatus {
            group: group.id.0,
            role: read::role(v.role).into(),
            term: v.term.0,
            leader: v.leader.map(errors::hint),
            last_log_index: v.last_log_index.0,
            commit_index: v.commit_index.0,
            applied_index: v.applied_index.0,
            purged_index: v.purged_index.0,
            snapshot_index: v.snapshot_index.0,
            logs: view.owned_log_count()?,
            quorum_ack_age_ms: v.quorum_ack_age.map(|age| age.as_millis() as u64),
            progress: v
                .matched
                .into_iter()
                .map(|(node_id, index)| ReplicaProgress { node_id, matched_index: index.0 })
                .collect(),
            digest: view.digest().to_vec().into(),
            voters: v.voters,
            learners: v.learners,
            age_ms: reader.freshness().age(applied).map(errors::age_ms),
            worst_age_ms: reader.freshness().worst_age().map(errors::age_ms),
            probe_us: reader.freshness().round_trip().map(|rtt| rtt.as_micros() as u64),
            members: Some(members::wire(&self.context, group.members())),
            level: standing.level.0,
            possible_level: standing.possible.0,
            held_back_by: standing.held_back_by.into_iter().map(levels::wire).collect(),
        })
    }

    async fn disk(&self) -> DiskStatus {
        let groups = self.context.replicas.local_groups();
        let state_bytes = groups.iter().map(|group| group.store().approximate_disk_bytes()).sum();
        let dir = self.facts.data_dir.clone();
        let volume =
            self.context.disk.builds.disks.ask(move || Volume::of(&dir).ok()).await.flatten();
        DiskStatus {
            data_dir: self.facts.data_dir.display().to_string(),
            log_bytes: (self.log_bytes)(),
            state_bytes,
            // 0 if they are unknown.
            free_bytes: volume.as_ref().map_or(0, |volume| volume.free_bytes),
            durability: self.facts.durability.to_owned(),
            total_bytes: volume.as_ref().map_or(0, |volume| volume.total_bytes),
            // What the group retains, and as much again in files that are not yet free or wait for reuse.
            log_budget_per_group_bytes: self.context.log_retain_bytes.saturating_mul(2),
        }
    }
}
