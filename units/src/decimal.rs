//! Decimal numbers without the rounding errors of floating point.

/// Later digits are less than a nanosecond of a year, and less than a byte of a PiB.
const FRACTION_DIGITS: usize = 18;

/// Whether `text` consists of one or more digits.
pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// `number` times `unit`, rounded down. `None` unless the number is like `2`, `1.5` or `.5`.
pub(crate) fn times(number: &str, unit: u64) -> Option<u128> {
    let (whole, fraction) = match number.split_once('.') {
        Some(("", fraction)) => ("0", fraction),
        Some(parts) => parts,
        None => (number, "0"),
    };
    if !is_digits(whole) || !is_digits(fraction) {
        return None;
    }
    let fraction = &fraction[..fraction.len().min(FRACTION_DIGITS)];
    let unit = u128::from(unit);
    let part = fraction.parse::<u128>().ok()? * unit / 10u128.pow(fraction.len() as u32);
    whole.parse::<u128>().ok()?.checked_mul(unit)?.checked_add(part)
}

/// Splits `text` after the characters at its start that satisfy `belongs`.
pub(crate) fn split_while(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}
