//! The version of a row.

use std::{fmt, str::FromStr};

/// One version of one row; from [`Found::version`](super::Found::version). Unlike the row's offset, it matches no row of
/// another partition, or of a later table with the same name. Its text looks like `65536-41`, or `65536-41-3` in partition 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RowVersion {
    /// That of the row's log.
    pub incarnation: u64,
    /// The row's [offset](super::Row::offset).
    pub offset: u64,
    /// A topic's partitions can have the same incarnation. `None`: the log that has the table's name.
    pub partition: Option<u32>,
}

/// The text is not that of a [`RowVersion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it must be the version of a row, such as 65536-41, as a get returns it")]
pub struct InvalidVersion;

impl fmt::Display for RowVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.incarnation, self.offset)?;
        self.partition.map_or(Ok(()), |index| write!(f, "-{index}"))
    }
}

impl FromStr for RowVersion {
    type Err = InvalidVersion;

    fn from_str(text: &str) -> Result<Self, InvalidVersion> {
        fn number<T: FromStr>(text: Option<&str>) -> Result<T, InvalidVersion> {
            let digits = text.filter(|text| !text.starts_with('+'));
            digits.and_then(|digits| digits.parse().ok()).ok_or(InvalidVersion)
        }
        let mut parts = text.splitn(3, '-');
        let (incarnation, offset) = (number(parts.next())?, number(parts.next())?);
        let partition = parts.next().map(|index| number(Some(index))).transpose()?;
        // In a condition, the highest offset stands for any row.
        (offset < u64::MAX).then_some(Self { incarnation, offset, partition }).ok_or(InvalidVersion)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn other_text_is_refused() {
        for text in ["", "41", "1-", "1-2-", "1-+2", "1-2-3-4", "1-18446744073709551615", " 1-2"] {
            assert_eq!(text.parse::<RowVersion>(), Err(InvalidVersion), "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_version_reads_back_unchanged(incarnation: u64, offset in 0..u64::MAX, partition: Option<u32>) {
            let version = RowVersion { incarnation, offset, partition };
            prop_assert_eq!(version.to_string().parse(), Ok(version));
        }
    }
}
