//! `quorate append`.

use std::{
    path::PathBuf,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use clap::{Args, ValueEnum, value_parser};
use quorate_client::{AckLevel, schedule::When};
use quorate_kit::{
    input::{
        csv::CsvArgs,
        document::KeyField,
        encoding::Encoding,
        record::{Separator, parse_separator},
        split::Framing,
    },
    output::{moment, units},
};

/// When a record counts as appended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Acknowledge {
    /// A majority of the nodes has it on disk
    #[default]
    Quorum,
    /// Every voter has it on disk
    All,
    /// Every voter has it on disk, and it is readable on every node
    AllApplied,
}

impl From<Acknowledge> for AckLevel {
    fn from(level: Acknowledge) -> Self {
        match level {
            Acknowledge::Quorum => Self::Quorum,
            Acknowledge::All => Self::All,
            Acknowledge::AllApplied => Self::AllApplied,
        }
    }
}

const HELP: &str = "\
Examples:
  echo 'first order' | quorate append orders
  quorate append orders orders.txt --create
  journalctl -f | quorate append journal
  quorate append users users.tsv --key-separator '\\t'
  quorate append orders events.json --key-field customer
  quorate append stock stock.csv --format csv --key-field article
  quorate append copy orders.jsonl --format json   # from quorate read orders --format json
  quorate append orders orders.txt --producer-id 3f0c9a52d1b84e6fa9c07b1d25e86f43
  quorate append users lost.jsonl --format json --unchanged-since 120
  echo remind | quorate append jobs --after 3d --id order-7
  echo 'sale 17' | quorate append sales --outbox till   # also without a cluster
  quorate append sales --outbox till < /dev/null        # only deliver

Text. Each line becomes a record, without its line end (LF or CRLF). A byte order mark is removed, \
and UTF-16 that has one is converted to UTF-8. --encoding raw keeps every byte but the line feeds. \
With --key-separator, blank lines are skipped, and a line without the separator is refused.

CSV. With --format csv, each row becomes a JSON object of strings, and --key-field names the key's \
column. For a file of keys and values without column names, use --format csv --key-separator ','.

JSON. --format json takes records such as {\"key\": \"k\", \"value\": {\"id\": 1}}, including what \
quorate read --format json and the gateway write; the log assigns new offsets and times. With \
--format documents or --key-field, each document is the value of a record. Both take JSON lines, \
arrays and pretty-printed JSON.

Topics. Records with keys are sent as by quorate topic produce. Those without go to the first partition.

Resuming. If appending a file is interrupted, even by kill -9, run the same command again with the \
--producer-id that it printed: it appends what is missing, and no line is lost or repeated. The \
file may have grown since, or you may have corrected a line that was refused. If the part that is \
already in the log has changed, nothing is appended. To resume more than a day after an \
interruption, you need permission to read the log, and it must still have the last records. It \
remembers about 7,000 ids; add --resume to search it for an older one. Don't use a generated id \
again once the whole file is appended.

A pipe is sent as it arrives and can't be resumed. To make it resumable, give it a --producer-id: \
it is then sent in full batches.

Old rows. With --unchanged-since, the last record of each key in a file is written, unless the key \
was set or deleted at that offset or later. Skipped keys are listed. If records from that offset on \
were trimmed, keys without a row are skipped too. It needs permission to read, and can be repeated. \
In a topic, a different change of the key in another partition counts too, from that partition's \
offset in --topic-offsets on, or else from 0.

Later. With --after or --at, the cluster appends each record when it is due, exactly once, and the \
command prints its id. In a topic, the record's key chooses the partition. List the waiting records \
with quorate scan LOG --scheduled, and cancel one with quorate delete-key LOG ID --scheduled.

Offline. With --outbox, the input is first synced to a local folder, and then delivered exactly \
once and in order, after whatever earlier runs have left there. If nothing is delivered for \
--timeout, the exit code is 5: the records are staged, but not acknowledged. It waits for an \
unreachable cluster only if you give --timeout. Records that the log can never accept are set aside: \
see quorate outbox. Several commands can use one folder at the same time. Without input, or with \
a terminal as stdin, it only delivers. Staging can't be resumed: if it is interrupted, the batches \
staged so far will be delivered, and the same file would be staged again from its first line.";

/// Append records to a log: each line of a file or of stdin.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct AppendArgs {
    /// The log or topic to append to
    pub log: String,
    /// Use only this partition of a topic
    #[arg(long, value_name = "N", conflicts_with = "later")]
    pub partition: Option<u32>,
    /// The file to append; - is stdin
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// Create the log if it doesn't exist
    #[arg(long)]
    pub create: bool,
    /// When a record counts as appended: quorum (a majority of the nodes has it on disk), all
    /// (every voter has it on disk), or all-applied (it is also readable on every node)
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    #[arg(hide_possible_values = true)]
    pub ack: Acknowledge,
    /// How the input becomes records.
    #[command(flatten)]
    pub input: InputArgs,
    /// Resume an interrupted append, or choose the id for a new one: 32 hex digits, unique to this
    /// input (see below)
    #[arg(long, value_name = "HEX", value_parser = parse_producer_id)]
    pub producer_id: Option<[u8; 16]>,
    /// Fail if the log doesn't know this producer id, instead of starting from the first line
    #[arg(long, requires = "producer_id")]
    pub resume: bool,
    /// Append only if the log ends at this offset; the input must be one record, or at most 1MiB
    #[arg(long, value_name = "OFFSET", conflicts_with_all = ["producer_id", "rate"])]
    pub expected_offset: Option<u64>,
    /// For a table: write only the keys that have not changed from this offset on (see below)
    #[arg(long, value_name = "OFFSET")]
    #[arg(conflicts_with_all = ["create", "producer_id", "expected_offset", "rate", "outbox"])]
    pub unchanged_since: Option<u64>,
    /// With --unchanged-since: fail unless the table has this incarnation
    #[arg(long, value_name = "NUMBER", requires = "unchanged_since")]
    pub if_incarnation: Option<u64>,
    /// With --unchanged-since: that offset for each partition of the table's topic, in order
    #[arg(long, value_name = "OFFSETS", value_delimiter = ',', requires = "unchanged_since")]
    pub topic_offsets: Vec<u64>,
    /// Append with this writer epoch, which quorate fence printed
    #[arg(long, value_name = "EPOCH")]
    pub writer_epoch: Option<u64>,
    /// Largest size of a batch
    #[arg(long, value_name = "SIZE", default_value = "64KiB", value_parser = parse_batch_bytes)]
    pub batch_bytes: usize,
    /// Most records in a batch
    #[arg(long, value_name = "N", default_value_t = 4096, value_parser = value_parser!(u32).range(1..=65_536))]
    pub batch_records: u32,
    /// Append at most this many records per second
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub rate: Option<u64>,
    /// Stage the records in this folder, and deliver them when the cluster can be reached (see below)
    #[arg(long, value_name = "DIR", conflicts_with_all = ["producer_id", "expected_offset", "rate"])]
    pub outbox: Option<PathBuf>,
    /// Size limit of the outbox; 256MiB by default
    #[arg(long, value_name = "SIZE", requires = "outbox", value_parser = units::parse_bytes)]
    pub outbox_max_bytes: Option<u64>,
    /// Continue although the log's record of this outbox is gone or does not match the folder. Staged
    /// records may be appended a second time
    #[arg(long, requires = "outbox")]
    pub outbox_recover: bool,
    /// Also set aside staged records that the log might accept later, such as those that a full
    /// table refuses
    #[arg(long, requires = "outbox")]
    pub outbox_skip: bool,
    /// Schedule the records, so that they are appended after this delay (see below)
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration_or_zero)]
    #[arg(group = "later", conflicts_with_all = ONLY_AT_ONCE)]
    pub after: Option<Duration>,
    /// Schedule the records for this time, such as '2027-11-21 08:30' or 2027-11-21T08:30:00Z
    #[arg(long, value_name = "TIME", value_parser = parse_due_time)]
    #[arg(group = "later", conflicts_with_all = ONLY_AT_ONCE)]
    pub at: Option<SystemTime>,
    /// The id of the one scheduled record. It replaces a record that waits under this id [default: random]
    #[arg(long, requires = "later", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub id: Option<String>,
}

/// The options that don't apply to scheduled records.
const ONLY_AT_ONCE: [&str; 6] =
    ["producer_id", "expected_offset", "unchanged_since", "writer_epoch", "rate", "outbox"];

impl AppendArgs {
    /// The same append by key. `None` if the input has no keys, or if an option makes sense for only one partition.
    #[must_use]
    pub fn for_topic(&self) -> Option<ProduceArgs> {
        let input = &self.input;
        let may_have_keys = input.key_separator.is_some()
            || input.key_field.is_some()
            || input.format == Some(Framing::Json);
        let needs_one_log = self.producer_id.is_some()
            || self.expected_offset.or(self.unchanged_since).or(self.rate).is_some()
            || self.outbox.is_some();
        (may_have_keys && !needs_one_log && self.when().is_none()).then(|| ProduceArgs {
            topic: self.log.clone(),
            file: self.file.clone(),
            resume_from: None,
            writer_epoch: self.writer_epoch,
            ack: self.ack,
            input: input.clone(),
        })
    }

    /// `None` unless the records are to be scheduled.
    #[must_use]
    pub fn when(&self) -> Option<When> {
        self.after.map(When::After).or(self.at.map(When::At))
    }
}

/// Elsewhere, 3d and 08:30 are in the past, where they would deliver the records at once.
fn parse_due_time(text: &str) -> Result<SystemTime, String> {
    let text = text.trim();
    let has_date = text.get(4..5) == Some("-");
    let is_number = text.trim_start_matches('@').bytes().all(|byte| byte.is_ascii_digit());
    let expected = || {
        "write a date, such as '2027-11-21 08:30', or a Unix time; for a delay, use --after"
            .to_owned()
    };
    if !has_date && !is_number {
        return Err(expected());
    }
    // The parser's own errors suggest the forms that are refused above.
    let ms = moment::parse(text).map_err(|_| expected())?.ms;
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms));
    time.filter(|_| has_date || ms >= quorate_units::moment::PLAUSIBLE_FROM_MS).ok_or_else(expected)
}

/// How a file becomes records.
#[derive(Clone, Debug, Args)]
pub struct InputArgs {
    /// How the input is divided into records [default: lines, unless they look like pretty-printed JSON
    /// or quoted CSV, which are refused]
    #[arg(long, value_enum)]
    pub format: Option<Framing>,
    /// Split each record at the first occurrence of this text: the key is before it, the value after
    /// it. \t is a tab; \n, \r, \0, \\ and \xNN work too
    #[arg(long, value_name = "TEXT", value_parser = parse_separator)]
    pub key_separator: Option<Separator>,
    /// Read JSON documents, and take each key from this field, a string or a number. customer.id is a
    /// nested field. With --format csv, the name of a column
    #[arg(long, value_name = "NAME", conflicts_with = "key_separator")]
    pub key_field: Option<KeyField>,
    /// Add this header to each record; can be repeated
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = super::table::parse_header)]
    pub headers: Vec<(String, Bytes)>,
    /// How CSV is read.
    #[command(flatten)]
    pub csv: CsvArgs,
    /// The text encoding of the input
    #[arg(long, value_enum, default_value_t)]
    pub encoding: Encoding,
}

const PRODUCE_HELP: &str = "\
Examples:
  echo 'ada:placed' | quorate topic produce orders --key-separator :
  quorate topic produce orders orders.json --key-field customer
  quorate topic produce stock stock.csv --format csv --key-field article

Keys map to partitions as in Kafka's Java client, and each key's records stay in order. Records \
without a key go to each partition in turn. The input is read as by quorate append.

A run that fails or is interrupted prints a value for --resume-from. With that and the same input, \
the next run sends what is missing. Within a day, no record is lost or repeated.";

/// Append each record of a file or of stdin to its key's partition.
#[derive(Debug, Args)]
#[command(after_help = PRODUCE_HELP)]
pub struct ProduceArgs {
    /// The topic
    pub topic: String,
    /// The file to append; - is stdin
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// Send only the rest of the same input; a run that fails prints this value
    #[arg(long, value_name = "PLACE")]
    pub resume_from: Option<String>,
    /// Append with this writer epoch, which quorate fence printed
    #[arg(long, value_name = "EPOCH")]
    pub writer_epoch: Option<u64>,
    /// When a record counts as appended
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    pub ack: Acknowledge,
    /// How the input becomes records.
    #[command(flatten)]
    pub input: InputArgs,
}

fn parse_producer_id(text: &str) -> Result<[u8; 16], String> {
    units::unhex(&text.replace('-', ""))
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| "a producer id has 32 hex digits".to_owned())
}

fn parse_batch_bytes(text: &str) -> Result<usize, String> {
    let n = units::parse_bytes(text)?;
    // The server combines batches into Raft entries up to this size, so larger ones only add latency.
    if n > 1 << 20 {
        return Err("the limit is 1MiB".into());
    }
    usize::try_from(n).map_err(|_| "too large for this machine".into())
}
