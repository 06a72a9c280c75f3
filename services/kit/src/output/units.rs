//! Quantities and times: formatted for people, and parsed from what they type.

use std::time::Duration;

use jiff::Timestamp;
pub use quorate_units::{
    duration::{parse as parse_duration_or_zero, parse_period as parse_period_or_zero},
    size::parse as parse_bytes_or_zero,
};

/// A size, with three significant digits and a binary unit.
#[must_use]
pub fn bytes(n: u64) -> String {
    const UNITS: [&str; 6] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut value = n as f64;
    let mut unit = 0;
    // 999.5 would be rounded to four digits.
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    if unit == 0 { format!("{n} B") } else { format!("{} {}", digits3(value), UNITS[unit]) }
}

/// A rate or a large count, with three significant digits and a decimal unit.
#[must_use]
pub fn count(n: f64) -> String {
    const UNITS: [&str; 5] = ["", "k", "M", "G", "T"];
    let mut value = n;
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < UNITS.len() {
        value /= 1000.0;
        unit += 1;
    }
    if unit == 0 && value.fract() == 0.0 {
        return format!("{value:.0}");
    }
    format!("{}{}", digits3(value), UNITS[unit])
}

/// An exact number, with commas between thousands.
#[must_use]
pub fn grouped(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (i, c) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(c);
    }
    out
}

/// A rate, rounded to a whole number, with commas between thousands.
#[must_use]
pub fn rounded(n: f64) -> String {
    grouped(n.round() as u64)
}

fn digits3(value: f64) -> String {
    if value >= 99.95 {
        format!("{value:.0}")
    } else if value >= 9.995 {
        format!("{value:.1}")
    } else {
        format!("{value:.2}")
    }
}

/// A duration: below a minute with three significant digits, otherwise in two units (`3h 02m`).
#[must_use]
pub fn duration(d: Duration) -> String {
    let ns = d.as_nanos() as f64;
    if ns < 999.5e3 {
        format!("{} µs", digits3(ns / 1e3))
    } else if ns < 999.5e6 {
        format!("{} ms", digits3(ns / 1e6))
    } else if ns < 59.95e9 {
        format!("{} s", digits3(ns / 1e9))
    } else {
        let s = d.as_secs_f64().round() as u64;
        match (s / 86400, s / 3600 % 24, s / 60 % 60, s % 60) {
            (0, 0, m, s) => format!("{m}m {s:02}s"),
            (0, h, m, _) => format!("{h}h {m:02}m"),
            (d, h, ..) => format!("{d}d {h:02}h"),
        }
    }
}

/// As [`duration`], for a number of microseconds.
#[must_use]
pub fn micros(us: f64) -> String {
    duration(Duration::from_secs_f64(us / 1e6))
}

/// A record's timestamp as RFC 3339, in UTC with milliseconds; `-` for 0, which means none.
#[must_use]
pub fn timestamp(ms: u64) -> String {
    if ms == 0 {
        return "-".into();
    }
    match i64::try_from(ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok()) {
        Some(t) => format!("{t:.3}"),
        // After the year 9999: the number that is stored.
        None => format!("{ms} ms"),
    }
}

/// The current time, in milliseconds since the Unix epoch.
#[must_use]
pub fn now_ms() -> u64 {
    u64::try_from(Timestamp::now().as_millisecond()).unwrap_or(0)
}

/// Bytes as lower-case hexadecimal digits.
#[must_use]
pub fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write;
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut out, b| {
        write!(out, "{b:02x}").expect("writing to a String cannot fail");
        out
    })
}

/// Parses hexadecimal digits; `None` if they are invalid or an odd number.
#[must_use]
pub fn unhex(text: &str) -> Option<Vec<u8>> {
    if !text.is_ascii() || !text.len().is_multiple_of(2) {
        return None;
    }
    (0..text.len())
        .step_by(2)
        // from_str_radix alone would accept "+f".
        .map(|i| text[i..i + 2].bytes().all(|b| b.is_ascii_hexdigit()).then_some(&text[i..i + 2]))
        .map(|pair| pair.and_then(|p| u8::from_str_radix(p, 16).ok()))
        .collect()
}

/// clap parser for a [duration](quorate_units::duration) that is not zero.
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    match parse_duration_or_zero(text)? {
        Duration::ZERO => Err(format!("{text:?}: the duration must be longer than 0")),
        length => Ok(length),
    }
}

/// [`parse_duration`] for [how long something is kept](quorate_units::duration::parse_period).
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse_period(text: &str) -> Result<Duration, String> {
    parse_period_or_zero(text)?;
    parse_duration(text)
}

/// clap parser for a [size](quorate_units::size) that is not zero.
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    match parse_bytes_or_zero(text)? {
        0 => Err(format!("{text:?}: the size must be larger than 0")),
        bytes => Ok(bytes),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A size is printed with three digits, and `1d 00h` may hide 59 minutes.
        #[test]
        fn what_is_printed_can_be_typed(bits in any::<u64>(), shift in 1..64) {
            let n = bits >> shift;
            prop_assert!(parse_bytes_or_zero(&bytes(n)).unwrap().abs_diff(n) <= n / 100);
            let length = Duration::from_nanos(n) + Duration::from_micros(1);
            let typed = parse_duration(&duration(length)).unwrap();
            prop_assert!(typed.abs_diff(length) <= length / 24);
        }
    }

    #[test]
    fn sizes() {
        let table = [
            (0, "0 B"),
            (999, "999 B"),
            (1000, "0.98 KiB"),
            (1024, "1.00 KiB"),
            (10 * 1024, "10.0 KiB"),
            (1 << 20, "1.00 MiB"),
            (1_234_567_890, "1.15 GiB"),
            (u64::MAX, "16384 PiB"),
        ];
        for (n, want) in table {
            assert_eq!(bytes(n), want);
        }
    }

    #[test]
    fn counts() {
        for (n, want) in
            [(0.0, "0"), (12.0, "12"), (12.34, "12.3"), (999.9, "1.00k"), (1.5e6, "1.50M")]
        {
            assert_eq!(count(n), want);
        }
        for (n, want) in [(0, "0"), (999, "999"), (1000, "1,000"), (1_234_567, "1,234,567")] {
            assert_eq!(grouped(n), want);
        }
        assert_eq!(rounded(1234.5), "1,235");
    }

    #[test]
    fn durations() {
        let table = [
            (Duration::from_nanos(1500), "1.50 µs"),
            (Duration::from_micros(999), "999 µs"),
            (Duration::from_micros(1000), "1.00 ms"),
            (Duration::from_millis(12), "12.0 ms"),
            (Duration::from_millis(1500), "1.50 s"),
            (Duration::from_secs(60), "1m 00s"),
            (Duration::from_secs(3 * 3600 + 125), "3h 02m"),
            (Duration::from_secs(50 * 3600), "2d 02h"),
        ];
        for (d, want) in table {
            assert_eq!(duration(d), want);
        }
        for (us, want) in [(999.4, "999 µs"), (12_345.0, "12.3 ms"), (2_500_000.0, "2.50 s")] {
            assert_eq!(micros(us), want);
        }
    }

    #[test]
    fn typed_durations() {
        for (text, ms) in [("250ms", 250), ("10s", 10_000), ("2m", 120_000), ("1.5s", 1_500)] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        assert_eq!(parse_duration("1m 30s"), Ok(Duration::from_secs(90)));
        assert_eq!(parse_duration("1d"), Ok(Duration::from_secs(86_400)));
        for text in ["", "x", "-1", "-1s", "0", "3", "0.5", "1e400", "NaN"] {
            assert!(parse_duration(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn times() {
        assert_eq!(timestamp(0), "-");
        assert_eq!(timestamp(1_795_249_800_123), "2026-11-21T08:30:00.123Z");
        assert_eq!(timestamp(u64::MAX), format!("{} ms", u64::MAX));
    }

    #[test]
    fn typed_sizes() {
        for (text, n) in [
            ("2TiB", 2 << 40),
            ("1B", 1),
            ("64k", 65536),
            ("1MiB", 1 << 20),
            ("8 M", 8 << 20),
            ("1g", 1 << 30),
        ] {
            assert_eq!(parse_bytes(text), Ok(n), "{text}");
        }
        for text in
            ["", "k", "0", "-1", "1x", "1,5m", "99999999999999999999", "18446744073709551615k"]
        {
            assert!(parse_bytes(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn hex_both_ways() {
        assert_eq!(hex(&[0, 255, 16]), "00ff10");
        assert_eq!(unhex("00ff10"), Some(vec![0, 255, 16]));
        assert_eq!(unhex(""), Some(vec![]));
        for text in ["0", "0g", "+f", "ü0"] {
            assert_eq!(unhex(text), None, "{text}");
        }
    }
}
