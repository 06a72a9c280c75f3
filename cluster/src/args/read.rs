//! `quorate read` and `quorate tail`.

use clap::{Args, value_parser};
use quorate_client::Bookmark;
use quorate_kit::{
    consistency::{Consistency, parse_consistency},
    output::{
        moment::{self, Moment},
        records::Show,
    },
};

use super::Place;

const READ_HELP: &str = "\
Examples:
  quorate read orders
  quorate read orders --last 10
  quorate read orders --from 100 --to 200 --format json
  quorate read orders --from 10m --follow
  quorate read orders --from 'yesterday 14:00' --to today
  quorate read orders --from 2026-11-21T08:30:00Z --limit 5
  quorate read orders --format json | quorate append copy --format json
  quorate read orders --node 127.0.0.1:7102 --consistency eventual | sha256sum
  quorate read orders --consistency eventual --bookmark 65536:120

Reads from the oldest record to the end of the log. To wait for new records, add --follow. A topic is \
read one partition after the other, as by quorate topic read.";

const TAIL_HELP: &str = "\
Examples:
  quorate tail orders
  quorate tail orders --last 10
  quorate tail orders --from 1h
  quorate tail orders --from 0 --format json

Starts with the next new record, unless you choose another start. Ctrl-C stops it. If a node \
fails, the tail continues on another node, and no record is lost or repeated.";

/// Where to start.
#[derive(Clone, Debug, Default, Args)]
#[group(multiple = false)]
pub struct Start {
    /// Start at an offset, oldest, end, or the first record of a time or later: how long ago (10m,
    /// 3d), 08:30, yesterday, 2026-11-21 08:30, 2026-11-21T08:30:00Z, or @ and a Unix time
    #[arg(long, value_name = "PLACE", value_parser = Place::read_start)]
    pub from: Option<Place>,
    /// The same as --from, except that a number is a Unix time
    #[arg(long, value_name = "TIME", value_parser = moment::parse_read_start, hide_short_help = true)]
    pub from_timestamp: Option<Moment>,
    /// Start with the last N records
    #[arg(long, value_name = "N")]
    pub last: Option<u64>,
}

impl Start {
    /// The value of `--from` or `--from-timestamp`.
    #[must_use]
    pub fn place(&self) -> Option<Place> {
        self.from.clone().or_else(|| self.from_timestamp.clone().map(Place::Time))
    }
}

/// Print the records of a log.
#[derive(Debug, Args)]
#[command(after_help = READ_HELP)]
pub struct ReadArgs {
    /// The log or topic to read
    pub log: String,
    /// Use only this partition of a topic
    #[arg(long, value_name = "N")]
    pub partition: Option<u32>,
    /// Where to start.
    #[command(flatten)]
    pub start: Start,
    /// Stop before this offset or time
    #[arg(long, value_name = "PLACE")]
    pub to: Option<Place>,
    /// At the end of the log, wait for new records, as quorate tail does
    #[arg(long, conflicts_with_all = ["to", "unconfirmed"])]
    pub follow: bool,
    /// Stop after this many records
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// In a table, also print the records that compaction has kept below the log's start; their offsets
    /// have gaps. This is the default for a compacted topic
    #[arg(long)]
    pub compacted: bool,
    /// How fresh the answer must be: linearizable (everything acknowledged before), bounded:TIME (at
    /// most that old: bounded:500ms), eventual (whatever the node has), or log (the log's own level)
    #[arg(long, value_name = "LEVEL", default_value = "log", value_parser = parse_consistency)]
    pub consistency: Consistency,
    /// Wait until the log has reached this bookmark, which an append or a read at any site has reported
    #[arg(long, value_name = "INCARNATION:OFFSET")]
    pub bookmark: Option<Bookmark>,
    /// An eventual read, even from a node that reaches no majority and can't confirm that its replica
    /// has not moved away. It may miss appends that were acknowledged with --ack all-applied
    #[arg(long, conflicts_with_all = ["consistency", "bookmark"])]
    pub unconfirmed: bool,
    /// If the node can't prove that its answer is fresh enough, fail instead of waiting
    #[arg(long, conflicts_with_all = ["follow", "unconfirmed"])]
    pub no_wait: bool,
    /// Read from this node only: its address, or with the permission observe its id
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// How to print records [default: value; json with --output json]
    #[arg(long, value_enum)]
    pub format: Option<Show>,
    /// Print to stderr which node answered, how fresh the answer is, and its bookmark
    #[arg(long = "freshness", visible_alias = "header")]
    pub header: bool,
}

/// Print new records of a log as they arrive.
#[derive(Debug, Args)]
#[command(after_help = TAIL_HELP)]
pub struct TailArgs {
    /// The log or topic to read
    pub log: String,
    /// Use only this partition of a topic
    #[arg(long, value_name = "N")]
    pub partition: Option<u32>,
    /// Where to start (without: at the end).
    #[command(flatten)]
    pub start: Start,
    /// Stop after this many records
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// In a table, also print the records that compaction has kept below the log's start; their offsets
    /// have gaps. This is the default for a compacted topic
    #[arg(long)]
    pub compacted: bool,
    /// How fresh the node must prove its data to be, once a second: linearizable, bounded:TIME (at
    /// most that old: bounded:500ms), eventual (no proof), or log (the log's own level)
    #[arg(long, value_name = "LEVEL", default_value = "log", value_parser = parse_consistency)]
    pub consistency: Consistency,
    /// Wait until the log has reached this bookmark, which an append or a read at any site has reported
    #[arg(long, value_name = "INCARNATION:OFFSET")]
    pub bookmark: Option<Bookmark>,
    /// Continue after records that were trimmed before they could be read, and report them on stderr
    #[arg(long)]
    pub skip_trimmed: bool,
    /// Read from this node only: its address, or with the permission observe its id
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// How to print records [default: value; json with --output json]
    #[arg(long, value_enum)]
    pub format: Option<Show>,
    /// Print to stderr which node answered first, how fresh its answer is, and its bookmark
    #[arg(long)]
    pub freshness: bool,
}
