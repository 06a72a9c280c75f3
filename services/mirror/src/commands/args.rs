//! The arguments of `quorate mirror`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_kit::output::units;

/// Keep read-only copies of logs at another site, and fail over to it.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate mirror create dr --from eu.toml --logs 'orders/*'\n  \
    quorate mirror run dr --from eu.toml\n  \
    quorate mirror status\n\n\
    A link joins two clusters: its source writes the logs, and its copy serves reads. The global \
    options and your profile name this site. --from names the other site with a profile of its \
    own; of the global options, only --timeout applies to it. You need the permission replicate \
    at both sites, and also operate to create or delete a link.")]
pub struct MirrorArgs {
    #[command(subcommand)]
    pub(super) command: Command,
}

impl MirrorArgs {
    /// Whether the command runs until it gets a signal, which it handles itself.
    #[must_use]
    pub fn is_service(&self) -> bool {
        matches!(self.command, Command::Run(_))
    }
}

#[derive(Clone, Debug, Subcommand)]
pub(super) enum Command {
    /// Create a link that copies logs from the other site to this one
    Create(CreateArgs),
    /// Copy a link's logs continuously, and prove their age
    Run(RunArgs),
    /// Show each link's role, proven age and runner
    #[command(after_help = "Examples:\n  \
        quorate mirror status\n  \
        quorate mirror status dr --output json\n\n\
        Needs only this site. A copy has everything that the writing site acknowledged longer ago \
        than its age. The exit code is 0 only if nothing needs attention.")]
    Status {
        /// The link's name [default: all links]
        name: Option<String>,
    },
    /// Compare the records, rows, cursors and settings of both sites
    Verify(super::verify::VerifyArgs),
    /// Change a link's limits
    Set(SetArgs),
    /// Add logs to a link, or the other partitions of the topics that it copies only in part
    #[command(after_help = "Examples:\n  \
        quorate mirror extend dr --from eu.toml --logs 'invoices/*'\n  \
        quorate mirror extend dr --from eu.toml\n\n\
        Ends the alarm link_partial. Runs at either site, keeps the existing copies, and can be \
        repeated. You and the link's runners need replicate on the new patterns and on TOPIC/# at \
        both sites, so grant that first. For --logs, you also need operate.")]
    Extend(ExtendArgs),
    /// Make this site the source, without loss
    #[command(after_help = "Example:\n  \
        quorate mirror switch dr --from eu.toml\n\n\
        Makes the checks of quorate drill link, and refuses if applications could not work here. \
        Catches up, refuses new Kafka transactions, and waits up to --timeout for the open ones. Then \
        it makes the other site read-only, copies the rest, and opens this site for writers. For the \
        transactions, you need read and append on _kafka/* at the other site. A running mirror reverses its direction. If the command is interrupted, the logs \
        may have no writing site until you repeat it. They never have two.")]
    Switch(SwitchArgs),
    /// Make this site the source although the other is gone; records may be lost
    Promote(PromoteArgs),
    /// After a promotion, save what was lost and make the old source a copy
    Rejoin(RejoinArgs),
    /// Make this copy follow a promoted mirror, a restored cluster, or a source that went back in time
    #[command(after_help = "Examples:\n  \
        quorate mirror follow far --from us.toml --dry-run\n  \
        quorate mirror follow far --from us.toml --save-lost lost/\n\n\
        Runs at the mirror, and can be repeated. --from names the new source; the old one is not \
        needed. It saves the records that only this site has. A runner with the same --from then \
        cuts the copies at their forks, and copies only the difference. --max-loss is suspended meanwhile. \
        You need replicate and operate at both sites.")]
    Follow(RejoinArgs),
    /// End a link, and keep or delete its copies
    Delete(DeleteArgs),
}

const FROM: &str = "The other site's profile: endpoints, ca, certificate, key and token_file";

#[derive(Clone, Debug, Args)]
pub(super) struct LinkArgs {
    /// The link's name
    pub name: String,
    #[arg(long, value_name = "PROFILE", help = FROM)]
    pub from: PathBuf,
}

#[derive(Clone, Debug, Args)]
pub(super) struct SwitchArgs {
    #[command(flatten)]
    pub link: LinkArgs,
    /// Don't extend the link to whole topics first; partitions outside it stay where they are
    #[arg(long)]
    pub allow_partial_topics: bool,
    /// Don't check first that applications can work at this site, as quorate drill link does, and
    /// continue even if Kafka transactions don't end within --timeout
    #[arg(long)]
    pub skip_checks: bool,
}

#[derive(Clone, Debug, Args)]
pub(super) struct ExtendArgs {
    #[command(flatten)]
    pub link: LinkArgs,
    /// Also copy this log or topic, or the logs that match a pattern; can be repeated
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    pub logs: Vec<String>,
}

#[derive(Clone, Debug, Args)]
pub(super) struct OneOrBothSites {
    /// The link's name
    pub name: String,
    #[arg(long, value_name = "PROFILE", help = FROM)]
    pub from: Option<PathBuf>,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate mirror create dr --from eu.toml --logs 'orders/*' --logs payments\n  \
    quorate mirror create dr --from eu.toml --logs '*' --max-loss 30s\n\n\
    This site must have no log that matches. Nothing is copied until quorate mirror run starts. \
    With --max-loss, the source refuses appends whenever the mirror is down for longer.")]
pub(super) struct CreateArgs {
    #[command(flatten)]
    pub link: LinkArgs,
    /// Copy this log or topic, or the logs that match a pattern such as 'orders/*'; can be repeated
    #[arg(long, value_name = "PATTERN", value_delimiter = ',', required = true)]
    pub logs: Vec<String>,
    /// Refuse appends at the source while its mirror has confirmed nothing newer than this; 0: never
    #[arg(long = "max-loss", value_name = "TIME", value_parser = parse_ms, default_value = "0")]
    pub max_loss_ms: u64,
    /// Raise the alarm link_behind if the copy, or the source's last contact, is older than this; 0: never
    #[arg(long = "max-age", value_name = "TIME", value_parser = parse_ms, default_value = "60s")]
    pub max_age_ms: u64,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate mirror run dr --from eu.toml\n  \
    quorate mirror run dr --from eu.toml --metrics 127.0.0.1:7382\n\n\
    Runs at either site, and copies from the current source. It waits for a site that is down, and \
    stops on SIGTERM. A second runner waits as a standby. With --output json, it writes one line \
    to stdout for each change of its state.")]
pub(super) struct RunArgs {
    #[command(flatten)]
    pub link: LinkArgs,
    /// This runner's name in quorate mirror status [default: HOST:PID]
    #[arg(long, value_name = "TEXT", value_parser = parse_runner_name)]
    pub runner_name: Option<String>,
    #[command(flatten)]
    pub service: quorate_kit::service::ServiceArgs,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate mirror set dr --from eu.toml --max-loss 30s --max-age 10s\n  \
    quorate mirror set dr --max-loss 0\n\n\
    Without --from, only this site changes. That lets a source accept appends again while its \
    mirror is unreachable.")]
#[command(group(clap::ArgGroup::new("limit").required(true).multiple(true)))]
pub(super) struct SetArgs {
    #[command(flatten)]
    pub link: OneOrBothSites,
    /// Refuse appends at the source while its mirror has confirmed nothing newer than this; 0: never
    #[arg(long = "max-loss", value_name = "TIME", value_parser = parse_ms, group = "limit")]
    pub max_loss_ms: Option<u64>,
    /// Raise the alarm link_behind if the copy, or the source's last contact, is older than this; 0: never
    #[arg(long = "max-age", value_name = "TIME", value_parser = parse_ms, group = "limit")]
    pub max_age_ms: Option<u64>,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate mirror rejoin dr --from eu.toml --dry-run\n  \
    quorate mirror rejoin dr --from eu.toml --save-lost lost/\n\n\
    Runs at either site, and can be repeated. It makes the old source read-only, and saves the \
    records that only that site has. The running mirror then cuts them off, and copies the rest. \
    The printed commands append saved records at the new source; in tables, they skip the keys \
    that have changed since the promotion.")]
pub(super) struct RejoinArgs {
    #[command(flatten)]
    pub link: LinkArgs,
    /// Write the lost records to this folder, as one file of JSON lines for each log
    #[arg(long, value_name = "DIR", conflicts_with = "discard_lost")]
    pub save_lost: Option<PathBuf>,
    /// Delete the lost records permanently
    #[arg(long)]
    pub discard_lost: bool,
    /// Only show which offsets were lost
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate mirror delete dr --from eu.toml --keep-copies\n  \
    quorate mirror delete dr --from eu.toml --delete-copies\n\n\
    The source keeps its logs, and stays writable. After a switch or a promotion, the copies are \
    at the former source; quorate mirror status shows this site's role. Without --from, only this \
    site changes; use that if the other site is gone permanently, and stop the runners first.")]
pub(super) struct DeleteArgs {
    #[command(flatten)]
    pub link: OneOrBothSites,
    /// Keep the copies as ordinary, writable logs with new incarnations
    #[arg(long, conflicts_with_all = ["delete_copies", "discard_lost"])]
    pub keep_copies: bool,
    /// Keep them even if they are still catching up, and may lack rows or parts of atomic appends
    #[arg(long, requires = "keep_copies")]
    pub skip_checks: bool,
    /// Delete the copies, after checking that the source has their records
    #[arg(long)]
    pub delete_copies: bool,
    /// Skip that check, and permanently delete records that may exist nowhere else
    #[arg(long, requires = "delete_copies")]
    pub discard_lost: bool,
}

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate mirror promote dr\n  \
    quorate mirror promote dr --force\n\n\
    Without --force, it only shows what this site has, and exits with 1. It is refused while the \
    source answers a runner: use quorate mirror switch, or quorate mirror delete --keep-copies for \
    a drill. A runner makes the old source read-only as soon as it reaches it. The logs get new \
    incarnations, so readers and writers must start again, and --max-loss is suspended. It names \
    the Kafka transactions that may be incomplete; --other-site with the old source's profile completes \
    that list if the site answers.")]
pub(super) struct PromoteArgs {
    /// The link's name
    pub name: String,
    /// Accept the loss of all records that were not copied
    #[arg(long)]
    pub force: bool,
    /// Has no effect: the copies keep their ages
    #[arg(long, requires = "force")]
    pub skip_checks: bool,
}

/// Rounds up, because 0 switches a limit off.
fn parse_ms(text: &str) -> Result<u64, String> {
    let ms = units::parse_duration_or_zero(text)?.as_nanos().div_ceil(1_000_000);
    u64::try_from(ms).map_err(|_| "the time is too long; 0 means no limit".to_owned())
}

fn parse_runner_name(text: &str) -> Result<String, String> {
    if (1..=255).contains(&text.len()) { Ok(text.into()) } else { Err("use 1 to 255 bytes".into()) }
}
