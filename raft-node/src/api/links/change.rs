//! `ChangeLink`.

use quorate_proto::{
    admin::v1::{LinkNotice, LinkRole},
    copy::v1::{self as wire, change_link_request::Change},
    v1::Effect,
};
use quorate_state_machine::{
    access::Action,
    command::{ChangeLink, LinkChange},
    mirror::{LinkLimits, Moment, Notice, Role},
    types::{GroupId, LogIndex, LogName, Offset, TimestampMs, WriterEpoch},
};

use super::{check_splits, group, key, replicate, status::status};
use crate::api::{
    access::{Caller, Need, Needs},
    context::{Context, Deadline},
    copy::past,
    errors::ApiError,
};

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
            Change::ChangeLimits(wire::LinkLimitsChange { max_loss_ms, max_age_ms }) => {
                LinkChange::ChangeLimits { max_loss_ms, max_age_ms }
            }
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
            Change::SuspendMaxLossMs(max_loss_ms) => LinkChange::Suspend { max_loss_ms },
            Change::Revive(id) => LinkChange::Revive { peer: peer(context, &id)? },
        },
    )
}

pub(in crate::api) async fn change(
    context: &Context,
    caller: Caller,
    request: wire::ChangeLinkRequest,
    deadline: Deadline,
) -> Result<wire::ChangeLinkResponse, ApiError> {
    let id = group(context, request.group)?;
    let key = key(request.link.as_ref())?;
    let change = link_change(context, id, request.change)?;
    let replica = context.replicas.get(id)?;
    check_splits(context, &replica.group().view()?, request.link.as_ref())?;
    let name = key.name.clone();
    let by = caller.name().map(ToString::to_string);
    let command = ChangeLink { key, change };
    let changed = context.execute(id, caller.asks(command), deadline).await;
    context.unfinished_topics.look_again();
    let (outcome, (link, ..)) = changed?;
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
    let follows_forks = started.is_some();
    let points = started.map(|link| view.source_history(link)).transpose()?.unwrap_or_default();
    let history =
        points.into_iter().map(|(lane, point)| past::point_to_wire(lane, point)).collect();
    let link = link.map(|link| status(context, id, &view, &link)).transpose()?;
    Ok(wire::ChangeLinkResponse { link, log_index: outcome.at.index.0, follows_forks, history })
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
