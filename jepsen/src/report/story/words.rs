//! The operations of a counterexample as sentences.

use quorate_jepsen_core::{
    history::History,
    op::{Answer, Call, Claim, Op},
    work::{Ack, Grant},
};

use super::{
    super::{charts::seconds, plot::escape},
    SHOWN,
};
use crate::verdict::lines::spans;

/// A sentence for each operation.
#[must_use]
pub fn sentences(history: &History, ops: &[&Op]) -> String {
    let mut out = String::new();
    for (number, op) in ops.iter().enumerate() {
        let came = match op.returned {
            Some(at) => format!("came at {:.4} s", seconds(at)),
            None => "never came".to_owned(),
        };
        let claim = history.claims.iter().find(|claim| claim.op == op.id);
        let by = claim.map(|claim| format!(", by n{}", claim.node)).unwrap_or_default();
        out += &format!(
            "<li><b class=\"mark\">{}</b> At {:.4} s client {} {} (op {}). The answer \
             {came}{by}: {}.</li>\n",
            number + 1,
            seconds(op.invoked),
            op.process,
            escape(&asked(op, claim)),
            op.id,
            escape(&answered(op)),
        );
    }
    out
}

fn asked(op: &Op, claim: Option<&Claim>) -> String {
    match &op.call {
        Call::Append(append) => {
            let ids: Vec<_> = append.records.iter().take(SHOWN).map(ToString::to_string).collect();
            let more = if append.records.len() > SHOWN { ", ..." } else { "" };
            let records = if append.records.len() == 1 { "record" } else { "records" };
            let mut text =
                format!("appended {records} {}{more} to {:?}", ids.join(", "), append.log);
            if let Some(keyed) = &append.keyed {
                text += &format!(" ({keyed})");
            }
            if let Some(offset) = append.expected_offset {
                text += &format!(", but only at offset {offset}");
            }
            if let Some(epoch) = append.writer_epoch {
                text += &format!(", under writer epoch {epoch}");
            }
            if let Some(producer) = &append.producer {
                text += &format!(
                    ", as {producer}, and retried with the same sequence number until an answer came"
                );
            }
            if let Some(input) = &append.input {
                text += &format!(", and in the same step {}", acknowledged(&input.ack));
            }
            text
        }
        Call::Rows { log, query, linearizable } => {
            let level = if *linearizable { ", linearizable" } else { "" };
            format!("asked {log:?} for rows ({query}){level}")
        }
        Call::Claim(ask) => {
            format!("asked for records of {:?}, as a worker of cursor {:?}", ask.log, ask.cursor)
        }
        Call::Acknowledge(ack) => acknowledged(ack),
        Call::Create { log } => format!("created {log:?}"),
        Call::Delete { log } => format!("deleted {log:?}"),
        Call::Fence { log } => format!("took over {log:?} by raising its writer epoch"),
        Call::Trim { log, before } => format!("trimmed the offsets before {before} of {log:?}"),
        Call::Read { log, linearizable: true, .. } => {
            format!("read the end of {log:?}, linearizable")
        }
        Call::Read { log, from, .. } => match claim.and_then(|claim| claim.bound_ms) {
            Some(bound) => format!("read the end of {log:?}, with a staleness bound of {bound} ms"),
            None if claim.is_some_and(|claim| claim.at_least.is_some()) => {
                format!("read the end of {log:?}, at least as new as what it had seen")
            }
            None => format!("read {log:?} from offset {from} on, at any age"),
        },
    }
}

pub(super) fn answered(op: &Op) -> String {
    match &op.answer {
        Answer::Appended { first_offset, next_offset, deduplicated, .. } => {
            let again = if *deduplicated { " (by an earlier attempt)" } else { "" };
            let last = next_offset.0.saturating_sub(1);
            format!("acknowledged, at offsets {first_offset} to {last}{again}")
        }
        Answer::Created { created: true, .. } => "created".to_owned(),
        Answer::Created { next_offset, .. } => {
            format!("it existed, and ends before offset {next_offset}")
        }
        Answer::Deleted { .. } => "deleted".to_owned(),
        Answer::Fenced { epoch, next_offset, .. } => {
            format!("epoch {epoch} from offset {next_offset} on")
        }
        Answer::Trimmed { start, .. } => format!("the log starts at offset {start}"),
        Answer::Read { next_offset, stamp, .. } => {
            let end = match next_offset.0 {
                0 => "the log is empty".to_owned(),
                next => format!("the log ends before offset {next}"),
            };
            let at = stamp.map(|stamp| format!(", as of log index {}", stamp.log_index));
            format!("{end}{}", at.unwrap_or_default())
        }
        Answer::Rows { rows, next_offset, .. } => {
            format!("{} rows, as of the log before offset {next_offset}", rows.len())
        }
        Answer::Claimed(grant) => granted(grant),
        Answer::Acknowledged { position, .. } => {
            format!("done, and so is everything before offset {position}")
        }
        Answer::Refused { kind, .. } => format!("refused, {kind}"),
        Answer::AppliedUnplaced { kind } => format!("done, but the offset is unknown ({kind})"),
        Answer::Unknown { kind } => format!("it may have been done or not ({kind})"),
    }
}

fn acknowledged(ack: &Ack) -> String {
    let mut text = format!("acknowledged offsets {} of {:?}", spans(&ack.done), ack.log);
    if ack.release || !ack.back.is_empty() {
        text += " and gave others back";
    }
    text + &format!(", as claim {} of cursor {:?}", ack.claim, ack.cursor)
}

fn granted(grant: &Grant) -> String {
    let mut text = match (grant.claim, grant.position) {
        (None, _) => "there is nothing for it".to_owned(),
        (Some(claim), Some(from)) => format!("claim {claim}, all from offset {from} on"),
        (Some(claim), None) => format!("claim {claim}, offsets {}", spans(&grant.handed)),
    };
    if let Some((span, records)) = &grant.missed {
        text += &format!("; {records} between {} and {} are gone", span.from, span.to);
    }
    text
}
