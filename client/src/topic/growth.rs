//! The numbers of partitions that a topic had recently.
//!
//! An append that is repeated after a growth must divide its records as its first attempt did. Otherwise no partition
//! would recognise them.

use std::time::Duration;

use quorate_proto::{
    topics::{GROWN_FROM, attribute},
    v1::Attribute,
};

use super::Topic;
use crate::runtime::Moment;

/// How long logs remember a producer.
const REMEMBERED: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Growth {
    from: u32,
    at_ms: u64,
}

/// The growths in an attribute's value that are still of interest. What can't be understood is left out.
fn recent(value: &str, now_ms: u64) -> Vec<Growth> {
    let parse = |text: &str| {
        let (from, at_ms) = text.split_once('@')?;
        Some(Growth { from: from.parse().ok()?, at_ms: at_ms.parse().ok()? })
    };
    let is_recent = |growth: &Growth| {
        growth.from > 0 && Duration::from_millis(now_ms.saturating_sub(growth.at_ms)) < REMEMBERED
    };
    value.split(',').filter_map(parse).filter(is_recent).collect()
}

fn value_of(growths: &[Growth]) -> String {
    let each = growths.iter().map(|Growth { from, at_ms }| format!("{from}@{at_ms}"));
    each.collect::<Vec<_>>().join(",")
}

impl Topic {
    fn growths(&self, now_ms: u64) -> Vec<Growth> {
        recent(attribute(&self.log, GROWN_FROM).unwrap_or_default(), now_ms)
    }

    /// The numbers of partitions that it had during the last day, the latest first.
    pub(crate) fn earlier_counts(&self) -> Vec<u32> {
        let counts = self.growths(Moment::now().unix_ms()).into_iter().map(|growth| growth.from);
        counts.filter(|count| *count < self.partitions).collect()
    }

    /// Adds to its attributes that it grows from so many partitions.
    #[doc(hidden)]
    #[must_use]
    pub fn grown_from(mut self, from: u32) -> Self {
        let at_ms = Moment::now().unix_ms();
        let mut growths = self.growths(at_ms);
        growths.insert(0, Growth { from, at_ms });
        let entries = &mut self.log.attributes.get_or_insert_default().entries;
        entries.retain(|entry| entry.name != GROWN_FROM);
        entries.push(Attribute { name: GROWN_FROM.to_owned(), value: value_of(&growths) });
        self
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn growths_are_forgotten_after_a_day() {
        let day_ms = REMEMBERED.as_millis() as u64;
        assert_eq!(recent("8@5,x,0@5,4@0", day_ms), [Growth { from: 8, at_ms: 5 }]);
    }

    #[test]
    fn every_growth_of_the_last_day_is_kept() {
        let growths: Vec<_> = (1..50).map(|from| Growth { from, at_ms: 0 }).collect();
        assert_eq!(recent(&value_of(&growths), 0), growths);
    }

    proptest! {
        #[test]
        fn whatever_is_understood_can_be_written_and_read_again(value in "[0-9@,x]{0,40}") {
            let growths = recent(&value, 0);
            prop_assert_eq!(recent(&value_of(&growths), 0), growths);
        }
    }
}
