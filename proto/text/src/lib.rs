//! Turns the bytes of a file, a pipe or a request into UTF-8.
//!
//! A byte order mark decides the encoding, and is removed. Without one, the caller's choice decides, or
//! else the bytes stay as they are. Nothing is guessed, and no character is replaced.

use std::{
    borrow::Cow,
    io::{self, BufRead, BufReader, Read},
};

use encoding_rs::UTF_8;
pub use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};
use encoding_rs_io::DecodeReaderBytesBuilder;
use memchr::{memchr_iter, memmem};

/// Converts a stream. Bytes that need no conversion are passed on unchecked.
///
/// If the input has a byte order mark, its first buffer must hold all of the mark.
///
/// # Errors
/// The input can't be read. The reader fails with [`io::ErrorKind::InvalidData`] at a character that it
/// can't convert.
pub fn reader<'a>(
    mut input: impl BufRead + Send + 'a,
    chosen: Option<&'static Encoding>,
) -> io::Result<Box<dyn Read + Send + 'a>> {
    // The library waits for three bytes, which would hold back a pipe's short first line.
    let Some(encoding) = encoding_of(input.fill_buf()?, chosen) else { return Ok(Box::new(input)) };
    let converted = (encoding != UTF_8).then_some(encoding);
    let text = DecodeReaderBytesBuilder::new()
        .encoding(converted)
        .utf8_passthru(true)
        .strip_bom(true)
        .build(input);
    Ok(match converted {
        Some(encoding) => Box::new(Unreplaced { text: BufReader::new(text), encoding, line: 1 }),
        None => Box::new(text),
    })
}

/// Converts a whole text. Errors quote nothing from it, because it may be a secret.
///
/// # Errors
/// It is not valid in its encoding, or its first line has a zero byte.
pub fn decode<'a>(bytes: &'a [u8], chosen: Option<&'static Encoding>) -> io::Result<Cow<'a, str>> {
    let not_utf8 = |text: &[u8], error: std::str::Utf8Error| {
        let line = 1 + memchr_iter(b'\n', &text[..error.valid_up_to()]).count();
        invalid(format!("line {line} is not UTF-8; save the text as UTF-8"))
    };
    // Most bodies of requests need no conversion, and so no copy.
    if encoding_of(bytes, chosen).is_none() {
        refuse_zero_byte(bytes)?;
        return str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| not_utf8(bytes, error));
    }
    let mut text = Vec::with_capacity(bytes.len());
    reader(bytes, chosen)?.read_to_end(&mut text)?;
    refuse_zero_byte(&text)?;
    let text = String::from_utf8(text);
    text.map(Cow::Owned).map_err(|error| not_utf8(error.as_bytes(), error.utf8_error()))
}

/// Why a text whose first line has a zero byte is refused. Such a text can be valid UTF-8.
pub const ZERO_BYTE: &str =
    "it has a zero byte, so it may be UTF-16 without a byte order mark, UTF-32, or binary data";

fn refuse_zero_byte(text: &[u8]) -> io::Result<()> {
    match memchr::memchr2(b'\n', 0, text) {
        Some(at) if text[at] == 0 => Err(invalid(format!("{ZERO_BYTE}; save the text as UTF-8"))),
        _ => Ok(()),
    }
}

fn encoding_of(head: &[u8], chosen: Option<&'static Encoding>) -> Option<&'static Encoding> {
    Encoding::for_bom(head).map(|(marked, _)| marked).or(chosen)
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Ends a converted text with an error at its first U+FFFD. The library writes that character for
/// invalid input, and has no other way to report it.
struct Unreplaced<R> {
    /// The library fills a buffer of this size with whole characters.
    text: BufReader<R>,
    encoding: &'static Encoding,
    line: usize,
}

impl<R: Read> Read for Unreplaced<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let text = self.text.fill_buf()?;
        let mut valid = match memmem::find(text, "\u{fffd}".as_bytes()) {
            Some(0) => {
                return Err(invalid(format!(
                    "line {} is not valid {}, or has the replacement character U+FFFD; save the text as UTF-8",
                    self.line,
                    self.encoding.name()
                )));
            }
            Some(at) => &text[..at],
            None => text,
        };
        let length = valid.read(out)?;
        self.line += memchr_iter(b'\n', &out[..length]).count();
        self.text.consume(length);
        Ok(length)
    }
}

#[cfg(test)]
mod tests;
