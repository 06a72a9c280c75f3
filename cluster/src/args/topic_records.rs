//! The arguments of `quorate topic read`, `tail`, `scan` and `rewind`.

use std::ffi::OsString;

use clap::{Args, value_parser};
use quorate_kit::{
    consistency::{Consistency, parse_consistency},
    output::records::Show,
};

use super::{Place, ReadArgs, ScanArgs, TailArgs, read::Start, table::KeyForm};

const READ_HELP: &str = "\
Examples:
  quorate topic read orders
  quorate topic read orders --from 10m --format json
  quorate topic read orders --last 5 --format full
  quorate topic read orders --follow

It prints one partition after the other, and includes the keys that compaction has kept. The formats \
full and json name each record's partition.";

const TAIL_HELP: &str = "\
Examples:
  quorate topic tail orders
  quorate topic tail orders --from 1h --format json

It starts with the next new record, unless you choose another start. Each partition's records stay in \
order, and partitions that are added are included. Ctrl-C stops it.";

const SCAN_HELP: &str = "\
Examples:
  quorate topic scan users
  quorate topic scan users --prefix a --limit 10

The rows are sorted by the bytes of their keys, and are not from one state. If several partitions have \
a key, the row that was written last is printed. The first column is the partition.";

const REWIND_HELP: &str = "\
Examples:
  quorate topic rewind orders billing --to oldest
  quorate topic rewind orders billing --to 2h
  quorate topic rewind orders audit --to end

The cursor is created where it is missing. Its workers lose their claims, and continue from the new \
offsets. If the command is interrupted, repeat it.";

/// A place that means something in every partition.
fn of_topic(place: Place) -> Result<Place, String> {
    match place {
        Place::Offset(_) => {
            Err("each partition has its own offsets; use oldest, end, or a time such as 10m".into())
        }
        place => Ok(place),
    }
}

/// Which records of a topic to print, and how.
#[derive(Debug, Args)]
pub struct TopicRecords {
    /// The topic
    pub topic: String,
    /// Start at oldest, end, or the first record of a time or later: how long ago (10m, 3d), 08:30,
    /// yesterday, 2026-11-21T08:30:00Z, or @ and a Unix time
    #[arg(long, value_name = "PLACE", value_parser = |text: &str| of_topic(Place::read_start(text)?))]
    pub from: Option<Place>,
    /// Start with the last N records of each partition
    #[arg(long, value_name = "N", conflicts_with = "from")]
    pub last: Option<u64>,
    /// Stop after this many records in all
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// How to print records [default: value; json with --output json]
    #[arg(long, value_enum)]
    pub format: Option<Show>,
}

/// Print the records of all partitions.
#[derive(Debug, Args)]
#[command(after_help = READ_HELP)]
pub struct TopicReadArgs {
    /// The records.
    #[command(flatten)]
    pub records: TopicRecords,
    /// Stop before this time
    #[arg(long, value_name = "PLACE", value_parser = |text: &str| of_topic(text.parse()?))]
    pub to: Option<Place>,
    /// At the end, wait for new records, as quorate topic tail does
    #[arg(long, conflicts_with = "to")]
    pub follow: bool,
    /// How fresh each partition's answer must be, as for quorate read
    #[arg(long, value_name = "LEVEL", default_value = "log", value_parser = parse_consistency)]
    pub consistency: Consistency,
}

/// Print new records of all partitions as they arrive.
#[derive(Debug, Args)]
#[command(after_help = TAIL_HELP)]
pub struct TopicTailArgs {
    /// The records.
    #[command(flatten)]
    pub records: TopicRecords,
    /// Continue after records that were trimmed before they could be read, and report them on stderr
    #[arg(long)]
    pub skip_trimmed: bool,
    /// How fresh the nodes must prove their data to be, as for quorate tail. With eventual, a
    /// partition without a majority is no error
    #[arg(long, value_name = "LEVEL", default_value = "log", value_parser = parse_consistency)]
    pub consistency: Consistency,
}

/// Print the rows of all partitions of a compacted topic.
#[derive(Debug, Args)]
#[command(after_help = SCAN_HELP)]
pub struct TopicScanArgs {
    /// The topic
    pub topic: String,
    /// Print only keys that start with this
    #[arg(long, value_name = "KEY")]
    pub prefix: Option<OsString>,
    /// Start at this key
    #[arg(long, value_name = "KEY")]
    pub from: Option<OsString>,
    /// Stop before this key
    #[arg(long, value_name = "KEY")]
    pub to: Option<OsString>,
    /// Stop after this many rows
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Print only the keys, escaped as in the format full. Nodes don't send the values
    #[arg(long, conflicts_with = "format")]
    pub keys_only: bool,
    /// Print the same range from its last key to its first
    #[arg(long)]
    pub reverse: bool,
    /// How the keys are written.
    #[command(flatten)]
    pub key_form: KeyForm,
    /// How fresh each partition's answer must be, as for quorate scan
    #[arg(long, value_name = "LEVEL", default_value = "log", value_parser = parse_consistency)]
    pub consistency: Consistency,
    /// How to print rows [default: full; json with --output json]
    #[arg(long, value_enum)]
    pub format: Option<Show>,
}

/// Move a cursor in all partitions.
#[derive(Debug, Args)]
#[command(after_help = REWIND_HELP)]
pub struct TopicRewindArgs {
    /// The topic
    pub topic: String,
    /// The cursor
    pub cursor: String,
    /// Where its workers continue: oldest, end, or a time (10m, today 08:30, yesterday)
    #[arg(long, value_name = "PLACE", value_parser = |text: &str| of_topic(Place::cursor_start(text)?))]
    pub to: Place,
}

impl TopicRecords {
    /// `None` if the start is an offset.
    fn of(topic: &str, start: &Start, limit: Option<u64>, format: Option<Show>) -> Option<Self> {
        let from = start.place().map(of_topic).transpose().ok()?;
        Some(Self { topic: topic.to_owned(), from, last: start.last, limit, format })
    }
}

impl ReadArgs {
    /// The same read of all partitions. `None` if an option makes sense for only one.
    #[must_use]
    pub fn for_topic(&self) -> Option<TopicReadArgs> {
        let needs_one_answer = self.unconfirmed || self.no_wait || self.header;
        if needs_one_answer || self.bookmark.is_some() || self.node.is_some() {
            return None;
        }
        Some(TopicReadArgs {
            records: TopicRecords::of(&self.log, &self.start, self.limit, self.format)?,
            to: self.to.clone().map(of_topic).transpose().ok()?,
            follow: self.follow,
            consistency: self.consistency,
        })
    }
}

impl TailArgs {
    /// The same tail of all partitions. `None` if an option makes sense for only one.
    #[must_use]
    pub fn for_topic(&self) -> Option<TopicTailArgs> {
        if self.freshness || self.bookmark.is_some() || self.node.is_some() {
            return None;
        }
        Some(TopicTailArgs {
            records: TopicRecords::of(&self.log, &self.start, self.limit, self.format)?,
            skip_trimmed: self.skip_trimmed,
            consistency: self.consistency,
        })
    }
}

impl ScanArgs {
    /// The same scan of all partitions. `None` if an option makes sense for only one.
    #[must_use]
    pub fn for_topic(&self) -> Option<TopicScanArgs> {
        let source = &self.source;
        if source.header || source.bookmark.is_some() || source.node.is_some() {
            return None;
        }
        Some(TopicScanArgs {
            topic: self.log.clone(),
            prefix: self.prefix.clone(),
            from: self.from.clone(),
            to: self.to.clone(),
            limit: self.limit,
            keys_only: self.keys_only,
            reverse: self.reverse,
            key_form: self.key_form,
            consistency: source.consistency,
            format: self.format,
        })
    }
}
