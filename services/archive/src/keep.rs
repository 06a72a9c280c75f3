//! The value of `--keep`. A period that is shorter than intended deletes history.

use std::{str::FromStr, time::Duration};

use quorate_kit::output::units;

const DAY: Duration = Duration::from_secs(86_400);

/// The period that stays restorable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    pub period: Duration,
}

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
        let number = text[..text.len() - unit.len()].parse::<u32>().ok().filter(|n| *n > 0);
        // Months and years have their greatest length, so that nothing is deleted early.
        let period = match (number, unit.trim()) {
            (Some(number), "M" | "mo" | "month" | "months") => 31 * DAY * number,
            (Some(number), "y" | "Y" | "year" | "years") => 366 * DAY * number,
            _ => {
                units::parse_period(text).map_err(|why| format!("{why}; for months, write 6mo"))?
            }
        };
        Ok(Self { period })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_and_years_are_long_and_an_unclear_period_is_refused() {
        for (text, days) in [("30d", 30), ("6M", 186), ("6mo", 186), ("1y", 366), ("2 years", 732)]
        {
            assert_eq!(text.parse(), Ok(Keep { period: days * DAY }));
        }
        assert!(
            ["30", "6m", "0y", "y", "-1d", ""].iter().all(|text| text.parse::<Keep>().is_err())
        );
    }
}
