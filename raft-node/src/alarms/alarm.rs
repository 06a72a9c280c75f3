//! Every alarm there is, declared once: the page `docs/reference/alarms.md`, the metric
//! `quorate_alarm` and the tests follow this table.

use std::time::Duration;

use quorate_state_machine::types::GroupId;

use crate::member::NodeId;

macro_rules! alarms {
    ($($id:ident: $name:literal $critical:literal $patience_s:literal $meaning:literal $action:literal;)*) => {
        /// A kind of alarm.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum AlarmKind { $(#[doc = $meaning] $id,)* }

        impl AlarmKind {
            /// All of them, the most urgent first.
            pub const ALL: &[Self] = &[$(Self::$id,)*];

            /// For programs; it stays the same.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$id => $name,)* }
            }

            /// Appends or reads fail, or soon will.
            #[must_use]
            pub const fn is_critical(self) -> bool {
                match self { $(Self::$id => $critical,)* }
            }

            /// How long the cause has to last before it is an alarm.
            #[must_use]
            pub const fn patience(self) -> Duration {
                Duration::from_secs(match self { $(Self::$id => $patience_s,)* })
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
        "Start the nodes that are missing: a majority of the voters has to run and to reach each other.";
    DiskFull: "disk_full" true 0
        "Less than `disk.reserve_mb` is free on the disk with the data: this node takes no appends."
        "Trim or delete logs, or enlarge the disk; appends are taken again as soon as there is room.";
    CertificateEnded: "certificate_ended" true 0
        "The node's certificate, or an authority above it, has ended, and clients refuse it."
        "Put a new certificate into the same files; the node reads it by itself.";
    NodeDown: "node_down" false 3
        "A member does not answer."
        "Start it again. If its disk is lost, rebuild it (`quorate-node rebuild` on its machine).";
    ReplicaBehind: "replica_behind" false 10
        "A replica has not caught up: it lacks what its leader had committed a second ago."
        "Wait while the number falls; otherwise look at that node's disk and its connection.";
    DiskFilling: "disk_filling" false 0
        "Less than 10 % and less than 20 GiB of the disk with the data are free."
        "Give logs a retention, trim them, or enlarge the disk.";
    SlowDisk: "slow_disk" false 30
        "A write to the disk took more than 100 ms on average in the last minute."
        "See what else uses this disk, and whether it reports errors.";
    Overloaded: "overloaded" false 0
        "Appends were refused in the last minute because too many were under way."
        "Let clients send less at a time, or spread the logs over more groups and machines.";
    Rebuilt: "rebuilt" false 0
        "The node's data was damaged or differed from the others', and it was rebuilt by itself less than a day \
         ago (`membership.auto_replace`)."
        "Look for the cause: a disk or memory that changes bits. The old data is next to the data directory.";
    Drained: "drained" false 0
        "The node was taken out of use for a while (`quorate node drain`)."
        "When the work on it is done: `quorate node drain ID --end`.";
    CertificateRefused: "certificate_refused" false 0
        "The node's certificate files have changed and can't be used. The old ones stay in force until it restarts."
        "Correct the files before the next restart; the node reads them by itself.";
    CertificateEnds: "certificate_ends" false 0
        "The node's certificate, or an authority above it, ends within 14 days."
        "Put a new certificate into the same files; the node reads it by itself.";
}

/// An alarm that applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alarm {
    /// Which one.
    pub kind: AlarmKind,
    /// Since when its cause has lasted, milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The node that is concerned; `None`: the one that says so.
    pub node: Option<NodeId>,
    /// The group that is concerned.
    pub group: Option<GroupId>,
    /// One sentence.
    pub text: String,
}
