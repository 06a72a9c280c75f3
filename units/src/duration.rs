//! Lengths of time. A day has 24 hours, and a year has 365 days.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

use crate::decimal::{self, split_while};

const SECOND_NS: u64 = 1_000_000_000;
const DAY_NS: u64 = 86_400 * SECOND_NS;

/// The longest duration with a unit. Its milliseconds can be added to any timestamp.
const MAX_NS: u128 = u32::MAX as u128 * DAY_NS as u128;

/// Parses a duration, which may be zero. A number without a unit is seconds; see [`warning`].
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse(text: &str) -> Result<Duration, String> {
    match text.trim().parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).map_err(|_| refusal(text)),
        Err(_) => parse_with_unit(text),
    }
}

/// Parses a duration that must have a unit.
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse_with_unit(text: &str) -> Result<Duration, String> {
    signed(text).and_then(|length| length.try_into().ok()).ok_or_else(|| refusal(text))
}

/// What the user must be told if [`parse`] has to assume what `text` means. It is ASCII.
#[must_use]
pub fn warning(text: &str) -> Option<String> {
    let length = parse(text).ok().filter(|length| !length.is_zero())?;
    let seconds = length.as_secs_f64();
    if text.trim().parse::<f64>().is_ok() {
        let plural = if length == Duration::from_secs(1) { "" } else { "s" };
        return Some(format!(
            "{seconds} has no unit, and is read as {seconds} second{plural}; write {seconds}s, or \
             use another unit: ms, m, h, d"
        ));
    }
    let (_, after_comma) = text.split_once(',')?;
    let (digits, _) = split_while(after_comma, |c| c.is_ascii_digit());
    (digits.len() == 3).then(|| {
        format!("the comma is read as a decimal point, which makes {seconds}s; leave it out")
    })
}

/// A duration that is negative with `-` before it or `ago` after it.
pub(crate) fn signed(text: &str) -> Option<SignedDuration> {
    let text = text.trim();
    let sum = match text.strip_prefix('-').or_else(|| text.strip_suffix(" ago")) {
        Some(terms) => sum_of(terms).map(|length| -length),
        None => sum_of(text.strip_prefix('+').unwrap_or(text)),
    };
    // The library reads ISO 8601 (PT90S), clock notation (01:30:00) and decimal commas.
    sum.or_else(|| text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok())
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
    let advice = match text.split(|c: char| !c.is_alphabetic()).any(may_be_months) {
        true => "months differ in length, so use days (30d); minutes are m",
        false => "use 250ms, 10s, 1h 30m, 7d or 1y",
    };
    format!("{text:?} is not a duration: {advice}")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_people_type_needs_no_warning() {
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
            assert_eq!(warning(text), None, "{text}");
        }
    }

    #[test]
    fn an_unclear_duration_is_refused_or_explained() {
        for text in ["", "s", "-1", "-1s", "1h ago", "1h 30", "1m 30m", "1:30", "NaN", "1e400"] {
            assert!(parse(text).unwrap_err().contains("use 250ms"), "{text}");
        }
        for text in ["1M", "6 months", "P1M"] {
            assert!(parse(text).unwrap_err().contains("use days"), "{text}");
        }
        assert!(warning("1,500ms").unwrap().contains("0.0015s"));
    }

    proptest! {
        #[test]
        fn a_number_alone_is_seconds_with_a_warning(seconds in 1..u32::MAX) {
            let text = seconds.to_string();
            prop_assert_eq!(parse(&text), Ok(Duration::from_secs(seconds.into())));
            prop_assert!(warning(&text).is_some());
            prop_assert!(parse_with_unit(&text).is_err());
        }

        /// Released versions left all durations to the library.
        #[test]
        fn released_spellings_keep_their_meaning(
            text in "[+-]?([0-9]{1,2}(w|d| days),? )?[0-9]{1,4}([.,][0-9]{1,3})? ?(h|m|mins|s|ms|millis|us)",
        ) {
            let span: Span = text.parse().unwrap();
            let released = span.to_duration(SpanRelativeTo::days_are_24_hours()).unwrap();
            prop_assert_eq!(signed(&text), Some(released));
        }

        #[test]
        fn any_text_gets_an_answer(text in "\\PC{0,12}|([0-9.,]{1,45} ?[a-zµ]{0,2}){1,3}") {
            if let Some(warning) = warning(&text) {
                prop_assert!(warning.is_ascii() && parse(&text).is_ok());
            }
        }
    }
}
