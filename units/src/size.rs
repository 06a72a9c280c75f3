//! Numbers of bytes. All units are binary: `1k`, `1KB`, `1Ki` and `1KiB` are 1,024 bytes.

use crate::decimal::{self, is_digits, split_while};

/// Parses a size, which may be zero. A number without a unit is bytes; see [`warning`].
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse(text: &str) -> Result<u64, String> {
    let (number, name) = split_while(text.trim(), |c| c.is_ascii_digit() || ".,".contains(c));
    let bytes = match name.trim_start().to_ascii_lowercase().as_str() {
        "" => number.parse().ok(),
        "b" | "byte" | "bytes" => whole(number),
        name => unit_bytes(name).and_then(|unit| scaled(number, unit)),
    };
    bytes.ok_or_else(|| format!("{text:?} is not a size: use 512B, 64KiB, 1.5GB or 10Gi"))
}

/// What the user must be told if [`parse`] has to assume what `text` means.
#[must_use]
pub fn warning(text: &str) -> Option<String> {
    let bytes = parse(text).ok().filter(|bytes| *bytes > 0 && is_digits(text.trim()))?;
    let plural = if bytes == 1 { "" } else { "s" };
    Some(format!(
        "{bytes} has no unit, and is read as {bytes} byte{plural}; write {bytes}B, or use another \
         unit: KiB, MiB, GiB"
    ))
}

/// Bytes have no fractions, so a comma can only separate thousands.
fn whole(number: &str) -> Option<u64> {
    let is_grouped = !number.starts_with(',') && number.split(',').skip(1).all(|g| g.len() == 3);
    number.replace(',', "").parse().ok().filter(|_| is_grouped)
}

/// Refuses to round down to zero, which often means that there is no limit.
fn scaled(number: &str, unit: u64) -> Option<u64> {
    let bytes = u64::try_from(decimal::times(number, unit)?).ok()?;
    (bytes > 0 || number.trim_matches(['0', '.']).is_empty()).then_some(bytes)
}

fn unit_bytes(name: &str) -> Option<u64> {
    let (prefix, rest) = name.split_at_checked(1)?;
    let power = "kmgtp".find(prefix)? + 1;
    matches!(rest, "" | "b" | "i" | "ib").then_some(1 << (10 * power))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_people_type_needs_no_warning() {
        for (text, bytes) in [
            ("0", 0),
            ("0.0 GiB", 0),
            ("1,048,576 bytes", 1 << 20),
            ("1.5GB", 3 << 29),
            ("1.50 GiB", 3 << 29),
            ("10Gi", 10 << 30),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
            assert_eq!(warning(text), None, "{text}");
        }
    }

    #[test]
    fn an_unclear_size_is_refused() {
        for text in ["", "k", "-1", "1.5", "1.5B", "1,5B", "1,500MB", "1Gbit", "0.0001k", "16384P"]
        {
            assert!(parse(text).unwrap_err().contains("use 512B"), "{text}");
        }
    }

    proptest! {
        #[test]
        fn all_spellings_of_a_unit_agree(
            quarters in 0..40_000u64,
            power in 1..=5usize,
            suffix in "i?[bB]?",
        ) {
            let text = format!("{} {}{suffix}", quarters as f64 / 4.0, &" kMgTP"[power..=power]);
            prop_assert_eq!(parse(&text), Ok(quarters << (10 * power - 2)));
        }

        #[test]
        fn only_a_number_alone_gets_a_warning(text in "[0-9]{1,21}|[0-9.,]{1,45}\\PC{0,3}") {
            let is_number = text.trim().parse::<u64>().is_ok_and(|bytes| bytes > 0);
            prop_assert_eq!(warning(&text).is_some(), is_number);
        }
    }
}
