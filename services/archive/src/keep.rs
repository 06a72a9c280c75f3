//! The value of `--keep`. A period that is shorter than intended deletes history.

use std::{str::FromStr, time::Duration};

use quorate_kit::output::units;

const DAY: Duration = Duration::from_secs(86_400);

/// The period that stays restorable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keep {
    pub period: Duration,
    /// It was written like `6m`, which some take for months.
    is_ambiguous: bool,
}

impl Keep {
    /// What to say about a period that may have been meant as months.
    pub fn doubt(self) -> Option<String> {
        let seconds = self.period.as_secs();
        let number = seconds / 60;
        self.is_ambiguous.then(|| {
            format!("--keep {number}m means minutes. Write {number}mo for months, or {seconds}s")
        })
    }
}

impl FromStr for Keep {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        // A plain number would mean seconds, and `--keep 30` would delete a month of history.
        if text.parse::<f64>().is_ok() {
            return Err("add a unit, as in 30d or 12h".into());
        }
        let unit = text.trim_start_matches(|c: char| c.is_ascii_digit());
        let number = text[..text.len() - unit.len()].parse::<u32>().ok().filter(|n| *n > 0);
        // Months and years have their greatest length, so that nothing is deleted early.
        let period = match (number, unit.trim()) {
            (Some(number), "M" | "mo" | "month" | "months") => 31 * DAY * number,
            (Some(number), "y" | "Y" | "year" | "years") => 366 * DAY * number,
            _ => units::parse_duration(text)
                .map_err(|_| "write a period such as 12h, 30d, 6mo or 1y")?,
        };
        Ok(Self { period, is_ambiguous: number.is_some() && unit.trim() == "m" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn months_and_years_are_long_and_minutes_are_questioned() {
        for (text, days) in [("30d", 30), ("6M", 186), ("6mo", 186), ("1y", 366), ("2 years", 732)]
        {
            assert_eq!(text.parse(), Ok(Keep { period: days * DAY, is_ambiguous: false }));
        }
        assert!(["30", "0y", "y", "-1d", ""].iter().all(|text| text.parse::<Keep>().is_err()));
        assert!("6m".parse::<Keep>().unwrap().doubt().unwrap().contains("6mo for months, or 360s"));
    }
}
