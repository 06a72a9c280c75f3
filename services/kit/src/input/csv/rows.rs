//! Reads the rows of a CSV file.
//!
//! The `csv` crate accepts any input: after a quote that is never closed, the rest of the file is one
//! cell. So the text of each row is kept, and compared with its cells.

use std::io;

use csv::{ByteRecord, ReaderBuilder, StringRecord};

use super::{Input, invalid, lines::Lines};

const DELIMITERS: [u8; 4] = *b",;\t|";

/// A row in which at least one cell is not blank.
pub(super) struct Row<'a> {
    /// Where it begins, from 1.
    pub line: u64,
    pub cells: StringRecord,
    /// As it was written, without its line end.
    text: &'a [u8],
}

impl Row<'_> {
    /// The text after the first delimiter, as it was written.
    pub fn after_first_cell(&self) -> &[u8] {
        let rest = after_cell(self.text, self.cells[0].as_bytes()).expect("the row was checked");
        rest.get(1..).unwrap_or_default()
    }
}

pub(super) struct Rows {
    /// The input, until its first lines were examined.
    unopened: Option<Lines>,
    reader: Option<csv::Reader<Lines>>,
    /// `None` after the first row if that has only one cell.
    delimiter: Option<u8>,
    skip_lines: u64,
    text: Vec<u8>,
}

impl Rows {
    pub fn new(input: Input, delimiter: Option<u8>, skip_lines: u64) -> Self {
        let unopened = Some(Lines::new(input));
        Self { unopened, reader: None, delimiter, skip_lines, text: Vec::new() }
    }

    /// Whether another line has arrived completely.
    pub fn has_buffered(&self) -> bool {
        let waiting = self.reader.as_ref().map(|reader| reader.get_ref().waiting());
        waiting.unwrap_or_default().trim_ascii_start().iter().any(is_line_end)
    }

    /// The next row; `None` at the end.
    pub fn read(&mut self) -> io::Result<Option<Row<'_>>> {
        if let Some(lines) = self.unopened.take() {
            self.reader = Some(self.open(lines)?);
        }
        let Some(reader) = &mut self.reader else { return Ok(None) };
        loop {
            let mut cells = ByteRecord::new();
            let start = reader.position().byte();
            if !reader.read_byte_record(&mut cells).map_err(io_error)? {
                return Ok(None);
            }
            let length = (reader.position().byte() - start) as usize;
            let lines = reader.get_mut();
            let blank = lines.waiting()[..length].iter().take_while(|b| is_line_end(b)).count();
            lines.pass(blank);
            let line = lines.line;
            lines.waiting()[..length - blank].clone_into(&mut self.text);
            lines.pass(length - blank);
            while self.text.pop_if(|byte| is_line_end(byte)).is_some() {}
            let cells = checked(cells, &self.text, self.delimiter);
            let cells = cells.map_err(|why| invalid(line, why))?;
            if !cells.as_slice().trim().is_empty() {
                return Ok(Some(Row { line, cells, text: &self.text }));
            }
        }
    }

    /// Passes the lines before the first row, and chooses the delimiter.
    fn open(&mut self, mut lines: Lines) -> io::Result<csv::Reader<Lines>> {
        let length = lines.find(is_line_end)?;
        if lines.waiting()[..length].contains(&0) {
            let why = format!("{}; save it as \"CSV UTF-8\"", quorate_text::ZERO_BYTE);
            return Err(invalid(1, &why));
        }
        loop {
            let length = lines.find(is_line_end)?;
            match &lines.waiting()[..length] {
                [] => break,
                _ if lines.line <= self.skip_lines => {}
                // Excel reads such a line, so programs that export for it write one.
                [b's', b'e', b'p', b'=', byte, b'\r' | b'\n'] => {
                    self.delimiter = self.delimiter.or(super::delimiter(&[*byte]));
                }
                line if line.trim_ascii().is_empty() => {}
                _ => break,
            }
            lines.pass(length);
        }
        if self.delimiter.is_none() {
            self.delimiter = detect(&mut lines)?;
        }
        Ok(ReaderBuilder::new()
            .delimiter(self.delimiter.unwrap_or(b','))
            .has_headers(false)
            .flexible(true)
            .from_reader(lines))
    }
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// Keeps the kind of an error of the input, which tells invalid text from a failed read.
fn io_error(error: csv::Error) -> io::Error {
    match error.kind() {
        csv::ErrorKind::Io(cause) => io::Error::new(cause.kind(), cause.to_string()),
        _ => error.into(),
    }
}

/// The delimiter that the first row has most often outside of quotes.
fn detect(lines: &mut Lines) -> io::Result<Option<u8>> {
    let mut counts = DELIMITERS.map(|delimiter| (0, delimiter));
    let mut is_quoted = false;
    // In the middle of a cell without quotes, a quote is text, as in 24" screen.
    let mut may_open = true;
    lines.find(|byte| {
        if *byte == b'"' && (is_quoted || may_open) {
            is_quoted = !is_quoted;
        } else if !is_quoted {
            let found = counts.iter_mut().find(|(_, delimiter)| delimiter == byte);
            may_open = found.is_some();
            if let Some((count, _)) = found {
                *count += 1;
            }
        }
        !is_quoted && is_line_end(byte)
    })?;
    counts.sort_unstable();
    match counts {
        [.., (0, _)] => Ok(None),
        [.., (fewer, _), (most, delimiter)] if fewer < most => Ok(Some(delimiter)),
        [.., (_, one), (_, other)] => {
            let either = format!("{:?} or {:?}", char::from(one), char::from(other));
            Err(invalid(lines.line, &format!("{either} could separate the cells; use --delimiter")))
        }
    }
}

fn checked(
    cells: ByteRecord,
    text: &[u8],
    delimiter: Option<u8>,
) -> Result<StringRecord, &'static str> {
    let is_one_quoted_cell = text.starts_with(b"\"") && after_cell(text, &cells[0]) == Some(&[]);
    if delimiter.is_none() && !is_one_quoted_cell && text.iter().any(|b| DELIMITERS.contains(b)) {
        return Err("it seems to have several cells, but the first row has one; if that is a \
                    title, use --skip-lines, and otherwise --delimiter");
    }
    let mut rest = text;
    for cell in &cells {
        let after = after_cell(rest, cell).ok_or(
            "a cell begins with a quote, but doesn't end with one; inside quotes, write \" as \"\"",
        )?;
        rest = after.get(1..).unwrap_or_default();
    }
    StringRecord::from_byte_record(cells).map_err(|_| {
        "it is not UTF-8; save it as \"CSV UTF-8\", or if it is from Excel in a Western language, \
         use --encoding windows-1252"
    })
}

/// What follows `cell` in `text`. `None` unless its quotes are as RFC 4180, section 2, requires.
fn after_cell<'a>(text: &'a [u8], cell: &[u8]) -> Option<&'a [u8]> {
    let Some(mut rest) = text.strip_prefix(b"\"") else { return text.get(cell.len()..) };
    for part in cell.split_inclusive(|byte| *byte == b'"') {
        rest = rest.strip_prefix(part)?;
        if part.ends_with(b"\"") {
            rest = rest.strip_prefix(b"\"")?;
        }
    }
    rest.strip_prefix(b"\"")
}
