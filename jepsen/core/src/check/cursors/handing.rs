//! Which worker got which records, and what happened to them.

use std::collections::BTreeMap;

use super::{Acked, Cursor, Granted, covered};
use crate::{
    check::{FinalLog, Findings, Kind},
    handover::era_of,
    ids::{Moment, Offset, OpId},
    work::Span,
};

/// The tolerance between the clock of leases and that of the history.
const TOLERATED_PERCENT: u64 = 5;

pub(super) fn check(log: &FinalLog, cursor: &Cursor<'_>, found: &mut Findings) {
    nothing_skipped(log, cursor, found);
    not_again(log, cursor, found);
    let holders = holders(cursor, log.next);
    replaced_workers_are_refused(log, cursor, &holders, found);
    leases_are_kept(log, cursor, &holders, found);
}

/// Everything below the position was acknowledged, or reported as missed.
fn nothing_skipped(log: &FinalLog, cursor: &Cursor<'_>, found: &mut Findings) {
    let done = cursor.acknowledged(log.next);
    let missed = cursor.grants.iter().filter_map(|granted| granted.grant.missed.as_ref());
    let missed = covered(missed.map(|(span, _)| span), log.next);
    let position = cursor.position().min(log.next).0 as usize;
    let mut skipped = (0..position).filter(|at| !done[*at] && !missed[*at]);
    if let Some(first) = skipped.next() {
        let what = format!(
            "all before offset {position} is done with, but nobody acknowledged the record at offset {first}, \
             nor {} others",
            skipped.count()
        );
        found.add(Kind::RecordSkipped, &log.name, &[], what);
    }
}

/// What was acknowledged is not handed out by a later decision.
fn not_again(log: &FinalLog, cursor: &Cursor<'_>, found: &mut Findings) {
    let mut confirmed: Vec<(u64, &Acked<'_>)> =
        cursor.acks().filter_map(|acked| Some((acked.index?, acked))).collect();
    confirmed.sort_by_key(|(index, acked)| (*index, acked.op.id));
    let mut confirmed = confirmed.into_iter().peekable();
    let mut done: Vec<Option<OpId>> = vec![None; log.next.0 as usize];
    let mut furthest: Option<(Offset, OpId)> = None;
    for granted in cursor.grants.iter().filter(|granted| granted.grant.claim.is_some()) {
        while let Some((_, acked)) = confirmed.next_if(|(index, _)| *index < granted.index) {
            for span in &acked.ack.done {
                span.below(log.next).for_each(|at| done[at as usize] = Some(acked.op.id));
                furthest = furthest.max(Some((span.to, acked.op.id)));
            }
        }
        let again = if cursor.shared {
            let mut handed = granted.grant.handed.iter().flat_map(|span| span.below(log.next));
            handed.find_map(|at| Some((Offset(at), done[at as usize]?)))
        } else {
            let furthest = furthest.filter(|(to, _)| Some(*to) > granted.grant.position);
            granted.grant.position.zip(furthest.map(|(_, op)| op))
        };
        if let Some((offset, ack)) = again {
            let what = format!("offset {offset} was handed out, after it had been acknowledged");
            found.add(Kind::DeliveredAgain, &log.name, &[ack, granted.op.id], what);
        }
    }
}

/// A worker that got something.
#[derive(Clone, Copy)]
struct Holder<'a> {
    claim: u64,
    granted: &'a Granted<'a>,
    /// Of this worker and all later ones: the one that was answered first.
    earliest: &'a Granted<'a>,
}

/// By offset: the workers that held the record, in the order of claims. An ordered cursor is held as a whole.
type Holders<'a> = BTreeMap<u64, Vec<Holder<'a>>>;

fn holders<'a>(cursor: &'a Cursor<'_>, end: Offset) -> Holders<'a> {
    let mut holders = Holders::new();
    for granted in &cursor.grants {
        let Some(claim) = granted.grant.claim else { continue };
        for held in what_is_held(cursor, &granted.grant.handed, end) {
            let holders = holders.entry(held).or_default();
            // A retry gets the same claim.
            if holders.last().is_none_or(|last| last.claim < claim) {
                holders.push(Holder { claim, granted, earliest: granted });
            }
        }
    }
    for holders in holders.values_mut() {
        for at in (1..holders.len()).rev() {
            let later = holders[at].earliest;
            if later.returned < holders[at - 1].earliest.returned {
                holders[at - 1].earliest = later;
            }
        }
    }
    holders
}

fn what_is_held(cursor: &Cursor<'_>, spans: &[Span], end: Offset) -> impl Iterator<Item = u64> {
    let (spans, whole) = if cursor.shared { (spans, None) } else { (&[][..], Some(0)) };
    spans.iter().flat_map(move |span| span.below(end)).chain(whole)
}

/// A worker that was replaced before it sent an acknowledgement is refused.
fn replaced_workers_are_refused(
    log: &FinalLog,
    cursor: &Cursor<'_>,
    holders: &Holders<'_>,
    found: &mut Findings,
) {
    for acked in cursor.acks().filter(|acked| acked.index.is_some() && !acked.ack.done.is_empty()) {
        let (claim, op) = (acked.ack.claim, acked.op);
        let newer = what_is_held(cursor, &acked.ack.done, log.next).find_map(|held| {
            let holders = holders.get(&held)?;
            let newer = holders.get(holders.partition_point(|holder| holder.claim <= claim))?;
            Some(newer.earliest).filter(|granted| granted.returned < op.invoked)
        });
        if let Some(newer) = newer {
            let by = newer.grant.claim.unwrap_or_default();
            let what = format!("claim {claim} acknowledged what claim {by} had taken over");
            found.add(Kind::LostClaimAcknowledged, &log.name, &[newer.op.id, op.id], what);
        }
    }
}

/// A worker's records are not reassigned before its lease expires, unless it releases them.
fn leases_are_kept(
    log: &FinalLog,
    cursor: &Cursor<'_>,
    holders: &Holders<'_>,
    found: &mut Findings,
) {
    let mut reported = None;
    for (held, holders) in holders {
        for pair in holders.windows(2) {
            let (old, new) = (pair[0], pair[1]);
            // A new source hands out again what was with workers (docs/recovery/sites.md).
            if era_of(old.granted.index) != era_of(new.granted.index) {
                continue;
            }
            let acks = cursor.acks.get(&old.claim).map(Vec::as_slice).unwrap_or_default();
            let gave_back = acks.iter().any(|acked| {
                let back = &acked.ack.back;
                let this = back.iter().any(|span| !cursor.shared || span.has(Offset(*held)));
                (acked.ack.release || this) && acked.op.invoked < new.granted.returned
            });
            let renewed = acks
                .iter()
                .filter(|acked| acked.index.is_some_and(|confirmed| confirmed < new.granted.index));
            let renewed = renewed.filter_map(|acked| Some((acked.op.invoked, acked.ack.lease_ms?)));
            let first = (old.granted.op.invoked, old.granted.ask.lease_ms);
            let end = renewed.chain([first]).map(|(from, ms)| lease_end(from, ms)).max();
            let end = end.filter(|end| new.granted.returned < *end && !gave_back);
            if let Some(end) = end
                && reported.replace((old.claim, new.claim)) != Some((old.claim, new.claim))
            {
                let what = format!(
                    "claim {} took over from claim {}, whose lease had at least {} ms left",
                    new.claim,
                    old.claim,
                    (end.0 - new.granted.returned.0) / 1_000_000
                );
                let ops = [old.granted.op.id, new.granted.op.id];
                found.add(Kind::LeaseCutShort, &log.name, &ops, what);
            }
        }
    }
}

fn lease_end(from: Moment, lease_ms: u64) -> Moment {
    Moment(from.0 + lease_ms * (100 - TOLERATED_PERCENT) * 10_000)
}
