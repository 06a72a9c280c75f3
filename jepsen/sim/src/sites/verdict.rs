//! What must hold across sites, and how their answers become histories for the checkers of `jepsen/core`.
//!
//! A forced promotion forks every log, so there are two histories. The surviving one ends with what all sites have.
//! The abandoned one ends with what was copied before the promotion, followed by the reported loss: an acknowledged
//! record that is in neither is a `lost-append`.

use std::{cell::RefCell, collections::BTreeMap};

use quorate_jepsen_core::{
    check::{FinalLog, Kind},
    history::History,
    ids::{Moment, Node, Offset, RecordId},
    op::{Answer, Append, Batch, Op, ReplicaLog},
};
use quorate_proto::v1 as wire;

use crate::{
    cluster,
    invariants::{Violation, pipes},
    workload,
    world::{self, HostId},
};

/// Two sites accepted appends without a forced promotion.
pub const TWO_WRITERS: &str = "two-writing-sites";
/// Records were reported as lost although they had been copied.
pub const NOT_LOST: &str = "loss-overstated";

/// An acknowledgement of one attempt.
struct Ack {
    site: u64,
    asked: Moment,
    answered: Moment,
    repeated: bool,
    /// Log, incarnation and offset of its first record.
    place: (String, u64, u64),
    record: RecordId,
}

#[derive(Default)]
struct Notes {
    acks: Vec<Ack>,
    /// When the operator began to make a site the writing one. `None`: by force.
    changes: Vec<(Moment, Option<u64>)>,
    /// The reported loss, by log and offset.
    lost: BTreeMap<String, BTreeMap<Offset, Batch>>,
}

thread_local! {
    static NOTES: RefCell<Notes> = RefCell::default();
}

/// Notes that a node has acknowledged an append.
pub(crate) fn acknowledged(by: HostId, asked: Moment, append: &Append, part: &wire::AppendedPart) {
    let ack = Ack {
        site: world::site_of(by),
        asked,
        answered: world::moment(),
        repeated: part.deduplicated,
        place: (append.log.clone(), part.incarnation, part.first_offset),
        record: append.records[0],
    };
    NOTES.with_borrow_mut(|notes| notes.acks.push(ack));
}

/// Notes the beginning of a switch to this site, or (`None`) of a forced promotion.
pub(super) fn changing(to: Option<u64>) {
    NOTES.with_borrow_mut(|notes| notes.changes.push((world::moment(), to)));
}

/// Notes a batch that a rejoin has saved.
pub(super) fn lost(log: &str, batch: Batch) {
    NOTES.with_borrow_mut(|notes| {
        notes.lost.entry(log.to_owned()).or_default().insert(batch.first_offset, batch)
    });
}

/// Checks that every replica of every site has each result of the workers once.
pub fn results(groups: u32, found: &mut Vec<Violation>) {
    for id in cluster::in_service() {
        for replica in cluster::node(id).iter().flat_map(|node| node.groups()) {
            for output in (0..groups).map(workload::pipes::output) {
                let Some((value, place)) = pipes::misplaced(&replica, &output) else { continue };
                let again = value.parse().is_ok_and(|input: u64| input < place);
                let kind = if again { Kind::ResultDoubled } else { Kind::ResultMissing };
                let what = format!("n{id} has result {value} at offset {place} of {output}");
                found.push(Violation::new(kind.name(), what));
            }
        }
    }
}

/// Checks the acknowledgements, and makes `history` the surviving one. Returns the abandoned one, if there is one.
pub fn prepare(
    history: &mut History,
    found: &mut Vec<Violation>,
    counts: &mut BTreeMap<&'static str, u64>,
) -> Option<History> {
    let notes = NOTES.take();
    found.extend(one_writer(&notes));
    found.extend(one_record_at_each_place(&notes.acks));
    let lost = notes.lost.values().flat_map(BTreeMap::values);
    counts.insert("records reported lost", lost.map(|batch| batch.records.len() as u64).sum());
    let repeated = notes.acks.iter().filter(|ack| ack.repeated && ack.site > 0);
    counts.insert("repetitions recognized at other sites", repeated.count() as u64);
    history.ops.iter_mut().for_each(without_position);
    let identities = std::mem::take(&mut history.identities);
    notes.changes.iter().find(|(_, to)| to.is_none())?;

    let answered_by: BTreeMap<_, _> = identities.iter().map(|it| (it.op, it.answered)).collect();
    let logs = FinalLog::of(history);
    let fork = |log: &str| notes.lost.get(log).and_then(|lost| lost.first_key_value());
    let replicas = logs.values().map(|log| before_promotion(log, notes.lost.get(&log.name)));
    let replicas = replicas.collect();
    let mut abandoned = History { replicas, digests: Vec::new(), ..history.clone() };
    for (surviving, abandoned) in history.ops.iter_mut().zip(&mut abandoned.ops) {
        let (Some(by), Some(log)) =
            (answered_by.get(&surviving.id), logs.get(surviving.call.log()))
        else {
            continue;
        };
        let copied = matches!(surviving.answer, Answer::Appended { first_offset, .. }
            if fork(&log.name).is_none_or(|(fork, _)| first_offset < *fork));
        let elsewhere = Answer::Unknown { kind: "in the other history".to_owned() };
        if *by == log.incarnation {
            abandoned.answer = elsewhere;
        } else if !copied {
            surviving.answer = elsewhere;
        }
    }
    for log in logs.values() {
        let Some((offset, first)) = fork(&log.name) else { continue };
        // A retry at the promoted site may land at the same offset. It has another time, unless time stands still.
        let same_time = log.batches.iter().filter(|it| it.timestamp_ms == first.timestamp_ms);
        if same_time.eq([first]) {
            found.push(Violation::new(NOT_LOST, format!("{} from offset {offset}", log.name)));
        }
    }
    Some(abandoned)
}

/// Positions of different clusters can't be compared.
fn without_position(op: &mut Op) {
    if let Answer::Appended { stamp, .. }
    | Answer::Fenced { stamp, .. }
    | Answer::Read { stamp, .. }
    | Answer::Refused { stamp, .. } = &mut op.answer
    {
        *stamp = None;
    }
}

/// The log of the old site, if the reported loss is right.
fn before_promotion(log: &FinalLog, lost: Option<&BTreeMap<Offset, Batch>>) -> ReplicaLog {
    let lost: Vec<&Batch> = lost.into_iter().flat_map(BTreeMap::values).collect();
    let copied =
        |batch: &&Batch| lost.first().is_none_or(|it| batch.first_offset < it.first_offset);
    let batches: Vec<Batch> =
        log.batches.iter().filter(copied).chain(lost.iter().copied()).cloned().collect();
    ReplicaLog {
        node: Node(0),
        log: log.name.clone(),
        incarnation: None,
        start_offset: log.start,
        next_offset: batches.last().map_or(log.start, Batch::next_offset),
        batches,
    }
}

/// Once the successor has acknowledged an append, no other site accepts one until the next change.
fn one_writer(notes: &Notes) -> Option<Violation> {
    let begins = std::iter::once((Moment(0), Some(0))).chain(notes.changes.iter().copied());
    let ends = notes.changes.iter().map(|(at, _)| *at).chain([Moment(u64::MAX)]);
    begins.zip(ends).find_map(|((begin, writer), end)| {
        let writer = writer?;
        let during = |ack: &&Ack| !ack.repeated && begin < ack.asked && ack.answered < end;
        let first = notes.acks.iter().filter(during).find(|ack| ack.site == writer)?;
        let mut later = notes.acks.iter().filter(during).filter(|ack| ack.asked > first.answered);
        let other = later.find(|ack| ack.site != writer)?;
        let what = format!("site {} accepted {:?} after site {writer}", other.site, other.place);
        Some(Violation::new(TWO_WRITERS, what))
    })
}

/// An incarnation and an offset identify a record at every site. Bookmarks rely on that.
fn one_record_at_each_place(acks: &[Ack]) -> Option<Violation> {
    let mut places = BTreeMap::new();
    acks.iter().find_map(|ack| {
        let first = *places.entry(&ack.place).or_insert(ack.record);
        let what = || format!("records {first} and {} are both at {:?}", ack.record, ack.place);
        (first != ack.record).then(|| Violation::new(Kind::IncarnationsMixed.name(), what()))
    })
}
