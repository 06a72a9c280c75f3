//! Lengths of time. A day has 24 hours, and a year has 365 days.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

use crate::decimal::{self, split_while};

const SECOND_NS: u64 = 1_000_000_000;
const DAY_NS: u64 = 86_400 * SECOND_NS;

/// The longest duration with a unit. Its milliseconds can be added to any timestamp.
const MAX_NS: u128 = u32::MAX as u128 * DAY_NS as u128;

/// Parses a duration. Only zero needs no unit.
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse(text: &str) -> Result<Duration, String> {
    match text.trim().parse::<f64>() {
        Ok(0.0) => Ok(Duration::ZERO),
        _ => signed(text).and_then(|length| length.try_into().ok()).ok_or_else(|| refusal(text)),
    }
}

/// Parses how long data or a credential is kept. Such a period is often months, so `6m` is refused.
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse_period(text: &str) -> Result<Duration, String> {
    let length = parse(text)?;
    let (number, name) = split_while(text.trim(), |c| !c.is_alphabetic());
    if name == "m" && !length.is_zero() {
        let number = number.trim_end();
        return Err(format!(
            "{text:?} could be minutes or months: write {number}min, or a number of days, such as 180d"
        ));
    }
    Ok(length)
}

/// A duration that is negative with `-` before it or `ago` after it.
pub(crate) fn signed(text: &str) -> Option<SignedDuration> {
    let text = text.trim();
    if has_unclear_comma(text) {
        return None;
    }
    let sum = match text.strip_prefix('-').or_else(|| text.strip_suffix(" ago")) {
        Some(terms) => sum_of(terms).map(|length| -length),
        None => sum_of(text.strip_prefix('+').unwrap_or(text)),
    };
    // The library reads ISO 8601 (PT90S), clock notation (01:30:00) and decimal commas.
    sum.or_else(|| text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok())
}

/// In `1,500ms`, the comma separates thousands in some countries, and decimals in others.
fn has_unclear_comma(text: &str) -> bool {
    text.match_indices(',').any(|(at, _)| {
        let (digits, _) = split_while(&text[at + 1..], |c| c.is_ascii_digit());
        digits.len() == 3 && text[..at].ends_with(|c: char| c.is_ascii_digit())
    })
}

/// Adds up terms such as `1h 30m`. Their units must decrease, since `1m 30m` is a typing error.
fn sum_of(terms: &str) -> Option<SignedDuration> {
    let mut rest = terms.trim_end();
    let mut total_ns = 0u128;
    let mut previous_unit = u64::MAX;
    loop {
        let (number, after) = split_while(rest, |c| c.is_ascii_digit() || c == '.');
        let (name, after) = split_while(after.trim_start(), char::is_alphabetic);
        let unit = unit_ns(name).filter(|unit| *unit < previous_unit)?;
        total_ns = total_ns.checked_add(decimal::times(number, unit)?)?;
        if after.is_empty() {
            break;
        }
        previous_unit = unit;
        rest = after.strip_prefix(',').unwrap_or(after).trim_start();
    }
    let second = u128::from(SECOND_NS);
    (total_ns <= MAX_NS)
        .then(|| SignedDuration::new((total_ns / second) as i64, (total_ns % second) as i32))
}

fn unit_ns(name: &str) -> Option<u64> {
    if may_be_months(name) {
        return None;
    }
    Some(match name.to_ascii_lowercase().as_str() {
        "ns" | "nsec" | "nanosecond" | "nanoseconds" => 1,
        "us" | "\u{b5}s" | "\u{3bc}s" | "usec" | "microsecond" | "microseconds" => 1_000,
        "ms" | "msec" | "millisecond" | "milliseconds" => 1_000_000,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND_NS,
        "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND_NS,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600 * SECOND_NS,
        "d" | "day" | "days" => DAY_NS,
        "w" | "wk" | "wks" | "week" | "weeks" => 7 * DAY_NS,
        "y" | "yr" | "yrs" | "year" | "years" => 365 * DAY_NS,
        _ => return None,
    })
}

/// In systemd and Grafana, a capital M is a month.
fn may_be_months(name: &str) -> bool {
    name == "M" || matches!(name.to_ascii_lowercase().as_str(), "mo" | "mos" | "month" | "months")
}

fn refusal(text: &str) -> String {
    let number = text.trim();
    if decimal::times(number, 1).is_some() {
        return format!(
            "{number} has no unit: write {number}s, {number}min, {number}h or {number}d"
        );
    }
    let advice = if text.split(|c: char| !c.is_alphabetic()).any(may_be_months) {
        "months differ in length, so use days (30d); minutes are min"
    } else if has_unclear_comma(text) {
        "the comma could separate thousands or decimals, so leave it out, or write a point"
    } else {
        "use 250ms, 10s, 1h 30m, 7d or 1y"
    };
    format!("{text:?} is not a duration: {advice}")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_people_type() {
        for (text, ms) in [
            ("0", 0),
            ("0 h", 0),
            (" 250ms\n", 250),
            (".5s", 500),
            ("1,5s", 1_500),
            ("1\u{a0}Minute, 30 secs", 90_000),
            ("PT90S", 90_000),
            ("00:01:30", 90_000),
            ("1.5D", 129_600_000),
            ("1y", 365 * 86_400_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text}");
        }
    }

    #[test]
    fn an_unclear_duration_is_refused() {
        for text in ["", "s", "-1", "-1s", "1h ago", "1h 30", "1m 30m", "1:30", "NaN", "1e400"] {
            assert!(parse(text).unwrap_err().contains("use 250ms"), "{text}");
        }
        for text in ["1M", "6 months", "P1M"] {
            assert!(parse(text).unwrap_err().contains("use days"), "{text}");
        }
        assert!(parse("1,500ms").unwrap_err().contains("the comma"));
    }

    #[test]
    fn a_period_takes_minutes_only_where_they_cannot_be_months() {
        for text in ["6m", "6 m", "1.5m", "120m"] {
            assert!(parse_period(text).unwrap_err().contains("minutes or months"), "{text}");
        }
        for text in ["6min", "6 minutes", "6m 00s", "0h 6m", "360s", "PT6M"] {
            assert_eq!(parse_period(text), Ok(Duration::from_secs(360)), "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_number_alone_is_refused(text in "[1-9][0-9]{0,9}(\\.[0-9]{1,3})?") {
            prop_assert!(parse(&text).unwrap_err().contains("has no unit"));
        }

        /// Released versions left all durations to the library.
        #[test]
        fn released_spellings_keep_their_meaning(
            text in "[+-]?([0-9]{1,2}(w|d| days),? )?[0-9]{1,4}(\\.[0-9]{1,3}|,[0-9]{1,2})? ?(h|m|mins|s|ms|millis|us)",
        ) {
            let span: Span = text.parse().unwrap();
            let released = span.to_duration(SpanRelativeTo::days_are_24_hours()).unwrap();
            prop_assert_eq!(signed(&text), Some(released));
        }

        #[test]
        fn any_text_gets_an_answer(text in "\\PC{0,12}|([0-9.,]{1,45} ?[a-zµ]{0,2}){1,3}") {
            if let Ok(length) = parse_period(&text) {
                prop_assert_eq!(parse(&text), Ok(length));
            }
        }
    }
}
