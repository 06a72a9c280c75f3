//! Refuses input that could be appended as it is, but may mean something else.

use quorate_client::Record;
use serde::de::IgnoredAny;

/// What makes an input ambiguous.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ambiguous {
    #[error("it is compressed with {0}")]
    Compressed(&'static str),
    #[error("{}", quorate_text::ZERO_BYTE)]
    ZeroByte,
    #[error("it has a carriage return without a line feed, which may be a line end")]
    CarriageReturn,
    #[error("it begins a JSON value that continues on the next line")]
    Json,
    #[error("its key or value begins with a quote, which may be CSV's or part of the text")]
    Quote,
}

impl Ambiguous {
    /// How a user of the command line says what is meant.
    #[must_use]
    pub fn advice(self) -> String {
        let raw = "use --encoding raw to keep the bytes";
        match self {
            Self::Compressed("zip") => {
                "pipe in the output of unzip -p FILE, or save a workbook's sheet as CSV".to_owned()
            }
            Self::Compressed(format) => {
                format!("pipe it through {format} -dc, or use --format whole to store the file")
            }
            Self::ZeroByte => format!("use --encoding utf-16le or --encoding utf-16be, or {raw}"),
            Self::CarriageReturn => format!("pipe the input through tr '\\r' '\\n', or {raw}"),
            Self::Json => {
                "use --format documents, or --format lines for a record per line".to_owned()
            }
            Self::Quote => "add --format csv, or --format lines to keep the quotes".to_owned(),
        }
    }
}

/// How the pieces of an input are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reading {
    /// Every byte belongs to the record.
    #[default]
    Exact,
    /// They are lines of text.
    Lines,
    /// No format was named, so they are lines of text unless they look like JSON or CSV.
    PresumedLines,
}

impl Reading {
    /// Checks the input's first record.
    ///
    /// # Errors
    /// The input may be in another encoding or format, or have other line ends.
    pub fn check_first(self, record: &Record) -> Result<(), Ambiguous> {
        // The separator is left out, because it can be any bytes.
        let has = |byte| record.key.iter().chain([&record.value]).any(|part| part.contains(&byte));
        match self {
            Self::Exact => Ok(()),
            _ if has(0) => Err(Ambiguous::ZeroByte),
            _ if has(b'\r') => Err(Ambiguous::CarriageReturn),
            Self::PresumedLines if record.key.is_none() && opens_json(&record.value) => {
                Err(Ambiguous::Json)
            }
            Self::Lines | Self::PresumedLines => Ok(()),
        }
    }

    /// Checks a record whose line was divided at `separator`.
    ///
    /// # Errors
    /// The line may be a row of CSV with quotes.
    pub fn check_keyed(self, record: &Record, separator: &[u8]) -> Result<(), Ambiguous> {
        let may_be_csv =
            self == Self::PresumedLines && matches!(separator, b"," | b";" | b"\t" | b"|");
        let mut parts = record.key.iter().chain([&record.value]);
        if may_be_csv && parts.any(|part| part.starts_with(b"\"")) {
            return Err(Ambiguous::Quote);
        }
        Ok(())
    }
}

fn opens_json(line: &[u8]) -> bool {
    matches!(line.trim_ascii_end(), [.., b'{' | b'[' | b','])
        && matches!(line.trim_ascii_start(), [b'{' | b'[', ..])
        && serde_json::from_slice::<IgnoredAny>(line).is_err_and(|error| error.is_eof())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_format_settles_only_what_the_lines_are() {
        use Ambiguous::{CarriageReturn, Json, ZeroByte};
        let table = [
            ("h\0i\0", Err(ZeroByte), Err(ZeroByte)),
            ("a\rb\r", Err(CarriageReturn), Err(CarriageReturn)),
            ("{", Err(Json), Ok(())),
            (" [ {\"a\": 1}, ", Err(Json), Ok(())),
            ("[{\"a\": 1}]", Ok(()), Ok(())),
            ("[INFO] started {", Ok(()), Ok(())),
            ("1,", Ok(()), Ok(())),
        ];
        for (line, presumed, named) in table {
            let record = Record::new(line);
            assert_eq!(Reading::PresumedLines.check_first(&record), presumed, "{line:?}");
            assert_eq!(Reading::Lines.check_first(&record), named, "{line:?}");
            assert_eq!(Reading::Exact.check_first(&record), Ok(()), "{line:?}");
        }
    }

    #[test]
    fn quotes_are_ambiguous_only_next_to_a_separator_of_csv() {
        for record in [Record::new("1").with_key("\"a"), Record::new("\"1\"").with_key("a")] {
            assert_eq!(Reading::PresumedLines.check_keyed(&record, b","), Err(Ambiguous::Quote));
            assert_eq!(Reading::PresumedLines.check_keyed(&record, b"="), Ok(()));
            assert_eq!(Reading::Lines.check_keyed(&record, b","), Ok(()));
        }
    }
}
