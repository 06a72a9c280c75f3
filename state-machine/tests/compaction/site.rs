//! One partition in a group of its own, with the work of a leader, a mirror's runner and a gateway.

use quorate_state_machine::{
    attributes::{Attributes, Versioned},
    command::*,
    copy::INCARNATIONS,
    level::FormatLevel,
    outcome::{Accepted, LogDescription, Refused},
    read::{RowCheck, StoredBatch},
    retention::Retention,
    table::{Limits, Policy, Row, Rows},
    types::*,
};

use crate::{
    copies::{Group, NOW, name},
    mirrors,
    tables::{self, Change},
};

pub const KEEP_MS: u64 = 100;

pub struct Site {
    pub group: Group,
    pub elapsed_ms: u64,
}

impl Site {
    pub fn empty(level: FormatLevel) -> Self {
        let mut group = Group::at(level);
        group.most_splits = 2;
        group.pass(0);
        Self { group, elapsed_ms: 0 }
    }

    /// A topic as version 0.8.0 creates it, with the policy `compact` or `delete`.
    pub fn topic(level: FormatLevel, compacts: bool) -> Self {
        let mut this = Self::empty(level);
        let limits = Limits { keep_deletions_ms: KEEP_MS, ..Limits::default() };
        let mark = [("kafka.partition_of".to_owned(), "id".to_owned())];
        let attributes = Some(Attributes::new(mark.into()).unwrap());
        this.ok(CreateLog {
            table: compacts.then_some(limits),
            attributes,
            ..mirrors::create_log()
        });
        this
    }

    pub fn run(&mut self, command: impl Into<Command>) -> Result<Accepted, Refused> {
        self.group.run_at(command, NOW + self.elapsed_ms)
    }

    #[track_caller]
    pub fn ok(&mut self, command: impl Into<Command>) -> Accepted {
        self.run(command).expect("it is accepted")
    }

    pub fn log(&self) -> LogDescription {
        self.group.state.reader().unwrap().with_attributes(self.group.log()).unwrap()
    }

    pub fn wait(&mut self, ms: u64) {
        self.group.pass(ms);
        self.elapsed_ms += ms;
    }

    pub fn produce(&mut self, changes: &[Change<'_>]) {
        let mut append = tables::write(changes, &[]);
        append.parts[0].keys = None;
        self.ok(append);
    }

    pub fn set_policy(&mut self, policy: Policy, max_age_ms: u64) {
        let retention = Some(Retention { max_age_ms: Some(max_age_ms), ..Retention::default() });
        let keep_deletions_ms = KEEP_MS;
        self.ok(SetCleanup {
            name: name(),
            policy,
            retention,
            keep_deletions_ms,
            incarnation: None,
        });
    }

    pub fn upgrade(&mut self) {
        self.ok(RaiseLevel { level: FormatLevel::V0_10, version: "0.10.0".to_owned() });
    }

    pub fn retain(&mut self) {
        self.ok(Retain { name: name(), incarnation: self.log().incarnation });
    }

    /// What the leader would propose. It takes one batch of a backlog.
    pub fn due_step(&self) -> Option<Compact> {
        let reader = self.group.state.reader().unwrap();
        let due = reader.due_for_compaction(TimestampMs(NOW + self.elapsed_ms)).unwrap();
        assert!(due.len() <= 1, "a table is listed once");
        due.first().map(|table| reader.compaction_step(*table, Some(1)).unwrap().unwrap())
    }

    /// Takes all steps that are due, and verifies the stored rows.
    pub fn settle(&mut self) {
        let mut steps = 0..200;
        while let Some(step) = self.due_step() {
            steps.next().expect("a table is not due forever");
            self.ok(step);
        }
        self.verify();
    }

    pub fn verify(&self) {
        let reader = self.group.state.reader().unwrap();
        let mut check = RowCheck::default();
        while reader.check_rows(&self.log(), &mut check).unwrap() {}
    }

    pub fn earliest(&self) -> u64 {
        let log = self.log();
        log.table.map_or(log.start_offset, |table| table.first_offset()).0
    }

    /// The offsets of the next `count` records that a consumer at `from` gets.
    pub fn fetch(&self, from: u64, count: usize) -> Vec<u64> {
        let log = self.log();
        let reader = self.group.state.reader().unwrap();
        let page =
            reader.compacted(&log, Offset(from)..log.start_offset, count, usize::MAX).unwrap();
        let rows =
            page.batches.iter().flat_map(|batch| batch.first_offset.0..batch.next_offset().0);
        let records = from.max(page.next.0)..log.next_offset.0;
        rows.chain(records).take(count).collect()
    }

    pub fn served(&self) -> Vec<u64> {
        self.fetch(self.earliest(), usize::MAX)
    }

    fn rows(&self, from: Offset, to: Offset, count: usize) -> Vec<Row> {
        let reader = self.group.state.reader().unwrap();
        reader.rows_by_offset(&self.log(), (from, to), (count, usize::MAX)).unwrap()
    }

    /// What an export sends to a copy that ends at `known`.
    pub fn export(&self, known: Offset, lacks_rows: bool) -> LogUpdate {
        let log = self.log();
        let from = known.max(log.start_offset);
        let reset = log.table.is_some() && (lacks_rows || known < from);
        let rows = if reset { self.rows(Offset(0), from, usize::MAX) } else { Vec::new() };
        let reader = self.group.state.reader().unwrap();
        let batches = reader.batches(log.incarnation, from, log.next_offset, usize::MAX).unwrap();
        let copied = |stored: StoredBatch| {
            let batch =
                Batch::validate(stored.plain().unwrap(), None).unwrap().sent_as(stored.sent_bytes);
            CopiedBatch::new(stored.first_offset, stored.timestamp, None, None, None, &batch)
        };
        let source = SourceLog {
            start: log.start_offset,
            retention: log.retention,
            table: log.table.map(|table| table.limits),
            attributes: log.attributes.map(|attributes| Versioned { version: 1, attributes }),
            ..mirrors::source()
        };
        LogUpdate {
            rows: Rows { reset, rows, complete: reset },
            batches: batches.into_iter().map(copied).collect(),
            ..mirrors::update(source, &[])
        }
    }

    /// A new site, restored from an export of this one.
    pub fn restored(&self) -> Self {
        let LogUpdate { source, rows, batches, .. } = self.export(Offset(0), false);
        let SourceLog { start, created, table, attributes, retention, .. } = source.unwrap();
        let label = "restore".into();
        let begin = BeginCopy {
            label,
            start,
            created,
            read_level: None,
            owner: None,
            table,
            attributes,
            trimmed_on_request: None,
            replaces_empty: None,
        };
        let next = self.log().next_offset;
        let finish = FinishCopy {
            next,
            epoch_floor: WriterEpoch(0),
            fenced: false,
            next_claim: 1,
            retention,
            lineage: Default::default(),
        };
        let copy = LogCopy {
            name: name(),
            incarnation: Incarnation(INCARNATIONS.start),
            begin: Some(begin),
            rows: Rows { reset: false, ..rows },
            batches,
            cursors: Vec::new(),
            finish: Some(finish),
        };
        let mut site = Self::empty(self.group.state.reader().unwrap().level());
        site.ok(MarkDigest);
        site.wait(self.elapsed_ms);
        site.ok(CopyLogs { logs: vec![copy] });
        site
    }
}
