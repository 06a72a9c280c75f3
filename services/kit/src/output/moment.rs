//! Points in time, read with this machine's clock.

use jiff::{Timestamp, tz::TimeZone};
pub use quorate_units::moment::{Moment, Start};

/// clap parser. A time without a zone is in this machine's zone.
///
/// # Errors
/// A message that lists the accepted forms.
pub fn parse(text: &str) -> Result<Moment, String> {
    quorate_units::moment::parse(text, Timestamp::now(), Some(&TimeZone::system()))
}

/// clap parser for where a read starts.
///
/// # Errors
/// As [`parse`], or the time is in the future.
pub fn parse_read_start(text: &str) -> Result<Moment, String> {
    let zone = TimeZone::system();
    quorate_units::moment::parse_start(text, Start::Read, Timestamp::now(), Some(&zone))
}

/// clap parser for where a cursor starts.
///
/// # Errors
/// As [`parse_read_start`], or the time doesn't name its day.
pub fn parse_cursor_start(text: &str) -> Result<Moment, String> {
    let zone = TimeZone::system();
    quorate_units::moment::parse_start(text, Start::Cursor, Timestamp::now(), Some(&zone))
}

/// For a remote caller, to whom this machine's zone means nothing. `start` is what starts at the time, if anything.
///
/// # Errors
/// As the other parsers, or the time lacks its zone.
pub fn parse_with_zone(text: &str, start: Option<Start>) -> Result<Moment, String> {
    match start {
        Some(start) => quorate_units::moment::parse_start(text, start, Timestamp::now(), None),
        None => quorate_units::moment::parse(text, Timestamp::now(), None),
    }
}
