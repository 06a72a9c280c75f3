//! Prints records, and the rows of tables, to stdout.
//!
//! A terminal takes control characters as commands, so no format sends it one from a record. A file or
//! a pipe gets values unchanged.

use std::{
    fs::File,
    io::{self, BufWriter, IsTerminal, Write},
    os::fd::AsFd,
};

use clap::ValueEnum;
use quorate_client::{
    ReadBatch, ReadRecord, Record, RecordDetails,
    schedule::Scheduled,
    table::{Row, RowVersion},
};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;

use super::{json_text, stdout_failed, units};
use crate::exit::Failure;

/// Large enough to write many records with one system call.
const BUFFER_BYTES: usize = 256 << 10;

/// How a record is written to stdout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Show {
    /// The value, and a line feed; on a terminal, control characters are escaped
    Value,
    /// Only the bytes of the value; on a terminal, control characters are escaped
    Raw,
    /// Offset, time, key and value, separated by tabs
    Full,
    /// One JSON object per line, with everything that the record has; quorate append --format json
    /// takes it
    #[value(alias = "jsonl")]
    Json,
}

/// Writes records in one of the formats.
pub struct RecordWriter<W: Write> {
    out: BufWriter<W>,
    show: Show,
    written: u64,
    partition: Option<u32>,
    /// That of the next row.
    version: Option<RowVersion>,
    is_terminal: bool,
}

// Not generic, so that the work for each record is compiled and optimized in this crate.
impl RecordWriter<File> {
    /// A writer to stdout, without the standard library's line buffering.
    ///
    /// # Errors
    /// Stdout is closed.
    pub fn stdout(show: Show) -> Result<Self, Failure> {
        super::keep_stdout_private();
        let fd = io::stdout().as_fd().try_clone_to_owned().map_err(|e| stdout_failed(&e))?;
        Ok(Self { is_terminal: fd.is_terminal(), ..Self::new(File::from(fd), show) })
    }

    /// Whether the reader of the pipe has ended. Otherwise only a write would find out, and a tail may
    /// have nothing to write for hours.
    #[must_use]
    pub fn is_abandoned(&self) -> bool {
        let mut stdout = [PollFd::new(self.out.get_ref(), PollFlags::empty())];
        poll(&mut stdout, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })) == Ok(1)
            && stdout[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
    }

    /// Writes the records of `batch` that were asked for, at most `limit` of them.
    ///
    /// # Errors
    /// The batch is damaged, or stdout can't be written to.
    pub fn batch(&mut self, batch: &ReadBatch, limit: u64) -> Result<(), Failure> {
        for record in batch.detailed_records().take(usize::try_from(limit).unwrap_or(usize::MAX)) {
            let (record, details) = record?;
            self.record(&record, &details).map_err(|e| stdout_failed(&e))?;
            self.written += 1;
        }
        Ok(())
    }

    /// Writes a row, in the same form as its record. The format `full` marks a deletion.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn row(&mut self, row: Row) -> Result<(), Failure> {
        if row.deleted && matches!(self.show, Show::Full) {
            let time = units::timestamp(row.timestamp_ms);
            let key = key_column(Some(&row.key));
            self.written += 1;
            return writeln!(self.out, "{}\t{time}\t{key}\t\tdeleted", row.offset)
                .map_err(|e| stdout_failed(&e));
        }
        let details = row.details();
        let Row { key, value, headers, offset, timestamp_ms, .. } = row;
        let record = Record { key: Some(key), value, headers };
        let read = ReadRecord { offset, timestamp_ms, record };
        self.record(&read, &details).map_err(|e| stdout_failed(&e))?;
        self.written += 1;
        Ok(())
    }
}

impl<W: Write> RecordWriter<W> {
    /// A writer to `out`.
    pub fn new(out: W, show: Show) -> Self {
        let out = BufWriter::with_capacity(BUFFER_BYTES, out);
        Self { out, show, written: 0, partition: None, version: None, is_terminal: false }
    }

    /// Names the partition of the following records: in JSON, and as a first column of the full format.
    pub fn set_partition(&mut self, partition: Option<u32>) {
        self.partition = partition;
    }

    /// Adds a version to the next row, in JSON.
    pub fn set_version(&mut self, version: RowVersion) {
        self.version = Some(version);
    }

    /// Records written so far.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Writes the key of a row on a line; in JSON, also its offset and time.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn key(&mut self, row: &Row) -> Result<(), Failure> {
        let line = match self.show {
            Show::Json => {
                let mut view = serde_json::json!(KeyView::of(&row.key));
                if let Some(partition) = self.partition {
                    view["partition"] = partition.into();
                }
                view["offset"] = row.offset.into();
                view["timestamp_ms"] = row.timestamp_ms.into();
                self.json(&view)
            }
            _ => escaped(&row.key),
        };
        writeln!(self.out, "{line}").map_err(|e| stdout_failed(&e))?;
        self.written += 1;
        Ok(())
    }

    /// Writes a record that waits, with its id and its due time in the places of offset and time.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn scheduled(&mut self, waiting: &Scheduled) -> Result<(), Failure> {
        let Scheduled { id, due_ms, record, details, .. } = waiting;
        let read = ReadRecord { offset: 0, timestamp_ms: 0, record: record.clone() };
        let written = match self.show {
            Show::Raw | Show::Value => self.record(&read, details),
            Show::Full => {
                let due = units::timestamp(*due_ms);
                let key = key_column(record.key.as_deref());
                writeln!(self.out, "{}\t{due}\t{key}\t{}", escaped(id), escaped(&record.value))
            }
            Show::Json => {
                let partition = Some(waiting.partition);
                let view = RecordView {
                    partition,
                    offset: None,
                    timestamp_ms: None,
                    ..view(&read, details)
                };
                let mut line = serde_json::json!(view);
                match KeyView::of(id) {
                    KeyView::Text(text) => line["id"] = text.into(),
                    KeyView::Hex(hex) => line["id_hex"] = hex.into(),
                }
                line["due_ms"] = (*due_ms).into();
                let line = self.json(&line);
                writeln!(self.out, "{line}")
            }
        };
        written.map_err(|e| stdout_failed(&e))?;
        self.written += 1;
        Ok(())
    }

    /// Writes that a key has lost its row. There is no `offset` if a scan found that out.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn deletion(&mut self, key: &[u8], offset: Option<u64>) -> Result<(), Failure> {
        let line = match self.show {
            Show::Raw => String::new(),
            Show::Value => "\n".into(),
            Show::Full => {
                let offset = offset.map_or("-".into(), |offset| offset.to_string());
                format!("{offset}\t-\t{}\t\tdeleted\n", key_column(Some(key)))
            }
            Show::Json => {
                let view = RecordView {
                    version: None,
                    partition: None,
                    offset,
                    timestamp_ms: None,
                    record_timestamp_ms: None,
                    ttl_ms: None,
                    key: Some(KeyView::of(key)),
                    value: ValueView::Text(""),
                    deleted: true,
                    null_value: false,
                    headers: Vec::new(),
                };
                self.json(&view) + "\n"
            }
        };
        self.out.write_all(line.as_bytes()).map_err(|e| stdout_failed(&e))?;
        self.written += 1;
        Ok(())
    }

    /// Writes what is buffered.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|e| stdout_failed(&e))
    }

    /// Writes one record. Only JSON shows its details.
    pub(crate) fn record(&mut self, read: &ReadRecord, details: &RecordDetails) -> io::Result<()> {
        let record = &read.record;
        match self.show {
            Show::Raw => self.value(&record.value),
            Show::Value => {
                self.value(&record.value)?;
                self.out.write_all(b"\n")
            }
            Show::Full => {
                if let Some(partition) = self.partition {
                    write!(self.out, "{partition}\t")?;
                }
                let time = units::timestamp(read.timestamp_ms);
                let key = key_column(record.key.as_deref());
                writeln!(self.out, "{}\t{time}\t{key}\t{}", read.offset, escaped(&record.value))
            }
            Show::Json => {
                let version = self.version.take().map(|version| version.to_string());
                let view = RecordView { partition: self.partition, version, ..view(read, details) };
                let line = self.json(&view);
                writeln!(self.out, "{line}")
            }
        }
    }

    fn value(&mut self, value: &[u8]) -> io::Result<()> {
        if self.is_terminal && !is_plain_text(value) {
            return self.out.write_all(escaped(value).as_bytes());
        }
        self.out.write_all(value)
    }

    /// JSON itself escapes only the control characters below the space.
    fn json(&self, view: &impl Serialize) -> String {
        let text = json_text(view, false);
        if !self.is_terminal {
            return text;
        }
        let mut shown = String::with_capacity(text.len());
        for c in text.chars() {
            match c.is_control() {
                true => shown.push_str(&format!("\\u{:04x}", u32::from(c))),
                false => shown.push(c),
            }
        }
        shown
    }
}

/// Whether a terminal shows the value, and takes none of it for a command.
fn is_plain_text(value: &[u8]) -> bool {
    let is_shown = |c: char| !c.is_control() || matches!(c, '\n' | '\t');
    std::str::from_utf8(value).is_ok_and(|text| text.chars().all(is_shown))
}

fn key_column(key: Option<&[u8]>) -> String {
    match key {
        None => "-".to_owned(),
        // "-" alone means that there is no key.
        Some(b"-") => "\\x2d".to_owned(),
        Some(key) => escaped(key),
    }
}

/// A record as JSON. Bytes that are not UTF-8 are in the fields `key_hex` and `value_hex`.
#[derive(Serialize)]
struct RecordView<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    /// This and the time can only be absent in [`RecordWriter::deletion`].
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    record_timestamp_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    #[serde(flatten)]
    key: Option<KeyView<'a>>,
    #[serde(flatten)]
    value: ValueView<'a>,
    /// Whether it deletes its key; absent if not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deleted: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    null_value: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<HeaderView<'a>>,
}

#[derive(Serialize)]
enum KeyView<'a> {
    #[serde(rename = "key")]
    Text(&'a str),
    #[serde(rename = "key_hex")]
    Hex(String),
}

impl<'a> KeyView<'a> {
    fn of(key: &'a [u8]) -> Self {
        std::str::from_utf8(key).map_or_else(|_| Self::Hex(units::hex(key)), Self::Text)
    }
}

#[derive(Serialize)]
enum ValueView<'a> {
    #[serde(rename = "value")]
    Text(&'a str),
    #[serde(rename = "value_hex")]
    Hex(String),
}

#[derive(Serialize)]
struct HeaderView<'a> {
    name: &'a str,
    #[serde(flatten)]
    value: ValueView<'a>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    null_value: bool,
}

fn view<'a>(read: &'a ReadRecord, details: &RecordDetails) -> RecordView<'a> {
    let value = |bytes| match std::str::from_utf8(bytes) {
        Ok(text) => ValueView::Text(text),
        Err(_) => ValueView::Hex(units::hex(bytes)),
    };
    RecordView {
        partition: None,
        offset: Some(read.offset),
        version: None,
        timestamp_ms: Some(read.timestamp_ms),
        record_timestamp_ms: details.timestamp_ms,
        ttl_ms: details.ttl_ms,
        key: read.record.key.as_deref().map(KeyView::of),
        value: value(&read.record.value),
        deleted: details.deleted,
        null_value: details.null_value,
        headers: (read.record.headers.iter().enumerate())
            .map(|(at, (name, v))| HeaderView {
                name,
                value: value(v),
                null_value: details.null_headers.binary_search(&at).is_ok(),
            })
            .collect(),
    }
}

/// Text on one line and without tabs: control characters and backslashes are escaped as in C, and
/// bytes that are not UTF-8 as `\xNN`.
#[must_use]
pub fn escaped(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\\' => out.push_str("\\\\"),
                '\n' => out.push_str("\\n"),
                '\r' => out.push_str("\\r"),
                '\t' => out.push_str("\\t"),
                c if c.is_control() => out.extend(c.escape_unicode()),
                c => out.push(c),
            }
        }
        chunk.invalid().iter().for_each(|b| out.push_str(&format!("\\x{b:02x}")));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(show: Show, record: Record) -> String {
        let mut writer = RecordWriter::new(Vec::new(), show);
        let read = ReadRecord { offset: 7, timestamp_ms: 1_795_249_800_123, record };
        writer.record(&read, &RecordDetails::default()).unwrap();
        writer.flush().unwrap();
        String::from_utf8_lossy(writer.out.get_ref()).into_owned()
    }

    #[test]
    fn forms() {
        let record = || Record::new("a\tb").with_key("k").with_header("h", "x");
        let odd = || Record::new(&b"\xff\n"[..]);
        let table = [
            (Show::Value, record(), "a\tb\n"),
            (Show::Raw, record(), "a\tb"),
            (Show::Full, record(), "7\t2026-11-21T08:30:00.123Z\tk\ta\\tb\n"),
            (Show::Full, Record::new("v").with_key("-"), "7\t2026-11-21T08:30:00.123Z\t\\x2d\tv\n"),
            (Show::Full, odd(), "7\t2026-11-21T08:30:00.123Z\t-\t\\xff\\n\n"),
            (
                Show::Json,
                record(),
                "{\"offset\":7,\"timestamp_ms\":1795249800123,\"key\":\"k\",\"value\":\"a\\tb\",\
                 \"headers\":[{\"name\":\"h\",\"value\":\"x\"}]}\n",
            ),
            (
                Show::Json,
                odd(),
                "{\"offset\":7,\"timestamp_ms\":1795249800123,\"value_hex\":\"ff0a\"}\n",
            ),
        ];
        for (show, record, want) in table {
            assert_eq!(shown(show, record), want, "{show:?}");
        }
    }

    #[test]
    fn no_format_sends_a_terminal_a_control_character() {
        let text = "\x1b[2J\u{9b}\x7f\r";
        let record = Record::new(text).with_key(text).with_header(text, text);
        let read = ReadRecord { offset: 7, timestamp_ms: 0, record };
        for &show in Show::value_variants() {
            let mut writer =
                RecordWriter { is_terminal: true, ..RecordWriter::new(Vec::new(), show) };
            writer.record(&read, &RecordDetails::default()).unwrap();
            writer.deletion(text.as_bytes(), None).unwrap();
            writer.flush().unwrap();
            let written = writer.out.get_ref();
            assert!(is_plain_text(written), "{show:?}: {written:?}");
            if show == Show::Json {
                let line = written.split(|byte| *byte == b'\n').next().unwrap();
                assert_eq!(
                    serde_json::from_slice::<serde_json::Value>(line).unwrap()["value"],
                    text
                );
            }
        }
        assert_eq!(shown(Show::Raw, read.record), text, "a pipe gets the bytes");
    }

    #[test]
    fn a_deletion_differs_from_an_empty_value_and_may_lack_an_offset() {
        let table = [
            (Show::Full, Some(7), "7\t-\tk\t\tdeleted\n"),
            (Show::Full, None, "-\t-\tk\t\tdeleted\n"),
            (Show::Json, Some(7), "{\"offset\":7,\"key\":\"k\",\"value\":\"\",\"deleted\":true}\n"),
            (Show::Json, None, "{\"key\":\"k\",\"value\":\"\",\"deleted\":true}\n"),
        ];
        for (show, offset, want) in table {
            let mut writer = RecordWriter::new(Vec::new(), show);
            writer.deletion(b"k", offset).unwrap();
            writer.flush().unwrap();
            assert_eq!(String::from_utf8_lossy(writer.out.get_ref()), want);
        }
    }

    #[test]
    fn escapes() {
        for (bytes, want) in [
            (&b"plain \xc3\xbc"[..], "plain ü"),
            (b"a\\\r\n", "a\\\\\\r\\n"),
            (b"\x00\xc3", "\\u{0}\\xc3"),
        ] {
            assert_eq!(escaped(bytes), want);
        }
    }
}
