//! Reads an input as text in UTF-8.

use std::io::{self, BufReader, Cursor, Read};

use super::{ambiguous::Ambiguous, compressed, split::READ_BYTES};

/// The text encoding of an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Encoding {
    /// UTF-8, or UTF-16 with a byte order mark
    #[default]
    Auto,
    /// The same, also with --format whole
    #[value(name = "utf-8")]
    Utf8,
    /// UTF-16, little endian, which Windows calls Unicode
    #[value(name = "utf-16le")]
    Utf16Le,
    /// UTF-16, big endian
    #[value(name = "utf-16be")]
    Utf16Be,
    /// What Excel saves as CSV in Western languages; it includes the letters of Latin-1
    #[value(name = "windows-1252", aliases = ["cp1252", "latin1", "latin-1"])]
    Windows1252,
    /// The bytes unchanged, including a byte order mark and carriage returns
    Raw,
}

impl Encoding {
    /// What an input without a byte order mark is converted from.
    pub(super) fn converted(self) -> Option<&'static quorate_text::Encoding> {
        match self {
            Self::Auto | Self::Utf8 | Self::Raw => None,
            Self::Utf16Le => Some(quorate_text::UTF_16LE),
            Self::Utf16Be => Some(quorate_text::UTF_16BE),
            Self::Windows1252 => Some(quorate_text::WINDOWS_1252),
        }
    }
}

/// The longest signature of a compressed file, which is longer than any byte order mark.
const HEAD_BYTES: usize = 10;

type Input = Box<dyn Read + Send>;

/// The text of `input`. Nothing is read yet.
#[must_use]
pub fn text(input: Input, encoding: Encoding) -> Input {
    match encoding {
        Encoding::Raw => input,
        _ => Box::new(Text { unopened: Some(input), encoding, text: Box::new(io::empty()) }),
    }
}

/// A line without the carriage return of a Windows line end. Its line feed is gone already.
#[must_use]
pub fn without_carriage_return(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}

struct Text {
    unopened: Option<Input>,
    encoding: Encoding,
    text: Input,
}

impl Read for Text {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if let Some(input) = self.unopened.take() {
            self.text = open(input, self.encoding)?;
        }
        self.text.read(out)
    }
}

fn open(mut input: Input, encoding: Encoding) -> io::Result<Input> {
    let mut head = vec![0; READ_BYTES];
    let mut length = 0;
    // No signature has the end of a record in it, so a short first record doesn't wait for more.
    while length < HEAD_BYTES && memchr::memchr2(b'\n', 0, &head[..length]).is_none() {
        match input.read(&mut head[length..]) {
            Ok(0) => {
                // A terminal reports its end only once.
                input = Box::new(io::empty());
                break;
            }
            Ok(more) => length += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    head.truncate(length);
    if let Some(format) = compressed::format_of(&head) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, Ambiguous::Compressed(format)));
    }
    quorate_text::reader(Cursor::new(head).chain(BufReader::new(input)), encoding.converted())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::split::tests::Pieces;

    /// Reads an input that arrives byte by byte.
    fn read(input: &'static [u8], encoding: Encoding) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        text(Box::new(Pieces(input, vec![1], 0)), encoding).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    #[test]
    fn a_mark_is_honoured_unless_the_bytes_are_raw() {
        let table: [(&[u8], &[u8]); 5] = [
            (b"\xef\xbb\xbfa", b"a"),
            (b"\xff\xfea\0\n\0", b"a\n"),
            (b"\xfe\xff\0a", b"a"),
            (b"\xef\xbb", b"\xef\xbb"),
            (b"caf\xe9", b"caf\xe9"),
        ];
        for (input, want) in table {
            assert_eq!(read(input, Encoding::Auto).unwrap(), want);
            assert_eq!(read(input, Encoding::Raw).unwrap(), input);
        }
    }

    #[test]
    fn a_compressed_file_is_refused_by_name() {
        let table: [(&[u8], &str); 4] = [
            (b"\x1f\x8b\x08\0\n", "gzip"),
            (b"\x28\xb5\x2f\xfd", "zstd"),
            (b"BZh91AY&SY", "bzip2"),
            (b"PK\x03\x04", "zip"),
        ];
        for (input, name) in table {
            for encoding in [Encoding::Auto, Encoding::Windows1252] {
                let error = read(input, encoding).unwrap_err();
                assert_eq!(error.to_string(), format!("it is compressed with {name}"));
            }
            assert_eq!(read(input, Encoding::Raw).unwrap(), input);
        }
        assert!(read(b"BZh1 is text", Encoding::Auto).is_ok());
    }

    #[test]
    fn a_short_first_line_does_not_wait_for_more() {
        struct Silent;
        impl Read for Silent {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                panic!("it would block")
            }
        }
        let mut text = text(Box::new((&b"a\n"[..]).chain(Silent)), Encoding::Auto);
        assert_eq!(text.read(&mut [0; 64]).unwrap(), 2);
    }
}
