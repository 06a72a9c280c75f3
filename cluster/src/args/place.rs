//! The values of `--from` and `--to`.

use std::str::FromStr;

use quorate_kit::output::moment::{self, Moment};

/// A point in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    Oldest,
    /// After the newest record.
    End,
    Offset(u64),
    /// The first record of this time or later.
    Time(Moment),
}

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text, moment::parse)
    }
}

impl Place {
    /// clap parser for where a read starts.
    pub(super) fn read_start(text: &str) -> Result<Self, String> {
        Self::parse(text, moment::parse_read_start)
    }

    /// clap parser for where a cursor starts.
    pub(super) fn cursor_start(text: &str) -> Result<Self, String> {
        Self::parse(text, moment::parse_cursor_start)
    }

    fn parse(text: &str, time: fn(&str) -> Result<Moment, String>) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "oldest" | "earliest" | "beginning" => Ok(Self::Oldest),
            "end" | "latest" => Ok(Self::End),
            // A number is never a Unix time here. Offsets are printed with commas.
            number if number.replace(',', "").parse::<f64>().is_ok() => {
                let is_grouped = number.split(',').skip(1).all(|group| group.len() == 3);
                let offset = number.replace(',', "").parse().ok().filter(|_| is_grouped);
                offset.map(Self::Offset).ok_or_else(|| {
                    format!("{text:?} is not an offset; write a Unix time as @1795249800")
                })
            }
            _ => time(text)
                .map(Self::Time)
                .map_err(|why| format!("use an offset, oldest, end, or a time. {why}")),
        }
    }
}
