//! Numbers of bytes. All units are binary: `1k`, `1KB`, `1Ki` and `1KiB` are 1,024 bytes.

use crate::decimal::{self, split_while};

/// Parses a size. Only zero needs no unit.
///
/// # Errors
/// A message that shows the accepted forms.
pub fn parse(text: &str) -> Result<u64, String> {
    let (number, name) = split_while(text.trim(), |c| c.is_ascii_digit() || ".,".contains(c));
    let name = name.trim_start();
    let bytes = match name.to_ascii_lowercase().as_str() {
        "" => number.parse().ok(),
        "b" | "byte" | "bytes" => whole(number),
        name => unit_bytes(name).and_then(|unit| scaled(number, unit)),
    };
    match (bytes, name) {
        (None, _) => Err(format!("{text:?} is not a size: use 512B, 64KiB, 1.5GB or 10Gi")),
        (Some(1..), "") => Err(format!(
            "{number} has no unit: write {number}B, {number}KiB, {number}MiB or {number}GiB"
        )),
        // Elsewhere in Quorate it is minutes, and in Kubernetes it is thousandths.
        (Some(1..), "m") => Err(format!("{text:?} has an ambiguous unit: write {number}MiB")),
        (Some(bytes), _) => Ok(bytes),
    }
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
    fn what_people_type() {
        for (text, bytes) in [
            ("0", 0),
            ("0.0 GiB", 0),
            ("1,048,576 bytes", 1 << 20),
            ("1.5GB", 3 << 29),
            ("1.50 GiB", 3 << 29),
            ("10Gi", 10 << 30),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn an_unclear_size_is_refused() {
        for text in ["", "k", "-1", "1.5", "1.5B", "1,5B", "1,500MB", "1Gbit", "0.0001k", "16384P"]
        {
            assert!(parse(text).unwrap_err().contains("use 512B"), "{text}");
        }
        assert!(parse("50").unwrap_err().contains("has no unit"));
        assert!(parse("50m").unwrap_err().contains("write 50MiB"));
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
        fn only_zero_needs_no_unit(text in "[0-9]{1,21}|[0-9.,]{1,45}\\PC{0,3}") {
            let has_unit = text.contains(char::is_alphabetic);
            prop_assert!(has_unit || matches!(parse(&text), Ok(0) | Err(_)));
        }
    }
}
