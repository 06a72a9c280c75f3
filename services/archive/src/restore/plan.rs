//! What a restore will write. Making a plan changes nothing.

use std::{collections::BTreeMap, ops::Range};

use quorate_archive::Archive;
use quorate_client::{LogInfo, topic::Defaults};
use quorate_kit::{access, exit::Failure, options::Global, shell};
use quorate_proto::{
    admin::v1::Principal,
    copy::v1::CursorState,
    patterns::{self, Incomplete},
};

use super::{
    RestoreArgs,
    archived::Archived,
    defaults, fit, group,
    label::{self, Label},
    names,
    parts::{Kind, Part},
    recreated, schedules,
    survivors::Survivors,
    target::Target,
    topics,
};
use crate::store_args::failure;

const ABANDON: &str = "to start again, use another --prefix, because its logs may have records that \
                       the source lacks";

pub(super) struct Plan {
    pub label: Label,
    /// The target has unfinished logs of this restore.
    pub resumed: bool,
    /// An earlier restore has finished all logs.
    pub is_repeated: bool,
    pub resume_retention: bool,
    pub archived: Option<Archived>,
    pub survivors: Survivors,
    /// Sorted by their original names.
    pub logs: Vec<Log>,
    /// To be printed as commands.
    pub principals: Vec<Principal>,
    /// The defaults for topics, if they are restored.
    pub defaults: Option<Defaults>,
    pub notes: Vec<String>,
    /// The topics that will lack partitions.
    pub incomplete: Vec<Incomplete>,
    /// At most this many scheduled records are delivered as soon as the logs are finished.
    pub overdue_scheduled: u64,
}

/// A log that is restored.
#[derive(Clone, Debug)]
pub(super) struct Log {
    /// In the target.
    pub name: String,
    /// The original, as its source describes it.
    pub info: LogInfo,
    pub owner: String,
    pub next_claim: u64,
    /// The highest writer epoch of the deleted logs in the original's group.
    pub epoch_floor: u64,
    pub trimmed_on_request: u64,
    pub cursors: Vec<CursorState>,
    /// The records of the copy.
    pub offsets: Range<u64>,
    /// The approximate size of their batches.
    pub bytes: u64,
    /// What is still to be read from the archive, in order.
    pub parts: Vec<Part>,
    /// The highest fork number of later logs of this name.
    pub highest_fork: u32,
    /// The records in `info` are read from a survivor.
    pub salvaged: bool,
    /// Earlier records that the archive lacks.
    pub gaps: Vec<Range<u64>>,
    /// It is a table, and its source doesn't have all rows from before `offsets`.
    pub lacks_rows: bool,
    /// Records from here on may never have been acknowledged.
    pub unconfirmed_from: Option<u64>,
    /// A trim that may never have been committed has removed these records.
    pub unconfirmed_trim: Option<Range<u64>>,
    /// The incarnation of the target's empty log that has its name.
    pub replaces: Option<u64>,
    pub stage: Stage,
}

/// How far a copy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    New,
    Begun { next_offset: u64, bytes: u64 },
    Finished,
}

impl Log {
    /// Its cursors, without the pages of their retries.
    pub fn own_cursors(&self) -> impl Iterator<Item = &CursorState> {
        self.cursors.iter().filter(|cursor| !quorate_proto::reserved::is_retry_page(&cursor.name))
    }

    /// A copy of all records in `info`, without a source yet.
    pub fn new(info: LogInfo) -> Self {
        Self {
            name: info.name.clone(),
            owner: String::new(),
            next_claim: 0,
            epoch_floor: 0,
            trimmed_on_request: 0,
            cursors: Vec::new(),
            offsets: info.start_offset..info.next_offset,
            bytes: info.total_bytes(),
            parts: Vec::new(),
            highest_fork: 0,
            salvaged: false,
            gaps: Vec::new(),
            lacks_rows: info.table.is_some_and(|table| table.incomplete),
            unconfirmed_from: None,
            unconfirmed_trim: None,
            replaces: None,
            stage: Stage::New,
            info,
        }
    }

    /// Whether this is a table with rows that don't follow from the copy's records.
    pub fn needs_rows(&self) -> bool {
        self.info.table.is_some() && self.offsets.start > 0
    }

    /// Whether the cluster or a gateway keeps this log for itself.
    pub fn is_internal(&self) -> bool {
        quorate_proto::topics::is_internal(&self.info.name)
    }

    pub fn has_losses(&self) -> bool {
        self.parts.iter().any(Part::is_lost)
    }

    /// The records that become placeholders.
    pub fn lost(&self) -> impl Iterator<Item = Range<u64>> {
        let lost = self.parts.iter().filter(|part| part.is_lost() && part.kind == Kind::Records);
        lost.map(|part| part.span.offsets())
    }

    /// In a table with losses, only the keys that were changed from this offset on are certain.
    pub fn doubtful_rows_below(&self) -> Option<u64> {
        let lost = self.parts.iter().filter(|part| part.is_lost() && self.info.table.is_some());
        lost.map(|part| part.span.to_offset).max()
    }

    pub fn records(&self) -> u64 {
        self.offsets.end.saturating_sub(self.offsets.start)
    }
}

impl Plan {
    pub async fn make(
        global: &Global,
        args: &RestoreArgs,
        target: &Target,
    ) -> Result<Self, Failure> {
        let archive = match &args.from {
            Some(url) => {
                Some(Archive::open_damaged(args.store.store(url)?).await.map_err(failure)?)
            }
            None => None,
        };
        let id = archive.as_ref().map_or(0, |archive| label::archive(&archive.manifest().id));
        let options = label::options(args);
        // Retention matters only when logs are finished, so a later run may ask for it.
        let mut without_retention = args.clone();
        without_retention.resume_retention = false;
        let begun_without = || target.unfinished(label::options(&without_retention), id);
        let earlier = target.unfinished(options, id).or_else(begun_without);
        let options = earlier.map_or(options, |earlier| earlier.options);

        let (mut logs, mut notes) = (BTreeMap::new(), Vec::new());
        let mut archived = None;
        if let Some(archive) = archive {
            let mut opened =
                Archived::open(archive, args, target, earlier.as_ref(), &mut notes).await?;
            logs = opened.logs(args, &mut notes).await?;
            if let Some(number) = args.group {
                group::select(number, &mut logs, &opened, target)?;
            }
            archived = Some(opened);
        }
        let survivors =
            Survivors::survey(global, args, target, archived.as_ref(), &mut logs, &mut notes)
                .await?;

        let (chain, round) = archived.as_ref().map_or((0, 0), |archived| archived.round);
        let label = Label {
            nonce: earlier.map_or_else(rand::random, |earlier| earlier.nonce),
            options,
            archive: id,
            chain,
            round,
            exact_ms: archived.as_ref().and_then(|archived| archived.exact_ms).unwrap_or(0),
            survivors: survivors.positions(),
        };
        if earlier.is_some_and(|earlier| earlier != label) {
            return Err(Failure::refused("the unfinished restore was begun with other survivors")
                .advise(format!("to continue it, name the same survivors; {ABANDON}")));
        }
        topics::keep_selected(&mut logs, args);
        for pattern in &args.logs {
            let stem = pattern.trim_end_matches('*').to_owned();
            let has_match =
                logs.range(stem..).next().is_some_and(|(name, _)| names::matches(pattern, name));
            let topic = patterns::of_topic(pattern);
            if !has_match && !logs.values().any(|log| patterns::selects(&topic, &log.info)) {
                return Err(missing(pattern, args, archived.as_ref()).await);
            }
        }

        let mut logs: Vec<Log> = logs.into_values().collect();
        names::assign(&mut logs, args.prefix(), target.layout.groups(), &mut notes)?;
        let defaults = defaults::plan(&logs, args, target, &mut notes);
        fit::skip_gateway_logs(&mut logs, args, target, &label, &mut notes);
        fit::check_links(&logs, target)?;
        target.check_partitions(&logs, args).await?;
        topics::cancel_deletions(&mut logs);
        let all = topics::incomplete(&logs, &target.logs, &mut Vec::new());
        let gaps = explain(&all, args, archived.as_ref()).await;
        if let Some(archived) = &mut archived {
            archived.add_later_forks(&mut logs).await?;
            if args.all_history {
                archived.add_history(&mut logs, &mut notes).await?;
            }
        }
        let is_repeated = earlier.is_none() && fit::recognize_finished(&mut logs, &target.logs);
        let existing = recreated::replace_empty(&mut logs, target, &mut notes);
        if !is_repeated {
            topics::check_not_displaced(&logs, &existing)?;
            topics::skip_surviving(&mut logs, &existing, &label, &mut notes)?;
            // The target may have everything but a partition that this round lacks too.
            names::compare(&mut logs, &existing, &label, &mut notes).map_err(|failure| {
                let advice = gaps.iter().chain(&failure.advice).cloned().collect::<Vec<_>>();
                failure.advise(advice.join("; "))
            })?;
        }
        fit::note_separations(&logs, target.layout, &mut notes);
        if earlier.is_some() && args.skip_damaged {
            notes.push("losses that an earlier run has already passed are not listed again".into());
        }
        let incomplete = topics::incomplete(&logs, &existing, &mut notes);
        notes.extend(if incomplete == all {
            gaps
        } else {
            explain(&incomplete, args, archived.as_ref()).await
        });
        if let Some(archived) = &archived {
            logs.iter_mut().for_each(|log| archived.settle_parts(log));
        }
        let salvaged = survivors.of_principals().map(|survivor| &survivor.principals);
        let mut principals = match (salvaged, &archived) {
            (Some(Some(principals)), _) => principals.clone(),
            (None, Some(archived)) => archived_principals(archived, args, target, &mut notes),
            (Some(None), _) | (None, None) => {
                let note = "no source has the latest principals; add them with quorate access add, and \
                            revoke their revoked certificates again";
                notes.push(quorate_kit::target::qualify(note));
                Vec::new()
            }
        };
        if !args.selects("*") {
            principals = principals.into_iter().filter_map(|it| needed_for(it, &logs)).collect();
        }
        logs.iter_mut().for_each(|log| log.lacks_rows &= log.needs_rows());
        let overdue_scheduled = schedules::overdue(&logs, archived.as_ref(), &mut notes).await;
        let (resumed, resume_retention) = (earlier.is_some(), args.resume_retention);
        Ok(Self {
            label,
            resumed,
            is_repeated,
            resume_retention,
            archived,
            survivors,
            logs,
            principals,
            defaults,
            notes,
            incomplete,
            overdue_scheduled,
        })
    }

    pub fn records(&self) -> u64 {
        self.logs.iter().map(Log::records).sum()
    }

    pub fn bytes(&self) -> u64 {
        self.logs.iter().map(|log| log.bytes).sum()
    }
}

/// The principals of the restored round. Logs that return to their own, living cluster find its
/// current principals there.
fn archived_principals(
    archived: &Archived,
    args: &RestoreArgs,
    target: &Target,
    notes: &mut Vec<String>,
) -> Vec<Principal> {
    let replaces_all = args.selects("*") && args.prefix().is_empty() && args.group.is_none();
    if !replaces_all && archived.archive.manifest().is_of(&target.cluster_id) {
        return Vec::new();
    }
    let point = archived.point();
    let was_secured = point.log(quorate_proto::route::AUDIT_LOG).is_some();
    if point.header().lacks_principals || (point.principals().is_empty() && was_secured) {
        notes.push(quorate_kit::target::qualify(
            "the archive lacks the principals of this round, as it does if the archiver may not read \
             their rules; add them with quorate access add",
        ));
    }
    point.principals().to_vec()
}

/// What a restore of only these logs carries of a principal. Its certificates stay revoked in any case, because the
/// target may trust their authority.
fn needed_for(principal: Principal, logs: &[Log]) -> Option<Principal> {
    if uses_any(&principal, logs) {
        return Some(principal);
    }
    let Principal { name, revoked_certificates, .. } = principal;
    let has_revocations = !revoked_certificates.is_empty();
    has_revocations.then(|| Principal { name, revoked_certificates, ..Principal::default() })
}

/// Whether this is an application that reads or writes one of the logs.
fn uses_any(principal: &Principal, logs: &[Log]) -> bool {
    let uses = |log: &Log| {
        ["view", "append"].iter().any(|action| access::may(principal, action, &log.info.name))
    };
    !access::is_operator(principal) && logs.iter().any(uses)
}

/// A note for each topic, with the round that has its missing partitions.
async fn explain(
    topics: &[Incomplete],
    args: &RestoreArgs,
    archived: Option<&Archived>,
) -> Vec<String> {
    let mut notes = Vec::new();
    for topic in topics {
        let original = topic.topic.strip_prefix(args.prefix()).unwrap_or(&topic.topic);
        notes.push(match archived {
            Some(archived) => {
                format!("{topic}: {}", archived.whereabouts(original, &topic.missing).await)
            }
            None => topic.to_string(),
        });
    }
    notes
}

/// For an unfinished restore that would fail again.
pub(super) fn cannot_continue(failure: Failure) -> Failure {
    failure.at("the unfinished restore can't be continued").advise(ABANDON)
}

/// For a pattern that matches no log.
async fn missing(pattern: &str, args: &RestoreArgs, archived: Option<&Archived>) -> Failure {
    match archived {
        Some(archived) if args.survivors.is_empty() => archived.missing(pattern).await,
        _ => Failure::refused(format!("the lost cluster had no log that matches {pattern}")).advise(
            format!(
                "quorate --profile FILE --no-env log list shows a survivor's logs; a deleted log is \
                 restored without --survivors, with --from URL --logs {}",
                shell::word(pattern)
            ),
        ),
    }
}
