//! Points in time, as people type them.

use jiff::{Timestamp, Zoned, civil::Date, tz::TimeZone};

use crate::{calendar::Parts, decimal::is_digits, duration};

/// A point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Milliseconds since the Unix epoch.
    pub ms: u64,
    /// The time with its zone, if the user might have meant another.
    pub interpreted_as: Option<String>,
}

const ACCEPTED: &str = "use how long ago (10m, 2h, 3d), now, yesterday, 08:30, 2026-11-21, \
                        2026-11-21 08:30 UTC, 2026-11-21T08:30:00Z, or a Unix time (@1795249800)";

/// A Unix time before this one, in 1973, was probably meant as something else.
pub const PLAUSIBLE_FROM_MS: u64 = 100_000_000_000;

/// How far a start may be ahead of this machine's clock, because it was copied from another machine.
const MAX_SKEW_MS: i64 = 60_000;

/// What starts at a time. Records before that time are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// A read or a tail, which can be repeated.
    Read,
    /// A cursor, whose workers never get the skipped records.
    Cursor,
}

/// Parses a time. Without a `local` zone, a date or a time of day must name its zone.
///
/// # Errors
/// A message that says what is wrong, or lists the accepted forms.
pub fn parse(text: &str, now: Timestamp, local: Option<&TimeZone>) -> Result<Moment, String> {
    let text = text.trim();
    let moment = |time: Timestamp, interpreted_as| match u64::try_from(time.as_millisecond()) {
        Ok(ms) => Ok(Moment { ms, interpreted_as }),
        Err(_) => Err(format!("{text:?} is before 1970")),
    };
    if text.eq_ignore_ascii_case("now") {
        return moment(now, None);
    }
    if is_date_in_digits(text) {
        return Err(format!("{text:?} could be a date or Unix time: {ACCEPTED}"));
    }
    if let Some(ms) = unix(text.strip_prefix('@').unwrap_or(text)) {
        if (1..PLAUSIBLE_FROM_MS).contains(&ms) && !text.starts_with('@') {
            return Err(format!(
                "{text} has no unit: write {text}min, {text}h or {text}d for how long ago, or \
                 @{text} for a Unix time"
            ));
        }
        return Ok(Moment { ms, interpreted_as: None });
    }
    if let Ok(time) = text.parse() {
        return moment(time, None);
    }
    // This precedes durations, because 09:33:52 is also the notation for nine and a half hours.
    if let Some(parts) = Parts::of(text) {
        let time = parts.resolve(now, local).map_err(|why| format!("{text:?}: {why}"))?;
        return moment(time.timestamp(), (!parts.is_absolute()).then(|| shown(&time)));
    }
    // "10m", "10m ago" and "-10m" are all ten minutes ago.
    let age =
        duration::signed(text).ok_or_else(|| format!("{text:?} is not a time: {ACCEPTED}"))?;
    if age.is_positive() && text.contains([':', '+']) {
        return Err(format!("{text:?} could be in the past or in the future: {ACCEPTED}"));
    }
    moment(now.checked_sub(age.abs()).unwrap_or(Timestamp::MIN), None)
}

/// Parses the time at which something starts.
///
/// # Errors
/// Those of [`parse`]. The time is in the future, or it doesn't name its day and starts a cursor.
pub fn parse_start(
    text: &str,
    start: Start,
    now: Timestamp,
    local: Option<&TimeZone>,
) -> Result<Moment, String> {
    let text = text.trim();
    let moment = parse(text, now, local)?;
    let is_future = moment.ms > (now.as_millisecond() + MAX_SKEW_MS).max(0).unsigned_abs();
    let lacks_day = Parts::of(text).is_some_and(|parts| parts.lacks_day());
    if lacks_day && is_future {
        return Err(format!(
            "{text:?} is still in the future today: write 'yesterday {text}', or add the date"
        ));
    }
    if lacks_day && start == Start::Cursor {
        return Err(format!(
            "{text:?} could be today's or yesterday's, and the wrong one skips records: write \
             'today {text}' or 'yesterday {text}'"
        ));
    }
    if is_future {
        return Err(format!(
            "{text:?} is in the future, so all records until then would be skipped"
        ));
    }
    Ok(moment)
}

fn shown(time: &Zoned) -> String {
    let zone = time.time_zone();
    let name = match zone.iana_name() {
        Some(name) if !zone.is_unknown() => format!(" ({name})"),
        _ => String::new(),
    };
    format!("{}{name}", time.strftime("%Y-%m-%dT%H:%M:%S%:z"))
}

/// Unix time in seconds, milliseconds, microseconds or nanoseconds. Its size shows the unit: a time
/// after 1973 in one unit is in 1970 or after the year 5000 in the others. Smaller numbers are taken
/// as seconds; in any unit they are before every record.
fn unix(text: &str) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    if !is_digits(whole) || !is_digits(fraction) {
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
        && is_digits(text)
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
        parse(text, Timestamp::from_millisecond(NOW as i64).unwrap(), Some(&zone))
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
            ("@1795249800", NOW - 123),
            ("1y", NOW - 365 * 86_400_000),
            ("01:30:00 ago", NOW - 5_400_000),
            ("2026-11-21 08:30 UTC", NOW - 123),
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
        let utc = parse("2026-11-21", Timestamp::UNIX_EPOCH, Some(&offset)).unwrap();
        assert_eq!(utc.interpreted_as.as_deref(), Some("2026-11-21T00:00:00+00:00 (UTC)"));
    }

    #[test]
    fn an_invalid_time_is_refused_with_the_accepted_forms() {
        for text in [
            "",
            "monday",
            "10 m x",
            "24:30",
            "13:00 pm",
            "01/02/2026",
            "8:30 9:30",
            "21.11.2026",
            "1e3",
            "20261121",
            "20261121083000",
            "48:00:00",
            "+10m",
        ] {
            let error = berlin(text).unwrap_err();
            assert!(error.contains("use how long ago (10m"), "{text:?}: {error}");
        }
        assert!(berlin("1960-01-01").unwrap_err().contains("before 1970"));
        assert!(berlin("10").unwrap_err().contains("10 has no unit"));
        assert_eq!(berlin("@10").unwrap().ms, 10_000);
    }

    #[test]
    fn a_start_that_may_skip_records_is_refused() {
        let now = Timestamp::from_millisecond(NOW as i64).unwrap();
        let utc = TimeZone::UTC;
        for (text, of_read, of_cursor) in [
            ("10m", None, None),
            ("today 08:00", None, None),
            ("yesterday 23:30", None, None),
            ("2026-11-21T08:30:30Z", None, None),
            ("08:00", None, Some("today's or yesterday's")),
            ("8am UTC", None, Some("today's or yesterday's")),
            ("23:30", Some("'yesterday 23:30'"), Some("'yesterday 23:30'")),
            ("Dec 30", Some("is in the future"), Some("is in the future")),
            ("2026-11-21T08:32:00Z", Some("is in the future"), Some("is in the future")),
        ] {
            for (start, refusal) in [(Start::Read, of_read), (Start::Cursor, of_cursor)] {
                let parsed = parse_start(text, start, now, Some(&utc));
                match refusal {
                    Some(why) => assert!(parsed.unwrap_err().contains(why), "{text} {start:?}"),
                    None => assert_eq!(parsed, parse(text, now, Some(&utc)), "{start:?}"),
                }
            }
        }
    }

    #[test]
    fn whatever_was_assumed_is_shown() {
        for (text, shown) in [
            ("yesterday", "2026-11-20T00:00:00+01:00"),
            ("Yesterday at 9pm", "2026-11-20T21:00:00+01:00"),
            ("12 am", "2026-11-21T00:00:00+01:00"),
            ("8:30 UTC", "2026-11-21T08:30:00+00:00 (UTC)"),
            ("Nov 20 09:33:52", "2026-11-20T09:33:52+01:00"),
            ("Sun Oct 25 02:30:00 CEST 2026", "2026-10-25T02:30:00+02:00"),
            ("Sun Oct 25 02:30:00 CET 2026", "2026-10-25T02:30:00+01:00"),
        ] {
            let moment = berlin(text).unwrap();
            assert_eq!(moment.interpreted_as.as_deref(), Some(shown), "{text}");
        }
    }

    #[test]
    fn contradictions_and_unclear_zones_are_refused() {
        for (text, why) in [
            ("Mon Nov 21 2026", "is a Saturday"),
            ("Feb 30", "no such day"),
            ("2026-11-21 08:30 IST", "unknown or ambiguous"),
        ] {
            assert!(berlin(text).unwrap_err().contains(why), "{text}");
        }
        let without_zone = parse("09:33:52", Timestamp::UNIX_EPOCH, None);
        assert!(without_zone.unwrap_err().contains("needs a zone"));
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
                (Timestamp::from_millisecond(ms as i64).unwrap().to_string(), ms),
            ] {
                prop_assert_eq!(berlin(&text).map(|moment| moment.ms), Ok(want), "{}", text);
            }
        }

        #[test]
        fn a_time_of_day_is_today(hour in 0..24u64, minute in 0..60u64, second in 0..60u64) {
            let midnight = berlin("today").unwrap().ms;
            let moment = berlin(&format!("{hour}:{minute:02}:{second:02}")).unwrap();
            prop_assert_eq!(moment.ms, midnight + ((hour * 60 + minute) * 60 + second) * 1000);
            prop_assert_eq!(berlin(&moment.interpreted_as.unwrap()).unwrap().ms, moment.ms);
        }

        #[test]
        fn what_programs_print_is_read_back(
            second in 1_000_000_000..4_000_000_000i64,
            zone in "UTC0|CET-1CEST,M3\\.5\\.0,M10\\.5\\.0/3|PST8|<\\+0545>-5:45",
        ) {
            let zone = TimeZone::posix(&zone).unwrap();
            let time = Timestamp::from_second(second).unwrap().to_zoned(zone);
            for format in [
                "%a %b %e %H:%M:%S %Z %Y",
                "%a %d %b %Y %I:%M:%S %p %Z",
                "%a, %d %b %Y %H:%M:%S %z",
                "%a %Y-%m-%d %H:%M:%S %Z",
                "%Y/%m/%d %H:%M:%S,000 %:z",
                "%Y-%m-%dT%H:%M:%S%:z (Europe/Berlin)",
                "%a %b %d %Y %H:%M:%S GMT%z (Some Standard Time)",
            ] {
                let text = time.strftime(format).to_string();
                let read = berlin(&text).map(|moment| moment.ms);
                prop_assert_eq!(read, Ok(second as u64 * 1000), "{}", text);
            }
        }

        #[test]
        fn no_text_is_a_panic(text in "\\PC{0,20}|[0-9.:TZ+ -]{0,24}") {
            let _ = berlin(&text);
        }
    }
}
