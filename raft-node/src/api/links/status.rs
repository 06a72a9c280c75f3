//! What operators and runners are shown of a link.

use quorate_proto::{
    admin::v1::{LinkNotice, LinkRole, LinkStatus, ReplacedCursor, RunnerStatus},
    patterns,
};
use quorate_state_machine::{
    mirror::{Link, Notice, Role},
    store::ReadView,
    types::{GroupId, LogName, TimestampMs},
};

use crate::api::{
    context::Context,
    errors::{self, ApiError},
    logs,
};

/// How long a replaced cursor is reported. Its consumers fail in the meantime, so a day is enough.
const REPLACED_CURSOR_SHOWN_MS: u64 = 24 * 3_600_000;

fn replaced_cursors(
    view: &ReadView,
    link: &Link,
    wall: TimestampMs,
) -> Result<Vec<ReplacedCursor>, ApiError> {
    let mut all = view.replaced_cursors(&link.key)?;
    all.retain(|replaced| view.age_at(replaced.at, wall) < REPLACED_CURSOR_SHOWN_MS);
    let to_wire = all.into_iter().map(|replaced| ReplacedCursor {
        log: replaced.log.to_string(),
        cursor: replaced.cursor,
        offset: replaced.position.0,
    });
    Ok(to_wire.collect())
}

/// The link's topics that begin in this group, and of which the peer gets only some partitions.
fn partial_topics(group: GroupId, view: &ReadView, link: &Link) -> Result<Vec<String>, ApiError> {
    let mut firsts = Vec::new();
    for name in link.key.patterns.iter().flat_map(|pattern| patterns::may_divide(pattern)) {
        if let Ok(name) = LogName::new(name)
            && let Some(log) = view.log(&name)?.filter(|log| log.attributes_version > 0)
        {
            firsts.push(logs::info(group, &view.with_attributes(log)?));
        }
    }
    if firsts.is_empty() {
        return Ok(Vec::new());
    }
    let to_peer = view.links()?.into_iter().filter(|other| other.peer == link.peer);
    let all: Vec<String> = to_peer.flat_map(|link| link.key.patterns).map(String::from).collect();
    Ok(patterns::all_divided(&all, &firsts).into_iter().collect())
}

pub(super) fn status(
    context: &Context,
    group: GroupId,
    view: &ReadView,
    link: &Link,
) -> Result<LinkStatus, ApiError> {
    let copy = (group, link.generation);
    let applied = view.applied().unwrap_or_default().index;
    // A split ends the run, and the next one need not wait for it.
    let heard = context.origins.runner(copy).filter(|_| link.run > 0);
    let runner =
        heard.map(|(silent, report)| RunnerStatus { silent_ms: errors::age_ms(silent), ..report });
    let notice = match view.notice(&link.key)? {
        Notice::None => LinkNotice::Unspecified,
        Notice::Switching => LinkNotice::Switching,
        Notice::Overruled => LinkNotice::Overruled,
    };
    let wall = TimestampMs(context.access.wall_ms());
    Ok(LinkStatus {
        name: link.key.name.as_str().to_owned(),
        id: link.key.id,
        patterns: link.key.patterns.iter().map(ToString::to_string).collect(),
        group: group.0,
        role: if link.role == Role::Copy { LinkRole::Copy } else { LinkRole::Source }.into(),
        peer_cluster_id: link.peer.to_vec().into(),
        term: link.term,
        forced: link.forced,
        max_loss_ms: link.limits.max_loss_ms,
        max_age_ms: link.limits.max_age_ms,
        run: link.run,
        skipped_records: link.skipped_records,
        age_ms: context.origins.age(copy, applied).map(errors::age_ms),
        unconfirmed_ms: view.unconfirmed_ms(&link.key)?,
        runner,
        contact: context.contacts.of(group, view, link)?,
        notice: notice.into(),
        keeps_ages: true,
        diverged: view.has_diverged(link)?,
        awaits_copy: view.awaited_copy(&link.key)?.is_some_and(|due| due <= wall),
        skipped_ago_ms: view.last_skip(&link.key)?.map(|moment| view.age_at(moment, wall)),
        partial_topics: partial_topics(group, view, link)?,
        refused_patterns: Vec::new(),
        suspended_max_loss_ms: Some(view.suspended_max_loss_ms(&link.key)?),
        replaced_cursors: replaced_cursors(view, link, wall)?,
    })
}

/// The links of the groups that run here, sorted by name and then by group.
///
/// # Errors
/// The state can't be read.
pub fn statuses(context: &Context) -> Result<Vec<LinkStatus>, ApiError> {
    let mut all = Vec::new();
    let mut present = Vec::new();
    for group in context.replicas.local_groups() {
        let view = group.view()?;
        for link in view.links()? {
            present.push((group.id, link.generation));
            all.push(status(context, group.id, &view, &link)?);
        }
    }
    context.contacts.keep_only(&present);
    all.sort_by(|a, b| (&a.name, a.group).cmp(&(&b.name, b.group)));
    Ok(all)
}
