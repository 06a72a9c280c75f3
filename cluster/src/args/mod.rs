//! The command line: arguments and their help texts. No behaviour here.
//!
//! `quorate archive`, `restore`, `mirror` and `gateway` have their arguments next to their code.

mod access;
mod append;
mod cert;
mod clock;
mod config;
mod consume;
mod cursor;
mod dev;
mod drill;
mod gateway;
mod group;
mod help;
mod leaders;
mod lock;
mod log;
mod member;
mod operate;
mod outbox;
mod place;
mod placement;
mod read;
mod table;
mod topic;
mod topic_records;
mod upgrade;

use clap::{Parser, Subcommand};
use quorate_archiver::{ArchiveArgs, restore::RestoreArgs};
use quorate_kit::{
    options::Global,
    startup::{CommandLine, Environment},
};
use quorate_mirror::commands::MirrorArgs;

pub use self::{
    access::{
        AccessArgs, AccessCommand, AddPrincipalArgs, CopyPrincipalsArgs, EnforceArgs, ExplainArgs,
        RevokeArgs, TokenArgs,
    },
    append::{AppendArgs, InputArgs, ProduceArgs},
    cert::{
        CertArgs, CertCommand, CheckArgs, InitArgs, Issuing, RenewArgs, RevokeCertificateArgs,
        ShowArgs,
    },
    clock::{ClockArgs, ClockCommand},
    config::{ConfigArgs, ConfigCommand},
    consume::{ConsumeArgs, RedriveArgs},
    cursor::{CursorArgs, CursorCommand},
    dev::DevArgs,
    drill::{DrillArgs, DrillCommand},
    gateway::GatewayArgs,
    group::{GroupArgs, GroupCommand, MoveArgs, SplitArgs},
    leaders::{LeadersArgs, LeadersCommand, PreferArgs, ShowLeadersArgs},
    lock::LockArgs,
    log::{
        LogArgs, LogCommand, RetentionArgs, SetRetentionArgs, SetTableLimitsArgs, Switch,
        TableLimitsArgs,
    },
    member::{
        AddArgs, DrainArgs, LeadArgs, ListArgs, MemberArgs, MemberCommand, RemoveArgs, ReplaceArgs,
    },
    operate::{FenceArgs, StatusArgs, VerifyArgs},
    outbox::{OutboxArgs, OutboxCommand},
    place::Place,
    placement::{PlacementArgs, PlacementCommand},
    read::{ReadArgs, Start, TailArgs},
    table::{ChangeArgs, DeleteKeyArgs, GetArgs, KeyForm, PutArgs, RowSource, ScanArgs},
    topic::{TopicArgs, TopicCommand, TopicSettingsArgs},
    topic_records::{TopicReadArgs, TopicRecords, TopicRewindArgs, TopicScanArgs, TopicTailArgs},
    upgrade::{UpgradeArgs, UpgradeCheckArgs, UpgradeCommand},
};

const SHORT_HELP: &str = "\
Examples:
  quorate dev
  echo 'first order' | quorate append orders --create

`quorate --help` explains all commands, options and exit codes.";

const HELP: &str = "\
Examples:
  quorate log create orders
  echo 'first order' | quorate append orders
  quorate read orders --last 3
  quorate tail orders
  quorate status

`quorate COMMAND --help` has examples for each command. To start a cluster on this machine, run \
`quorate dev`. To measure throughput and latency, use the program `quorate-bench`.

Durations and sizes need units: 500ms, 1h 30m, 7d; 64KiB, 1.5GB (all sizes are binary).

Exit codes:
  0    success
  1    refused or failed; the step that failed changed nothing
  2    invalid command line
  3    the outcome is unknown: it may have taken effect; the message says how to find out
  4    replicas or sites differ, an archive is damaged, or a drill failed
  5    append --outbox has staged records that are not delivered yet
  6    get found no row for a key
  75   lock was not free within --wait
  76   lock was lost, and its command was stopped
  130  interrupted

With --output json, a command that fails writes one line to stderr, {\"error\": {...}}, with kind, \
effect (NONE, APPLIED or UNKNOWN), retryable, message, and details such as next_offset.";

/// Quorate: named logs of records, kept identical on a quorum of nodes.
#[derive(Debug, Parser)]
#[command(name = "quorate", version = quorate_proto::BUILD_VERSION, infer_subcommands = false)]
#[command(help_template = help::template(), before_help = help::names(), after_help = SHORT_HELP)]
#[command(before_long_help = help::summaries(), after_long_help = HELP)]
#[command(subcommand_required = true, max_term_width = 100)]
pub struct Cli {
    /// Options of every command.
    #[command(flatten)]
    pub global: Global,
    #[command(flatten)]
    pub environment: Environment,
    #[command(subcommand)]
    pub command: Command,
}

impl CommandLine for Cli {
    fn global(&mut self) -> &mut Global {
        &mut self.global
    }
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a complete Quorate on this machine, for development and tests
    Dev(DevArgs),
    /// Create, list, describe, trim and delete logs
    Log(LogArgs),
    /// Manage and use topics with several partitions, and show their consumers' lag
    Topic(TopicArgs),
    /// Append records to a log: each line of a file or of stdin
    Append(AppendArgs),
    /// Inspect and repair the folder of append --outbox
    Outbox(OutboxArgs),
    /// Print the records of a log
    Read(ReadArgs),
    /// Print new records of a log as they arrive
    Tail(TailArgs),
    /// Set the value of a key in a table
    Put(PutArgs),
    /// Print the values of keys in a table
    Get(GetArgs),
    /// Delete a key from a table
    DeleteKey(DeleteKeyArgs),
    /// Print the rows of a table, and follow its changes
    Scan(ScanArgs),
    /// Process the records of a log, and track progress with a cursor
    Consume(ConsumeArgs),
    /// Send dead letters back to the logs that they came from
    Redrive(RedriveArgs),
    /// Show and change the cursors of a log
    Cursor(CursorArgs),
    /// Run a command while holding a lock, or as the elected leader
    Lock(LockArgs),
    /// Lock out earlier writers of a log
    Fence(FenceArgs),
    /// Show the state of every node and replica
    Status(StatusArgs),
    /// Check that all replicas have the same data
    Verify(VerifyArgs),
    /// Back up logs to a folder or an S3 bucket
    Archive(ArchiveArgs),
    /// Restore logs from an archive, or from the survivors of a lost cluster
    Restore(RestoreArgs),
    /// Keep read-only copies of logs at another site, and fail over to it
    Mirror(MirrorArgs),
    /// Rehearse a recovery from an archive or at a mirror, without changing production
    Drill(DrillArgs),
    /// Serve the cluster over HTTP, or to Kafka clients
    Gateway(GatewayArgs),
    /// List, add, remove, replace and drain nodes; choose the leader
    #[command(visible_alias = "node")]
    Member(MemberArgs),
    /// Show which nodes lead, and choose the zones where leaders should be
    Leaders(LeadersArgs),
    /// Split Raft groups, or move their replicas
    Group(GroupArgs),
    /// Spread the groups over the nodes, and show each move
    Placement(PlacementArgs),
    /// Check that an upgrade can begin, or finish it
    Upgrade(UpgradeArgs),
    /// Accept a jump of the cluster's time
    Clock(ClockArgs),
    /// Manage principals, permissions and tokens
    Access(AccessArgs),
    /// Create, check and revoke the certificates of a cluster
    Cert(CertArgs),
    /// Write configuration files
    Config(ConfigArgs),
    /// Print a completion script for a shell
    #[command(after_help = "Example:\n  quorate completions bash > /etc/bash_completion.d/quorate")]
    Completions {
        /// The shell to complete for
        shell: clap_complete::Shell,
    },
    /// Write a manual page for each command
    #[command(after_help = "Example:\n  quorate manual --dir /usr/local/share/man/man1")]
    Manual {
        /// The directory for the pages, which must exist
        #[arg(long, value_name = "DIRECTORY")]
        dir: std::path::PathBuf,
    },
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_kit::output::Format;

    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        Cli::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn contradictions_are_refused() {
        for line in [
            "quorate read l --from 1 --last 2",
            "quorate read l --from-timestamp 1h --last 2",
            "quorate append l --producer-id xyz",
            "quorate append l --producer-id 00112233445566778899aabbccddeeff --expected-offset 3",
            "quorate append l --batch-records 0",
            "quorate append l --rate 0",
            "quorate append l --key-separator=",
            "quorate read l --from-timestamp soon",
            "quorate read l --from 1.5",
            "quorate read l --follow --to 3",
            "quorate log trim l",
            "quorate group split",
            "quorate group split 0 --until 4",
            "quorate group split --until 0",
            "quorate group move 1 --to 2",
            "quorate group move 1 --from 0 --to 2",
            "quorate group move 1 --cancel --to 2",
            "quorate placement enable --replicas 4",
            "quorate put t k v --if-offset 1 --if-absent",
            "quorate put t k v --header trace",
            "quorate get t",
            "quorate delete-key t k v",
            "quorate scan t --follow --from a",
            "quorate scan t --limit 0",
            "quorate log create t --table --max-table-bytes 0",
            "quorate read l --consistency bounded",
            "quorate --endpoints nonsense status",
            "quorate config local --nodes 0 --dir d",
            "quorate dev --nodes 0",
            "quorate dev pytest",
            "quorate dev --advertise quorate",
            "quorate dev --listen 0.0.0.0 --advertise quorate:9092",
            "quorate dev --listen 0.0.0.0 --advertise 0.0.0.0",
        ] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn globals_stand_anywhere() {
        let cli = parse("quorate status --endpoints 7301 --output json --timeout 2s").unwrap();
        assert_eq!(cli.global.endpoints(), ["http://127.0.0.1:7301"]);
        assert_eq!(cli.global.timeout(), Duration::from_secs(2));
        assert_eq!(cli.global.output, Format::Json);
    }
}
