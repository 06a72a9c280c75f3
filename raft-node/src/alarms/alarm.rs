//! Every alarm, declared once: the page `docs/reference/alarms.md`, the metric `quorate_alarm` and
//! the tests follow this table.

use std::time::Duration;

use quorate_proto::alarms::LED_WITHIN_MS;
use quorate_state_machine::types::GroupId;

use crate::member::NodeId;

macro_rules! alarms {
    ($($id:ident: $name:literal $critical:literal $delay_s:literal $meaning:literal $action:literal;)*) => {
        /// A kind of alarm.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum AlarmKind { $(#[doc = $meaning] $id,)* }

        impl AlarmKind {
            /// All of them, the most urgent first.
            pub const ALL: &[Self] = &[$(Self::$id,)*];

            /// The stable name, for programs.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$id => $name,)* }
            }

            /// Appends or reads fail, or soon will.
            #[must_use]
            pub const fn is_critical(self) -> bool {
                match self { $(Self::$id => $critical,)* }
            }

            /// How long the cause has to last before the alarm is raised.
            #[must_use]
            pub const fn delay(self) -> Duration {
                Duration::from_secs(match self { $(Self::$id => $delay_s,)* })
            }

            /// When it applies.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$id => $meaning,)* }
            }

            /// What to do.
            #[must_use]
            pub const fn action(self) -> &'static str {
                match self { $(Self::$id => $action,)* }
            }
        }
    };
}

alarms! {
    NoLeader: "no_leader" true 3
        "A group has no leader, so its appends fail."
        "Start the nodes that are down. A majority of the voters must be up and able to reach each other. With placement, `quorate restore --group NUMBER` restores a group whose majority is lost permanently.";
    CommitsStalled: "commits_stalled" true 6
        "A group has a leader, but its entries are not stored on a majority of the voters, so its appends fail."
        "Check the disks of the nodes that are named, and the speed and MTU of their links to the leader.";
    NodeUnfit: "node_unfit" true 2
        "A node runs, but can't serve as a leader: one of its addresses can't be reached, its calls, large packets or entries are lost, or its certificate has expired. It hands its groups over."
        "Fix that node's firewall, MTU or certificate. It can lead again a few seconds later; after lost entries, that takes a few minutes or a restart.";
    DiskFull: "disk_full" true 0
        "The data disk has less than `disk.reserve_mb` free, so this node refuses appends."
        "Trim or delete logs, or enlarge the disk; appends resume as soon as there is space. With placement, you can also add nodes. A follower that stays full after a deletion has no space to receive it, and needs a larger disk.";
    DiskStalled: "disk_stalled" true 0
        "A write to the data disk has lasted 3 s and has not ended. The node is not ready, and hands its groups over."
        "Check the disk and the kernel's log. The node returns to service when the write ends; otherwise replace the disk.";
    CertificateEnded: "certificate_ended" true 0
        "The node's certificate or one of its issuers has expired, and clients refuse it."
        "Run `quorate cert renew FILE` with the node's certificate, or write a new one to the same files; the node reloads them automatically.";
    CredentialExpired: "credential_expired" true 0
        "Within the last 30 seconds, this node has refused a token or client certificate because it has expired."
        "`quorate status` names it, and prints the command that replaces it.";
    TransactionWaiting: "transaction_waiting" true 10
        "A Kafka transaction's commit is decided, but has not been published completely for 15 s. Readers may see a part of it, and its producer waits."
        "Start a Kafka gateway if none runs. Otherwise its log names the transactional id, and what the commit waits for: a fenced or sealed partition, a missing group or a full disk.";
    ZoneDown: "zone_down" false 10
        "With placement: no node of a zone answers."
        "Check the zone's power and network. Only if its disks are lost permanently, add new nodes and then remove the old ones, which can never return.";
    NodeDown: "node_down" false 3
        "A member does not answer. If it is up, `quorate status` and the status page name the nodes that can't reach it."
        "Start it again. If its disk is lost, rebuild it (`quorate-node rebuild` on its machine).";
    VotersMissing: "voters_missing" false 60
        "With placement: a group has fewer voters up than it should have."
        "Start the nodes that are down, or add nodes. `quorate placement` shows what the repair waits for.";
    PlacementBlocked: "placement_blocked" false 5
        "With placement: a move is stuck or was given up, or a replica that has to move has no target."
        "`quorate placement` shows each obstacle. Moves are planned again automatically.";
    ZoneMajority: "zone_majority" false 3
        "The voters are in several zones, but a group has no majority without one of those."
        "To survive the loss of any zone, add nodes until three zones are equally large.";
    DataDamaged: "data_damaged" false 0
        "Stored data on a node is damaged, and is not repaired yet. The node keeps looking for an intact copy."
        "Start any nodes that are down. If no copy of a record is found, set `archive.url`. Don't remove or rebuild any node meanwhile: it may have the only intact copy of a record.";
    ClockWrong: "clock_wrong" false 5
        "The clock of a node or of a group is more than a minute from the time on which most voters agree, or they agree on none."
        "Check the time service on the nodes. No record expires early meanwhile.";
    LoginsAtRisk: "logins_at_risk" false 3
        "This node has no keys of an identity provider, or has failed to fetch them for 15 minutes; or its `auth.issuers` differ from those of another node."
        "Give all nodes the same `auth.issuers`, and check that they reach the provider. A node uses the keys that it has for a day.";
    ReplicaBehind: "replica_behind" false 10
        "A replica is behind: it lacks entries that its leader committed a second ago."
        "If the lag is shrinking, wait. Otherwise check that node's disk and network.";
    ScheduleBlocked: "schedule_blocked" false 5
        "Scheduled records are due, but their log is full, missing, fenced or read-only, or its owner has reached a storage quota. They stay in their schedule."
        "Make space in the log, or restore it; delivery then resumes. A fenced log never takes them: list them with `quorate scan LOG --scheduled`, and delete the schedule.";
    LinkBehind: "link_behind" false 0
        "A mirror's copies are older than its link allows, or their age has been unknown for that long; a source has had no contact with its mirror for that long, or refuses appends because its mirror is behind; or a site was promoted by force, and the other has not rejoined."
        "Run `quorate mirror status`. If the mirror is behind, start its runner or repair the network between the sites. After a forced promotion, run `quorate mirror rejoin LINK --from OTHER_PROFILE --save-lost DIR`.";
    ArchiveBehind: "archive_behind" false 0
        "An archive's exposure exceeds its limit (`--alarm-after`): the archiver is down, can't write to its store, or can't read a group."
        "Check the archiver's log for the cause, and start the archiver if it isn't running. If the archive is retired, run `quorate archive forget NAME`.";
    ServiceFailing: "service_failing" false 10
        "A gateway, an archiver or a mirror's runner has been silent for 20 s without being stopped, or reports that it can't do a part of its work. A silent one is forgotten after an hour, and doesn't count while its archive or link is behind."
        "Find the service in the table of services, and check its log for the cause. Start it if it isn't running.";
    ArchiveGap: "archive_gap" false 0
        "Records were trimmed or expired before they were archived."
        "See which records are missing with `quorate archive status URL`, then run `quorate archive accept-gap URL`.";
    ArchiveDamaged: "archive_damaged" false 0
        "Verification has found missing or damaged objects in an archive."
        "See which logs are affected with `quorate archive verify URL`, and check the store. The alarm clears when the archiver has completed a new full copy.";
    LinkSkipped: "link_skipped" false 0
        "Less than an hour ago, a mirror skipped records that had expired at its source before they were copied."
        "Keep records at the source for longer than any outage of the link. The mirror's readers and archives lack the skipped ones; `quorate mirror status` counts them.";
    LinkDiverged: "link_diverged" false 0
        "The source of a link has gone back in time, so the mirror has stopped."
        "The mirror may have records that the source has lost. `quorate mirror status` shows how to continue with either history.";
    LinkPartial: "link_partial" false 5
        "A link copies only some partitions of a topic."
        "`quorate mirror status` names the topic. Add its other partitions with `quorate mirror extend LINK --from OTHER_PROFILE`.";
    ArchivePartial: "archive_partial" false 0
        "An archive covers only some partitions of a topic."
        "`quorate archive status URL` names the topic, and prints the command that extends the archive.";
    ArchiveUnverified: "archive_unverified" false 0
        "The archiver keeps failing to read back what it has stored, so a restore may fail too."
        "`quorate archive status URL` shows the error. Check the permission to read objects, and rules that move them to cold storage.";
    ArchiveForgotten: "archive_forgotten" false 0
        "An archive without `--alarm-after` holds records back from retention, but has not run for 26 hours, or three newer ones have the same logs."
        "If the archive is retired, run `quorate archive forget NAME`. Otherwise run its archiver, and state its schedule with `--alarm-after`.";
    DiskFilling: "disk_filling" false 0
        "The data disk has less than 10 % and less than 20 GiB free."
        "Set a retention on logs, trim them, or enlarge the disk.";
    SlowDisk: "slow_disk" false 30
        "Disk writes took more than 100 ms on average in the last minute."
        "Check what else uses this disk, and whether it reports errors.";
    Overloaded: "overloaded" false 0
        "Appends were refused in the last minute because too many were in flight."
        "Reduce the clients' concurrency, or spread the logs over more groups and machines.";
    DamageRepaired: "damage_repaired" false 0
        "Damaged data on a node was repaired, or its damaged snapshot was replaced by an intact one, less than a day ago."
        "Check the disk and memory of the node that had it. The status page lists each repair.";
    Rebuilt: "rebuilt" false 0
        "The node's data was damaged or differed from the others', and it was rebuilt \
         automatically less than a day ago (`membership.auto_replace`)."
        "Look for the cause, such as a faulty disk or memory. The old data is kept next to the data directory.";
    Drained: "drained" false 0
        "The node is drained for maintenance (`quorate node drain`)."
        "When maintenance is done, run `quorate node drain ID --end`.";
    CertificateRefused: "certificate_refused" false 0
        "The node's certificate files have changed and are invalid. It keeps using the old ones \
         until it restarts."
        "Fix the files before the next restart; the node reloads them automatically.";
    CertificateEnds: "certificate_ends" false 0
        "The node's certificate or one of its issuers expires within 14 days."
        "Run `quorate cert renew FILE` with the node's certificate, or write a new one to the same files; the node reloads them automatically.";
    CredentialExpires: "credential_expires" false 0
        "A token or client certificate that was used at this node within the last 25 hours expires within 21 days, or one of its issuers does. A short-lived one is reported only in the last quarter of its lifetime."
        "`quorate status` names it, and prints the commands that replace it.";
}

const _: () = assert!(
    AlarmKind::NoLeader.delay().as_millis() >= LED_WITHIN_MS as u128,
    "a proof from before the leader's loss must not refute the alarm"
);

impl AlarmKind {
    /// It concerns the whole cluster, and not the node that reports it.
    #[must_use]
    pub const fn is_cluster_wide(self) -> bool {
        matches!(
            self,
            Self::ZoneDown
                | Self::PlacementBlocked
                | Self::ZoneMajority
                | Self::LinkBehind
                | Self::ArchiveBehind
                | Self::ServiceFailing
                | Self::ArchiveGap
                | Self::ArchiveUnverified
                | Self::ArchiveForgotten
                | Self::ArchivePartial
                | Self::LinkPartial
                | Self::LinkDiverged
                | Self::LinkSkipped
                | Self::ArchiveDamaged
        )
    }
}

/// An active alarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alarm {
    pub kind: AlarmKind,
    /// When its cause began, milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The affected node; `None`: the reporting node, unless the alarm is cluster-wide.
    pub node: Option<NodeId>,
    /// The affected group.
    pub group: Option<GroupId>,
    /// One sentence.
    pub text: String,
}
