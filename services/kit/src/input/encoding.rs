//! Converts text to UTF-8.
//!
//! A reader around the input. The first bytes show whether to convert it; if not, it is read directly
//! into the caller's buffer.

use std::io::{self, Read};

/// The text encoding of an input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Encoding {
    /// UTF-16 if there is a byte order mark for it; otherwise the bytes unchanged
    #[default]
    Auto,
    /// UTF-8, without a byte order mark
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
    /// The bytes unchanged
    Raw,
}

impl Encoding {
    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Utf8 => "utf-8",
            Self::Utf16Le => "utf-16le",
            Self::Utf16Be => "utf-16be",
            Self::Windows1252 => "windows-1252",
            Self::Raw => "raw",
        }
    }
}

/// The byte order mark in UTF-8.
pub const MARK: &[u8] = b"\xef\xbb\xbf";

/// Convert this many bytes at a time.
const PIECE_BYTES: usize = 64 << 10;

/// Reads an input as text.
pub struct Text<R> {
    input: R,
    encoding: Encoding,
    /// Whether to leave out a byte order mark in UTF-8.
    without_mark: bool,
    /// See [`Text::of_json`].
    json: bool,
    state: State,
}

enum State {
    /// Nothing was read yet.
    Start,
    /// The input is passed on unchanged.
    Plain,
    Converted(Converter),
}

impl<R: Read> Text<R> {
    /// A reader at the start of `input`. `without_mark`: leave out a byte order mark in UTF-8 even if
    /// the encoding is not given.
    pub fn new(input: R, encoding: Encoding, without_mark: bool) -> Self {
        let without_mark = without_mark || encoding == Encoding::Utf8;
        Self { input, encoding, without_mark, json: false, state: State::Start }
    }

    /// A reader of JSON, in which UTF-16 is recognized even without a byte order mark: the first
    /// character is ASCII (RFC 4627, section 3).
    pub fn of_json(input: R, encoding: Encoding) -> Self {
        Self { json: true, ..Self::new(input, encoding, true) }
    }

    /// Reads the first bytes and chooses the state. Returns how much text is in `out`.
    fn start(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut have = self.input.read(out)?;
        // A mark may arrive in pieces. Waits only if the input begins like one.
        let undecided = |head: &[u8]| {
            begins_a_mark(head) || (self.json && (head.len() < 2 || head.contains(&0)))
        };
        while have > 0 && have < 4 && have < out.len() && undecided(&out[..have]) {
            match self.input.read(&mut out[have..]) {
                Ok(0) => break,
                Ok(more) => have += more,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        let head = &out[..have];
        let (high_first, mark) = match self.encoding {
            Encoding::Raw => (None, 0),
            Encoding::Windows1252 if !matches!(head, [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..]) => {
                (Some(false), 0)
            }
            // A byte order mark proves that it is not Windows-1252.
            Encoding::Auto | Encoding::Utf8 | Encoding::Windows1252 => match head {
                [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(utf32()),
                [_, 0, 0, 0, ..] | [0, 0, 0, 1..=255, ..] if self.json => return Err(utf32()),
                [1..=255, 0, ..] if self.json => (Some(false), 0),
                [0, 1..=255, ..] if self.json => (Some(true), 0),
                [0xff, 0xfe, ..] => (Some(false), 2),
                [0xfe, 0xff, ..] => (Some(true), 2),
                _ if self.without_mark && head.starts_with(MARK) => (None, MARK.len()),
                _ => (None, 0),
            },
            Encoding::Utf16Le => (Some(false), if head.starts_with(b"\xff\xfe") { 2 } else { 0 }),
            Encoding::Utf16Be => (Some(true), if head.starts_with(b"\xfe\xff") { 2 } else { 0 }),
        };
        let Some(high_first) = high_first else {
            self.state = State::Plain;
            out.copy_within(mark..have, 0);
            // Returning 0 would mean the end of the input, but only the mark was read.
            return if have > 0 && have == mark { self.read(out) } else { Ok(have - mark) };
        };
        let mut converter = Converter { high_first, ..Converter::default() };
        converter.is_windows_1252 = self.encoding == Encoding::Windows1252 && mark == 0;
        converter.consumed = mark as u64;
        converter.take(&out[mark..have])?;
        self.state = State::Converted(converter);
        if have == 0 { Ok(0) } else { self.read(out) }
    }
}

impl Text<Box<dyn Read + Send>> {
    /// Hides the type, so that decoding is compiled and optimized in this crate.
    #[must_use]
    #[inline(never)]
    pub fn boxed(self) -> Box<dyn Read + Send> {
        Box::new(self)
    }
}

impl<R: Read> Read for Text<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match &mut self.state {
            State::Plain => self.input.read(out),
            State::Start => self.start(out),
            State::Converted(converter) => converter.read(&mut self.input, out),
        }
    }
}

/// Whether `bytes` could be an incomplete byte order mark.
fn begins_a_mark(bytes: &[u8]) -> bool {
    matches!(bytes, [0xff] | [0xff, 0xfe] | [0xff, 0xfe, 0] | [0xfe] | [0xef] | [0xef, 0xbb])
}

/// Only 32 bytes differ from the code points of Unicode.
fn windows_1252(byte: u8) -> char {
    const FROM_0X80: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
    let special = byte.checked_sub(0x80).and_then(|index| FROM_0X80.chars().nth(index.into()));
    special.unwrap_or(char::from(byte))
}

fn utf32() -> io::Error {
    invalid("it is UTF-32, which is not supported; convert it with iconv -f UTF-32 -t UTF-8".into())
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

/// Converts UTF-16 or Windows-1252 to UTF-8 piece by piece.
#[derive(Default)]
struct Converter {
    is_windows_1252: bool,
    high_first: bool,
    /// `text[at..]` is converted and not returned yet.
    text: String,
    at: usize,
    /// The first byte of a code unit, if the second one was not read yet.
    half: Option<u8>,
    /// The first half of a surrogate pair, if the second one was not read yet.
    pair: Option<u16>,
    /// How many bytes of the input were read.
    consumed: u64,
}

impl Converter {
    fn read(&mut self, input: &mut impl Read, out: &mut [u8]) -> io::Result<usize> {
        while self.at == self.text.len() {
            self.text.clear();
            self.at = 0;
            let mut piece = [0; PIECE_BYTES];
            let have = input.read(&mut piece)?;
            if have == 0 {
                return match (self.half, self.pair) {
                    (None, None) => Ok(0),
                    _ => Err(self.wrong("ends in the middle of a character")),
                };
            }
            self.take(&piece[..have])?;
        }
        let left = &self.text.as_bytes()[self.at..];
        let length = left.len().min(out.len());
        out[..length].copy_from_slice(&left[..length]);
        self.at += length;
        Ok(length)
    }

    fn take(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.is_windows_1252 {
            self.text.extend(bytes.iter().copied().map(windows_1252));
            return Ok(());
        }
        for &byte in bytes {
            self.consumed += 1;
            let Some(first) = self.half.take() else {
                self.half = Some(byte);
                continue;
            };
            let pair = [first, byte];
            let unit =
                if self.high_first { u16::from_be_bytes(pair) } else { u16::from_le_bytes(pair) };
            let decoded = match self.pair.take() {
                Some(first) => char::decode_utf16([first, unit]).next(),
                None if (0xd800..0xdc00).contains(&unit) => {
                    self.pair = Some(unit);
                    continue;
                }
                None => char::decode_utf16([unit]).next(),
            };
            match decoded {
                Some(Ok(c)) => self.text.push(c),
                _ => return Err(self.wrong("has half a character")),
            }
        }
        Ok(())
    }

    fn wrong(&self, what: &str) -> io::Error {
        invalid(format!(
            "it is not valid UTF-16: it {what} at byte {}; --encoding raw appends the bytes unchanged",
            self.consumed
        ))
    }
}

/// Whether an input is probably UTF-16 without a byte order mark, based on its first line (up to the
/// byte 0x0A) and the byte `following` that. In UTF-16, the zero bytes of Latin letters, spaces and
/// line ends are all in the same half of the code units. Split at 0x0A bytes, such a text would be
/// destroyed.
#[must_use]
pub fn unmarked_utf16(line: &[u8], following: Option<u8>) -> Option<Encoding> {
    let zero_at = |parity: usize| line.iter().skip(parity).step_by(2).any(|b| *b == 0);
    match (line.len() % 2, zero_at(0), zero_at(1)) {
        // h 0 i 0 | \n 0
        (0, false, true) if following == Some(0) => Some(Encoding::Utf16Le),
        // 0 h 0 i 0 | \n
        (1, true, false) if line.len() > 1 && line.last() == Some(&0) => Some(Encoding::Utf16Be),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::input::split::tests::Pieces;

    fn text(input: impl Read, encoding: Encoding, without_mark: bool) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        Text::new(input, encoding, without_mark).read_to_end(&mut out).map(|_| out)
    }

    fn utf16(text: &str, high_first: bool) -> Vec<u8> {
        let bytes = |unit: u16| if high_first { unit.to_be_bytes() } else { unit.to_le_bytes() };
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn the_mark_shows_the_encoding() {
        use Encoding::{Auto, Raw, Utf8, Utf16Be, Utf16Le};
        let table: [(&[u8], Encoding, bool, &[u8]); 14] = [
            (b"", Auto, true, b""),
            (b"a", Auto, true, b"a"),
            (b"\xef\xbb\xbfa", Auto, false, b"\xef\xbb\xbfa"),
            (b"\xef\xbb\xbfa", Auto, true, b"a"),
            (b"\xef\xbb\xbf", Auto, true, b""),
            (b"\xef\xbb", Auto, true, b"\xef\xbb"),
            (b"\xef\xbb\xbfa", Utf8, true, b"a"),
            (b"\xff\xfea\0\n\0", Auto, false, b"a\n"),
            (b"\xff\xfe", Auto, false, b""),
            (b"\xfe\xff\0a", Auto, false, b"a"),
            (b"\xff\xfea\0", Raw, true, b"\xff\xfea\0"),
            (b"a\0", Utf16Le, true, b"a"),
            (b"\xfe\xff\0a", Utf16Be, true, b"a"),
            (b"\xffa", Auto, true, b"\xffa"),
        ];
        for (input, encoding, without_mark, want) in table {
            let got = text(input, encoding, without_mark).unwrap();
            assert_eq!(got, want, "{input:?} {encoding:?} {without_mark}");
        }
    }

    #[test]
    fn invalid_text_is_refused_with_the_reason() {
        for (input, name) in [
            (&b"\xff\xfe\0\0a\0\0\0"[..], "UTF-32"),
            (b"\0\0\xfe\xff\0\0\0a", "UTF-32"),
            (b"\xff\xfea", "ends in the middle of a character at byte 3"),
            (b"\xff\xfe\0\xd8", "ends in the middle of a character at byte 4"),
            (b"\xff\xfe\0\xd8a\0", "has half a character at byte 6"),
            (b"\xff\xfe\0\xdca\0", "has half a character at byte 4"),
        ] {
            let error = text(input, Encoding::Auto, false).unwrap_err().to_string();
            assert!(error.contains(name), "{input:?}: {error}");
        }
    }

    #[test]
    fn json_in_utf16_needs_no_mark() {
        for high_first in [false, true] {
            let (input, mut got) = (utf16("{\"é\":1}", high_first), String::new());
            let mut text = Text::of_json(Pieces(&input, vec![1], 0), Encoding::Auto);
            text.read_to_string(&mut got).unwrap();
            assert_eq!(got, "{\"é\":1}");
        }
    }

    #[test]
    fn utf16_without_a_mark() {
        let found = |text: &[u8]| {
            let line = text.split(|b| *b == b'\n').next().unwrap();
            unmarked_utf16(line, text.get(line.len() + 1).copied())
        };
        assert_eq!(found(&utf16("h\r\na\r\n", false)), Some(Encoding::Utf16Le));
        assert_eq!(found(&utf16("h\r\na\r\n", true)), Some(Encoding::Utf16Be));
        assert_eq!(found(&utf16("größer als\n", false)), Some(Encoding::Utf16Le));
        assert_eq!(found(&utf16("größer als\n", true)), Some(Encoding::Utf16Be));
        for plain in [&b"h\r\na"[..], b"", b"\n\0", b"\0\n", b"a\0\nb", b"a\0b\0c\n", b"\xff\0\n"] {
            assert_eq!(found(plain), None, "{plain:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// However the operating system delivers the input.
        #[test]
        fn utf16_comes_out_as_utf8(
            want in "\\PC{0,60}",
            high_first: bool,
            cuts in proptest::collection::vec(1usize..9, 1..8),
        ) {
            let marked = utf16(&format!("\u{feff}{want}"), high_first);
            let got = text(Pieces(&marked, cuts.clone(), 0), Encoding::Auto, false).unwrap();
            prop_assert_eq!(&got, want.as_bytes());
        }

        #[test]
        fn raw_bytes_are_unchanged(
            input in proptest::collection::vec(
                prop_oneof![Just(0xff), Just(0xfe), Just(0u8), any::<u8>()], 0..40),
            cuts in proptest::collection::vec(1usize..5, 1..8),
        ) {
            let got = text(Pieces(&input, cuts, 0), Encoding::Raw, true).unwrap();
            prop_assert_eq!(got, input);
        }
    }
}
