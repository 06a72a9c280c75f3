//! Counts what was appended, and prints the summary.

use std::time::{Duration, Instant};

use quorate_client::{Appended, Bookmark, ProducerId};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
};
use serde::Serialize;

use super::{checkpoint::Checkpoint, pump::Sent};

/// Counts acknowledgements.
#[derive(Debug)]
pub struct Tally {
    started: Instant,
    last_answer: Instant,
    longest_pause: Duration,
    /// Records that are acknowledged or were skipped.
    records: u64,
    /// How many of them an earlier run appended.
    already: u64,
    /// How many of them have a key.
    keyed: u64,
    /// Records that were sent and not answered.
    unanswered: u64,
    /// How many bytes of the input these records are.
    input_bytes: u64,
    /// How many bytes of the input are before the first new record.
    skipped_bytes: u64,
    /// The checksum of the input up to the last acknowledged batch.
    crc32c: u32,
    next_offset: Option<u64>,
    incarnation: Option<u64>,
}

/// The summary, with the field names of `--output json`.
#[derive(Debug, Serialize)]
struct Summary<'a> {
    log: &'a str,
    /// Whether `--create` created it.
    created: bool,
    producer_id: Option<String>,
    /// Records in the input, which are all in the log.
    records: u64,
    /// How many of them an earlier run appended.
    already_there: u64,
    /// How many of them have a key.
    keyed: u64,
    input_bytes: u64,
    /// The last record's; null if nothing was sent.
    last_offset: Option<u64>,
    incarnation: Option<u64>,
    /// For reads that must include these records, at any site.
    bookmark: Option<String>,
    elapsed_ms: u128,
    records_per_s: f64,
    /// The longest time without an acknowledgement.
    longest_pause_ms: u128,
    /// What went wrong without stopping the append.
    notices: &'a [String],
}

impl Tally {
    /// Nothing was appended yet.
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            started: now,
            last_answer: now,
            longest_pause: Duration::ZERO,
            records: 0,
            already: 0,
            keyed: 0,
            unanswered: 0,
            input_bytes: 0,
            skipped_bytes: 0,
            crc32c: 0,
            next_offset: None,
            incarnation: None,
        }
    }

    /// Starts the clock.
    pub fn start(&mut self) {
        self.started = Instant::now();
        self.last_answer = self.started;
    }

    /// Records that are in the log, including those of an earlier run.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// Records that were sent and not answered, so that they may be in the log.
    pub fn unanswered(&self) -> u64 {
        self.unanswered
    }

    /// The log's incarnation, after the first acknowledgement.
    pub fn incarnation(&self) -> Option<u64> {
        self.incarnation
    }

    /// The checkpoint after the last acknowledged batch.
    pub fn checkpoint(&self, restarted: bool, finished: bool) -> Option<Checkpoint> {
        let (records, crc32c, offset) = (self.records, self.crc32c, self.next_offset?);
        Some(Checkpoint { records, crc32c, offset, restarted, finished })
    }

    /// An earlier run appended the input up to here.
    pub fn skipped(&mut self, records: u64, keyed: u64, input_end: u64) {
        (self.records, self.already, self.keyed) = (records, records, keyed);
        (self.input_bytes, self.skipped_bytes) = (input_end, input_end);
    }

    /// A batch was sent.
    pub fn sent(&mut self, sent: &Sent) {
        self.unanswered += u64::from(sent.records);
    }

    /// A batch was acknowledged. It counts as an earlier run's if the log had it when this run started.
    /// `Appended::deduplicated` doesn't show that: it is also true if an answer was lost and the batch
    /// was sent again.
    pub fn acknowledged(&mut self, sent: &Sent, appended: &Appended) {
        let now = Instant::now();
        self.longest_pause = self.longest_pause.max(now - self.last_answer);
        self.last_answer = now;
        self.unanswered -= u64::from(sent.records);
        self.records += u64::from(sent.records);
        (self.keyed, self.crc32c) = (sent.keyed, sent.crc32c);
        self.input_bytes = sent.input_end;
        if sent.known {
            self.already += u64::from(sent.records);
            self.skipped_bytes = sent.input_end;
        }
        self.next_offset = Some(appended.next_offset);
        self.incarnation = Some(appended.incarnation);
    }

    /// The end of an error message. `unanswered`: records that may be in the log.
    pub fn so_far(&self, unanswered: u64) -> String {
        let unanswered = match unanswered {
            0 => String::new(),
            n => format!(", {} more may be in the log", units::grouped(n)),
        };
        match self.records {
            0 if unanswered.is_empty() => String::new(),
            0 => format!("; no record is acknowledged{unanswered}"),
            1 => format!("; 1 record is acknowledged{unanswered}"),
            n => format!("; {} records are acknowledged{unanswered}", units::grouped(n)),
        }
    }

    /// Prints the summary.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn write(
        &self,
        log: &str,
        id: Option<ProducerId>,
        created: bool,
        notices: &[String],
        output: Output,
    ) -> Result<(), Failure> {
        let elapsed = self.last_answer - self.started;
        let summary = Summary {
            log,
            created,
            notices,
            producer_id: id.map(|id| id.to_string()),
            records: self.records,
            already_there: self.already,
            keyed: self.keyed,
            input_bytes: self.input_bytes,
            last_offset: self.next_offset.map(|next| next - 1),
            incarnation: self.incarnation,
            bookmark: self.incarnation.zip(self.next_offset).map(|(incarnation, next_offset)| {
                Bookmark { incarnation, next_offset }.to_string()
            }),
            elapsed_ms: elapsed.as_millis(),
            records_per_s: self.rate(elapsed),
            longest_pause_ms: self.longest_pause.as_millis(),
        };
        output.answer(&summary, || self.text(log, elapsed))
    }

    fn rate(&self, elapsed: Duration) -> f64 {
        let new = (self.records - self.already) as f64;
        if elapsed.is_zero() { 0.0 } else { new / elapsed.as_secs_f64() }
    }

    fn text(&self, log: &str, elapsed: Duration) -> String {
        let new = self.records - self.already;
        if self.records == 0 {
            return "the input is empty: nothing was appended\n".into();
        }
        if new == 0 {
            let all = units::grouped(self.records);
            return format!("nothing to append: the log already has all {all} records\n");
        }
        let last = self.next_offset.map_or(0, |next| next - 1);
        let mut text = format!(
            "appended {} record{} ({}) to {log} in {}, {} records/s; last offset {last}",
            units::grouped(new),
            if new == 1 { "" } else { "s" },
            units::bytes(self.input_bytes - self.skipped_bytes),
            units::duration(elapsed),
            units::count(self.rate(elapsed).round()),
        );
        if self.already > 0 {
            let already = units::grouped(self.already);
            text += &format!("; the log already had the first {already}");
        }
        text + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally(records: u64, already: u64) -> Tally {
        Tally {
            records,
            already,
            input_bytes: 2048,
            skipped_bytes: if already > 0 { 1024 } else { 0 },
            next_offset: Some(records),
            ..Tally::new()
        }
    }

    #[test]
    fn summaries() {
        let table = [
            (0, 0, "the input is empty: nothing was appended\n"),
            (
                3000,
                0,
                "appended 3,000 records (2.00 KiB) to l in 2.00 s, 1.50k records/s; last offset 2999\n",
            ),
            (
                3000,
                1000,
                "appended 2,000 records (1.00 KiB) to l in 2.00 s, 1.00k records/s; last offset 2999; \
                 the log already had the first 1,000\n",
            ),
            (3000, 3000, "nothing to append: the log already has all 3,000 records\n"),
            (1, 0, "appended 1 record (2.00 KiB) to l in 2.00 s, 1 records/s; last offset 0\n"),
        ];
        for (records, already, want) in table {
            assert_eq!(tally(records, already).text("l", Duration::from_secs(2)), want);
        }
    }

    fn answer(deduplicated: bool) -> Appended {
        Appended {
            first_offset: 0,
            next_offset: 10,
            timestamp_ms: 1,
            deduplicated,
            incarnation: 1,
            position: quorate_client::Position::from_bytes(bytes::Bytes::new()),
            stamp: None,
        }
    }

    /// If an answer was lost and the batch was sent again, this run still appended it.
    #[test]
    fn a_batch_that_was_sent_twice_is_new() {
        let sent = |known| Sent { records: 10, keyed: 0, input_end: 20, known, ..Sent::default() };
        for (deduplicated, known, new) in [(true, false, 10), (false, false, 10), (true, true, 0)] {
            let mut tally = Tally::new();
            tally.sent(&sent(known));
            assert_eq!(tally.unanswered(), 10);
            tally.acknowledged(&sent(known), &answer(deduplicated));
            assert_eq!(tally.unanswered(), 0);
            assert_eq!(tally.records - tally.already, new, "{deduplicated} {known}");
        }
    }
}
