//! Parses the lines of a script.

use std::ops::Range;

use prost::Message;
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Quotas, Rule},
    batch::{RecordRef, encode},
    command::{
        AccessChange, Acknowledge, AppendPart, ClaimRecords, Command, CreateLog, CursorId,
        DeleteCursor, DeleteLog, EndProducer, ExpireRows, Fence, MarkDigest, RaiseLevel, Release,
        Retain, SetCursor, SetReadLevel, SetRetention, TrimLog,
    },
    cursor::{Ack, Ask, CursorName, Hold, Mode, Span, Start},
    level::FormatLevel,
    retention::{OnFull, Retention},
    table::Limits,
    types::{
        AccessRevision, Batch, Incarnation, LogName, Offset, ProducerId, ReadLevel, Sequence,
        WriterEpoch,
    },
};

use crate::prost_agreement::{Record, RecordBatch};

/// One line.
pub enum Step {
    /// Absolute or relative milliseconds.
    Time {
        sign: Option<char>,
        ms: u64,
    },
    Term(u64),
    /// Absolute or relative milliseconds; `None` for entries without a tenure.
    Tenure(Option<(Option<char>, u64)>),
    Entry(Vec<Scripted>),
    Blank,
    Membership(String),
    Raw(Vec<u8>),
    For(Range<u64>, String),
    Query(Vec<String>),
    Set(Vec<String>),
}

/// A command, and a change to its bytes in the entry.
pub struct Scripted {
    pub command: Command,
    pub damage: Damage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    None,
    /// The last byte is inverted: a wrong checksum, or a wrong option.
    LastByte,
    /// It has an unknown kind.
    Kind,
}

pub fn step(line: &str) -> Step {
    let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
    let words = || line.split_whitespace().map(str::to_owned).collect();
    match first {
        "time" => {
            let (sign, ms) = moved(rest);
            Step::Time { sign, ms }
        }
        "led" => Step::Tenure((rest != "-").then(|| moved(rest))),
        "term" => Step::Term(number(rest)),
        "blank" => Step::Blank,
        "membership" => Step::Membership(rest.to_owned()),
        "raw" => Step::Raw(hex(rest)),
        "for" => {
            let (range, template) = rest.split_once(": ").expect("for A..B: COMMAND");
            Step::For(self::range(range), template.to_owned())
        }
        "due" | "cursors" | "stored" | "logs" | "log" | "read" | "find" | "group" | "digest"
        | "marks" | "rows" | "term-of" => Step::Query(words()),
        "set" => Step::Set(words()),
        _ => Step::Entry(line.split(" ; ").map(scripted).collect()),
    }
}

fn moved(text: &str) -> (Option<char>, u64) {
    let sign = text.chars().next().filter(|c| "+-".contains(*c));
    (sign, duration(text.trim_start_matches(['+', '-'])))
}

fn scripted(text: &str) -> Scripted {
    let (damage, text) = match text.split_once(' ') {
        Some(("damaged", rest)) => (Damage::LastByte, rest),
        Some(("future", rest)) => (Damage::Kind, rest),
        _ => (Damage::None, text),
    };
    Scripted { command: command(text), damage }
}

fn command(text: &str) -> Command {
    let words: Vec<&str> = text.split_whitespace().collect();
    let option = |key: &str| option(&words, key);
    let name = || name(words.get(1).unwrap_or_else(|| panic!("no name in {text:?}")));
    let inc = option("inc").map(incarnation);
    let id = || {
        let cursor = CursorName::new(words[2]).expect("a script uses valid names");
        CursorId { log: name(), incarnation: inc, name: cursor }
    };
    let mode = if words.contains(&"shared") { Mode::Shared } else { Mode::Ordered };
    match words[0] {
        "claim" => {
            let worker = option("by").expect("by=WORKER");
            Command::from(ClaimRecords {
                id: id(),
                ask: Ask {
                    attempt: producer(option("attempt").unwrap_or(worker)).0,
                    worker: worker.into(),
                    lease_ms: option("lease").map_or(1000, number),
                    max_records: option("n").map_or(2, |n| number(n) as u32),
                    max_deliveries: option("tries").map(|n| number(n) as u32),
                    create: (!words.contains(&"existing")).then_some((mode, Start::Oldest)),
                    compacted: false,
                },
            })
        }
        "ack" => Acknowledge { id: id(), ack: ack(&words[3..]) }.into(),
        // release LOG CURSOR CLAIM UNTRIED_FROM
        "release" => Command::from(Release {
            id: id(),
            claim: number(words[3]),
            untried_from: Offset(number(words[4])),
        }),
        "cursor" => Command::from(SetCursor {
            id: id(),
            mode,
            to: option("to").map(|to| Start::At(Offset(number(to)))),
            hold: option("hold").map(|n| Hold { bytes: Some(number(n)), age_ms: None }),
        }),
        "forget" => DeleteCursor { id: id() }.into(),
        // step LOG CURSOR CLAIM DONE : PART
        "step" => {
            let colon =
                words.iter().position(|word| *word == ":").expect("a colon before the part");
            let cursor = CursorName::new(words[2]).expect("a script uses valid names");
            let id = CursorId { log: name(), incarnation: None, name: cursor };
            Command::Step {
                parts: vec![part(&words[colon + 1..])],
                acks: vec![(id, ack(&words[3..colon]))],
            }
        }
        "create" => Command::CreateLog(CreateLog {
            name: name(),
            if_absent: words.contains(&"absent"),
            read_level: option("level").and_then(read_level),
            retention: retention(&words),
            table: words
                .contains(&"schedule")
                .then(|| Limits { schedule: true, ..Limits::default() }),
            attributes: None,
            inherited: quorate_state_machine::command::Inherited::NOTHING,
        }),
        "later" => {
            let id = words[2].as_bytes().to_vec();
            let ttl_ms = Some(number(words[3]));
            let records =
                vec![Record { key: Some(id.clone()), value: id, ttl_ms, ..Record::default() }];
            let batch = Batch::validate(RecordBatch { records }.encode_to_vec().into(), None);
            let batch = batch.expect("a script appends valid batches");
            Command::Append(vec![AppendPart { batch, ..part(&words[1..]) }])
        }
        "expire" => ExpireRows { name: name() }.into(),
        "keep" => Command::SetRetention(SetRetention {
            name: name(),
            retention: retention(&words),
            incarnation: inc,
        }),
        "retain" => {
            Command::Retain(Retain { name: name(), incarnation: inc.expect("inc=INDEX.POSITION") })
        }
        "level" => Command::SetReadLevel(SetReadLevel {
            name: name(),
            read_level: read_level(words[2]),
            incarnation: inc,
        }),
        "delete" => Command::DeleteLog(DeleteLog { name: name(), incarnation: inc }),
        "trim" => Command::TrimLog(TrimLog {
            name: name(),
            before: Offset(number(words[2])),
            incarnation: inc,
        }),
        "fence" => Command::Fence(Fence {
            name: name(),
            min_epoch: option("min").map(|n| WriterEpoch(number(n))),
            incarnation: inc,
        }),
        "mark" => Command::MarkDigest(MarkDigest),
        "raise" => {
            let level = FormatLevel(u32::try_from(number(words[1])).expect("a level"));
            let version = level.version().unwrap_or("9.9.9").to_owned();
            Command::RaiseLevel(RaiseLevel { level, version })
        }
        "end" => Command::EndProducer(EndProducer {
            name: name(),
            producer: producer(words[2]),
            incarnation: inc,
        }),
        "as" => Command::As {
            principal: principal(words[1]),
            command: Box::new(command(&words[2..].join(" "))),
        },
        "access" => Command::SetAccess(AccessChange {
            expected: AccessRevision(number(words[1])),
            revision: option("copy").map(|n| AccessRevision(number(n))),
            enforced: !words.contains(&"open"),
            node_secret: [7; 32],
            changes: words[2..].iter().filter_map(|word| changed(word)).collect(),
            audit: option("audit").map(|text| {
                let record = RecordRef { value: text.as_bytes(), ..RecordRef::default() };
                Batch::validate(encode([record]), None).expect("a valid batch")
            }),
        }),
        "append" => Command::Append(words[1..].split(|word| *word == "+").map(part).collect()),
        other => panic!("what is {other:?}?"),
    }
}

/// `CLAIM A..B back=A..B untried release delay=MS state=TEXT dead=LOG`
fn ack(words: &[&str]) -> Ack {
    let span = |text: &str| {
        let range = range(text);
        Span { from: Offset(range.start), to: Offset(range.end) }
    };
    let done = words[1..].iter().filter(|word| word.contains("..") && !word.contains('='));
    Ack {
        claim: number(words[0]),
        done: done.map(|word| span(word)).collect(),
        back: option(words, "back").map(span).into_iter().collect(),
        untried: words.contains(&"untried"),
        release: words.contains(&"release"),
        delay_ms: option(words, "delay").map_or(0, number),
        lease_ms: option(words, "lease").map(number),
        state: option(words, "state").map(|text| text.as_bytes().to_vec().into()),
        dead_letter_log: option(words, "dead").map(|log| LogName::new(log).unwrap()),
    }
}

fn principal(text: &str) -> PrincipalName {
    PrincipalName::new(text).expect("a script uses valid names")
}

/// `NAME:ACTION,ACTION@LOGS`, `NAME:ACTION@LOGS=BYTES` with a limit on what it stores, or `NAME:gone`.
fn changed(word: &str) -> Option<(PrincipalName, Option<Principal>)> {
    let (name, rule) = word.split_once(':')?;
    let Some((actions, logs)) = rule.split_once('@') else {
        return Some((principal(name), None));
    };
    let action = |text| Action::ALL.iter().copied().find(|action| action.name() == text);
    let actions = actions.split(',').map(|text| action(text).expect("an action")).collect();
    let (logs, stored) =
        logs.split_once('=').map_or((logs, None), |(logs, n)| (logs, Some(number(n))));
    let rule = Rule { actions, logs: Logs::parse(logs).expect("a script names logs") };
    let quotas = Quotas { stored_bytes: stored, ..Quotas::default() };
    Some((principal(name), Some(Principal { rules: vec![rule], quotas, ..Principal::default() })))
}

fn part(words: &[&str]) -> AppendPart {
    let option = |key: &str| option(words, key);
    let records: Vec<&str> = words[1..].iter().filter(|w| !w.contains('=')).copied().collect();
    let refs = records.iter().map(|r| RecordRef { value: r.as_bytes(), ..RecordRef::default() });
    let mut batch = Batch::validate(encode(refs), None).expect("a script appends valid batches");
    if let Some(count) = option("count") {
        batch.count = u32::try_from(number(count)).expect("a count of 32 bits");
    }
    AppendPart {
        log: name(words[0]),
        expected_offset: option("offset").map(|n| Offset(number(n))),
        writer_epoch: option("epoch").map(|n| WriterEpoch(number(n))),
        producer: option("from").map(|from| {
            let (id, sequence) = from.split_once(':').expect("from=PRODUCER:SEQUENCE");
            (producer(id), Sequence(number(sequence)))
        }),
        incarnation: option("inc").map(incarnation),
        batch,
        keys: None,
        counting: None,
        sole_partition: false,
    }
}

/// `age=MS bytes=N records=N idle=MS refuse acknowledged`, or nothing.
fn retention(words: &[&str]) -> Option<Retention> {
    let limit = |key| option(words, key).map(duration);
    let refuse = words.contains(&"refuse");
    let retention = Retention {
        max_age_ms: limit("age"),
        max_bytes: limit("bytes"),
        max_records: limit("records"),
        delete_idle_ms: limit("idle"),
        trim_acknowledged: words.contains(&"acknowledged"),
        on_full: if refuse { OnFull::RefuseAppends } else { OnFull::TrimOldest },
    };
    (retention != Retention::default()).then_some(retention)
}

/// The value of `key=value`.
pub fn option<'a>(words: &[&'a str], key: &str) -> Option<&'a str> {
    words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
}

pub fn name(text: &str) -> LogName {
    LogName::new(text).expect("a script uses valid names")
}

fn read_level(text: &str) -> Option<ReadLevel> {
    match text {
        "none" => None,
        "linearizable" => Some(ReadLevel::Linearizable),
        "eventual" => Some(ReadLevel::Eventual),
        ms => Some(ReadLevel::Bounded { max_staleness_ms: number(ms) }),
    }
}

/// The name, padded to 16 bytes.
pub fn producer(text: &str) -> ProducerId {
    let mut id = [b'.'; 16];
    id[..text.len()].copy_from_slice(text.as_bytes());
    ProducerId(id)
}

fn incarnation(text: &str) -> Incarnation {
    let (index, position) = text.split_once('.').expect("an incarnation is INDEX.POSITION");
    Incarnation(number(index) << 16 | number(position))
}

/// A number; `max` is the largest, and `max-N` one near it.
pub fn number(text: &str) -> u64 {
    match text.strip_prefix("max") {
        Some("") => u64::MAX,
        Some(less) => u64::MAX - number(less.strip_prefix('-').expect("max-N")),
        None => text.parse().unwrap_or_else(|_| panic!("{text:?} is no number")),
    }
}

pub fn range(text: &str) -> Range<u64> {
    let (from, to) = text.split_once("..").expect("a range is A..B");
    number(from)..number(to)
}

fn duration(text: &str) -> u64 {
    match text.strip_suffix('h') {
        Some(hours) => number(hours) * 3_600_000,
        None => number(text),
    }
}

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(|b| *b != b' ').collect();
    let pairs = digits.chunks(2).map(|pair| std::str::from_utf8(pair).expect("ASCII"));
    pairs.map(|pair| u8::from_str_radix(pair, 16).expect("hex digits")).collect()
}
