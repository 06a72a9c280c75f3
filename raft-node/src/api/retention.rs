//! Changes a log's retention.

use quorate_client::topic::settings::{RETENTION_BYTES, RETENTION_MS};
use quorate_proto::v1::{self as wire, LimitKind, SetRetentionRequest, SetRetentionResponse};
use quorate_state_machine::{
    command::{ChangeRetention, RetentionEdits, SetRetention},
    edit::Edit,
    retention::{OnFull, Retention},
    types::{Incarnation, Offset},
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    limit_edits::{self, Unset},
    logs, read,
    relay::Errand,
    topics::{self, Whole},
};

const LIMITS: [LimitKind; 6] = [
    LimitKind::MaxAge,
    LimitKind::MaxBytes,
    LimitKind::MaxRecords,
    LimitKind::RefuseWhenFull,
    LimitKind::DeleteIdle,
    LimitKind::TrimAcknowledged,
];

/// Limits on the wire.
pub(super) fn to_wire(retention: Retention) -> wire::Retention {
    let on_full = match retention.on_full {
        OnFull::TrimOldest => wire::OnFull::TrimOldest,
        OnFull::RefuseAppends => wire::OnFull::RefuseAppends,
    };
    wire::Retention {
        max_age_ms: retention.max_age_ms,
        max_bytes: retention.max_bytes,
        max_records: retention.max_records,
        on_full: on_full.into(),
        delete_idle_ms: retention.delete_idle_ms,
        trim_acknowledged: retention.trim_acknowledged,
    }
}

/// The limits that a request asks for; `None`: no limit.
///
/// # Errors
/// A limit is 0, or of a later release.
pub(super) fn from_wire(retention: Option<wire::Retention>) -> Result<Option<Retention>, ApiError> {
    let Some(asked) = retention else { return Ok(None) };
    let limits = [
        ("max_age_ms", asked.max_age_ms),
        ("max_bytes", asked.max_bytes),
        ("max_records", asked.max_records),
        ("delete_idle_ms", asked.delete_idle_ms),
    ];
    if let Some((what, _)) = limits.iter().find(|(_, limit)| *limit == Some(0)) {
        return Err(ApiError::invalid(format!(
            "{what} of a retention must be at least 1. To have no such limit, unset it; to \
             remove all records now, trim the log"
        )));
    }
    let on_full = match wire::OnFull::try_from(asked.on_full) {
        Ok(wire::OnFull::Unspecified | wire::OnFull::TrimOldest) => OnFull::TrimOldest,
        Ok(wire::OnFull::RefuseAppends) => OnFull::RefuseAppends,
        Err(_) => {
            return Err(ApiError::invalid(format!(
                "on_full has the value {}, which this release does not know",
                asked.on_full
            )));
        }
    };
    let retention = Retention {
        max_age_ms: asked.max_age_ms,
        max_bytes: asked.max_bytes,
        max_records: asked.max_records,
        on_full,
        delete_idle_ms: asked.delete_idle_ms,
        trim_acknowledged: asked.trim_acknowledged,
    };
    Ok((retention != Retention::default()).then_some(retention))
}

/// What a request does to each limit.
pub(super) fn edits(
    set: Option<Retention>,
    unset: Option<wire::UnsetLimits>,
) -> Result<RetentionEdits, ApiError> {
    let set = set.unwrap_or_default();
    let unset = Unset::new(unset, "a retention", &LIMITS)?;
    let refuses = set.on_full == OnFull::RefuseAppends;
    Ok(RetentionEdits {
        max_age_ms: unset.edit(LimitKind::MaxAge, set.max_age_ms)?,
        max_bytes: unset.edit(LimitKind::MaxBytes, set.max_bytes)?,
        max_records: unset.edit(LimitKind::MaxRecords, set.max_records)?,
        delete_idle_ms: unset.edit(LimitKind::DeleteIdle, set.delete_idle_ms)?,
        refuse_when_full: unset.switch(LimitKind::RefuseWhenFull, refuses)?,
        trim_acknowledged: unset.switch(LimitKind::TrimAcknowledged, set.trim_acknowledged)?,
    })
}

pub(super) async fn set(
    context: &Context,
    caller: Caller,
    request: SetRetentionRequest,
    deadline: Deadline,
) -> Result<SetRetentionResponse, ApiError> {
    let (name, group) = context.locate(&request.name)?;
    let given = from_wire(request.retention)?;
    let incarnation = request.incarnation.map(Incarnation);
    let has_unset = request.unset.is_some();
    let merges = has_unset || given.is_some() && limit_edits::are_merged(context, group)?;
    // The SDKs of 0.10.0 state `on_full` in every request, and remove a limit by leaving it out.
    let states_on_full =
        request.retention.is_some_and(|it| it.on_full() != wire::OnFull::Unspecified);
    let change = ChangeRetention {
        name: name.clone(),
        edits: edits(given, request.unset.clone())?,
        is_whole: states_on_full && !has_unset,
        cleanup: None,
        incarnation,
    };
    let topic = (!request.single_log).then_some(request.name.as_str());
    if request.dry_run && topic.is_some() {
        topics::refuse_several(context, &request.name, "a preview has the offsets of one")?;
    }
    let whole = Whole::begin(Errand::new(context, &caller, deadline), topic, &request).await?;
    let is_named = |edit: Edit| !merges || edit != Edit::Keep;
    let settings =
        [(RETENTION_MS, change.edits.max_age_ms), (RETENTION_BYTES, change.edits.max_bytes)];
    let declared: Vec<&str> =
        settings.into_iter().filter_map(|(name, edit)| is_named(edit).then_some(name)).collect();
    if !declared.is_empty() {
        whole.refuse_thresholds()?;
    }
    // Linearizable, so that it reports or trims exactly what was acknowledged.
    let before = read::view(context, group, None, deadline).await?;
    let old = before.state.log(&name)?;
    // This serves only the answer's offsets. Apply merges the change with what the log has then.
    let retention = match merges {
        true => change.edits.applied_to(old.as_ref().and_then(|log| log.retention)),
        false => given,
    };
    let now = context.replicas.get(group)?.stamps.now();
    let first_kept = match &retention {
        Some(retention) => before.state.first_kept(&name, retention, now)?,
        None => None,
    };
    if request.dry_run {
        let log = old.ok_or_else(|| ApiError::log_not_found(name.as_str()))?;
        if let Some(asked) = incarnation.filter(|asked| *asked != log.shown()) {
            return Err(ApiError::log_recreated(name.as_str(), asked.0, log.shown().0));
        }
        if merges {
            change.result(log.retention).map_err(|why| ApiError::invalid(why.to_string()))?;
        }
        let first_kept_offset = first_kept.unwrap_or(log.start_offset).0;
        let without_holds = match &retention {
            Some(retention) => before.state.first_kept_without_holds(&name, retention, now)?,
            None => None,
        };
        let without_holds = without_holds.unwrap_or(log.start_offset).0.max(first_kept_offset);
        return Ok(SetRetentionResponse {
            log: Some(logs::info(group, &before.state.with_attributes(log)?)),
            first_kept_offset,
            first_kept_without_holds: Some(without_holds),
            ..Default::default()
        });
    }
    drop(before);
    let command = match merges {
        true => caller.asks(change),
        false => caller.asks(SetRetention { name, retention, incarnation }),
    };
    let (outcome, log) = context.execute(group, command, deadline).await?;
    let asked = request.clone();
    let for_log = move |log: wire::LogInfo| SetRetentionRequest {
        name: log.name,
        incarnation: Some(log.incarnation),
        ..asked.clone()
    };
    whole.spread(declared, for_log).await?;
    let (position, stamp) = context.receipt(group, &outcome, log.incarnation);
    let first_kept_offset = first_kept.unwrap_or(Offset(0)).max(log.start_offset).0;
    Ok(SetRetentionResponse {
        log: Some(logs::info(group, &log)),
        first_kept_offset,
        position,
        stamp,
        first_kept_without_holds: None,
    })
}
