//! Compares the rows of a table at two sites, which were read at different moments.
//!
//! Both sites' rows arrive sorted by offset. A row that only one site has is no difference if the
//! other has a later record of its key. So only such rows are remembered, until that record comes.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
};

use quorate_proto::v1::{Record, Row};

/// This many take about 35 MB for each site.
const MAX_UNMATCHED: usize = 1_000_000;

#[derive(Default)]
pub struct Unmatched {
    /// For each site, the offsets of the rows that only it has, by the hash of their key.
    rows: [HashMap<u64, u64>; 2],
    hasher: RandomState,
    /// Some rows were not remembered.
    pub has_overflowed: bool,
}

impl Unmatched {
    /// Takes in a row or a record of a site. Offsets must not fall.
    pub fn supersede(&mut self, site: usize, record: &Record, offset: u64) {
        let others = &mut self.rows[1 - site];
        if !others.is_empty() {
            let key = self.hasher.hash_one(&record.key);
            if others.get(&key).is_some_and(|earlier| *earlier < offset) {
                others.remove(&key);
            }
        }
    }

    /// Remembers a row that the other site lacks. Each site forgets deletions at its own pace.
    pub fn add(&mut self, site: usize, row: &Row) {
        let Some(record) = row.record.as_ref().filter(|record| !record.deleted) else { return };
        if self.rows[site].len() < MAX_UNMATCHED {
            self.rows[site].insert(self.hasher.hash_one(&record.key), row.offset);
        } else {
            self.has_overflowed = true;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.rows.iter().all(HashMap::is_empty)
    }

    pub fn first_offset(&self) -> Option<u64> {
        self.rows.iter().flat_map(HashMap::values).min().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_record_of_its_key_at_the_other_site_explains_a_row() {
        let record = |key: &'static str| Record { key: Some(key.into()), ..Record::default() };
        let mut unmatched = Unmatched::default();
        unmatched.add(1, &Row { record: Some(record("a")), offset: 4, ..Row::default() });
        unmatched.supersede(0, &record("a"), 4);
        unmatched.supersede(0, &record("b"), 5);
        unmatched.supersede(1, &record("a"), 6);
        assert_eq!(unmatched.first_offset(), Some(4));
        unmatched.supersede(0, &record("a"), 7);
        assert!(unmatched.is_empty());
    }
}
