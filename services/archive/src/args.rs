//! The arguments of `quorate archive`.

use std::time::Duration;

use clap::{Args, Subcommand, builder::BoolishValueParser};
use quorate_archive::{Archive, Store, StoreOptions};
use quorate_kit::{exit::Failure, options::Global, output::units};

use crate::{
    keep::Keep,
    store_args::{StoreArgs, failure},
};

/// Back up logs to a folder or an S3 bucket.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate archive run --archive ./backup --once\n  \
    quorate archive run --archive s3://backups/prod --keep 30d --metrics 127.0.0.1:7381\n  \
    quorate archive status s3://backups/prod\n\n\
    An archive is a continuous copy of logs, with their cursors. It consists of chains. A chain \
    begins with a full copy, and each round adds what has changed since the previous one.")]
pub struct ArchiveArgs {
    #[command(subcommand)]
    pub(crate) command: ArchiveCommand,
}

impl ArchiveArgs {
    /// Whether the command connects to nodes. The others must work when the cluster is gone.
    #[must_use]
    pub fn uses_cluster(&self) -> bool {
        matches!(
            self.command,
            ArchiveCommand::Run(_) | ArchiveCommand::Forget(_) | ArchiveCommand::Adopt(_)
        )
    }

    /// Whether the command runs until it gets a signal, which it handles itself.
    #[must_use]
    pub fn is_service(&self) -> bool {
        matches!(&self.command, ArchiveCommand::Run(args) if !args.once)
    }
}

#[derive(Clone, Debug, Subcommand)]
pub(crate) enum ArchiveCommand {
    /// Copy logs into an archive, continuously or once
    Run(RunArgs),
    /// Show what an archive has, and what would be lost with the cluster
    Status(StatusArgs),
    /// Read a whole archive, and check it for damage
    #[command(after_help = "Example:\n  \
        quorate archive verify ./backup\n\n\
        Needs only the store. If anything is damaged, it names the objects, logs and offsets, and \
        exits with 4. It also marks the damaged chain, so that the archiver begins a new one.")]
    Verify(Location),
    /// Accept the loss of records that were trimmed before they were archived
    #[command(after_help = "Example:\n  \
        quorate archive accept-gap ./backup\n\n\
        Needs only the store. The gaps stay listed in quorate archive status. A running archiver \
        clears the alarm archive_gap within a minute; with --once, the next run does.")]
    AcceptGap(Location),
    /// Remove an archive's holds and alarms from the cluster
    Forget(ForgetArgs),
    /// Let a restored or promoted cluster continue the archive of the one that it replaces
    Adopt(AdoptArgs),
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Example:\n  \
    quorate --profile new.toml archive adopt s3://backups/prod\n\n\
    The next quorate archive run begins a new chain, and the earlier chains stay restorable and \
    readable. The former cluster's archiver is refused from then on, so don't use this in a \
    rehearsal. To undo it, let the former cluster adopt the archive.")]
pub(crate) struct AdoptArgs {
    /// Adopt it even if it was written in the last three minutes, or has logs or records that this
    /// cluster lacks
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub location: Location,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate archive run --archive ./backup --once\n  \
    quorate archive run --archive s3://backups/prod --keep 30d\n  \
    quorate archive run --archive s3://backups/orders --logs 'orders/*' --s3-credentials keys.ini\n\n\
    The archive is created if the folder or prefix is empty, unless the disk with the cluster's \
    archive seems not to be mounted there. On each log with retention, a cursor \
    holds the records that are not archived yet. These holds stay when the command ends, until \
    quorate archive forget removes them.\n\n\
    The archiver waits for a store or a cluster that is down; with --once it fails instead. It \
    reads back each full copy, and everything else at least once a week. With --once it reads back \
    what it has written, and a share of the rest that depends on the time since the last run. \
    After damage, it begins a new chain.\n\n\
    It needs the permissions read and configure on its logs. The principals' rules need read on \
    _quorate/audit, which read on * includes.")]
pub(crate) struct RunArgs {
    /// The archive: a folder, or s3://BUCKET/PREFIX
    #[arg(long = "archive", visible_alias = "to", value_name = "URL")]
    #[arg(env = "QUORATE_ARCHIVE_TO", hide_env_values = true)]
    pub to: String,
    /// Store what has changed, and exit
    #[arg(long, conflicts_with = "metrics")]
    pub once: bool,
    /// Archive only this log or topic, or the logs that match a pattern such as 'orders/*'; can be repeated
    #[arg(long, value_name = "PATTERN", env = "QUORATE_ARCHIVE_LOGS")]
    #[arg(value_delimiter = ',', default_value = "*")]
    pub logs: Vec<String>,
    /// Leave out this log or topic, or the logs that match a pattern; can be repeated. A run without
    /// an earlier exclusion begins a new chain
    #[arg(long, value_name = "PATTERN", env = "QUORATE_ARCHIVE_EXCLUDE", value_delimiter = ',')]
    pub exclude: Vec<String>,
    /// Archive the hashes of the principals' tokens too, so that a restored cluster can accept them.
    /// Needs the permission access
    #[arg(long, env = "QUORATE_ARCHIVE_TOKENS", value_parser = BoolishValueParser::new())]
    pub tokens: bool,
    /// Leave out the principals' rules, as an archiver that may not read them has to
    #[arg(long, env = "QUORATE_ARCHIVE_NO_PRINCIPALS", value_parser = BoolishValueParser::new())]
    pub no_principals: bool,
    /// Time between rounds
    #[arg(long, value_name = "TIME", env = "QUORATE_ARCHIVE_EVERY")]
    #[arg(value_parser = parse_every, default_value = "5s")]
    pub every: Duration,
    /// Keep every moment of this period restorable, such as 30d, 6mo or 1y, and delete older chains
    /// [default: nothing is deleted]
    #[arg(long, value_name = "TIME", env = "QUORATE_ARCHIVE_KEEP")]
    pub keep: Option<Keep>,
    /// How much each log may hold back from retention until it is archived; 0: nothing
    #[arg(long, value_name = "SIZE", env = "QUORATE_ARCHIVE_HOLD_BYTES")]
    #[arg(value_parser = units::parse_bytes_or_zero, default_value = "10GiB")]
    pub hold_bytes: u64,
    /// Begin an archive although the cluster's archive at this path was on another disk or machine
    #[arg(long)]
    pub new_archive: bool,
    /// Accept a store that can't create an object only if it is absent. You must then make sure
    /// that only one archiver runs
    #[arg(long, env = "QUORATE_ARCHIVE_SINGLE_WRITER", value_parser = BoolishValueParser::new())]
    pub single_writer: bool,
    /// Raise the alarm archive_behind if the archive is further behind than this
    /// [default: 3m, or three times --every plus 1m if that is more; with --once: never]
    #[arg(long, value_name = "TIME", env = "QUORATE_ARCHIVE_ALARM_AFTER")]
    #[arg(value_parser = units::parse_duration)]
    pub alarm_after: Option<Duration>,
    /// Don't read back what is stored
    #[arg(long, env = "QUORATE_ARCHIVE_NO_VERIFY", value_parser = BoolishValueParser::new())]
    pub no_verify: bool,
    #[command(flatten)]
    pub store: StoreArgs,
    #[command(flatten)]
    pub service: quorate_kit::service::ServiceArgs,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate archive status s3://backups/prod\n  \
    quorate archive status ./backup --alarm-after 25h\n\n\
    Needs only the store. The exposure is what would be lost with the cluster: everything that was \
    acknowledged before that is in the archive, or in a listed gap. It compares the archiver's \
    clock with this machine's. While no log changes, it can be a minute more than the cluster \
    shows. It reads a sample of the oldest data, and shows the last complete verification. \
    The exit code is 0 only if nothing needs attention.")]
pub(crate) struct StatusArgs {
    /// The largest exposure that needs no attention
    #[arg(long, value_name = "TIME", env = "QUORATE_ARCHIVE_ALARM_AFTER")]
    #[arg(value_parser = units::parse_duration, default_value = "3m")]
    pub alarm_after: Duration,
    #[command(flatten)]
    pub location: Location,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct Location {
    /// The archive: a folder, or s3://BUCKET/PREFIX
    #[arg(value_name = "URL", required_unless_present = "archive")]
    url: Option<String>,
    /// The same as URL
    #[arg(long, value_name = "URL", conflicts_with = "url")]
    archive: Option<String>,
    #[command(flatten)]
    pub store: StoreArgs,
}

impl RunArgs {
    pub fn period_to_keep(&self) -> Option<Duration> {
        self.keep.map(|keep| keep.period)
    }
}

impl Location {
    pub fn url(&self) -> &str {
        self.url.as_ref().or(self.archive.as_ref()).expect("clap requires one")
    }

    pub async fn open(&self, global: &Global) -> Result<Archive, Failure> {
        Archive::open(store(self.url(), &self.store, global, false)?).await.map_err(failure)
    }
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate archive forget ./backup\n  \
    quorate archive forget _archive.1a2b3c4d\n\n\
    Stop the archiver first. Nothing is deleted from the archive, but retention may then trim \
    records that the archive doesn't have. If the store is gone, give the archive's name, which is \
    also the name of its cursors in quorate cursor list.")]
pub(crate) struct ForgetArgs {
    /// The archive's URL or name
    #[arg(value_name = "ARCHIVE", required_unless_present = "archive")]
    operand: Option<String>,
    /// The same as ARCHIVE
    #[arg(long, value_name = "ARCHIVE", conflicts_with = "operand")]
    archive: Option<String>,
    #[command(flatten)]
    pub store: StoreArgs,
}

impl ForgetArgs {
    /// The archive's URL or name.
    pub fn archive(&self) -> &str {
        self.operand.as_ref().or(self.archive.as_ref()).expect("clap requires one")
    }
}

/// The store at `url`, whose requests are retried for as long as `--timeout` says.
pub(crate) fn store(
    url: &str,
    args: &StoreArgs,
    global: &Global,
    single_writer: bool,
) -> Result<Store, Failure> {
    Store::new(url, &store_options(args, global, single_writer)).map_err(failure)
}

pub(crate) fn store_options(
    args: &StoreArgs,
    global: &Global,
    single_writer: bool,
) -> StoreOptions {
    StoreOptions { retry_for: global.given_timeout, single_writer, ..args.options() }
}

fn parse_every(text: &str) -> Result<Duration, String> {
    let every = units::parse_duration(text)?;
    let allowed = Duration::from_millis(10)..=Duration::from_secs(7 * 86_400);
    if allowed.contains(&every) { Ok(every) } else { Err("use 10ms to 7d".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_have_units_and_limits() {
        assert_eq!(parse_every("2s"), Ok(Duration::from_secs(2)));
        assert!(parse_every("2").is_err());
        assert!(parse_every("1ms").is_err() && parse_every("8d").is_err());
    }
}
