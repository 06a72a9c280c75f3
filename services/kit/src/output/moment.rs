//! Points in time, as people type them. If a text has several meanings, it is refused, or the meaning
//! is shown to the user.

use jiff::{
    Timestamp,
    civil::{Date, DateTime},
    tz::TimeZone,
};

use super::units;

/// A point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Milliseconds since the Unix epoch.
    pub ms: u64,
    /// The time with its zone, if the text did not name the zone.
    pub interpreted_as: Option<String>,
}

const ACCEPTED: &str = "use how long ago (10m, 2h, 3d), now, 2026-11-21T08:30:00Z, a local time \
                        (2026-11-21 08:30), a date, or a Unix time";

/// clap parser.
///
/// # Errors
/// A message that lists the accepted forms.
pub fn parse(text: &str) -> Result<Moment, String> {
    at(text.trim(), Timestamp::now(), &TimeZone::system())
}

/// The same, for any current time and local zone.
fn at(text: &str, now: Timestamp, zone: &TimeZone) -> Result<Moment, String> {
    let certain = |time: Timestamp| match u64::try_from(time.as_millisecond()) {
        Ok(ms) => Ok(Moment { ms, interpreted_as: None }),
        Err(_) => Err(format!("{text:?} is before 1970")),
    };
    if text == "now" {
        return certain(now);
    }
    if is_date_in_digits(text) {
        return Err(format!("{text:?} could be a date or Unix time: {ACCEPTED}"));
    }
    if let Some(ms) = unix(text) {
        return Ok(Moment { ms, interpreted_as: None });
    }
    if let Ok(time) = text.parse() {
        return certain(time);
    }
    if let Some(back) = units::signed_duration(text) {
        // "10m", "10m ago" and "-10m" are all ten minutes ago.
        let then = now.checked_sub(back.abs()).map_err(|e| format!("{text:?}: {e}"))?;
        return certain(then);
    }
    let local: DateTime =
        text.parse().map_err(|_| format!("{text:?} is not a time: {ACCEPTED}"))?;
    let zoned = local.to_zoned(zone.clone()).map_err(|e| format!("{text:?}: {e}"))?;
    let moment = certain(zoned.timestamp())?;
    let name = match zone.iana_name() {
        Some(name) if !zone.is_unknown() => format!(" ({name})"),
        _ => String::new(),
    };
    let interpreted_as = format!("{}{name}", zoned.strftime("%Y-%m-%dT%H:%M:%S%:z"));
    Ok(Moment { interpreted_as: Some(interpreted_as), ..moment })
}

/// Unix time in seconds, milliseconds, microseconds or nanoseconds. Its size shows the unit: a time
/// after 1973 in one unit is in 1970 or after the year 5000 in the others. Smaller numbers are taken
/// as seconds; in any unit they are before every record.
fn unix(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    if !digits(whole) || !digits(fraction) {
        return None;
    }
    let n: u64 = whole.parse().ok()?;
    const SECONDS_BELOW: u64 = 100_000_000_000;
    if whole.len() < text.len() && n >= SECONDS_BELOW {
        // Only seconds are written with a fraction.
        return None;
    }
    let ms_of_second = fraction.bytes().chain(*b"000").take(3);
    let ms_of_second = ms_of_second.fold(0, |ms, digit| ms * 10 + u64::from(digit - b'0'));
    Some(match n {
        0..SECONDS_BELOW => n * 1000 + ms_of_second,
        SECONDS_BELOW..100_000_000_000_000 => n,
        100_000_000_000_000..100_000_000_000_000_000 => n / 1_000,
        _ => n / 1_000_000,
    })
}

/// 20261121, 202611210830 and 20261121083000: probably a date, which as a Unix time would silently
/// mean something else.
fn is_date_in_digits(text: &str) -> bool {
    let date = text.get(..8).and_then(|date| date.parse::<Date>().ok());
    matches!(text.len(), 8 | 12 | 14)
        && text.bytes().all(|b| b.is_ascii_digit())
        && date.is_some_and(|date| (1990..2100).contains(&date.year()))
}

#[cfg(test)]
mod tests {
    use jiff::tz;
    use proptest::prelude::*;

    use super::*;

    /// 2026-11-21T08:30:00.123Z.
    const NOW: u64 = 1_795_249_800_123;

    fn berlin(text: &str) -> Result<Moment, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        at(text, Timestamp::from_millisecond(NOW as i64).unwrap(), &zone)
    }

    #[test]
    fn what_people_type() {
        let table = [
            ("now", NOW),
            ("10m", NOW - 600_000),
            ("10m ago", NOW - 600_000),
            ("-10m", NOW - 600_000),
            ("1h 30m", NOW - 5_400_000),
            ("1d", NOW - 86_400_000),
            ("2 weeks", NOW - 14 * 86_400_000),
            ("2026-11-21T08:30:00.123Z", NOW),
            ("2026-11-21 08:30Z", NOW - 123),
            ("2026-11-21T09:30:00+01:00", NOW - 123),
            ("1795249800", NOW - 123),
            ("1795249800.123456789", NOW),
            ("1795249800123", NOW),
            ("1795249800123456", NOW),
            ("1795249800123456789", NOW),
            ("0", 0),
            ("2100-01-01T00:00:00Z", 4_102_444_800_000),
        ];
        for (text, ms) in table {
            assert_eq!(berlin(text), Ok(Moment { ms, interpreted_as: None }), "{text}");
        }
    }

    #[test]
    fn a_local_time_is_shown_with_its_zone() {
        for (text, ms, shown) in [
            ("2026-11-21T09:30", NOW - 123, "2026-11-21T09:30:00+01:00"),
            ("2026-11-21 09:30:00", NOW - 123, "2026-11-21T09:30:00+01:00"),
            ("2026-11-21", 1_795_215_600_000, "2026-11-21T00:00:00+01:00"),
            ("2026-07-01", 1_782_856_800_000, "2026-07-01T00:00:00+02:00"),
        ] {
            assert_eq!(
                berlin(text),
                Ok(Moment { ms, interpreted_as: Some(shown.into()) }),
                "{text}"
            );
        }
        let offset = tz::offset(0).to_time_zone();
        let utc = at("2026-11-21", Timestamp::UNIX_EPOCH, &offset).unwrap();
        assert_eq!(utc.interpreted_as.as_deref(), Some("2026-11-21T00:00:00+00:00 (UTC)"));
    }

    #[test]
    fn an_invalid_time_is_refused_with_the_accepted_forms() {
        for text in
            ["", "yesterday", "10 m x", "08:30", "21.11.2026", "1e3", "20261121", "20261121083000"]
        {
            let error = berlin(text).unwrap_err();
            assert!(error.contains("use how long ago (10m"), "{text:?}: {error}");
        }
        assert!(berlin("1960-01-01").unwrap_err().contains("before 1970"));
        // Before every record in any unit, like 0.
        assert_eq!(berlin("10").unwrap().ms, 10_000);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        /// For any time that a record can have.
        #[test]
        fn the_unit_is_recognised(ms in 1_000_000_000_000u64..4_000_000_000_000) {
            for (text, want) in [
                ((ms / 1000).to_string(), ms / 1000 * 1000),
                (ms.to_string(), ms),
                (format!("{ms}999"), ms),
                (format!("{ms}999999"), ms),
                (format!("{}.{:03}", ms / 1000, ms % 1000), ms),
                (units::timestamp(ms), ms),
            ] {
                prop_assert_eq!(berlin(&text).map(|moment| moment.ms), Ok(want), "{}", text);
            }
        }

        #[test]
        fn no_text_is_a_panic(text in "\\PC{0,20}|[0-9.:TZ+ -]{0,24}") {
            let _ = berlin(&text);
        }
    }
}
