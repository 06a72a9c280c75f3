//! Logs as a whole: create, describe, list, trim, delete, fence, end a producer, set the read
//! level.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorate_proto::v1::{
    Ancestor, CreateLogRequest, CreateLogResponse, DeleteLogRequest, DeleteLogResponse,
    DescribeLogRequest, DescribeLogResponse, EndProducerRequest, EndProducerResponse, FenceRequest,
    FenceResponse, ListLogsRequest, ListLogsResponse, LogInfo, SetReadLevelRequest,
    SetReadLevelResponse, TrimLogRequest, TrimLogResponse, log_service_client::LogServiceClient,
};
use quorate_state_machine::{
    access::Action,
    command::{CreateLog, DeleteLog, EndProducer, Fence, Inherited, SetReadLevel, TrimLog},
    limits, lineage,
    outcome::LogDescription,
    read::LogRange,
    schedule::Refusal,
    types::{GroupId, Incarnation, LogName, Offset, WriterEpoch},
};

use super::{
    access::Caller,
    append, attributes,
    context::{Context, Deadline},
    errors::ApiError,
    read,
    relay::{Errand, Listed, Listing, MAX_ANSWER_BYTES},
    retention, tables,
    topics::{self, Whole},
};
use crate::{raft::group::Role, read::consistency::Provenance, runtime};

/// A log on the wire.
#[must_use]
pub fn info(group: GroupId, log: &LogDescription) -> LogInfo {
    let copy = log.mirroring.copy.as_deref();
    LogInfo {
        name: log.name.as_str().to_owned(),
        group: group.0,
        incarnation: log.shown().0,
        start_offset: log.start_offset.0,
        next_offset: log.next_offset.0,
        writer_epoch: log.writer_epoch.map(|e| e.0),
        created_ms: log.created.0,
        last_timestamp_ms: log.last_timestamp.0,
        stored_bytes: log.stored_bytes,
        sent_bytes: log.sent_bytes,
        quota: None,
        producers: log.producers,
        read_level: log.read_level.map(read::wire_level),
        retention: log.retention.map(retention::to_wire),
        archive_reads: log.archive_reads,
        copying: log.copying.as_deref().unwrap_or_default().to_owned(),
        mirror: copy.map(|copy| copy.link.as_str().to_owned()).unwrap_or_default(),
        partial: copy.is_some_and(|copy| copy.partial),
        local_incarnation: log.mirroring.shown.map_or(0, |_| log.incarnation.0),
        table: log.table.as_deref().map(|table| tables::info(table, log.expiry_off)),
        attributes: attributes::to_wire(log),
        lineage: log.lineage.iter().map(ancestor).collect(),
    }
}

fn ancestor(of: &lineage::Ancestor) -> Ancestor {
    Ancestor {
        incarnation: of.incarnation.0,
        next_offset: of.next_offset.0,
        fork_number: of.fork_number,
    }
}

pub(super) async fn create(
    context: &Context,
    caller: Caller,
    request: CreateLogRequest,
    deadline: Deadline,
) -> Result<CreateLogResponse, ApiError> {
    create_inheriting(context, caller, request, Inherited::NOTHING, deadline).await
}

pub(super) async fn create_inheriting(
    context: &Context,
    caller: Caller,
    request: CreateLogRequest,
    inherited: Inherited,
    deadline: Deadline,
) -> Result<CreateLogResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    let read_level = read::read_level(request.read_level)?;
    let retention = retention::from_wire(request.retention)?;
    let mut table = request.table.map(tables::limits_of).transpose()?;
    if let Some(cleanup) = table.as_mut().and_then(|limits| limits.cleanup.as_mut()) {
        cleanup.first_offset = Offset(0);
    }
    let attributes = request.attributes.filter(|attributes| !attributes.entries.is_empty());
    let attributes = attributes.map(attributes::from_wire).transpose()?;
    let guard = topics::guard::check_creation(context, &caller, &name, attributes, deadline);
    let attributes = Box::pin(guard).await?;
    let if_absent = request.if_absent;
    let command =
        CreateLog { name, if_absent, read_level, retention, table, attributes, inherited };
    let (outcome, (log, created)) = context.execute(group, caller.asks(command), deadline).await?;
    let (position, stamp) = context.receipt(group, &outcome, log.incarnation);
    Ok(CreateLogResponse { log: Some(info(group, &log)), created, position, stamp })
}

pub(super) async fn delete(
    context: &Context,
    caller: Caller,
    request: DeleteLogRequest,
    deadline: Deadline,
) -> Result<DeleteLogResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    let whole = topics::delete_by_log_name(Errand::new(context, &caller, deadline), &request);
    if let Some(answer) = Box::pin(whole).await? {
        return Ok(answer);
    }
    let command = DeleteLog { name, incarnation: request.incarnation.map(Incarnation) };
    let (outcome, _) = context.execute(group, caller.asks(command), deadline).await?;
    // A position of the deleted log would be refused, and could not show that it is gone.
    let (position, stamp) = context.receipt(group, &outcome, Incarnation(0));
    Ok(DeleteLogResponse { position, stamp })
}

pub(super) async fn trim(
    context: &Context,
    caller: Caller,
    request: TrimLogRequest,
    deadline: Deadline,
) -> Result<TrimLogResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    if !request.single_log {
        topics::refuse_several(context, &request.name, "each has its own offsets")?;
    }
    let command = TrimLog {
        name,
        before: Offset(request.before_offset),
        incarnation: request.incarnation.map(Incarnation),
    };
    check_new_start(context, group, &command.name, command.before)?;
    let (outcome, (incarnation, start)) =
        context.execute(group, caller.asks(command), deadline).await?;
    let (position, stamp) = context.receipt(group, &outcome, incarnation);
    Ok(TrimLogResponse { start_offset: start.0, position, stamp })
}

/// Refuses a trim that ends at a damaged key. If no replica has that key, none could apply it.
pub(super) fn check_new_start(
    context: &Context,
    group: GroupId,
    name: &LogName,
    before: Offset,
) -> Result<(), ApiError> {
    let replica = context.replicas.get(group)?;
    if replica.group().role() != Role::Leader {
        return Ok(());
    }
    let view = replica.group().view()?;
    let keeps_some = |log: &LogDescription| log.start_offset < before && before < log.next_offset;
    let Some(log) = view.log(name)?.filter(keeps_some) else { return Ok(()) };
    let kept = LogRange { log: log.incarnation, offsets: before..log.next_offset };
    let Some(damaged) = runtime::in_place(|| view.damaged_keys(&kept))? else { return Ok(()) };
    Err(ApiError::corrupt(format!(
        "the log can't begin at offset {}, which is damaged on the leader; nothing was trimmed. Try \
         again after the repair. The next offset at which it can begin is {}",
        before, damaged.offsets.end
    )))
}

pub(super) async fn fence(
    context: &Context,
    caller: Caller,
    request: FenceRequest,
    deadline: Deadline,
) -> Result<FenceResponse, ApiError> {
    let (name, group) = context.locate(&request.log)?;
    let errand = Errand::new(context, &caller, deadline);
    let whole = Whole::begin(errand, Some(&request.log), &request).await?;
    whole
        .refuse_waiting(|log, schedule, records| Refusal::Stranded { log, schedule, records })
        .await?;
    let mut min_epoch =
        request.min_epoch.max(whole.highest_epoch().map(|epoch| epoch.saturating_add(1)));
    let mut is_first_pass = true;
    // A writer has one epoch for all partitions, so the passes continue until they agree.
    loop {
        let command = Fence {
            name: name.clone(),
            min_epoch: min_epoch.map(WriterEpoch),
            incarnation: request.incarnation.map(Incarnation),
        };
        let fenced = context.execute(group, caller.asks(command), deadline).await;
        let (outcome, (incarnation, epoch)) = fenced
            .map_err(|error| if is_first_pass { error } else { error.of_unknown_effect() })?;
        let highest = whole.spread_epoch(epoch.0).await?;
        if highest == epoch.0 {
            let (position, stamp) = context.receipt(group, &outcome, incarnation);
            return Ok(FenceResponse {
                writer_epoch: epoch.0,
                incarnation: outcome.shown.unwrap_or(incarnation).0,
                next_offset: outcome.next_offset.0,
                position,
                stamp,
            });
        }
        min_epoch = Some(highest);
        is_first_pass = false;
    }
}

pub(super) async fn end_producer(
    context: &Context,
    caller: Caller,
    request: EndProducerRequest,
    deadline: Deadline,
) -> Result<EndProducerResponse, ApiError> {
    let (name, group) = context.locate(&request.log)?;
    let producer = append::producer_id(&request.producer_id)?;
    let incarnation = request.incarnation.map(Incarnation);
    let command = EndProducer { name, producer, incarnation };
    let (outcome, (incarnation, known)) =
        context.execute(group, caller.asks(command), deadline).await?;
    let (position, stamp) = context.receipt(group, &outcome, incarnation);
    Ok(EndProducerResponse { known, position, stamp })
}

pub(super) async fn set_read_level(
    context: &Context,
    caller: Caller,
    request: SetReadLevelRequest,
    deadline: Deadline,
) -> Result<SetReadLevelResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    let command = SetReadLevel {
        name,
        read_level: read::read_level(request.read_level)?,
        incarnation: request.incarnation.map(Incarnation),
    };
    let errand = Errand::new(context, &caller, deadline);
    let topic = (!request.single_log).then_some(request.name.as_str());
    let whole = Whole::begin(errand, topic, &request).await?;
    let (outcome, log) = context.execute(group, caller.asks(command), deadline).await?;
    let read_level = request.read_level;
    let for_log = move |log: LogInfo| SetReadLevelRequest {
        name: log.name,
        incarnation: Some(log.incarnation),
        read_level,
        single_log: true,
    };
    whole.spread(Vec::new(), for_log).await?;
    let (position, stamp) = context.receipt(group, &outcome, log.incarnation);
    Ok(SetReadLevelResponse { position, stamp, log: Some(info(group, &log)) })
}

/// Answers from this replica.
pub(super) async fn describe(
    context: &Context,
    request: DescribeLogRequest,
    deadline: Deadline,
) -> Result<DescribeLogResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    let query = read::LogQuery { group, name, consistency: request.consistency, incarnation: None };
    let answer = |shown: &Provenance, log: &LogDescription| DescribeLogResponse {
        header: Some(read::header(context, group, shown, Some(log))),
        log: Some(info(group, log)),
    };
    // Attributes and quotas are not kept in memory.
    let may_have_quota = context.access.is_enforced(context)?;
    let quick = |shown: &Provenance, log: &LogDescription| {
        (log.attributes_version == 0 && !may_have_quota).then(|| answer(shown, log))
    };
    match read::find(context, query, deadline, quick).await? {
        read::Found::Answer(answered) => Ok(answered),
        read::Found::View(view, log) => {
            let left = if may_have_quota { view.state.quota_left(&log.name)? } else { None };
            let mut answer = answer(&view.provenance, &view.state.with_attributes(log)?);
            if let (Some(log), Some((owner, left_bytes))) = (&mut answer.log, left) {
                log.quota =
                    Some(quorate_proto::v1::StorageQuota { owner: owner.into(), left_bytes });
            }
            Ok(answer)
        }
    }
}

/// Lists the logs of all groups, sorted by name. Each page takes a full page from every group and
/// merges them, because there is no index over all groups.
pub(super) async fn list(
    context: &Context,
    caller: &Caller,
    mut request: ListLogsRequest,
    deadline: Deadline,
) -> Result<ListLogsResponse, ApiError> {
    let page = limits::check_page_size(request.page_size as usize)?;
    if request.prefix.len() > limits::MAX_LOG_NAME_BYTES {
        limits::check_log_name(&request.prefix)?;
    }
    let after = match request.page_token.as_str() {
        "" => None,
        token => Some(LogName::new(token)?),
    };
    let mut found: Vec<(GroupId, LogDescription)> = Vec::new();
    let mut states = BTreeMap::new();
    let errand = Errand::new(context, caller, deadline);
    let ask = |channel, request| async move {
        LogServiceClient::new(channel)
            .max_decoding_message_size(MAX_ANSWER_BYTES)
            .list_logs(request)
            .await
    };
    let layout = errand.layout;
    // Relayed calls have neither field.
    let allow_partial = std::mem::take(&mut request.allow_partial);
    let earlier: BTreeSet<u32> = std::mem::take(&mut request.skip_groups).into_iter().collect();
    let listing = Listing {
        prefix: &request.prefix,
        consistency: request.consistency.as_ref(),
        skip_groups: allow_partial.then_some(&earlier),
    };
    let Listed { views, relayed: others, missing_groups } =
        errand.gather_listing(listing, &request, ask).await?;
    let is_visible = |log: &str| -> Result<bool, ApiError> {
        let access = &context.access;
        Ok(access.may_see(context, caller, log)?
            || (request.include_appendable
                && access.may(context, caller, Action::Append, Some(log))?))
    };
    let mut headers = Vec::with_capacity(layout.groups() as usize);
    for (group, view) in views {
        let mut after = after.clone();
        let mut visible = 0;
        // Logs that the caller may not read are left out, also from the token of the next page.
        while visible < page {
            let logs =
                view.state.list(&request.prefix, after.as_ref().map(LogName::as_str), page)?;
            let last_page = logs.len() < page;
            after = logs.last().map(|log| log.name.clone());
            for log in logs {
                if layout.group_of(log.name.as_str()) == group.0 && is_visible(log.name.as_str())? {
                    found.push((group, log));
                    visible += 1;
                }
            }
            if last_page {
                break;
            }
        }
        headers.push(read::header(context, group, &view.provenance, None));
        states.insert(group, view.state);
    }
    found.sort_by(|(_, a), (_, b)| a.name.cmp(&b.name));
    let own = found
        .into_iter()
        .map(|(group, log)| Ok(info(group, &states[&group].with_attributes(log)?)));
    let mut all = first_page(own, page, headers)?;
    for other in others {
        let mut logs = [all.logs, other.logs].concat();
        // After the end of either page, logs of the other one would leave gaps.
        let end = [all.next_page, other.next_page].into_iter().filter(|end| !end.is_empty()).min();
        logs.retain(|log| end.as_ref().is_none_or(|end| log.name <= *end));
        logs.sort_by(|a, b| a.name.cmp(&b.name));
        all = first_page(logs.into_iter().map(Ok), page, [all.headers, other.headers].concat())?;
        if all.next_page.is_empty() {
            all.next_page = end.unwrap_or_default();
        }
    }
    all.headers.sort_by_key(|header| header.group);
    all.groups = layout.groups();
    all.splits = layout.splits();
    all.heir = layout.heir();
    all.missing_groups = missing_groups;
    Ok(all)
}

/// As many of these sorted logs as fit into a page.
fn first_page(
    found: impl Iterator<Item = Result<LogInfo, ApiError>>,
    page: usize,
    headers: Vec<quorate_proto::v1::ReadHeader>,
) -> Result<ListLogsResponse, ApiError> {
    let (mut logs, mut attribute_bytes, mut next_page) = (Vec::new(), 0, String::new());
    for log in found {
        let log = log?;
        attribute_bytes += log.attributes.as_ref().map_or(0, Message::encoded_len);
        // If a full page is the last one, the next page is empty.
        if logs.len() + 1 == page || attribute_bytes >= limits::PAGE_ATTRIBUTE_BYTES {
            next_page.clone_from(&log.name);
        }
        logs.push(log);
        if !next_page.is_empty() {
            break;
        }
    }
    Ok(ListLogsResponse { logs, next_page, headers, ..Default::default() })
}
