//! Every metric of a node, declared once: name, type, unit, labels, help. A scrape, the page
//! `docs/reference/metrics.md` and the tests follow this table.

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Only increases, from 0 at the start of the process.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Observations, counted by size.
    Histogram,
    /// Always 1; the labels carry the information.
    Info,
}

impl Kind {
    /// As written in the docs and in a scrape.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
            Self::Info => "info",
        }
    }
}

/// The unit of a metric's values; part of its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A count or an index.
    None,
    Bytes,
    Seconds,
}

impl Unit {
    /// As it is appended to the name; empty for none.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Bytes => "bytes",
            Self::Seconds => "seconds",
        }
    }
}

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Declared {
    /// Without the suffixes for unit and kind.
    pub base: &'static str,
    pub kind: Kind,
    /// The unit of its values.
    pub unit: Unit,
    /// Names of its labels, in the order in which they are written.
    pub labels: &'static [&'static str],
    /// Its meaning, for the operator.
    pub help: &'static str,
}

impl Declared {
    /// The name in a scrape. The series of a histogram add `_bucket`, `_sum` and `_count`.
    #[must_use]
    pub fn name(&self) -> String {
        let mut name = self.base.to_owned();
        if self.unit != Unit::None {
            name = name + "_" + self.unit.name();
        }
        match self.kind {
            Kind::Counter => name + "_total",
            Kind::Info => name + "_info",
            Kind::Gauge | Kind::Histogram => name,
        }
    }
}

macro_rules! table {
    ($($id:ident: $kind:ident $base:literal $unit:ident [$($label:literal)*] $help:literal;)*) => {
        /// The metrics; each is the index of its row in [`TABLE`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Name {
            $(#[doc = $help] $id,)*
        }

        impl Name {
            /// All of them, in the order of the table.
            pub const ALL: &[Self] = &[$(Self::$id),*];
        }

        /// The rows, in the order of a scrape and of the docs.
        pub const TABLE: &[Declared] = &[$(Declared {
            base: $base,
            kind: Kind::$kind,
            unit: Unit::$unit,
            labels: &[$($label),*],
            help: $help,
        },)*];
    };
}

table! {
    Alarm: Gauge "quorate_alarm" None ["name"]
        "1 while the alarm is raised on this node, else 0; the alarm reference describes each alarm";
    AppendDuration: Histogram "quorate_append_duration" Seconds ["outcome"]
        "Time from admitting an append to answering it, by outcome; _count is the number of appends";
    AppendRecords: Counter "quorate_append_records" None ["outcome"]
        "Records in answered appends, by outcome";
    AppendBytes: Counter "quorate_append" Bytes ["outcome"]
        "Bytes of records in answered appends, uncompressed, by outcome";
    BatchBytes: Counter "quorate_batch" Bytes ["size"]
        "Batches of appends and copies that this node has checked; size is plain (uncompressed) or stored (as proposed). Their quotient is the compression ratio";
    AckWait: Histogram "quorate_ack_wait_duration" Seconds ["ack" "outcome"]
        "Time that committed appends waited for more copies than a quorum; ack is all or all_applied; outcome is reached, deadline or not_leader";
    AdmissionInFlight: Gauge "quorate_admission_in_flight" Bytes []
        "Bytes of commands that were admitted and have no answer yet";
    AdmissionLimit: Gauge "quorate_admission_limit" Bytes []
        "Limit on quorate_admission_in_flight_bytes (limits.inflight_mb); further commands are refused";
    AdmissionRefused: Counter "quorate_admission_refused" None []
        "Commands refused because of that limit or limits.inflight_appends; they had no effect";
    AccessRefused: Counter "quorate_access_refused" None ["why"]
        "Requests refused because of their caller; why is not_authenticated or not_allowed";
    CursorClaims: Counter "quorate_cursor_claims" None ["outcome"]
        "Claims by workers; outcome is handed, nothing (no record was available) or refused";
    CursorAcknowledgements: Counter "quorate_cursor_acknowledgements" None ["outcome"]
        "Acknowledgements by workers, excluding those sent with an append; outcome is done, lost \
         (another worker had taken over) or refused";
    CursorsMeasured: Gauge "quorate_cursors_measured" None ["group"]
        "Cursors covered by the lag and missed-record metrics: all, up to 10,000 divided by the \
         number of groups that this node leads; only on the leader";
    CursorLagRecords: Gauge "quorate_cursor_lag_records" None ["group"]
        "Most records that any cursor has yet to acknowledge; only on the leader";
    CursorLagBytes: Gauge "quorate_cursor_lag" Bytes ["group"]
        "Most bytes between any cursor and the end of its log; only on the leader";
    CursorLagAge: Gauge "quorate_cursor_lag" Seconds ["group"]
        "Age of the oldest record that any cursor has yet to acknowledge; only on the leader";
    CursorMissed: Gauge "quorate_cursor_missed_records" None ["group"]
        "Records that retention or a trim removed before they were acknowledged, summed over the existing cursors; only on the leader";
    RetentionRecords: Counter "quorate_retention_removed_records" None ["group"]
        "Records that retention removed while this node was the leader; trims are not counted";
    RetentionBytes: Counter "quorate_retention_removed" Bytes ["group"]
        "Bytes of records that retention removed while this node was the leader";
    TableKeys: Gauge "quorate_table_keys" None ["group"]
        "Rows in the group's tables; only on the leader, which measures at most 10,000 tables";
    TableRows: Gauge "quorate_table_rows" Bytes ["group"]
        "Size of those rows. Retention and trims don't free it";
    TableFullest: Gauge "quorate_table_fullest_ratio" None ["group"]
        "The highest share of its limit on bytes or keys that one of those tables uses. At 1, it can't grow";
    TableExpired: Counter "quorate_table_expired_keys" None ["group"]
        "Rows that expired while this node was the leader";
    ArchiveExposure: Gauge "quorate_archive_exposure" Seconds ["archive"]
        "Everything acknowledged longer ago than this is in the archive or in a gap; grows between the archiver's reports; archive is its name; only on the leader of group 0";
    ArchiveExposureLimit: Gauge "quorate_archive_exposure_limit" Seconds ["archive"]
        "Exposure above which the archive counts as behind; absent without a limit; only on the leader of group 0";
    ArchiveGaps: Gauge "quorate_archive_gaps" None ["archive"]
        "Gaps in the archive that have not been accepted; only on the leader of group 0";
    ArchiveDamaged: Gauge "quorate_archive_damaged" None ["archive"]
        "1 while the archive has damage and no complete newer copy, else 0; only on the leader of group 0";
    LinkRole: Gauge "quorate_link_role" None ["link" "role"]
        "1 for this site's role in the link, else 0; role is source, copy, forced (promoted, and the other site has not rejoined) or changing";
    LinkAge: Gauge "quorate_link_age" Seconds ["link"]
        "This node's copies have everything that the writing site acknowledged longer ago; absent at a source, and while it is unknown";
    LinkAgeUnknown: Gauge "quorate_link_age_unknown" None ["link"]
        "1 while this node has no proof of its copies' age, else 0; absent at a source";
    LinkAgeLimit: Gauge "quorate_link_age_limit" Seconds ["link"]
        "Age above which the copies count as behind; absent at a source, and without a limit";
    LinkBehind: Gauge "quorate_link_behind_records" None ["link"]
        "Records that the source had at its last cut and that are not copied yet; absent unless a working runner has reported in the last 10 s";
    LinkSkipped: Gauge "quorate_link_skipped_records" None ["link"]
        "Records that the source trimmed before they were copied";
    LinkUnconfirmed: Gauge "quorate_link_unconfirmed" Seconds ["link"]
        "Age of the last state that the mirror has confirmed; only at a source with a bound on loss";
    LinkSilence: Gauge "quorate_link_silence" Seconds ["link"]
        "Time since this node last heard of the mirror, or else since it started; only at a source";
    LinkSilenceLimit: Gauge "quorate_link_silence_limit" Seconds ["link"]
        "Silence above which the mirror counts as lost; only at a source with a limit";
    LinkLossLimit: Gauge "quorate_link_loss_limit" Seconds ["link"]
        "Unconfirmed time above which the source refuses appends; only at a source with a bound on loss";
    ClockError: Gauge "quorate_clock_error" Seconds []
        "How far this node's clock is from the time on which most voters agree; 0 while it is among \
         them, and absent if there is no such time";
    TlsValid: Gauge "quorate_tls_certificate_valid" Seconds []
        "Time until this node's certificate expires; absent without one";
    CredentialValid: Gauge "quorate_credential_valid" Seconds ["kind"]
        "Time until the first token or client certificate in use at this node expires; present only \
         while the alarm credential_expires or credential_expired is raised for that kind";
    TlsFailed: Counter "quorate_tls_handshakes_failed" None ["port"]
        "Incoming TLS handshakes that failed or timed out";
    PlaintextAccepted: Gauge "quorate_plaintext_accepted" None ["port"]
        "1 while the port accepts connections without TLS (listen.plaintext)";
    PortOpen: Gauge "quorate_port_open" None ["port"]
        "1 while the port is open to everyone who can reach it: it accepts connections without \
         TLS, or unauthenticated callers";
    ProposedEntryBytes: Histogram "quorate_proposed_entry" Bytes ["group"]
        "Size of the Raft entries that this node proposed; _count is the number of entries";
    ProposedEntryCommands: Histogram "quorate_proposed_entry_commands" None ["group"]
        "Commands per proposed entry; _sum is the number of commands";
    ApplyDuration: Histogram "quorate_apply_duration" Seconds ["group"]
        "Time to apply one batch of committed entries to the state";
    ApplyBatchEntries: Histogram "quorate_apply_batch_entries" None ["group"]
        "Committed entries per applied batch; _sum is the number of entries";
    ReadDuration: Histogram "quorate_read_duration" Seconds ["level" "outcome"]
        "Time to answer a read, including the wait for its consistency level; outcome is ok, marked (served although older than requested), or the reason for refusing it: too_stale, not_leader, deadline, bad_position, unavailable, failed";
    ReadBatches: Counter "quorate_read_batches" None ["source"]
        "Batches sent to readers and tails; source is memory (recently applied batches), disk or archive";
    ReadUnpacked: Counter "quorate_read_unpacked" Bytes []
        "Plain size of the batches that were decompressed for readers that don't accept their packing";
    ReadMissed: Counter "quorate_read_missed_records" None []
        "Records between the offset that a read or tail wanted and the start of the log, summed over the TRIMMED answers";
    RecentBytes: Gauge "quorate_read_recent" Bytes ["group"]
        "Recently applied batches kept in memory for tails and for reads near the end of a log";
    ReadForwarded: Counter "quorate_read_forwarded" None ["outcome"]
        "Reads that this replica could not serve and forwarded to the leader; outcome is answered or failed, or the reason for not forwarding: budget (too many in flight), open (the circuit breaker)";
    ReadForwardInFlight: Gauge "quorate_read_forward_in_flight" None []
        "Forwarded reads that have no answer yet";
    ReadForwardLimit: Gauge "quorate_read_forward_limit" None []
        "Limit on quorate_read_forward_in_flight; further reads are not forwarded";
    ReadForwardOpen: Gauge "quorate_read_forward_breaker_open" None []
        "1 while no reads are forwarded to some leader because the last ones failed, else 0";
    ReadRounds: Histogram "quorate_read_index_round_readers" None ["group"]
        "Linearizable reads and probes that shared one confirmation by the quorum of this leader; _count is the number of confirmations";
    ReadAge: Gauge "quorate_read_age" Seconds ["group"]
        "Proven upper bound on the age of this replica's state at the time of the scrape; absent if unknown";
    ReadAgeWorst: Gauge "quorate_read_age_worst" Seconds ["group"]
        "Highest age reported to a reader in the last minute; absent if none was reported";
    ReadProbe: Gauge "quorate_read_probe_duration" Seconds ["group"]
        "Round-trip time of the last freshness probe that a quorum confirmed";
    TailSubscribers: Gauge "quorate_tail_subscribers" None []
        "Tails that are open on this node";
    TailStarted: Counter "quorate_tail_started" None []
        "Tails that were opened";
    SnapshotDuration: Histogram "quorate_snapshot_duration" Seconds ["group" "action"]
        "Time to build a snapshot, or to install one from a leader; action is built or installed";
    SnapshotBytes: Counter "quorate_snapshot" Bytes ["group" "action"]
        "Bytes of snapshots; action is built or installed";
    Groups: Gauge "quorate_groups" None []
        "Groups of the cluster, including those that don't run on this node";
    RaftTerm: Gauge "quorate_raft_term" None ["group"]
        "Current term";
    RaftRole: Gauge "quorate_raft_role" None ["group" "role"]
        "1 for this node's role, 0 for the others; role is leader (only with a recent acknowledgement by a quorum), follower, candidate, learner or stopped";
    RaftLeaderId: Gauge "quorate_raft_leader_id" None ["group"]
        "Node id of the leader; 0 if this node knows none";
    RaftLeaderChanges: Counter "quorate_raft_leader_changes" None ["group"]
        "Changes of the leader, as seen by scrapes of this node";
    RaftQuorumAckAge: Gauge "quorate_raft_quorum_ack_age" Seconds ["group"]
        "Time since a quorum last acknowledged this node as the leader; only on a node that considers itself the leader";
    RaftLastLogIndex: Gauge "quorate_raft_last_log_index" None ["group"]
        "Last log index in the local Raft log";
    RaftCommitIndex: Gauge "quorate_raft_commit_index" None ["group"]
        "Commit index known to this node";
    RaftAppliedIndex: Gauge "quorate_raft_applied_index" None ["group"]
        "Last log index applied to the local state";
    RaftPurgedIndex: Gauge "quorate_raft_purged_index" None ["group"]
        "Last log index purged from the local Raft log";
    RaftSnapshotIndex: Gauge "quorate_raft_snapshot_index" None ["group"]
        "Log index of the newest local snapshot; 0 if there is none";
    RaftMatchedIndex: Gauge "quorate_raft_matched_index" None ["group" "node"]
        "Log index up to which another replica's log is known to match; only on a node that considers itself the leader";
    RaftVoter: Gauge "quorate_raft_voter" None ["group" "node"]
        "1 if a replica votes, 0 for a learner or a replica that is being copied; only on a node that considers itself the leader";
    LogStoreSyncDuration: Histogram "quorate_log_store_sync_duration" Seconds []
        "Time to make one batch of Raft log writes durable; _count is the number of syncs";
    LogStoreWritten: Counter "quorate_log_store_written" Bytes []
        "Bytes written to the Raft log, including padding";
    LogStorePayload: Counter "quorate_log_store_payload" Bytes []
        "Bytes of entries written to the Raft log";
    LogStoreEntries: Counter "quorate_log_store_entries" None []
        "Entries appended to the Raft log";
    LogStoreQueueDepth: Gauge "quorate_log_store_queue_depth" None []
        "Operations waiting for the thread that writes the Raft log";
    LogStoreDisk: Gauge "quorate_log_store_disk" Bytes []
        "Disk space used by the Raft log";
    DiskFree: Gauge "quorate_disk_free" Bytes []
        "Free space on the file system of the data directory; absent while the disk hangs";
    DiskSize: Gauge "quorate_disk_size" Bytes []
        "Size of the file system of the data directory; absent while the disk hangs";
    LogStoreSegments: Gauge "quorate_log_store_segments" None []
        "Segment files in use by the Raft log";
    LogStoreRecycled: Counter "quorate_log_store_segments_recycled" None []
        "Segment files that were reused";
    LogStoreUnprepared: Counter "quorate_log_store_segments_unprepared" None []
        "Segment files that had to be created while an append waited; should stay near 0";
    ScrubChecked: Counter "quorate_scrub_checked" Bytes []
        "Stored data that the scrub has read back and found intact, plus 256 bytes for each row";
    ScrubPasses: Counter "quorate_scrub_passes" None []
        "Complete passes of the scrub over this node's data";
    ScrubLastPass: Gauge "quorate_scrub_last_pass_timestamp" Seconds []
        "When the last complete pass ended, since the Unix epoch; 0 before the first";
    DamageFound: Counter "quorate_damage_found" None []
        "Damaged places that were found, by the scrub, by a read or in a received snapshot";
    DamageRepaired: Counter "quorate_damage_repaired" None []
        "Damaged places that were repaired";
    DamageUnrepaired: Gauge "quorate_damage_unrepaired" None []
        "Damaged places that are not repaired yet";
    PeerConnected: Counter "quorate_peer_connected" None []
        "Connections established to other nodes";
    PeerBroken: Counter "quorate_peer_broken" None []
        "Connections to other nodes that broke or could not be established";
    PeerAppendFrames: Counter "quorate_peer_append_frames" None []
        "Messages with log entries sent to followers";
    PeerAppendBytes: Counter "quorate_peer_append" Bytes []
        "Bytes of messages with log entries sent to followers";
    PeerControlRequests: Counter "quorate_peer_control_requests" None []
        "Vote requests, heartbeats and other control requests sent to other nodes";
    PeerTimeouts: Counter "quorate_peer_timeouts" None []
        "Requests to other nodes that were not answered in time";
    PeerRefusedCallers: Counter "quorate_peer_refused_callers" None []
        "Calls from other nodes refused because of the caller's identity (another cluster, a \
         replaced disk, an unknown node)";
    PeerLostConfirmed: Counter "quorate_peer_lost_confirmed" None []
        "Attempts to replicate to a node that lacks entries it had confirmed, because its disk lost them; must stay 0";
    PeerSnapshotSent: Counter "quorate_peer_snapshot_sent" Bytes []
        "Bytes of snapshot files sent to other nodes";
    PeerSnapshotReceived: Counter "quorate_peer_snapshot_received" Bytes []
        "Bytes of snapshot files received from other nodes and written";
    StateStore: Gauge "quorate_state_store" Bytes ["group" "kind"]
        "Space used by the state; kind is disk or memtable (memory)";
    LogLinesDropped: Counter "quorate_log_lines_dropped" None []
        "Lines of the node's log that were lost, because stderr was not read in time or was closed";
    ProcessCpu: Counter "process_cpu" Seconds []
        "CPU time of this process, user and system";
    ProcessMemory: Gauge "process_resident_memory" Bytes []
        "Resident memory of this process";
    ProcessOpenFds: Gauge "process_open_fds" None []
        "Open file descriptors of this process";
    Build: Info "quorate_build" None ["version"]
        "Version of the running program";
}

impl Name {
    #[must_use]
    pub fn declared(self) -> &'static Declared {
        &TABLE[self as usize]
    }
}
