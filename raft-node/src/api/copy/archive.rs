//! Archivers' reports, holds and questions, and the setting for reads from an archive.

use std::collections::BTreeSet;

use quorate_proto::copy::v1::{
    HoldNewLogsRequest, HoldNewLogsResponse, HoldingArchive, InspectRequest, InspectResponse,
    ReportArchiveRequest, ReportArchiveResponse, SetArchiveReadsRequest, SetArchiveReadsResponse,
};
use quorate_proto::v1::LogInfo;
use quorate_state_machine::{
    access::{AUDIT_LOG, Action, Logs},
    archive::{CURSOR_PREFIX, Patterns, Report},
    command::{HoldNewLogs, ReportArchive, SetArchiveReads},
    cursor::CursorName,
    limits::{MAX_GROUPS, MAX_PATTERNS},
    types::{Incarnation, TimestampMs},
};

use crate::{
    api::{
        access::{Caller, Need, Needs},
        context::{Context, Deadline},
        cursors::at_most,
        errors::ApiError,
        links, logs,
        relay::Errand,
        topics::Whole,
    },
    replicas::FIRST,
};

pub(super) async fn report(
    context: &Context,
    caller: Caller,
    request: ReportArchiveRequest,
    deadline: Deadline,
) -> Result<ReportArchiveResponse, ApiError> {
    let name = CursorName::new(&request.name)?;
    let length = request.report.as_ref().map_or(0, |report| report.location.len());
    at_most("the number of bytes in `location`", length as u64, u8::MAX.into())?;
    let missing = request.report.iter().flat_map(|report| &report.missing_groups);
    let missing: BTreeSet<u32> = missing.copied().collect();
    let highest = missing.last().copied().unwrap_or(0);
    at_most("a number in `missing_groups`", highest.into(), (MAX_GROUPS - 1).into())?;
    let scope = scope(request.patterns)?;
    let report = request.report.map(|report| Report {
        location: report.location.into(),
        // By the cluster's clock, so that the archiver's own can't hide an alarm.
        complete_until: TimestampMs(context.access.wall_ms().saturating_sub(report.exposure_ms)),
        max_exposure_ms: report.max_exposure_ms,
        gaps: report.gaps,
        damaged: report.damaged,
        partial_topics: report.partial_topics,
        unverified: report.unverified,
        holds_nothing: report.holds_nothing,
        scope: scope.clone(),
        fingerprint: report.fingerprint,
        missing_groups: Vec::from_iter(missing),
    });
    context.execute(FIRST, caller.asks(ReportArchive { name, report, scope }), deadline).await?;
    Ok(ReportArchiveResponse {})
}

pub(super) async fn set_reads(
    context: &Context,
    caller: Caller,
    request: SetArchiveReadsRequest,
    deadline: Deadline,
) -> Result<SetArchiveReadsResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    let (enabled, incarnation) = (request.enabled, request.incarnation.map(Incarnation));
    let command = SetArchiveReads { name, enabled, incarnation };
    let errand = Errand::new(context, &caller, deadline);
    let topic = (!request.single_log).then_some(request.name.as_str());
    let whole = Whole::begin(errand, topic, &request).await?;
    let (_, log) = context.execute(group, caller.asks(command), deadline).await?;
    let for_log = move |log: LogInfo| SetArchiveReadsRequest {
        name: log.name,
        incarnation: Some(log.incarnation),
        enabled,
        single_log: true,
    };
    whole.spread(Vec::new(), for_log).await?;
    Ok(SetArchiveReadsResponse { log: Some(logs::info(group, &log)) })
}

pub(super) async fn hold_new_logs(
    context: &Context,
    caller: Caller,
    request: HoldNewLogsRequest,
    deadline: Deadline,
) -> Result<HoldNewLogsResponse, ApiError> {
    let group = links::group(context, request.group)?;
    if !request.name.starts_with(CURSOR_PREFIX) {
        return Err(ApiError::invalid(format!("an archive's name begins with {CURSOR_PREFIX:?}")));
    }
    let command = HoldNewLogs {
        name: CursorName::new(&request.name)?,
        scope: scope(request.patterns)?,
        excluded: checked(request.excluded)?,
        max_bytes: request.max_bytes,
        archived_until: TimestampMs(request.archived_until_ms),
    };
    context.execute(group, caller.asks(command), deadline).await?;
    Ok(HoldNewLogsResponse {})
}

pub(super) async fn inspect(
    context: &Context,
    caller: Caller,
    request: InspectRequest,
    deadline: Deadline,
) -> Result<InspectResponse, ApiError> {
    checked(request.patterns.clone())?;
    let rules = match request.with_rules {
        true => Some(caller.read_rules(context, deadline).await?),
        false => None,
    };
    let asked: Vec<Logs> = request.patterns.iter().flat_map(|text| Logs::parse(text)).collect();
    let wall_ms = context.access.wall_ms();
    let mut archives = Vec::new();
    for (name, report) in context.replicas.first().group().view()?.archives()? {
        let overlaps = asked.is_empty() || asked.iter().any(|logs| report.scope.overlaps(logs));
        if overlaps && !report.holds_nothing {
            archives.push(HoldingArchive {
                name: name.as_str().to_owned(),
                exposure_ms: wall_ms.saturating_sub(report.complete_until.0),
                max_exposure_ms: report.max_exposure_ms,
                covers_more: !report.scope.is_within(&asked),
                fingerprint: report.fingerprint,
            });
        }
    }
    Ok(InspectResponse { wall_ms, archives, rules })
}

fn checked(patterns: Vec<String>) -> Result<Patterns, ApiError> {
    Patterns::new(patterns).ok_or_else(|| {
        ApiError::invalid(format!(
            "give at most {MAX_PATTERNS} patterns, each like orders, orders/*, orders/# or *"
        ))
    })
}

/// All logs have one stored form, which is also that of old reports.
fn scope(patterns: Vec<String>) -> Result<Patterns, ApiError> {
    if patterns.iter().any(|text| text == "*") {
        Ok(Patterns::default())
    } else {
        checked(patterns)
    }
}

fn on_patterns(action: Action, patterns: &[String]) -> impl Iterator<Item = Need<'_>> {
    let named = patterns.iter().map(move |pattern| (action, Some(pattern.as_str())));
    named.chain(patterns.is_empty().then_some((action, None)))
}

impl Needs for ReportArchiveRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.extend(on_patterns(Action::Configure, &self.patterns));
    }
}

impl Needs for HoldNewLogsRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.extend(on_patterns(Action::Configure, &self.patterns));
    }
}

impl Needs for InspectRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        needs.extend(on_patterns(Action::View, &self.patterns));
        needs.extend(self.with_rules.then_some((Action::View, Some(AUDIT_LOG))));
    }

    fn instead(&self) -> Option<Action> {
        (!self.with_rules).then_some(Action::Replicate)
    }
}
