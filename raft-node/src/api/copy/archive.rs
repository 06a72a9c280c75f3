//! Archivers' reports, and the setting for reads from an archive.

use quorate_proto::copy::v1::{
    ReportArchiveRequest, ReportArchiveResponse, SetArchiveReadsRequest, SetArchiveReadsResponse,
};
use quorate_state_machine::{
    archive::Report,
    command::{ReportArchive, SetArchiveReads},
    cursor::CursorName,
    level::FormatLevel,
    types::{Incarnation, TimestampMs},
};

use crate::{
    api::{
        access::Caller,
        context::{Context, Deadline},
        cursors::at_most,
        errors::ApiError,
        levels, logs,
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
    // A report must not fail during an upgrade. The archiver warns of these topics itself.
    let knows_topics = context.replicas.first().group().state().level() >= FormatLevel::SAFEGUARDS;
    let report = request.report.map(|report| Report {
        location: report.location.into(),
        // By the cluster's clock, so that the archiver's own can't hide an alarm.
        complete_until: TimestampMs(context.access.wall_ms().saturating_sub(report.exposure_ms)),
        max_exposure_ms: report.max_exposure_ms,
        gaps: report.gaps,
        damaged: report.damaged,
        partial_topics: if knows_topics { report.partial_topics } else { 0 },
    });
    levels::needs(context, FIRST, FormatLevel::COPIES, "an archive").await?;
    context.execute(FIRST, caller.asks(ReportArchive { name, report }), deadline).await?;
    Ok(ReportArchiveResponse {})
}

pub(super) async fn set_reads(
    context: &Context,
    caller: Caller,
    request: SetArchiveReadsRequest,
    deadline: Deadline,
) -> Result<SetArchiveReadsResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    levels::needs(context, group, FormatLevel::COPIES, "reading from an archive").await?;
    let (enabled, incarnation) = (request.enabled, request.incarnation.map(Incarnation));
    let command = SetArchiveReads { name, enabled, incarnation };
    let (_, log) = context.execute(group, caller.asks(command), deadline).await?;
    Ok(SetArchiveReadsResponse { log: Some(logs::info(group, &log)) })
}
