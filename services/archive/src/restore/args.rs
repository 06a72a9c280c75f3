//! The command line of `quorate restore`.

use clap::Args;
use quorate_client::LogInfo;
use quorate_kit::output::moment::{self, Moment};
use quorate_proto::{
    patterns,
    topics::{Mark, split_name},
};

use super::names;
use crate::store_args::StoreArgs;

/// Restore logs from an archive, or from the survivors of a lost cluster.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate restore --archive s3://backups/prod --dry-run\n  \
    quorate restore --archive ./backup --logs orders --at '1m ago'\n  \
    quorate restore --archive ./backup --logs 'orders/*' --prefix restored/ --yes\n  \
    quorate restore --archive ./backup --round 2:120 --skip-damaged\n  \
    quorate restore --group 5 --dry-run\n  \
    quorate restore --archive s3://backups/prod --survivors salvage/client/profile.toml\n\n\
    The global options name the cluster that is written to. The command prints its plan and asks \
    before it writes. The logs keep their offsets, timestamps, producers and cursors, and are \
    read-only until all of them are complete. If the restore is interrupted, run the same command \
    again.\n\n\
    A topic's name selects all of its partitions. If the cluster still has some of them, only the \
    others are restored.")]
pub struct RestoreArgs {
    /// The archive: s3://BUCKET/PREFIX, or a folder
    #[arg(long = "archive", visible_alias = "from", value_name = "URL")]
    #[arg(required_unless_present_any = ["survivors", "group"])]
    pub(super) from: Option<String>,
    /// Running `quorate-node salvage` processes, separated by commas: the profile file that each
    /// prints, or HOST:PORT if the lost cluster was not secured
    #[arg(long, value_name = "LIST", value_delimiter = ',', group = "replicas")]
    pub(super) survivors: Vec<String>,
    /// Restore in place this Raft group, which has lost its majority permanently, from its best
    /// running replica or from --archive. Needs placement
    #[arg(long, value_name = "NUMBER", group = "replicas")]
    #[arg(conflicts_with_all = ["logs", "prefix", "principals"])]
    pub(super) group: Option<u32>,
    /// Restore the records up to this time, and the cursors of the last round that was completed by
    /// then: '1m ago', 2026-11-21T08:30:00Z [default: the newest round]
    #[arg(long, value_name = "TIME", value_parser = parse_at, allow_hyphen_values = true)]
    #[arg(conflicts_with = "survivors", requires = "from")]
    pub(super) at: Option<At>,
    /// Restore this round, as in the plan and in `quorate archive status`: CHAIN:ROUND, or only the
    /// round for the newest chain
    #[arg(long, value_name = "NUMBER", value_parser = parse_round)]
    #[arg(conflicts_with_all = ["at", "survivors"], requires = "from")]
    pub(super) round: Option<RoundNumber>,
    /// Restore only these logs: the name of a log or a topic, or a prefix that ends with '/', ':' or
    /// '.' and a '*'; can be repeated
    #[arg(long, value_name = "PATTERN", default_value = "*", value_parser = parse_pattern)]
    pub(super) logs: Vec<String>,
    /// Put this before each log's name, to restore next to the originals
    #[arg(long, value_name = "TEXT", value_parser = parse_prefix)]
    prefix: Option<String>,
    /// Has no effect
    #[arg(long, hide = true)]
    pub(super) exact: bool,
    /// Include the archived records that the logs had already trimmed, back to the latest gap
    #[arg(long, requires = "from")]
    pub(super) all_history: bool,
    /// Restore all that is intact in a damaged or incomplete archive. The plan names the lost records;
    /// each becomes an empty record with the header quorate-lost
    #[arg(long, requires = "from")]
    pub(super) skip_damaged: bool,
    /// Begin to write without first reading the records to check them, as restores above 256 MiB do
    #[arg(long, requires = "from", conflicts_with = "skip_damaged")]
    pub(super) no_precheck: bool,
    /// Turn retention and the deletion of expired rows on at once; they may delete restored data
    /// within seconds
    #[arg(long)]
    pub(super) resume_retention: bool,
    /// Add the principals and tokens of the archive's newest round, or of a survivor that is ahead of
    /// it, except administrators, runners, and whatever this cluster has revoked or changed
    #[arg(long)]
    pub(super) principals: bool,
    /// Write nothing to the archive; its --keep may then delete the chain that is being restored
    #[arg(long, requires = "from")]
    pub(super) no_pin: bool,
    /// Use the survivors although they are a majority, have diverged, or all lack a group or rows.
    /// With --group: use the archive although a replica has survived, or begin without logs if
    /// there is neither
    #[arg(long, requires = "replicas")]
    pub(super) force: bool,
    /// Only show the plan
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Don't ask for confirmation; required in scripts
    #[arg(long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) store: StoreArgs,
}

/// `--at`.
#[derive(Clone, Debug)]
pub(super) struct At {
    /// As it was typed. A relative time has the same text in every run, but not the same value.
    pub text: String,
    pub moment: Moment,
}

/// `--round`.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoundNumber {
    /// `None`: the newest that has a round.
    pub chain: Option<u64>,
    pub round: u64,
}

impl RestoreArgs {
    pub(super) fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    pub(super) fn at_ms(&self) -> Option<u64> {
        self.at.as_ref().map(|at| at.moment.ms)
    }

    /// Whether a pattern matches this original name.
    pub(super) fn selects(&self, log: &str) -> bool {
        self.logs.iter().any(|pattern| names::matches(pattern, log))
    }

    /// Whether a pattern matches the log or its topic, or may match those of a schedule's target.
    pub(super) fn takes(&self, log: &LogInfo) -> bool {
        let target = log.schedule_target();
        let topic = Mark::of(log).map(|mark| mark.topic);
        let topic_of_target = target.and_then(split_name).map(|(topic, _)| topic);
        let names = [Some(log.name.as_str()), topic, target, topic_of_target];
        names.into_iter().flatten().any(|name| self.selects(name))
    }

    /// Patterns that match at least the logs that are taken.
    pub(super) fn export_patterns(&self) -> Vec<String> {
        /// The limit of `Open.patterns`.
        const MAX_PATTERNS: usize = 64;
        let topics = self.logs.iter().filter(|pattern| names::is_valid(&format!("{pattern}/1")));
        let all: Vec<String> =
            topics.map(|topic| format!("{topic}/*")).chain(self.logs.clone()).collect();
        if all.len() > MAX_PATTERNS { vec!["*".to_owned()] } else { all }
    }

    /// The options in `line`.
    #[cfg(test)]
    pub(super) fn parsed(line: &str) -> Result<Self, clap::Error> {
        let command = Self::augment_args(clap::Command::new("restore").no_binary_name(true));
        clap::FromArgMatches::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)
    }
}

fn parse_at(text: &str) -> Result<At, String> {
    Ok(At { text: text.trim().to_owned(), moment: moment::parse(text)? })
}

fn parse_round(text: &str) -> Result<RoundNumber, String> {
    let number = |digits: &str| {
        let number = digits.parse::<u64>().ok().filter(|number| *number > 0);
        number.ok_or("use ROUND or CHAIN:ROUND, such as 120 or 2:120; both count from 1")
    };
    Ok(match text.split_once(':') {
        Some((chain, round)) => RoundNumber { chain: Some(number(chain)?), round: number(round)? },
        None => RoundNumber { chain: None, round: number(text)? },
    })
}

pub(crate) fn parse_pattern(text: &str) -> Result<String, String> {
    // A name selects its topic anyway.
    let text = patterns::topic_in(text).filter(|topic| names::is_valid(topic)).unwrap_or(text);
    let valid = match text.strip_suffix('*') {
        Some("") => true,
        Some(prefix) => prefix.ends_with(['/', ':', '.']) && names::is_valid(prefix),
        None => names::is_valid(text),
    };
    valid.then(|| text.to_owned()).ok_or_else(|| {
        "use a log's name, a prefix that ends with '/', ':' or '.' and a '*' (orders/*), or '*' alone"
            .to_owned()
    })
}

fn parse_prefix(text: &str) -> Result<String, String> {
    names::is_valid(text).then(|| text.to_owned()).ok_or_else(|| names::RULE.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_that_contradict_each_other_are_refused() {
        for (line, why) in [
            ("--yes", "--archive"),
            ("--from a --survivors b --at 1m", "cannot be used with"),
            ("--survivors b --all-history", "--archive"),
            ("--from a --round 3 --at 1m", "cannot be used with"),
            ("--from a --round 1:0", "count from 1"),
            ("--from a --force", "--survivors"),
            ("--group 2 --at 1m", "--archive"),
            ("--group 2 --survivors b", "cannot be used with"),
            ("--from a --at soon", "is not a time"),
            ("--from a --logs orders*", "a prefix that ends with"),
            ("--from a --logs a/*/b", "a prefix that ends with"),
            ("--from a --prefix ü/", "1 to 255"),
        ] {
            let message = RestoreArgs::parsed(line).unwrap_err().to_string();
            assert!(message.contains(why), "{line}: {message}");
        }
    }

    #[test]
    fn patterns_select_logs() {
        let args = RestoreArgs::parsed("--from a --logs orders --logs eu/*").unwrap();
        let selected = ["orders", "orders2", "eu/", "eu/a/b", "eu"].map(|log| args.selects(log));
        assert_eq!(selected, [true, false, true, true, false]);
        assert!(RestoreArgs::parsed("--from a").unwrap().selects("anything"));
    }
}
