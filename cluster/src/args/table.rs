//! `quorate put`, `delete-key`, `get` and `scan`.
//!
//! No argument here is named `key`: that is the global option for the private key of a certificate.

use std::{ffi::OsString, os::unix::ffi::OsStrExt};

use bytes::Bytes;
use clap::{Args, value_parser};
use quorate_client::Bookmark;
use quorate_kit::{
    consistency::{Consistency, parse_consistency},
    exit::Failure,
    output::{records::Show, units},
    ttl::Ttl,
};

use super::append::Acknowledge;

const PUT_HELP: &str = "\
Examples:
  quorate put users ada '{\"mail\":\"ada@example.org\"}'
  quorate put users ada '{\"mail\":\"ada@example.net\"}' --if-version 65536-41
  quorate put owners printer ada --if-absent --header reason=repair
  quorate put sessions 7f3a ada --ttl 30m
  quorate put photos ada < ada.jpg

The log must be a table (quorate log create --table). The offset of a row is its version: put prints \
it, and so does quorate get with --format full or json. If a condition is not met, nothing changes, \
the exit code is 1, and the error KEY_MISMATCH has the row's offset. A condition needs the \
permission read in addition to append. To write many rows, use quorate append.";

const DELETE_KEY_HELP: &str = "\
Examples:
  quorate delete-key users ada
  quorate delete-key owners printer --if-version 65536-41
  quorate delete-key sessions --prefix tenant-7/
  quorate delete-key jobs order-7 --scheduled

It appends a record that removes the key's row, and succeeds even if there is none. The key's \
earlier records stay in the log until they are trimmed. Conditions work as for quorate put.

With the permission read, it also reports whether there was a row. --prefix needs that permission. \
It deletes up to 1000 keys in each atomic step; if it is interrupted, run it again.

In a topic, it deletes a key from every partition that has it.";

const GET_HELP: &str = "\
Examples:
  quorate get users ada
  quorate get users ada grace --format json
  quorate get users ada --consistency bounded:500ms --freshness
  quorate get photos ada --format raw > ada.jpg
  quorate get users --key-hex 00ff
  quorate get users ada --history

All rows come from one state of the table, and are printed in the order of the keys. If a key has \
no row, the other rows are still printed, and the exit code is 6. On a terminal, a value with \
control characters is escaped unless you choose a --format.

In a topic, every partition is searched, each at its own moment. If several have the key, the row \
that was written last is printed.";

const SCAN_HELP: &str = "\
Examples:
  quorate scan users
  quorate scan users --prefix a --limit 10
  quorate scan users --from ada --to grace
  quorate scan users --keys-only --reverse --limit 1
  quorate scan users --prefix a --follow
  quorate scan jobs --scheduled
  quorate scan users --output json | quorate append copy --format json

All rows come from one state of the table, sorted by the bytes of their keys. A scan must end \
within five minutes.

With --follow, each later change is printed too, until Ctrl-C. A deletion has a fifth column, \
deleted, or \"deleted\": true in JSON. If changes are trimmed before they can be read, the table is \
scanned again and only the differences are printed; a deletion among them may have no offset.";

/// Set the value of a key in a table.
#[derive(Debug, Args)]
#[command(after_help = PUT_HELP)]
pub struct PutArgs {
    /// The row expires after this time, such as 30m, or never [default: the table's --default-ttl]
    #[arg(long, value_name = "TIME", value_parser = Ttl::parse)]
    pub ttl: Option<Ttl>,
    /// The key, and the conditions.
    #[command(flatten)]
    pub change: ChangeArgs,
    /// The new value. Without it, or with -, the value is all of stdin, byte for byte. After --, a -
    /// is the value itself
    #[arg(allow_negative_numbers = true)]
    pub value: Option<OsString>,
    /// Whether the value follows `--`.
    #[arg(skip)]
    pub is_literal: bool,
    /// Accept an empty pipe as the value; usually the command before it has failed
    #[arg(long)]
    pub allow_empty: bool,
}

/// Delete a key from a table.
#[derive(Debug, Args)]
#[command(after_help = DELETE_KEY_HELP)]
pub struct DeleteKeyArgs {
    /// Delete all keys that start with KEY
    #[arg(long, conflicts_with_all = ["if_version", "if_offset", "if_absent", "if_present", "headers"])]
    pub prefix: bool,
    /// Don't ask before an empty prefix deletes all rows
    #[arg(long, requires = "prefix")]
    pub yes: bool,
    /// Cancel the scheduled record with the id KEY. The exit code is 6 if none waits, as after its delivery
    #[arg(long, conflicts_with_all = ["prefix", "if_version", "if_offset", "if_incarnation", "if_absent"])]
    #[arg(conflicts_with_all = ["if_present", "headers", "writer_epoch", "partition"])]
    pub scheduled: bool,
    /// The key, and the conditions.
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// A change of one row.
#[derive(Debug, Args)]
pub struct ChangeArgs {
    /// The table
    pub log: String,
    /// The key: at most 4KiB
    #[arg(value_name = "KEY")]
    pub row_key: OsString,
    /// Only if the key's row has this version, which get and put show with --output json
    #[arg(long, value_name = "VERSION")]
    #[arg(conflicts_with_all = ["if_offset", "if_incarnation", "if_absent", "if_present"])]
    pub if_version: Option<quorate_client::table::RowVersion>,
    /// Only if the key's row has this offset. A row of a later table with the same name can have it too
    #[arg(long, value_name = "OFFSET", conflicts_with = "if_absent")]
    pub if_offset: Option<u64>,
    /// Only if the table was not created again: the first number of a bookmark, which get --freshness prints
    #[arg(long, value_name = "INCARNATION")]
    pub if_incarnation: Option<u64>,
    /// Only if the key has no row
    #[arg(long)]
    pub if_absent: bool,
    /// Only if the key has a row
    #[arg(long, conflicts_with_all = ["if_offset", "if_absent"])]
    pub if_present: bool,
    /// Add this header to the record; can be repeated
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = parse_header)]
    pub headers: Vec<(String, Bytes)>,
    /// How the key is written.
    #[command(flatten)]
    pub key_form: KeyForm,
    /// When the change counts as made: quorum, all or all-applied, as for quorate append
    #[arg(long, value_name = "LEVEL", value_enum, default_value_t)]
    #[arg(hide_possible_values = true)]
    pub ack: Acknowledge,
    /// Write with this writer epoch, which quorate fence printed
    #[arg(long, value_name = "EPOCH")]
    pub writer_epoch: Option<u64>,
    /// Use only this partition of a topic, instead of searching all for the key
    #[arg(long, value_name = "N")]
    pub partition: Option<u32>,
}

/// Print the values of keys in a table.
#[derive(Debug, Args)]
#[command(after_help = GET_HELP)]
pub struct GetArgs {
    /// The table
    pub log: String,
    /// The keys: at most 1000
    #[arg(value_name = "KEY", required = true)]
    pub keys: Vec<OsString>,
    /// Print all values and deletions of the keys that the log still has, oldest first, in the format full
    #[arg(long)]
    pub history: bool,
    /// Use only this partition of a topic, instead of searching all for the key
    #[arg(long, value_name = "N")]
    pub partition: Option<u32>,
    /// How the keys are written.
    #[command(flatten)]
    pub key_form: KeyForm,
    /// Which node answers, and how fresh the answer is.
    #[command(flatten)]
    pub source: RowSource,
    /// How to print rows [default: value; json with --output json]
    #[arg(long, value_enum)]
    pub format: Option<Show>,
}

/// Print the rows of a table.
#[derive(Debug, Args)]
#[command(after_help = SCAN_HELP)]
pub struct ScanArgs {
    /// The table
    pub log: String,
    /// Use only this partition of a topic
    #[arg(long, value_name = "N", conflicts_with = "scheduled")]
    pub partition: Option<u32>,
    /// Print only keys that start with this
    #[arg(long, value_name = "KEY")]
    pub prefix: Option<OsString>,
    /// Start at this key
    #[arg(long, value_name = "KEY")]
    pub from: Option<OsString>,
    /// Stop before this key
    #[arg(long, value_name = "KEY")]
    pub to: Option<OsString>,
    /// Stop after this many rows; with --follow, changes count too
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Print the scheduled records that wait for this log or topic: id, due time, key and value. The
    /// other options select ids
    #[arg(long, conflicts_with_all = ["follow", "keys_only", "reverse"])]
    #[arg(conflicts_with_all = ["consistency", "bookmark", "node", "header"])]
    pub scheduled: bool,
    /// After the rows, print each change as it arrives
    #[arg(long, conflicts_with_all = ["from", "to"])]
    pub follow: bool,
    /// Print only the keys, escaped as in the format full. Nodes don't send the values
    #[arg(long, conflicts_with_all = ["follow", "format"])]
    pub keys_only: bool,
    /// Print the same range from its last key to its first
    #[arg(long, conflicts_with = "follow")]
    pub reverse: bool,
    /// How the keys are written.
    #[command(flatten)]
    pub key_form: KeyForm,
    /// Which node answers, and how fresh the answer is.
    #[command(flatten)]
    pub source: RowSource,
    /// How to print rows [default: full; json with --output json]
    #[arg(long, value_enum)]
    pub format: Option<Show>,
}

/// Which node answers, and how fresh the answer is.
#[derive(Debug, Args)]
pub struct RowSource {
    /// How fresh the answer must be: linearizable (everything acknowledged before), bounded:TIME (at
    /// most that old: bounded:500ms), eventual (whatever the node has), or log (the log's own level)
    #[arg(long, value_name = "LEVEL", default_value = "log", value_parser = parse_consistency)]
    pub consistency: Consistency,
    /// Wait until the table has reached this bookmark, which a write or a read at any site has reported
    #[arg(long, value_name = "INCARNATION:OFFSET")]
    pub bookmark: Option<Bookmark>,
    /// Read from this node only: its address, or with the permission observe its id
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Print to stderr which node answered, how fresh the answer is, and its bookmark
    #[arg(long = "freshness", visible_alias = "header")]
    pub header: bool,
}

/// How keys are written on the command line.
#[derive(Clone, Copy, Debug, Args)]
pub struct KeyForm {
    /// Each KEY is hexadecimal, like key_hex in JSON
    #[arg(long)]
    key_hex: bool,
}

impl KeyForm {
    /// The bytes of a key.
    ///
    /// # Errors
    /// It should be hexadecimal, and is not.
    pub fn bytes(self, written: &OsString) -> Result<Bytes, Failure> {
        if !self.key_hex {
            return Ok(Bytes::copy_from_slice(written.as_bytes()));
        }
        written.to_str().and_then(units::unhex).map(Bytes::from).ok_or_else(|| {
            Failure::usage(format!("the key {written:?} is not hexadecimal"))
                .advise("write two digits for each byte, such as 00ff, or leave out --key-hex")
        })
    }
}

pub(super) fn parse_header(text: &str) -> Result<(String, Bytes), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned().into())),
        _ => Err("write NAME=VALUE, such as trace=a1".into()),
    }
}
