//! Operations as text, one a line.

use std::fmt::Write as _;

use quorate_jepsen_core::{
    history::History,
    ids::{Moment, OpId},
    op::{Answer, Call, Op},
    work::{Ack, Grant, Span},
};

/// Operations shown before and after each that is part of a counterexample.
const AROUND: usize = 20;

/// The operations on the log around each of `ops`, as lines. Those of `ops` are marked.
#[must_use]
pub fn around(history: &History, log: &str, ops: &[OpId]) -> Vec<String> {
    let on_log: Vec<&Op> = history.ops.iter().filter(|op| op.call.log() == log).collect();
    let mut lines: Vec<String> = Vec::new();
    let mut shown = 0;
    // They may be far apart: what lies between is left out.
    for (at, _) in on_log.iter().enumerate().filter(|(_, op)| ops.contains(&op.id)) {
        let (from, to) =
            (at.saturating_sub(AROUND).max(shown), (at + AROUND + 1).min(on_log.len()));
        if from > shown && shown > 0 {
            lines.push(format!("   ... {} operations", from - shown));
        }
        lines.extend(
            on_log[from.min(to)..to].iter().map(|op| {
                format!("{} {}", if ops.contains(&op.id) { "->" } else { "  " }, line(op))
            }),
        );
        shown = shown.max(to);
    }
    lines
}

/// One operation as a line.
#[must_use]
pub fn line(op: &Op) -> String {
    let seconds = |at: Moment| at.0 as f64 / 1e9;
    let returned = op.returned.map_or("      ...".to_owned(), |at| format!("{:9.4}", seconds(at)));
    let mut text =
        format!("{:9.4} {returned} s  op {:<6} p{:<3} ", seconds(op.invoked), op.id.0, op.process);
    let call = match &op.call {
        Call::Append(append) => {
            let ids: Vec<_> = append.records.iter().map(|id| id.0.to_string()).collect();
            let mut call = format!("append {} [{}]", append.log, ids.join(" "));
            if let Some(offset) = append.expected_offset {
                write!(call, " expecting {offset}").expect("a String takes everything");
            }
            if let Some(epoch) = append.writer_epoch {
                write!(call, " epoch {epoch}").expect("a String takes everything");
            }
            if let Some(producer) = &append.producer {
                write!(call, " by {producer}").expect("a String takes everything");
            }
            if let Some(keyed) = &append.keyed {
                write!(call, " {keyed}").expect("a String takes everything");
            }
            if let Some(input) = &append.input {
                let ack = acknowledged(&input.ack);
                write!(call, " with {ack} of {}", input.ack.log)
                    .expect("a String takes everything");
            }
            call
        }
        Call::Create { log } => format!("create {log}"),
        Call::Delete { log } => format!("delete {log}"),
        Call::Fence { log } => format!("fence {log}"),
        Call::Trim { log, before } => format!("trim {log} before {before}"),
        Call::Read { log, from, .. } => format!("read {log} from {from}"),
        Call::Rows { log, query, .. } => format!("{query} of {log}"),
        Call::Claim(ask) => format!("claim {} {}", ask.log, ask.cursor),
        Call::Acknowledge(ack) => format!("{} {}", acknowledged(ack), ack.log),
    };
    let answer = match &op.answer {
        Answer::Appended { first_offset, next_offset, deduplicated, .. } => {
            let again = if *deduplicated { ", a retry" } else { "" };
            format!("ok {first_offset}..{next_offset}{again}")
        }
        Answer::Created { created, next_offset, .. } => {
            format!("ok {} end {next_offset}", if *created { "created" } else { "existed" })
        }
        Answer::Deleted { .. } => "ok deleted".to_owned(),
        Answer::Fenced { epoch, next_offset, .. } => format!("ok epoch {epoch} at {next_offset}"),
        Answer::Trimmed { start, .. } => format!("ok starts at {start}"),
        Answer::Read { batches, next_offset, .. } => {
            format!("ok {} batches, end {next_offset}", batches.len())
        }
        Answer::Rows { rows, next_offset, .. } => {
            let rows: Vec<_> =
                rows.iter().map(|row| format!("{:?}@{}", row.key, row.offset)).collect();
            format!("ok [{}], end {next_offset}", rows.join(" "))
        }
        Answer::Claimed(grant) => granted(grant),
        Answer::Acknowledged { position, .. } => format!("ok all before {position} is done"),
        Answer::Refused { kind, .. } => format!("refused {kind}"),
        Answer::AppliedUnplaced { kind } => format!("applied {kind}"),
        Answer::Unknown { kind } => format!("unknown {kind}"),
    };
    text += &format!("{call}  =>  {answer}");
    text
}

/// Spans of offsets, as `3..7 9..10`.
pub(crate) fn spans(spans: &[Span]) -> String {
    let spans: Vec<_> = spans.iter().map(|span| format!("{}..{}", span.from, span.to)).collect();
    spans.join(" ")
}

fn acknowledged(ack: &Ack) -> String {
    let mut text = format!("ack {} claim {} [{}]", ack.cursor, ack.claim, spans(&ack.done));
    if !ack.back.is_empty() {
        text += &format!(" back [{}]", spans(&ack.back));
    }
    if ack.release {
        text += " release";
    }
    text
}

fn granted(grant: &Grant) -> String {
    let mut text = match grant.claim {
        Some(claim) => format!("ok claim {claim} [{}]", spans(&grant.handed)),
        None => "ok nothing".to_owned(),
    };
    if let Some(position) = grant.position {
        text += &format!(" from {position}");
    }
    if let Some((span, records)) = &grant.missed {
        text += &format!(" missed {records} in {}..{}", span.from, span.to);
    }
    text
}
