//! CSV, converted to records in JSON so that batching and resuming work as for any other input.
//!
//! `rows` reads the cells, and `columns` makes a record of them. Each record is written on the line
//! where its row begins, so later errors have the line numbers of the user's file.

mod columns;
mod lines;
mod rows;
#[cfg(test)]
mod tests;

use std::{
    collections::VecDeque,
    io::{self, Read},
};

use clap::Args;

use self::{columns::Columns, rows::Rows};
use super::record::parse_separator;

/// The options of `--format csv`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub struct CsvArgs {
    /// The character between cells; \t is a tab [default: the comma, semicolon, tab or | in the
    /// first row]
    #[arg(long, value_name = "CHARACTER", value_parser = parse_delimiter)]
    #[arg(help_heading = "CSV options")]
    pub delimiter: Option<u8>,
    /// The names of the columns, separated by commas, if the first row doesn't have them
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = "CSV options")]
    pub columns: Vec<String>,
    /// Ignore this many lines at the start, such as a title
    #[arg(long, value_name = "N", default_value_t = 0, help_heading = "CSV options")]
    pub skip_lines: u64,
}

/// Where a row has its key.
#[derive(Clone, Debug)]
pub enum Key {
    None,
    /// In the column with this name.
    Column(String),
    /// Before the first delimiter, which is this one. No row names the columns.
    FirstCell(u8),
}

/// The byte of `text`, if it can separate cells.
#[must_use]
pub fn delimiter(text: &[u8]) -> Option<u8> {
    match text {
        [byte] if byte.is_ascii() && !b"\"\r\n".contains(byte) => Some(*byte),
        _ => None,
    }
}

fn parse_delimiter(text: &str) -> Result<u8, String> {
    delimiter(parse_separator(text)?.as_bytes())
        .ok_or_else(|| "use one ASCII character, such as ';' or '\\t'".to_owned())
}

type Input = Box<dyn Read + Send>;

/// Converts `input`, which is UTF-8.
#[must_use]
pub fn to_json(input: Input, args: CsvArgs, key: Key) -> Input {
    let delimiter = match key {
        Key::FirstCell(delimiter) => Some(delimiter),
        Key::None | Key::Column(_) => args.delimiter,
    };
    Box::new(Converter {
        rows: Rows::new(input, delimiter, args.skip_lines),
        columns: Columns::new(args.columns, key),
        json: VecDeque::new(),
        line: 1,
        failed: None,
    })
}

struct Converter {
    rows: Rows,
    columns: Columns,
    /// Converted, and not returned yet.
    json: VecDeque<u8>,
    /// The line on which `json` ends.
    line: u64,
    /// The error that follows `json`.
    failed: Option<io::Error>,
}

impl Converter {
    /// Converts one record, and as many more as it can without waiting for input.
    fn convert(&mut self, max_bytes: usize) -> io::Result<()> {
        while self.json.is_empty() || (self.json.len() < max_bytes && self.rows.has_buffered()) {
            let Some(row) = self.rows.read()? else { break };
            let record = self.columns.record(&row).map_err(|why| invalid(row.line, &why))?;
            let Some(record) = record else { continue };
            self.json.extend((self.line..row.line).map(|_| b'\n'));
            self.json.extend(record.as_bytes());
            self.json.push_back(b'\n');
            self.line = row.line + 1;
        }
        Ok(())
    }
}

impl Read for Converter {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.json.is_empty() && self.failed.is_none() {
            self.failed = self.convert(out.len()).err();
        }
        match self.failed.take_if(|_| self.json.is_empty()) {
            Some(error) => Err(error),
            None => self.json.read(out),
        }
    }
}

fn invalid(line: u64, why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("line {line}: {why}"))
}
