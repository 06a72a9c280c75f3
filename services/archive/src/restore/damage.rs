//! Reads what a plan needs before anything is written. Damaged parts are taken from other chains, or
//! else are named as lost.

use std::{collections::HashMap, ops::Range};

use quorate_archive::{Damage, Span};
use quorate_kit::{
    exit::Failure,
    output::{Output, progress::Progress},
};

use super::{
    UNFINISHED,
    archived::{Archived, Round},
    names,
    parts::{self, Kind, Part},
    plan::{Log, Plan},
    point::{self, explained},
};
use crate::store_args::printable;

/// Up to this size, reading everything twice takes only seconds. A larger restore is checked only if
/// there is a reason.
pub(super) const ALWAYS_CHECKED_BYTES: u64 = 256 << 20;

struct Checker<'a> {
    archived: &'a mut Archived,
    progress: Progress,
    bytes: u64,
}

/// Afterwards each part of the plan is either intact or lost.
pub(super) async fn check(plan: &mut Plan, output: Output) -> Result<(), Failure> {
    let Some(archived) = &mut plan.archived else { return Ok(()) };
    let logs = &mut plan.logs[..];
    let mut checker = Checker { archived, progress: Progress::bytes(output, None), bytes: 0 };
    checker.check(logs).await?;
    for chain in checker.archived.chains.clone().iter().rev() {
        if logs.iter().any(Log::has_losses)
            && let Some(end) = checker.archived.load_end(chain).await?
        {
            checker.replace_rows(end, logs).await?;
            checker.replace_records(end, logs).await?;
        }
    }
    checker.progress.done();
    let notes = notes(checker.archived, logs);
    plan.notes.extend(notes);
    Ok(())
}

impl Checker<'_> {
    /// Divides the unchecked parts into intact and lost ones.
    async fn check(&mut self, logs: &mut [Log]) -> Result<(), Failure> {
        let mut divided: HashMap<(usize, usize), Vec<Part>> = HashMap::new();
        for pass in parts::passes(logs, |part| !part.is_checked) {
            let Some(round) = pass.round else { continue };
            let archive = &self.archived.archive;
            let point = &self.archived.points[&round];
            let mut progress = |bytes: u64| {
                self.bytes += bytes;
                self.progress.moved(self.bytes, || "checking the archive".to_owned());
            };
            let survey = match pass.kind {
                Kind::StoredRows => archive.survey_rows(point, &pass.spans(), &mut progress).await,
                _ => archive.survey(point, pass.spans(), &mut progress).await,
            };
            let survey = explained(archive, survey).await?;
            let mut addressed = by_log(survey.addressed.iter());
            let mut damaged = by_log(survey.damage.iter().flat_map(|damage| &damage.affected));
            for (name, member) in &pass.members {
                let addressed = addressed.remove(name).unwrap_or_default();
                let damaged = damaged.remove(name).unwrap_or_default();
                let parts = divide(&logs[member.log].parts[member.part], &addressed, &damaged);
                divided.insert((member.log, member.part), parts);
            }
            survey
                .damage
                .into_iter()
                .for_each(|damage| remember(&mut self.archived.damage, damage));
        }
        for (index, log) in logs.iter_mut().enumerate() {
            for (at, part) in std::mem::take(&mut log.parts).into_iter().enumerate() {
                log.parts.extend(divided.remove(&(index, at)).unwrap_or_else(|| vec![part]));
            }
        }
        Ok(())
    }

    /// Takes lost records from the chain that ends with this round.
    async fn replace_records(&mut self, end: Round, logs: &mut [Log]) -> Result<(), Failure> {
        let found = self.archived.records_in(end, logs).await?;
        for (log, spans) in logs.iter_mut().zip(found) {
            for part in std::mem::take(&mut log.parts) {
                if part.is_lost() && part.kind != Kind::StoredRows {
                    let copies = spans.iter().map(|span| Part::new(part.kind, end, span.clone()));
                    log.parts.extend(part.overlaid(copies.collect()));
                } else {
                    log.parts.push(part);
                }
            }
        }
        self.check(logs).await
    }

    /// Derives a table's stored rows from an older chain. It takes all of them or none, because a
    /// row of one chain could survive a deletion that the other has already forgotten.
    async fn replace_rows(&mut self, end: Round, logs: &mut [Log]) -> Result<(), Failure> {
        let is_rows = |part: &Part| part.kind == Kind::StoredRows;
        for log in logs {
            let count = log.parts.iter().take_while(|part| is_rows(part)).count();
            if end.0 >= self.archived.round.0 || !log.parts[..count].iter().any(Part::is_lost) {
                continue;
            }
            let to_offset = log.parts[count - 1].span.to_offset;
            let older = self.archived.points[&end].log(&log.info.name).filter(|older| {
                let info = &older.info;
                let shared = log.info.inherits_until(info.incarnation).unwrap_or(0);
                info.created_ms == log.info.created_ms
                    && (to_offset..=shared).contains(&info.next_offset)
                    && info.table.is_some()
                    && !older.lacks_rows()
            });
            let Some(older) = older else { continue };
            let mut trial = Log::new(log.info.clone());
            trial.parts = super::archived::row_parts(end, older, to_offset);
            self.check(std::slice::from_mut(&mut trial)).await?;
            if !trial.has_losses() {
                log.parts.splice(..count, trial.parts);
            }
        }
        Ok(())
    }
}

fn by_log<'a>(spans: impl Iterator<Item = &'a Span>) -> HashMap<String, Vec<Range<u64>>> {
    let mut offsets: HashMap<String, Vec<Range<u64>>> = HashMap::new();
    for span in spans {
        offsets.entry(span.log.clone()).or_default().push(span.offsets());
    }
    offsets
}

fn divide(part: &Part, addressed: &[Range<u64>], damaged: &[Range<u64>]) -> Vec<Part> {
    let intact = Part { is_checked: true, ..part.clone() };
    let lost = Part { round: None, ..intact.clone() };
    let pieces = |of: &Part, ranges: &[Range<u64>]| -> Vec<Part> {
        ranges.iter().map(|offsets| of.within(offsets.clone())).collect()
    };
    // Rows have holes anyway. Records without an address were in a lost round.
    let present = match part.kind {
        Kind::StoredRows => vec![intact],
        _ => lost.overlaid(pieces(&intact, addressed)),
    };
    present.iter().flat_map(|part| part.overlaid(pieces(&lost, damaged))).collect()
}

/// Keeps one entry for each object.
fn remember(all: &mut Vec<Damage>, mut damage: Damage) {
    match all.iter_mut().find(|known| known.object == damage.object) {
        Some(known) => {
            damage.affected.retain(|span| !known.affected.contains(span));
            known.affected.extend(damage.affected);
        }
        None => all.push(damage),
    }
}

fn notes(archived: &Archived, logs: &[Log]) -> Vec<String> {
    let objects = archived.damage.iter().map(|d| format!("{} ({})", d.object, d.problem));
    let objects: Vec<String> = objects.collect();
    let has_losses = logs.iter().any(Log::has_losses);
    let mut notes = Vec::new();
    if !objects.is_empty() {
        let outcome = if has_losses { "" } else { "; other chains supply those records" };
        notes.push(printable(&format!("damaged: {}{outcome}", names::some_of(&objects))));
    }
    if has_losses || !archived.lost_rounds.is_empty() {
        notes.push(
            "this needs --skip-damaged, which restores all that is intact. Offsets are kept: each \
             lost record becomes an empty one with the header quorate-lost"
                .to_owned(),
        );
    }
    notes
}

/// What a log loses, as a part of a sentence.
pub(super) fn describe(log: &Log) -> Option<String> {
    let lost = log.lost().map(|lost| format!("{} to {}", lost.start, lost.end - 1));
    let lost: Vec<String> = lost.collect();
    let records = (!lost.is_empty()).then(|| format!("lost: offsets {}", names::some_of(&lost)));
    let rows = log.doubtful_rows_below().map(|offset| {
        format!("rows last changed before offset {offset} may be lost, outdated or undeleted")
    });
    records.into_iter().chain(rows).reduce(|records, rows| format!("{records}; {rows}"))
}

/// Refuses a plan that loses something.
pub(super) async fn refuse_losses(plan: &Plan) -> Result<(), Failure> {
    let Some(archived) = &plan.archived else { return Ok(()) };
    let first = plan.logs.iter().find(|log| log.has_losses());
    let cause = first.and(archived.damage.first()).or(archived.lost_rounds.first());
    let mut failure = match (cause, first) {
        (Some(damage), _) => point::damaged(&archived.archive, damage).await,
        (None, Some(log)) => {
            Failure::refused(format!("a damaged round had records of {}", log.info.name))
        }
        (None, None) => return Ok(()),
    };
    failure.what += "; ";
    failure.what += if plan.resumed { UNFINISHED } else { "nothing was written" };
    let skip = "to restore everything else, add --skip-damaged".to_owned();
    let advice: Vec<String> = [skip].into_iter().chain(failure.advice.take()).collect();
    Err(failure.advise(advice.join("; ")))
}
