//! A log that gets dead letters, and what they do there besides reaching the cursor that failed.

use std::collections::BTreeSet;

use quorate_client::{Client, Consistency, CursorInfo, ErrorKind, LogInfo, ProducerId};
use quorate_kit::{exit::Failure, shell};
use quorate_proto::{reserved, topics::Mark, v1::CleanupPolicy};

use crate::args::RedriveArgs;

pub(super) struct Destination {
    /// Of the log that was checked, so that no table can take its place. A dry run may lack it.
    pub incarnation: Option<u64>,
    pub producer: ProducerId,
    pub next_sequence: u64,
    pub sent_records: u64,
    /// For each of those records, the cursor at which it had failed, if it names one.
    pub failed_at: BTreeSet<Option<String>>,
    /// `None` if the caller can't see them.
    cursors: Option<Vec<CursorInfo>>,
}

impl Destination {
    /// Checks that the log `name` may get dead letters.
    pub async fn open(client: &Client, name: &str, args: &RedriveArgs) -> Result<Self, Failure> {
        let is_hidden = |kind| matches!(kind, ErrorKind::NotAllowed | ErrorKind::LogNotFound);
        let incarnation = match client.describe_log(name, &Consistency::linearizable()).await {
            Ok((log, _)) => {
                check_overwrite(&log, args)?;
                Some(log.incarnation)
            }
            // A dry run needs only the dead-letter log.
            Err(error) if args.dry_run && is_hidden(error.kind()) => None,
            Err(error) => return Err(error.into()),
        };
        let cursors = match client.cursors(name).await {
            Err(error) if is_hidden(error.kind()) => None,
            cursors => Some(cursors?),
        };
        Ok(Self {
            incarnation,
            producer: ProducerId::random(),
            next_sequence: 0,
            sent_records: 0,
            failed_at: BTreeSet::new(),
            cursors,
        })
    }

    /// The cursors that get a record which has not failed at them. `None` if they are not known.
    pub fn other_cursors(&self) -> Option<Vec<&str>> {
        let is_consumer = |name: &&str| reserved::is_consumer(name);
        let is_other = |name: &&str| self.failed_at.iter().any(|at| at.as_deref() != Some(name));
        let names = self.cursors.as_ref()?.iter().map(|cursor| cursor.name.as_str());
        Some(names.filter(is_consumer).filter(is_other).collect())
    }

    /// What the user must know about the other cursors of this log, whose name is `log`.
    pub fn warning(&self, log: &str) -> Option<String> {
        match self.other_cursors() {
            Some(cursors) if cursors.is_empty() => None,
            Some(cursors) => Some(format!(
                "! these other cursors of {log} get the records too, even if they have processed \
                 them before: {}",
                cursors.join(", ")
            )),
            None => Some(format!(
                "! every cursor of {log} gets the records, even if it has processed them before. \
                 The cursors can't be listed: you lack the permission view, or the log is missing"
            )),
        }
    }
}

/// Refuses a log in which a record replaces its key's row, unless `--overwrite` names it or its topic.
fn check_overwrite(log: &LogInfo, args: &RedriveArgs) -> Result<(), Failure> {
    let Some(table) = log.table else { return Ok(()) };
    let cleanup = table.limits.and_then(|limits| limits.cleanup).unwrap_or_default();
    let whole = Mark::of(log).map_or(log.name.as_str(), |mark| mark.topic);
    let is_named = args.overwrite.iter().any(|name| name == whole || *name == log.name);
    if is_named || cleanup.policy() == CleanupPolicy::Delete {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "{whole} is a table or a compacted topic, where a dead letter would undo the later changes \
         of its key; this record and those after it were not sent"
    ))
    .advise(format!(
        "run a worker on {} instead, or set this record aside with --to LOG --limit 1. To write \
         the old values anyway, add --overwrite={}",
        args.log,
        shell::word(whole)
    )))
}
