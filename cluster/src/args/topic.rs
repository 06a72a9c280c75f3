//! The arguments of `quorate topic`.

use std::time::Duration;

use clap::{Args, Subcommand, value_parser};
use quorate_client::topic::{
    Edit, MAX_PARTITIONS, Operation,
    settings::{POLICY, RETENTION_BYTES, RETENTION_MS},
};
use quorate_kit::output::units;

/// Manage topics, and show how far their consumers are behind.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate topic create orders --partitions 12\n  \
    quorate topic describe orders\n  \
    quorate topic lag orders\n\n\
    A topic has one log for each partition: orders, orders/1, orders/2 and so on. A plain log is a \
    topic of one partition. Kafka's clients see the same topics.")]
pub struct TopicArgs {
    #[command(subcommand)]
    pub command: TopicCommand,
}

impl TopicArgs {
    /// Whether the command has work to finish after a signal.
    #[must_use]
    pub fn handles_interrupts(&self) -> bool {
        matches!(self.command, TopicCommand::Produce(_) | TopicCommand::Consume(_))
    }
}

/// `quorate topic ...`.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic
    #[command(after_help = "Examples:\n  \
        quorate topic create orders --partitions 12 --max-age 7d\n  \
        quorate topic create users --partitions 4 --table --if-absent\n  \
        quorate topic create clicks --with-defaults")]
    Create {
        /// Its name: 1 to 249 of the characters A-Z a-z 0-9 . _ -
        name: String,
        /// The number of partitions. It can grow, but not shrink [default: 1]
        #[arg(long, value_name = "N")]
        #[arg(value_parser = value_parser!(u32).range(1..=i64::from(MAX_PARTITIONS)))]
        partitions: Option<u32>,
        /// Take the partitions and settings that you don't give from the cluster's defaults, and follow their changes, as the topics of Kafka's clients do
        #[arg(long)]
        with_defaults: bool,
        /// Succeed even if the topic exists
        #[arg(long)]
        if_absent: bool,
        #[command(flatten)]
        settings: TopicSettingsArgs,
    },
    /// Append each record of a file or of stdin to its key's partition
    Produce(Box<super::ProduceArgs>),
    /// Process records in order by key, and share the partitions with other workers
    #[command(after_help = super::consume::TOPIC_HELP, mut_args = super::consume::for_topic)]
    Consume(Box<super::ConsumeArgs>),
    /// Print the records of all partitions
    Read(Box<super::TopicReadArgs>),
    /// Print new records of all partitions as they arrive
    Tail(Box<super::TopicTailArgs>),
    /// Print the rows of all partitions of a compacted topic
    Scan(Box<super::TopicScanArgs>),
    /// Move a cursor in all partitions
    Rewind(super::TopicRewindArgs),
    /// List topics
    #[command(
        after_help = "Examples:\n  quorate topic list\n  quorate topic list shop. --output json\n\n\
        While a group is unavailable, it lists what the other groups have, and exits with 1."
    )]
    List {
        /// List only topics whose names start with this
        #[arg(default_value = "")]
        prefix: String,
    },
    /// Show a topic's settings, partitions and consumer groups
    #[command(after_help = "Example:\n  quorate topic describe orders\n\n\
        If a partition is lost or unavailable, it shows the others, and exits with 1.")]
    Describe {
        /// The topic's name
        name: String,
    },
    /// Show how far each consumer group is behind in each partition
    #[command(after_help = "Examples:\n  quorate topic lag orders\n  \
        quorate topic lag orders --cursor billing --output json\n\n\
        The lag is the number of unacknowledged records. Where a group has no cursor yet, all \
        records count. If a partition is lost or unavailable, it counts the others, and exits with 1.")]
    Lag {
        /// The topic's name
        name: String,
        /// Show only this cursor, or this consumer group of Kafka
        #[arg(long, value_name = "NAME")]
        cursor: Option<String>,
    },
    /// Add partitions to a topic
    #[command(after_help = "Example:\n  quorate topic grow orders --partitions 24\n\n\
        Most keys go to another partition afterwards, so a key's new records can be processed \
        before its older ones. To keep their order, stop the producers and let the lag reach 0 first.")]
    Grow {
        /// The topic's name
        name: String,
        /// The new total
        #[arg(long, value_name = "N")]
        #[arg(value_parser = value_parser!(u32).range(1..=i64::from(MAX_PARTITIONS)))]
        partitions: u32,
    },
    /// Show or change the settings of all partitions
    #[command(after_help = "Examples:\n  \
        quorate topic configure orders\n  \
        quorate topic configure orders --max-age 30d --set max.message.bytes=65536\n  \
        quorate topic configure orders --unset retention.ms\n  \
        quorate topic configure orders --unset retention.ms --with-defaults\n\n\
        The settings are those of Kafka's topics. Those that you don't name stay as they are.")]
    Configure {
        /// The topic's name
        name: String,
        #[command(flatten)]
        settings: TopicSettingsArgs,
        /// Give this setting its default; can be repeated
        #[arg(long, value_name = "NAME", value_parser = parse_unset)]
        unset: Vec<Edit>,
        /// Let the settings of --unset follow the cluster's defaults, which may delete records at once
        #[arg(long, requires = "unset")]
        with_defaults: bool,
    },
    /// Delete a topic with all its partitions and cursors
    #[command(after_help = "Example:\n  quorate topic delete orders --yes")]
    Delete {
        /// The topic's name
        name: String,
        /// Don't ask for confirmation; required in scripts
        #[arg(long)]
        yes: bool,
    },
    /// Replace lost partitions with empty ones
    #[command(after_help = "Example:\n  quorate topic recreate orders --partition 3\n\n\
        If an archive has the partition, use quorate restore instead: it can't restore a partition \
        that was recreated. A partition that exists is never changed.")]
    Recreate {
        /// The topic's name
        name: String,
        /// The lost partition; can be repeated
        #[arg(long, value_name = "N", value_delimiter = ',', required_unless_present = "all")]
        partition: Vec<u32>,
        /// All lost partitions
        #[arg(long, conflicts_with = "partition")]
        all: bool,
    },
}

/// Settings of a topic.
#[derive(Debug, Args)]
pub struct TopicSettingsArgs {
    /// Trim records older than this, for example 7d; sets retention.ms
    #[arg(long, value_name = "TIME", value_parser = units::parse_period)]
    max_age: Option<Duration>,
    /// Trim each partition to this size, for example 50GiB; sets retention.bytes
    #[arg(long, value_name = "SIZE", value_parser = units::parse_bytes)]
    max_bytes: Option<u64>,
    /// Keep the latest record of each key, for quorate get; sets cleanup.policy=compact
    #[arg(long)]
    table: bool,
    /// Set one of Kafka's topic settings, such as segment.ms=1h; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_set)]
    set: Vec<Edit>,
}

impl TopicSettingsArgs {
    /// The settings that were given.
    #[must_use]
    pub fn edits(&self) -> Vec<Edit> {
        let named = [
            self.max_age.map(|age| set(RETENTION_MS, age.as_millis())),
            self.max_bytes.map(|bytes| set(RETENTION_BYTES, bytes)),
            self.table.then(|| set(POLICY, "compact")),
        ];
        named.into_iter().flatten().chain(self.set.iter().cloned()).collect()
    }
}

fn set(name: &str, value: impl ToString) -> Edit {
    Edit { name: name.to_owned(), operation: Operation::Set(value.to_string()) }
}

/// A bare number has the unit in the setting's name, as in Kafka.
fn parse_set(text: &str) -> Result<Edit, String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE, such as retention.ms=7d")?;
    let has_unit = value.contains(char::is_alphabetic);
    Ok(match name.rsplit('.').next() {
        Some("ms") if has_unit && name.contains("retention") => {
            set(name, units::parse_period_or_zero(value)?.as_millis())
        }
        Some("ms") if has_unit => set(name, units::parse_duration_or_zero(value)?.as_millis()),
        Some("bytes") if has_unit => set(name, units::parse_bytes(value)?),
        _ => set(name, value),
    })
}

fn parse_unset(text: &str) -> Result<Edit, String> {
    let name = match text {
        "max-age" => RETENTION_MS,
        "max-bytes" => RETENTION_BYTES,
        _ if text.contains('=') => return Err("write only the name, such as retention.ms".into()),
        name => name,
    };
    Ok(Edit { name: name.to_owned(), operation: Operation::Reset })
}
