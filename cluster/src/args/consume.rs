//! `quorate consume` and `quorate redrive`.

use std::time::Duration;

use clap::{Arg, Args};
use quorate_client::RetryDelay;
use quorate_kit::output::{records::Show, units};

use super::Place;

const CONSUME_HELP: &str = "\
Examples:
  quorate consume orders --cursor billing
  quorate consume orders --cursor billing -- ./bill.sh {}
  quorate consume orders --cursor billing -- sh -c 'echo \"order: $1\"' sh {}
  quorate consume mails --cursor senders --shared --concurrency 8 --command-timeout 1m -- sendmail -t
  quorate consume mails --cursor senders --shared --dead-letter 'mails-failed{mails}' -- sendmail -t
  quorate consume hooks --cursor send --shared --retry-after 1s..5m --postpone-on 75 -- ./send.sh

Without a command, the records are printed and acknowledged. A command runs once for each record: \
{} stands for the record's value; without {}, the value is its standard input. {} inside a script, \
as in sh -c '... {}', is refused, because the record would run as code. If the command exits with \
0, the record is acknowledged; otherwise it is delivered again after --retry-after. A record can \
run twice if this program or its machine dies.

The command's environment has QUORATE_RECORD_LOG, QUORATE_RECORD_OFFSET, QUORATE_RECORD_DELIVERIES \
(1 the first time), QUORATE_RECORD_DELETED (1 if the record deletes its key, otherwise 0) and, if \
there is a key, QUORATE_RECORD_KEY (QUORATE_RECORD_KEY_HEX if it is not text).

One worker at a time gets the records of a cursor, in order; another one takes over when it stops. \
With --shared, the records are divided among the workers. A worker waits out an outage of the \
cluster.

After SIGTERM or Ctrl-C, no new command starts. When --grace has passed, or on a second signal, \
each running command's process group gets SIGTERM, and SIGKILL 3 s later. Unfinished records are \
then released to other workers.";

pub(super) const TOPIC_HELP: &str = "\
Examples:
  quorate topic consume orders --cursor billing
  quorate topic consume orders --cursor billing --concurrency 4 -- ./bill.sh {}
  quorate topic consume orders --cursor billing --dead-letter orders-failed -- ./bill.sh {}

Workers with the same cursor share the partitions evenly, and rebalance when one joins or stops. \
Each partition is processed in order, and so is each key. A record that fails holds up only its \
own partition.

Commands run as with quorate consume, and also get QUORATE_RECORD_PARTITION.";

/// One time, or the first and the longest.
fn retry_delay(text: &str) -> Result<RetryDelay, String> {
    let (first, longest) = text.split_once("..").unwrap_or((text, text));
    let first = units::parse_duration(first)?;
    let longest = units::parse_duration(longest)?;
    RetryDelay::new(first, longest).map_err(|error| error.message().to_owned())
}

/// Words an option of `quorate consume` for `quorate topic consume`.
pub(super) fn for_topic(arg: Arg) -> Arg {
    match arg.get_id().as_str() {
        "log" => arg.value_name("TOPIC").help("The topic"),
        "start" => arg.help("Where a new cursor begins: oldest, end, or a time (10m, 08:30)"),
        "dead_letter" => arg.help("Move a record that failed too often to this log, in any group"),
        "concurrency" => arg.help("Run this many commands at once, each for another partition"),
        "shared" | "claim_size" => arg.hide(true),
        _ => arg,
    }
}

/// Process the records of a log, and track progress with a cursor.
#[derive(Debug, Args)]
#[command(after_help = CONSUME_HELP)]
pub struct ConsumeArgs {
    /// The log
    pub log: String,
    /// The cursor that remembers the offset; it is created if it does not exist
    #[arg(long, value_name = "NAME")]
    pub cursor: String,
    /// Share the records with other programs that use this cursor
    #[arg(long)]
    pub shared: bool,
    /// Where a new cursor begins: an offset, oldest, end, or a time (10m, today 08:30, yesterday)
    #[arg(long = "from", visible_alias = "start", value_name = "PLACE", default_value = "oldest")]
    #[arg(value_parser = Place::cursor_start)]
    pub start: Place,
    /// This worker's name in quorate cursor show [default: host name and process id]
    #[arg(long, value_name = "NAME")]
    pub worker: Option<String>,
    /// Other workers may take over when this one has been silent for this long
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = units::parse_duration)]
    pub lease: Duration,
    /// At a mirror, wait until this site writes the log, instead of failing
    #[arg(long)]
    pub wait_for_switch: bool,
    /// Stop after this many records have succeeded; failed ones and dead letters don't count
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// How long to wait before a failed record is delivered again; with a range such as 1s..5m, the
    /// delay doubles with each attempt
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = retry_delay)]
    pub retry_after: RetryDelay,
    /// If the command exits with this code, move its record to the dead-letter log at once
    #[arg(long, value_name = "CODE", requires_all = ["dead_letter", "command"])]
    #[arg(value_parser = clap::value_parser!(u8).range(1..))]
    pub reject_on: Option<u8>,
    /// If the command exits with this code, deliver its record again without counting an attempt
    #[arg(long, value_name = "CODE", requires = "command")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..))]
    pub postpone_on: Option<u8>,
    /// Move a record that failed too often to this log, which must be in the same group
    #[arg(long, value_name = "LOG")]
    pub dead_letter: Option<String>,
    /// How many times a record is tried before it is moved
    #[arg(long, value_name = "N", default_value_t = 5, requires = "dead_letter")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub attempts: u32,
    /// Run this many commands at once; needs --shared
    #[arg(long, value_name = "N", default_value_t = 1, requires = "command")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub concurrency: u32,
    /// Claim at most this many records of a shared cursor at a time; fewer if they take long
    /// [default: 100 with a command, otherwise 1000]
    #[arg(long, value_name = "N", requires = "shared", visible_alias = "max-records")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    pub claim_size: Option<u32>,
    /// Stop a command that runs longer than this; its record counts as failed [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration, requires = "command")]
    pub command_timeout: Option<Duration>,
    /// After SIGTERM or Ctrl-C, let running commands finish for this long; 0 stops them at once
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = units::parse_duration_or_zero)]
    pub grace: Duration,
    /// How to print records, without a command [default: value; json with --output json]
    #[arg(long, value_enum, conflicts_with = "command")]
    pub format: Option<Show>,
    /// The command to run for each record, after --
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// Send dead letters back to the logs that they came from.
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate redrive mails-failed --dry-run\n  \
    quorate redrive mails-failed\n  \
    quorate redrive mails-failed --to mails --limit 10\n\n\
    Each dead letter is appended to its log as a new record, without the dead-letter headers, so \
    every cursor of that log gets it; the command names the other cursors. It stops at a dead \
    letter for a table or a compacted topic, unless --overwrite names that. \
    A cursor named redrive on the dead-letter log tracks \
    progress, so each record is sent once, even if this command is interrupted and run again. For a \
    partition in another group, the next run must come within a day. Dead letters that were \
    restored with --prefix go to the restored copy of their log.")]
pub struct RedriveArgs {
    /// The dead-letter log
    pub log: String,
    /// Send them all to this log, which must be in the same group [default: the log named in each
    /// record's headers]
    #[arg(long, value_name = "LOG")]
    pub to: Option<String>,
    /// Send at most this many
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Also send to this table or compacted topic, where a dead letter undoes the later changes of
    /// its key; can be repeated
    #[arg(long, value_name = "NAME")]
    pub overwrite: Vec<String>,
    /// Only show how many would be sent to each log, and which other cursors would get them
    #[arg(long)]
    pub dry_run: bool,
}
