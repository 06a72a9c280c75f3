//! Links to other sites: changing and listing them, and the proofs of their age.

use std::time::Duration;

use quorate_proto::{
    admin::v1::{LinkNotice, LinkRole, LinkStatus, RunnerStatus},
    copy::v1::{self as wire, change_link_request::Change},
    patterns,
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{
    access::{Action, Logs},
    command::{ChangeLink, LinkChange},
    level::FormatLevel,
    limits::{MAX_GROUPS, MAX_LINK_PATTERNS, MAX_PAGE},
    mirror::{Link, LinkKey, LinkLimits, LinkName, Moment, Notice, Role},
    store::ReadView,
    types::{GroupId, LogIndex, LogName, Offset, Term, TimestampMs, WriterEpoch},
};

use super::{
    access::{Caller, Need, Needs},
    context::{Context, Deadline},
    cursors::at_most,
    errors::{self, ApiError},
    levels, logs, read,
    relay::{Errand, Gathered},
};
use crate::{layout::covers, raft::group::Leader};

/// The longest problem that a runner reports.
const MAX_PROBLEM_BYTES: u64 = 1024;

pub(super) fn key(wire: Option<&wire::LinkKey>) -> Result<LinkKey, ApiError> {
    let wire = wire.ok_or_else(|| ApiError::invalid("the request names no link"))?;
    if !(1..=MAX_LINK_PATTERNS).contains(&wire.patterns.len()) {
        let why = format!("{} patterns; a link has 1 to {MAX_LINK_PATTERNS}", wire.patterns.len());
        return Err(ApiError::invalid(why).limited_by("link_patterns", MAX_LINK_PATTERNS as u64));
    }
    for pattern in &wire.patterns {
        Logs::parse(pattern).map_err(|why| ApiError::invalid(why.to_string()))?;
    }
    let patterns = wire.patterns.iter().map(|pattern| pattern.as_str().into()).collect();
    Ok(LinkKey { name: name(&wire.name)?, id: wire.id, patterns })
}

pub(super) fn name(text: &str) -> Result<LinkName, ApiError> {
    LinkName::new(text)
        .map_err(|why| ApiError::invalid(format!("a link is named like a cursor, and {why}")))
}

pub(super) fn group(context: &Context, number: u32) -> Result<GroupId, ApiError> {
    let groups = context.replicas.group_count();
    if (groups..MAX_GROUPS).contains(&number) && context.salvaged.get().is_none() {
        // The caller may know of a split before this node does.
        return Err(context.replicas.absent(GroupId(number)).into());
    }
    let absent =
        || ApiError::invalid(format!("there is no group {number}: the cluster has {groups}"));
    (number < groups).then_some(GroupId(number)).ok_or_else(absent)
}

/// Refuses a caller that does not know all children of this view's group. It would take a part of the link for the whole.
pub(super) fn check_splits(
    context: &Context,
    view: &ReadView,
    key: Option<&wire::LinkKey>,
) -> Result<(), ApiError> {
    let layout = context.replicas.layout();
    let known = key.map(|key| layout.with_groups(layout.initial().saturating_add(key.splits)));
    if known.is_none_or(|known| covers(known, view.share())) {
        return Ok(());
    }
    // The caller shows this message, and may run at the other site.
    let link = view.links()?.into_iter().find(|link| key.is_some_and(|key| key.id == link.key.id));
    let cluster = uuid::Uuid::from_bytes(context.cluster);
    let site = match link.map(|link| link.role) {
        Some(Role::Source) => format!("the source (cluster {cluster})"),
        Some(Role::Copy) => format!("the read-only site (cluster {cluster})"),
        None => format!("cluster {cluster}"),
    };
    let why = format!(
        "a group of {site} was split, so the operation has to start over (with release 0.8.0 or later)"
    );
    Err(ApiError::of(ErrorKind::Conflict, why))
}

/// The link with this key, as a view has it.
pub(super) fn find(view: &ReadView, key: &LinkKey) -> Result<Link, ApiError> {
    view.links()?.into_iter().find(|link| link.key == *key).ok_or_else(|| {
        ApiError::of(
            ErrorKind::Conflict,
            format!(
                "link {:?}: there is no such link here, or it has just been extended",
                key.name.as_str()
            ),
        )
    })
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

fn status(
    context: &Context,
    group: GroupId,
    view: &ReadView,
    link: &Link,
) -> Result<LinkStatus, ApiError> {
    let (copy, applied) = ((group, link.generation), view.applied().unwrap_or_default().index);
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
        keeps_ages: view.level() >= FormatLevel::SERVICE,
        diverged: view.has_diverged(link)?,
        awaits_copy: view.awaited_copy(&link.key)?.is_some_and(|due| due <= wall),
        skipped_ago_ms: view.last_skip(&link.key)?.map(|moment| view.age_at(moment, wall)),
        partial_topics: partial_topics(group, view, link)?,
        refused_patterns: Vec::new(),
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

fn peer(context: &Context, id: &[u8]) -> Result<[u8; 16], ApiError> {
    let peer = <[u8; 16]>::try_from(id).ok().filter(|peer| *peer != context.cluster);
    peer.ok_or_else(|| ApiError::invalid("a link needs the id of another cluster"))
}

fn link_change(
    context: &Context,
    group: GroupId,
    change: Option<Change>,
) -> Result<LinkChange, ApiError> {
    let limits = |wire: wire::LinkLimits| LinkLimits {
        max_loss_ms: wire.max_loss_ms,
        max_age_ms: wire.max_age_ms,
    };
    Ok(
        match change
            .ok_or_else(|| ApiError::invalid("the request has no change that this release knows"))?
        {
            Change::Create(create) => {
                let peer = peer(context, &create.peer_cluster_id)?;
                let role = match create.role() {
                    LinkRole::Source => Role::Source,
                    LinkRole::Copy => Role::Copy,
                    LinkRole::Unspecified => {
                        return Err(ApiError::invalid("a new link needs a role"));
                    }
                };
                LinkChange::Create { peer, role, limits: limits(create.limits.unwrap_or_default()) }
            }
            Change::StartRun(_) => LinkChange::StartRun,
            Change::Seal(term) => LinkChange::Seal { term },
            Change::Open(open) => {
                LinkChange::Open { term: open.term, epoch_floor: WriterEpoch(open.epoch_floor) }
            }
            Change::Promote(term) => LinkChange::Promote { term },
            Change::Rejoined(term) => LinkChange::Rejoined { term },
            Change::SetLimits(new) => LinkChange::SetLimits(limits(new)),
            Change::Confirm(cut) => LinkChange::Confirm {
                index: LogIndex(cut.log_index),
                at: Moment { clock: TimestampMs(cut.clock_ms), led_ms: cut.led_ms },
            },
            Change::Notice(number) => LinkChange::Notify(match LinkNotice::try_from(number) {
                Ok(LinkNotice::Unspecified) => Notice::None,
                Ok(LinkNotice::Switching) => Notice::Switching,
                Ok(LinkNotice::Overruled) => Notice::Overruled,
                Err(_) => return Err(ApiError::invalid("this release doesn't know that notice")),
            }),
            Change::Delete(_) => LinkChange::Delete,
            Change::Extend(_) => LinkChange::Extend,
            Change::Diverged(run) => LinkChange::Diverge { run },
            Change::Follow(new) => {
                LinkChange::Follow { peer: peer(context, &new.peer_cluster_id)?, term: new.term }
            }
            Change::LowerFork(fork) => {
                let view = context.replicas.get(group)?.group().view()?;
                // Apply refuses the number 0, which no log has.
                let log = view.log(&LogName::new(&fork.log)?)?.map(|log| log.incarnation);
                LinkChange::LowerFork {
                    log: log.unwrap_or_default(),
                    end: Offset(fork.next_offset),
                }
            }
            Change::Retire(_) => LinkChange::Retire,
            Change::Revive(id) => LinkChange::Revive { peer: peer(context, &id)? },
        },
    )
}

pub(super) async fn change(
    context: &Context,
    caller: Caller,
    request: wire::ChangeLinkRequest,
    deadline: Deadline,
) -> Result<wire::ChangeLinkResponse, ApiError> {
    let (id, key) = (group(context, request.group)?, key(request.link.as_ref())?);
    let change = link_change(context, id, request.change)?;
    levels::needs(context, id, FormatLevel::MIRRORS, "a mirror").await?;
    let replica = context.replicas.get(id)?;
    check_splits(context, &replica.group().view()?, request.link.as_ref())?;
    let (name, by) = (key.name.clone(), caller.name().map(ToString::to_string));
    let command = ChangeLink { key, change };
    if command.concerns_topics() {
        levels::needs(
            context,
            id,
            FormatLevel::SAFEGUARDS,
            "a whole topic, or this change of a link,",
        )
        .await?;
    }
    let (outcome, (link, ..)) = context.execute(id, caller.asks(command), deadline).await?;
    if !matches!(change, LinkChange::Confirm { .. }) {
        tracing::info!(link = name.as_str(), group = id.0, by, ?change, "a link was changed");
    }
    let view = replica.group().view()?;
    // A child from just before this entry lacks the change. Any later one inherits it.
    if let Err(mut error) = check_splits(context, &view, request.link.as_ref()) {
        error.0.set_effect(Effect::Applied);
        return Err(error);
    }
    let started = link.as_deref().filter(|_| change == LinkChange::StartRun);
    let follows_forks = started.is_some() && view.level() >= FormatLevel::SAFEGUARDS;
    let points = started.map(|link| view.source_history(link)).transpose()?.unwrap_or_default();
    let history = points
        .into_iter()
        .map(|(lane, point)| super::copy::past::point_to_wire(lane, point))
        .collect();
    let link = link.map(|link| status(context, id, &view, &link)).transpose()?;
    Ok(wire::ChangeLinkResponse { link, log_index: outcome.at.index.0, follows_forks, history })
}

/// The patterns on which the caller lacks `replicate`.
fn refused_patterns(
    context: &Context,
    caller: &Caller,
    patterns: &[impl AsRef<str>],
) -> Result<Vec<String>, ApiError> {
    let mut refused = Vec::new();
    for pattern in patterns {
        let pattern = pattern.as_ref();
        if !context.access.may(context, caller, Action::Replicate, Some(pattern))? {
            refused.push(pattern.to_owned());
        }
    }
    Ok(refused)
}

pub(super) async fn list(
    context: &Context,
    caller: Caller,
    request: wire::ListLinksRequest,
    deadline: Deadline,
) -> Result<wire::ListLinksResponse, ApiError> {
    let errand = Errand::new(context, &caller, deadline);
    let ask = |channel, request| async move {
        wire::copy_service_client::CopyServiceClient::new(channel).list_links(request).await
    };
    let view = |id, deadline| async move {
        match request.linearizable {
            true => Ok(read::view(context, id, None, deadline).await?.state),
            false => Ok(context.replicas.get(id)?.group().view()?),
        }
    };
    let partial = request.allow_partial.then_some(&[][..]);
    let whole = wire::ListLinksRequest { allow_partial: false, ..request };
    let Gathered { local, relayed: others, missing } =
        errand.gather_available(partial, &whole, ask, view).await?;
    let mut rows = Vec::new();
    for (id, view) in local {
        if !covers(errand.layout, view.share()) {
            return Err(ApiError::was_split(id));
        }
        for link in view.links()? {
            rows.push(status(context, id, &view, &link)?);
        }
    }
    let observes = context.access.may(context, &caller, Action::Observe, None)?;
    let mut links = Vec::new();
    for mut link in rows {
        link.refused_patterns = refused_patterns(context, &caller, &link.patterns)?;
        if observes || link.refused_patterns.len() < link.patterns.len() {
            links.push(link);
        }
    }
    links.extend(others.into_iter().flat_map(|other| other.links));
    links.sort_by(|a, b| (&a.name, a.group).cmp(&(&b.name, b.group)));
    // A runner has to reach every node. Others have no use for their addresses.
    let members = context.replicas.first().group().members().nodes.into_iter();
    let nodes = members.filter(|_| observes || !links.is_empty()).map(|(id, member)| {
        errors::hint(Leader { id, client_address: member.address.client, term: Term(0) })
    });
    let layout = errand.layout;
    Ok(wire::ListLinksResponse {
        cluster_id: context.cluster.to_vec().into(),
        groups: layout.groups(),
        splits: layout.splits(),
        heir: layout.heir(),
        node_id: context.node_id,
        nodes: nodes.collect(),
        missing_groups: missing.into_keys().collect(),
        links,
    })
}

pub(super) async fn forks(
    context: &Context,
    _: Caller,
    request: wire::ListForksRequest,
    deadline: Deadline,
) -> Result<wire::ListForksResponse, ApiError> {
    let (id, key) = (group(context, request.group)?, key(request.link.as_ref())?);
    let view = read::view(context, id, None, deadline).await?.state;
    check_splits(context, &view, request.link.as_ref())?;
    let found = view.forks(&find(&view, &key)?.key, &request.page_token, MAX_PAGE)?;
    let last = found.last().filter(|_| found.len() == MAX_PAGE);
    let next_page = last.map(|(log, _)| log.clone()).unwrap_or_default();
    let forks = found.into_iter().map(|(log, fork)| wire::Fork {
        log,
        incarnation: fork.incarnation.0,
        next_offset: fork.next_offset.0,
        promoted_incarnation: fork.promoted.0,
    });
    Ok(wire::ListForksResponse { forks: forks.collect(), next_page })
}

fn report(runner: RunnerStatus) -> Result<RunnerStatus, ApiError> {
    at_most("the number of bytes in the runner's name", runner.name.len() as u64, u8::MAX.into())?;
    at_most("the number of bytes in `problem`", runner.problem.len() as u64, MAX_PROBLEM_BYTES)?;
    at_most("the number of `groups`", runner.groups.len() as u64, MAX_GROUPS.into())?;
    for group in &runner.groups {
        at_most("a group's number", (*group).into(), (MAX_GROUPS - 1).into())?;
    }
    Ok(runner)
}

pub(super) async fn prove(
    context: &Context,
    caller: Caller,
    request: wire::ProveRequest,
    _: Deadline,
) -> Result<wire::ProveResponse, ApiError> {
    let (key, report) = (key(request.link.as_ref())?, request.runner.map(report).transpose()?);
    let is_restricted = !refused_patterns(context, &caller, &key.patterns)?.is_empty();
    let round = (&request.ticket[..], Duration::from_millis(request.source_age_ms));
    let mut links = Vec::new();
    for group in context.replicas.local_groups() {
        let view = group.view()?;
        let all = view.links()?;
        let copies = all.iter().filter(|link| link.role == Role::Copy);
        context
            .origins
            .keep_only(group.id, &copies.map(|link| link.generation).collect::<Vec<_>>());
        let Some(link) = all.iter().find(|link| link.key == key) else { continue };
        if let Some(report) = &report
            && link.role == Role::Source
            && request.groups.is_empty()
        {
            context.contacts.report((group.id, link.generation), report.token_expires_ms);
        }
        // Only a copy has a run, and each generation has runs of its own.
        let is_current =
            |of: &&wire::ProvenGroup| of.group == group.id.0 && of.run == link.run && of.run > 0;
        let may_report = match caller.name() {
            Some(name) if is_restricted => view.is_runner(&key, name)?,
            _ => true,
        };
        if may_report && let Some(proven) = request.groups.iter().find(is_current) {
            let (copy, applied) =
                ((group.id, link.generation), view.applied().unwrap_or_default().index);
            context.origins.prove(copy, round, LogIndex(proven.log_index), applied);
            context.origins.report(copy, report.clone());
        }
        links.push(status(context, group.id, &view, link)?);
    }
    let token_expires_ms = context.access.token_expires_ms(context, &caller)?;
    Ok(wire::ProveResponse { ticket: context.origins.ticket(), links, token_expires_ms })
}

/// Without a link a request is refused as malformed by its handler.
fn replicate<'a>(link: Option<&'a wire::LinkKey>, needs: &mut Vec<Need<'a>>) {
    let patterns = link.into_iter().flat_map(|link| &link.patterns);
    needs.extend(patterns.map(|pattern| (Action::Replicate, Some(pattern.as_str()))));
}

impl Needs for wire::ChangeLinkRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        replicate(self.link.as_ref(), needs);
        if matches!(
            self.change,
            Some(Change::Create(_) | Change::Delete(_) | Change::Follow(_) | Change::Retire(_))
        ) {
            needs.push((Action::Operate, None));
        }
    }

    fn any_suffices(&self) -> bool {
        matches!(self.change, Some(Change::StartRun(_) | Change::Diverged(_)))
    }
}

/// The answer leaves out the links that the caller may not see.
impl Needs for wire::ListLinksRequest {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}

    fn only_reads(&self) -> bool {
        true
    }
}

impl Needs for wire::ListForksRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        replicate(self.link.as_ref(), needs);
    }
}

impl Needs for wire::ProveRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        replicate(self.link.as_ref(), needs);
    }

    /// A ticket, or a report to the source, vouches for all of the link's logs.
    fn any_suffices(&self) -> bool {
        self.ticket.is_empty() && !self.groups.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::topics;
    use quorate_state_machine::topic;

    use super::*;

    #[test]
    fn nodes_and_clients_agree_on_the_logs_of_a_topic() {
        assert_eq!(topic::PARTITION_OF, topics::PARTITION_OF);
        assert_eq!(topic::PARTITIONS, topics::PARTITIONS);
        let pattern = patterns::of_topic("t");
        let rule = Logs::parse(&pattern).unwrap();
        let numbered = (0..=topics::MAX_PARTITIONS).map(|index| topics::log_name("t", index));
        let odd = ["t/0", "t/01", "t/-1", "t/", "/1", "t/1/1", "tt/1", "t/x"].map(str::to_owned);
        for name in numbered.chain(odd) {
            assert_eq!(rule.contain(&name), patterns::matches(&pattern, &name), "{name}");
        }
    }
}
