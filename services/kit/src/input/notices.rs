//! Points out input that is valid, and is appended as it is, but is probably not what the user means.

use std::sync::mpsc::{self, Receiver, Sender};

use super::{
    compressed,
    encoding::{Encoding, MARK},
    record::{InputRecord, Separator},
    split::Framing,
};

/// Watches the records of an input. Each kind of notice is given once.
#[derive(Default)]
pub struct Notices {
    /// The input's name.
    name: String,
    framing: Framing,
    /// Whether the input is divided as text, and the user did not ask for raw bytes.
    checks_text: bool,
    /// The key separator, until a record lacks it.
    separator: Option<Separator>,
    /// Whether the separator is one of CSV, until a record has quotes.
    checks_quotes: bool,
    from_reader: Option<Receiver<String>>,
    pending: Vec<String>,
}

impl Notices {
    /// For an input with these settings.
    #[must_use]
    pub fn new(
        name: String,
        framing: Framing,
        encoding: Encoding,
        separator: Option<Separator>,
    ) -> Self {
        let checks_text =
            matches!(framing, Framing::Lines | Framing::Null) && encoding != Encoding::Raw;
        let is_of_csv = |text: &Separator| matches!(text.as_bytes(), b"," | b";" | b"\t" | b"|");
        let checks_quotes = checks_text && separator.as_ref().is_some_and(is_of_csv);
        Self { name, framing, checks_text, separator, checks_quotes, ..Self::default() }
    }

    /// Lets a reader that converts the input add notices.
    pub fn sender(&mut self) -> Sender<String> {
        let (sender, receiver) = mpsc::channel();
        self.from_reader = Some(receiver);
        sender
    }

    /// Checks record `number`, counted from 1, which was made of `piece`.
    pub fn check(&mut self, number: u64, piece: &[u8], record: &InputRecord) {
        if self.checks_text && number == 1 {
            self.check_start(piece);
        }
        let (name, record) = (&self.name, &record.record);
        if self.checks_text && self.framing == Framing::Lines && record.value.ends_with(b"\r") {
            self.checks_text = false;
            self.pending.push(format!(
                "{name} has Windows line ends (first on line {number}), and each carriage return \
                 becomes a part of its record; to remove them, pipe the input through tr -d '\\r'"
            ));
        }
        if self.checks_quotes && (piece.starts_with(b"\"") || record.value.starts_with(b"\"")) {
            self.checks_quotes = false;
            self.pending.push(format!(
                "{name}: {} {number} has quotes, which stay in the record and don't protect a \
                 separator; if this is CSV, add --format csv",
                self.framing.unit()
            ));
        }
        if let Some(separator) = self.separator.take_if(|_| record.key.is_none()) {
            self.pending.push(format!(
                "{name}: {} {number} lacks the separator \"{separator}\", so its record has no key",
                self.framing.unit()
            ));
        }
    }

    /// The notices since the last call.
    pub fn take(&mut self) -> Vec<String> {
        let sent = self.from_reader.iter().flat_map(Receiver::try_iter);
        self.pending.extend(sent.map(|notice| format!("{}: {notice}", self.name)));
        std::mem::take(&mut self.pending)
    }

    fn check_start(&mut self, piece: &[u8]) {
        let name = &self.name;
        if let Some(format) = compressed::format_of(piece) {
            // Whatever else is odd follows from this.
            (self.checks_text, self.separator) = (false, None);
            self.pending.push(format!(
                "{name} is compressed with {format}, and is appended as binary fragments; {}",
                compressed::advice(format)
            ));
            return;
        }
        if self.framing != Framing::Lines {
            return;
        }
        if piece.starts_with(MARK) {
            self.pending.push(format!(
                "{name} begins with a byte order mark, which becomes a part of the first record; to \
                 remove it, use --encoding utf-8"
            ));
        }
        let line = piece.strip_prefix(MARK).unwrap_or(piece).trim_ascii();
        if matches!(line, b"[" | b"{" | [b'[', b'{', ..] | [b'[', b' ', b'{', ..]) {
            self.pending.push(format!(
                "{name} looks like a JSON array or pretty-printed JSON, but each line becomes a record; \
                 for one record per document, use --format documents"
            ));
        } else if line.contains(&b'\r') {
            self.pending.push(format!(
                "{name} has carriage returns inside line 1, but only a line feed ends a record; if they \
                 are line ends, pipe the input through tr '\\r' '\\n'"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::{
        record::{Form, parse_separator},
        scanner::Location,
    };

    fn notices(input: &[u8], encoding: Encoding, separator: Option<&str>) -> Vec<String> {
        let separator = separator.map(|text| parse_separator(text).unwrap());
        let form = Form::new(Framing::Lines, separator.as_ref().map(Separator::as_bytes), None);
        let mut notices = Notices::new("in".into(), Framing::Lines, encoding, separator);
        for (number, line) in (1..).zip(input.split(|byte| *byte == b'\n')) {
            notices.check(number, line, &form.record(line, Location::of_line(number)).unwrap());
        }
        notices.take()
    }

    #[test]
    fn each_likely_mistake_gets_one_notice() {
        let table: [(&[u8], Option<&str>, &str); 9] = [
            (b"a\nb\r\nc\r\n", None, "Windows line ends (first on line 2)"),
            (b"a\rb\rc\r", Some("b"), "carriage returns inside line 1"),
            (b"\xef\xbb\xbfa", None, "byte order mark"),
            (b"\x1f\x8b\x08\r\n\r", Some("="), "gzip -dc"),
            (b"\x28\xb5\x2f\xfd", None, "zstd -dc"),
            (b"BZh91AY&SY", None, "bzip2 -dc"),
            (b"{\n  \"a\": 1\n}", None, "--format documents"),
            (b"[{\"a\":1},{\"a\":2}]", None, "--format documents"),
            (b"a=1\r\nb\r\nc", Some("="), "line 2 lacks the separator \"=\""),
        ];
        for (input, separator, want) in table {
            let got = notices(input, Encoding::Auto, separator);
            assert!(matches!(&got[..], [only] if only.contains(want)), "{want}: {got:?}");
        }
    }

    #[test]
    fn ordinary_text_and_raw_bytes_get_none() {
        let table: [(&[u8], Encoding); 4] = [
            (b"{\"a\":1}\n{", Encoding::Auto),
            (b"[INFO] started", Encoding::Auto),
            (b"BZh1 is text", Encoding::Auto),
            (b"\x1f\x8b\x08\r\n", Encoding::Raw),
        ];
        for (input, encoding) in table {
            assert_eq!(notices(input, encoding, None), [""; 0]);
        }
    }
}
