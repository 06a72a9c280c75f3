//! Compares logs that were restored, or that a plan describes, with the ledger.

use serde::Deserialize;

use super::ledger::{Ledger, Life, Pipe, Span};
use crate::{finding::Finding, workload::archive::PAIR, world::archive::records::Records};

/// A log as in the plan of `quorate restore`.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Shown {
    pub original: String,
    pub start_offset: u64,
    pub next_offset: u64,
    pub cursors: Vec<Cursor>,
    pub unconfirmed_from: Option<u64>,
    /// 0 until it is restored and read.
    #[serde(skip)]
    pub created_ms: u64,
    /// `None` until it is restored and read.
    #[serde(skip)]
    pub records: Option<Records>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Cursor {
    pub name: String,
    pub offset: u64,
}

/// What the product has stated about a log.
#[derive(Clone, Copy, Debug)]
pub struct Promise {
    /// It has everything that was acknowledged before this time.
    pub since_ms: u64,
    /// The finding if it doesn't.
    pub broken_as: &'static str,
    /// It has nothing that was invoked after this time.
    pub until_ms: u64,
    /// Its source had no quorum after this time, so later appends were not committed.
    pub quorum_until_ms: u64,
    pub extent: Extent,
}

/// How much a restore takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    Round,
    AllHistory,
    /// A round, and the later records up to `--at`.
    Exact,
}

impl Promise {
    #[must_use]
    pub fn of_archive(since_ms: u64, until_ms: u64, extent: Extent) -> Self {
        let broken_as = "exposure-understated";
        Self { since_ms, broken_as, until_ms, quorum_until_ms: u64::MAX, extent }
    }

    fn may_include(&self, span: &Span) -> bool {
        span.invoked_ms <= self.until_ms
    }

    fn must_include(&self, span: &Span) -> bool {
        span.is_acknowledged_before(self.since_ms)
    }
}

/// Returns a finding unless the condition holds.
macro_rules! require {
    ($holds:expr, $name:expr, $($what:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err(Finding { name: $name, what: format!($($what)+) });
        }
    };
}

/// Checks those logs of one restore that the history knows. `promise` is given a log's name.
pub fn logs(
    ledger: &Ledger,
    shown: &[Shown],
    promise: impl Fn(&str) -> Promise,
) -> Result<(), Finding> {
    let find = |name: &str| shown.iter().find(|log| log.original == name);
    for life in &ledger.lives {
        let name = &life.name;
        let promise = promise(name);
        let may_be_deleted = life.deleted.is_some_and(|span| promise.may_include(&span));
        require!(
            find(name).is_some() || !promise.must_include(&life.created) || may_be_deleted,
            promise.broken_as,
            "{name} was created before {}, and is missing",
            promise.since_ms
        );
    }
    for log in shown.iter().filter(|log| ledger.knows(&log.original)) {
        let promise = promise(&log.original);
        // Without a record, any life of this name may be meant.
        let first = log.records.iter().flat_map(Records::values).next();
        let append = first.and_then(|record| ledger.append_of(record));
        let lives = ledger.lives.iter().enumerate().filter(|(index, life)| {
            life.name == log.original && append.is_none_or(|append| append.lives.contains(index))
        });
        let verdicts = lives.map(|(index, life)| {
            let verdict = bounds(ledger, life, log, &promise)
                .and_then(|()| records(ledger, index, log, &promise));
            // A life that existed at the time gives the most useful finding.
            let existed = promise.may_include(&life.created)
                && !life.deleted.is_some_and(|span| promise.must_include(&span));
            (verdict, existed)
        });
        let best = verdicts.max_by_key(|(verdict, existed)| (verdict.is_ok(), *existed));
        let what = format!("no client has created {} with such records", log.original);
        best.ok_or(Finding { name: "phantom-record", what })?.0?;
    }
    let [left, right] = PAIR.map(|name| find(name).map_or(0, |log| log.next_offset));
    require!(left == right, "torn-append", "{PAIR:?} end at {left} and {right}");
    for Pipe { input, cursor, output, is_shared } in &ledger.pipes {
        let restored = find(input).and_then(|log| log.cursors.iter().find(|c| c.name == *cursor));
        let done = restored.map_or(0, |cursor| cursor.offset);
        let results = find(output).map_or(0, |log| log.next_offset);
        let what = format!("the cursor {cursor} of {input} is at {done}, with {results} results");
        require!(results >= done, "result-missing", "{what}");
        let may_lag = *is_shared || promise(input).extent == Extent::Exact;
        require!(results == done || may_lag, "result-doubled", "{what}");
    }
    Ok(())
}

/// Whether the log may exist, and begin and end where it does.
fn bounds(ledger: &Ledger, life: &Life, log: &Shown, promise: &Promise) -> Result<(), Finding> {
    let name = &life.name;
    let start = log.start_offset;
    let next = log.next_offset;
    let Promise { since_ms, until_ms, .. } = *promise;
    require!(promise.may_include(&life.created), "too-new", "{name} was created after {until_ms}");
    require!(
        !life.deleted.is_some_and(|span| promise.must_include(&span)),
        "deleted-record-back",
        "{name} was deleted before {since_ms}"
    );
    let missing = ledger.acknowledged(life, next).find(|(_, ms)| *ms < since_ms);
    if let Some((offset, ms)) = missing {
        let what = format!(
            "{name} ends at {next}, but {offset} was acknowledged at {ms}, before {since_ms}"
        );
        return Err(Finding { name: promise.broken_as, what });
    }
    let lowest = life.trimmed(|span| promise.must_include(span));
    require!(
        start >= lowest || promise.extent == Extent::AllHistory,
        "trim-undone",
        "{name} starts at {start}, but was trimmed to {lowest} before {since_ms}"
    );
    let asked = life.trimmed(|span| promise.may_include(span));
    let (highest, finding) = match life.kept {
        Some(_) if promise.extent == Extent::AllHistory => (asked, "hold-ignored"),
        Some(kept) => (asked.max(next.saturating_sub(kept)), "gone-too-early"),
        None => (asked, "trim-unasked"),
    };
    require!(start <= highest, finding, "{name} starts at {start}, past {highest}");
    Ok(())
}

/// Whether the records are those of the original.
fn records(ledger: &Ledger, life: usize, log: &Shown, promise: &Promise) -> Result<(), Finding> {
    let Some(records) = &log.records else { return Ok(()) };
    let name = &log.original;
    let offsets = log.start_offset..log.next_offset;
    require!(
        records.keys().copied().eq(offsets.clone()),
        "offset-gap",
        "{name} has {} records for the offsets {offsets:?}",
        records.len()
    );
    let unconfirmed_from = log.unconfirmed_from.unwrap_or(u64::MAX);
    for (offset, record) in records {
        let append = ledger.append_of(record).filter(|append| append.lives.contains(&life));
        let Some(Span { invoked_ms, acknowledged_ms }) = append.map(|append| append.span) else {
            let what = format!("nobody has appended offset {offset} of {name}");
            return Err(Finding { name: "phantom-record", what });
        };
        require!(
            invoked_ms <= promise.until_ms,
            "too-new",
            "offset {offset} of {name} was invoked at {invoked_ms}, after {}",
            promise.until_ms
        );
        if *offset >= unconfirmed_from {
            continue;
        }
        require!(
            invoked_ms <= promise.quorum_until_ms,
            "uncommitted-not-named",
            "offset {offset} of {name} was appended without a quorum, but the plan names {:?}",
            log.unconfirmed_from
        );
        let original = ledger.lives[life].records.get(offset);
        let is_open = acknowledged_ms.is_none() && original.is_none();
        require!(
            is_open || ledger.confirms(&ledger.lives[life], *offset, record),
            "restore-differs",
            "offset {offset} of {name} is {record:?}, but was {original:?} with {:?}",
            original.and_then(|id| ledger.appends[id].receipt)
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_jepsen_core::{
        ids::{OpId, RecordId},
        restore::Receipt,
    };

    use super::*;
    use crate::{
        checks::archive::ledger::Append,
        workload::archive::{CURSOR, INPUT, RESULTS},
        world::archive::records::Stored,
    };

    fn span(at: u64) -> Span {
        Span { invoked_ms: at, acknowledged_ms: Some(at + 5) }
    }

    /// Four logs get a record every 10 ms. Returns them as of 125, with three records.
    fn restored() -> (Ledger, Vec<Shown>) {
        let mut ledger = Ledger::default();
        let mut shown = Vec::new();
        ledger.pipes.insert(Pipe {
            input: INPUT.into(),
            cursor: CURSOR.into(),
            output: RESULTS.into(),
            is_shared: false,
        });
        for (index, name) in [PAIR[0], PAIR[1], INPUT, RESULTS].into_iter().enumerate() {
            let mut life = Life { name: name.into(), created: span(0), ..Life::default() };
            let mut records = Records::new();
            for offset in 0..5 {
                let id = RecordId(ledger.appends.len() as u64);
                let timestamp_ms = 100 + 10 * offset;
                let receipt = Some(Receipt { op: OpId(id.0), timestamp_ms, producer: None });
                let append = Append { span: span(timestamp_ms), lives: index..index + 1, receipt };
                ledger.appends.insert(id, append);
                life.records.insert(offset, id);
                records.insert(offset, Stored { id: Some(id), timestamp_ms, ..Stored::default() });
            }
            let records = Some(records.into_iter().take(3).collect());
            let original = name.into();
            let cursors = vec![Cursor { name: CURSOR.into(), offset: 3 }];
            shown.push(Shown { original, next_offset: 3, cursors, records, ..Shown::default() });
            ledger.lives.push(life);
        }
        (ledger, shown)
    }

    fn first_log(shown: &mut [Shown]) -> &mut Records {
        shown[0].records.as_mut().unwrap()
    }

    #[test]
    fn each_kind_of_damage_is_found_under_its_name() {
        let cases: [(Option<&str>, fn(&mut Ledger, &mut Vec<Shown>, &mut Promise)); 15] = [
            (None, |_, _, _| {}),
            (Some("exposure-understated"), |_, _, promise| promise.since_ms = 136),
            (Some("exposure-understated"), |_, shown, _| drop(shown.pop())),
            (Some("too-new"), |_, _, promise| promise.until_ms = 119),
            (Some("uncommitted-not-named"), |_, _, promise| promise.quorum_until_ms = 119),
            (None, |_, shown, promise| {
                promise.quorum_until_ms = 119;
                shown.iter_mut().for_each(|log| log.unconfirmed_from = Some(2));
            }),
            (Some("deleted-record-back"), |ledger, _, _| ledger.lives[0].deleted = Some(span(50))),
            (Some("trim-undone"), |ledger, _, _| ledger.lives[0].trims.push((1, span(106)))),
            (Some("trim-unasked"), |_, shown, _| shown[0].start_offset = 1),
            (Some("offset-gap"), |_, shown, _| _ = first_log(shown).remove(&1)),
            (Some("phantom-record"), |_, shown, _| {
                first_log(shown).get_mut(&1).unwrap().id = None;
            }),
            (Some("restore-differs"), |_, shown, _| {
                first_log(shown).get_mut(&1).unwrap().timestamp_ms += 1;
            }),
            (Some("torn-append"), |_, shown, _| {
                first_log(shown).pop_last();
                shown[0].next_offset = 2;
            }),
            (Some("result-missing"), |_, shown, _| shown[2].cursors[0].offset = 4),
            (Some("result-doubled"), |_, shown, _| shown[2].cursors[0].offset = 2),
        ];
        for (expected, damage) in cases {
            let (mut ledger, mut shown) = restored();
            let mut promise = Promise::of_archive(120, 125, Extent::Round);
            damage(&mut ledger, &mut shown, &mut promise);
            let found = logs(&ledger, &shown, |_| promise).err();
            assert_eq!(found.as_ref().map(|finding| finding.name), expected, "{found:?}");
        }
    }
}
