//! The invalid records of a refused batch. The Produce answer lists them, so that a client can tell its application
//! which records to drop, and which to send again.

use kafka_protocol::ResponseError::MessageTooLarge;

use crate::refusal::Refusal;

/// A compressed record can be smaller than its entry in the list, so the list needs a limit of its own.
pub(super) const MAX_LISTED: usize = 1000;

#[derive(Default)]
pub(super) struct InvalidRecords {
    /// It decides the code and the message for the whole batch.
    first: Option<Refusal>,
    numbers: Vec<i32>,
}

impl InvalidRecords {
    /// `number` is the record's position in its batch.
    pub fn add(&mut self, number: usize, refusal: Refusal) {
        self.first.get_or_insert(refusal);
        self.numbers.push(i32::try_from(number).expect("a batch counts its records in 31 bits"));
    }

    /// Whether further records can't change the answer.
    pub fn is_complete(&self) -> bool {
        self.numbers.len() == MAX_LISTED || self.first.as_ref().is_some_and(is_about_size)
    }

    /// `None`: all records are valid.
    pub fn into_refusal(self) -> Option<Refusal> {
        let first = self.first?;
        if is_about_size(&first) {
            return Some(first);
        }
        Some(Refusal { invalid_records: self.numbers.into(), ..first })
    }
}

/// Kafka lists no records with this code. Clients divide such a batch until they have found the large record.
fn is_about_size(refusal: &Refusal) -> bool {
    refusal.error == MessageTooLarge
}
