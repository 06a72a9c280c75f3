//! Points in time, read with this machine's clock.

use jiff::{Timestamp, tz::TimeZone};
pub use quorate_units::moment::Moment;

/// clap parser. A time without a zone is in this machine's zone.
///
/// # Errors
/// A message that lists the accepted forms.
pub fn parse(text: &str) -> Result<Moment, String> {
    quorate_units::moment::parse(text, Timestamp::now(), Some(&TimeZone::system()))
}

/// For a remote caller, to whom this machine's zone means nothing.
///
/// # Errors
/// As [`parse`], or the time lacks its zone.
pub fn parse_with_zone(text: &str) -> Result<Moment, String> {
    quorate_units::moment::parse(text, Timestamp::now(), None)
}
