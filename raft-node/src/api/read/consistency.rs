//! How fresh an answer has to be, and how fresh it is: from the request's `Consistency` and back to
//! the answer's `ReadHeader`.

use quorate_proto::v1::{self as wire, Consistency, ReadHeader, ReadMethod};
use quorate_state_machine::{
    limits::MAX_GROUPS,
    outcome::LogDescription,
    planted,
    types::{GroupId, LogName, ReadLevel},
};

use crate::{
    api::{
        context::Context,
        errors::{self, ApiError},
        position::{BadPosition, Position},
        salvage, sites,
    },
    raft::group::{Group, Role, Standing},
    read::consistency::{
        Evidence, OnUnmet, Provenance, RequestedConsistency, RequiredPosition, stricter,
    },
    replicas::Replica,
};

/// Position tokens in one read: enough for a session over every group.
const MAX_TOKENS: usize = MAX_GROUPS as usize;

/// A level that a caller names; `None`: it names none.
fn named_level(level: i32, bound: Option<u64>) -> Result<Option<ReadLevel>, ApiError> {
    match (wire::Level::try_from(level), bound) {
        (Ok(wire::Level::Bounded), Some(max_staleness_ms)) => {
            Ok(Some(ReadLevel::Bounded { max_staleness_ms }))
        }
        (Ok(wire::Level::Bounded), None) => {
            Err(ApiError::invalid("LEVEL_BOUNDED needs max_staleness_ms"))
        }
        (Ok(_), Some(_)) => {
            Err(ApiError::invalid("max_staleness_ms is valid with LEVEL_BOUNDED only"))
        }
        (Ok(wire::Level::Unspecified), None) => Ok(None),
        (Ok(wire::Level::Linearizable), None) => Ok(Some(ReadLevel::Linearizable)),
        (Ok(wire::Level::Eventual), None) => Ok(Some(ReadLevel::Eventual)),
        (Err(_), _) => Err(ApiError::invalid(format!("this node does not know level {level}"))),
    }
}

/// A log's own level, as a caller sets it.
pub(in crate::api) fn read_level(
    requested: Option<wire::ReadLevel>,
) -> Result<Option<ReadLevel>, ApiError> {
    let Some(requested) = requested else { return Ok(None) };
    match named_level(requested.level, requested.max_staleness_ms)? {
        Some(level) => Ok(Some(level)),
        None => Err(ApiError::invalid(
            "read_level names no level; leave read_level out for the cluster's default",
        )),
    }
}

/// A level on the wire.
pub(in crate::api) fn wire_level(level: ReadLevel) -> wire::ReadLevel {
    let (level, max_staleness_ms) = match level {
        ReadLevel::Linearizable => (wire::Level::Linearizable, None),
        ReadLevel::Bounded { max_staleness_ms } => (wire::Level::Bounded, Some(max_staleness_ms)),
        ReadLevel::Eventual => (wire::Level::Eventual, None),
    };
    wire::ReadLevel { level: level.into(), max_staleness_ms }
}

/// A level's name in metrics.
pub(super) fn label(level: ReadLevel) -> &'static str {
    match level {
        ReadLevel::Linearizable => "linearizable",
        ReadLevel::Bounded { .. } => "bounded",
        ReadLevel::Eventual => "eventual",
    }
}

/// What a request asks for. Without a level of its own, the log's still has to be looked up.
pub(super) fn requested(
    context: &Context,
    replica: &Replica,
    log: Option<&LogName>,
    consistency: Option<Consistency>,
) -> Result<RequestedConsistency, ApiError> {
    let (group, initial) = (replica.group().id, context.replicas.layout().initial());
    // An empty child is not an earlier state of its logs.
    if group.0 >= initial
        && replica.group().state().share().is_none()
        && context.salvaged.get().is_none()
    {
        return Err(context.replicas.absent(group).into());
    }
    let consistency = consistency.unwrap_or_default();
    let on_unmet = match wire::OnUnmet::try_from(consistency.on_unmet) {
        Ok(wire::OnUnmet::Unspecified | wire::OnUnmet::Wait) => OnUnmet::Wait,
        Ok(wire::OnUnmet::Redirect) => OnUnmet::Redirect,
        // The read fails here first, and is then forwarded because of that refusal.
        Ok(wire::OnUnmet::Fail | wire::OnUnmet::Forward) => OnUnmet::Fail,
        Ok(wire::OnUnmet::ServeAndMark) => OnUnmet::ServeAndMark,
        Err(_) => {
            return Err(ApiError::invalid(format!(
                "this node does not know on_unmet {}",
                consistency.on_unmet
            )));
        }
    };
    let Positions { here, elsewhere, crosses_split, crosses_link } =
        positions(context, replica.group(), log, &consistency)?;
    let level = named_level(consistency.level, consistency.max_staleness_ms)?;
    let level = if crosses_split { Some(ReadLevel::Linearizable) } else { level };
    let requested = RequestedConsistency {
        level: stricter(level.unwrap_or(ReadLevel::Linearizable), context.floor),
        names_level: level.is_some(),
        floor: context.floor,
        positions: here,
        positions_elsewhere: elsewhere,
        crosses_split,
        crosses_link,
        on_unmet,
        arrived: context.replicas.first().reader.freshness().now(),
    };
    salvage::consistency(context, group, requested)
}

/// A request's positions, as they relate to one group.
#[derive(Default)]
struct Positions {
    /// Those in its history, which includes that of its ancestors up to each split.
    here: Vec<RequiredPosition>,
    /// The number of others.
    elsewhere: u32,
    /// The caller may have seen more of this log than its positions say. A session sends only those of the group in which
    /// it last saw the log, and that may be the parent or the child, or a group of a linked site.
    crosses_split: bool,
    /// One is from a linked site.
    crosses_link: bool,
}

fn positions(
    context: &Context,
    group: &Group,
    log: Option<&LogName>,
    consistency: &Consistency,
) -> Result<Positions, ApiError> {
    let mut found = Positions::default();
    if consistency.at_least.is_empty() {
        return Ok(found);
    }
    if consistency.at_least.len() > MAX_TOKENS {
        return Err(ApiError::invalid(format!(
            "{} position tokens in one read; at most {MAX_TOKENS} are allowed",
            consistency.at_least.len()
        )));
    }
    let share = group.state().share();
    let layout = context.replicas.layout();
    let modulus = share.as_ref().map_or(layout.initial(), |share| share.modulus);
    let residue = share
        .as_ref()
        .map_or(Some(group.id.0), |share| (!share.is_emptied()).then(|| share.residue()));
    let is_moving =
        log.zip(share.as_ref()).is_some_and(|(log, share)| share.is_about_to_move(log.as_str()));
    for token in &consistency.at_least {
        let position = match Position::decode(token, context.cluster) {
            Ok(position) => position,
            Err(BadPosition::OtherCluster(cluster)) => {
                sites::check_linked(cluster, group, log)?;
                found.crosses_split = true;
                found.crosses_link = true;
                continue;
            }
            Err(why) => return Err(ApiError::bad_position(&why.to_string())),
        };
        let common = share.as_ref().and_then(|share| share.last_common_entry(position.group));
        let is_inherited = common.is_some_and(|last| position.at.index <= last);
        if position.group == group.id || is_inherited {
            found
                .here
                .push(RequiredPosition { at: position.at, incarnation: position.incarnation });
            found.crosses_split |= is_inherited || is_moving;
        } else if position.group.0 >= MAX_GROUPS {
            return Err(ApiError::bad_position("it names a group that this cluster does not have"));
        } else {
            found.elsewhere += 1;
            // A descendant, by a split that this replica has not applied yet.
            found.crosses_split |= position.group.0 >= layout.groups()
                || layout
                    .residue(position.group.0)
                    .is_some_and(|other| Some(other % modulus) == residue);
        }
    }
    found.crosses_split &=
        context.salvaged.get().is_none() && !planted::is("position_across_split_ignored");
    Ok(found)
}

/// The log's own level, as far as this replica knows. Also `None` if it does not know the log: the
/// read then uses the strictest level.
pub(super) fn own_level(group: &Group, name: &LogName) -> Result<Option<ReadLevel>, ApiError> {
    if let Some(cached) = group.recent().cached_log(name) {
        return Ok(cached.log.read_level);
    }
    Ok(group.view()?.log(name)?.and_then(|log| log.read_level))
}

/// Which state an answer shows. To be called after the data was read: the age is evaluated here.
pub(in crate::api) fn header(
    context: &Context,
    group: GroupId,
    shown: &Provenance,
    log: Option<&LogDescription>,
) -> ReadHeader {
    let Provenance { applied, grant, .. } = shown;
    let (standing, age_ms) = match context.replicas.get(group) {
        Ok(replica) => (replica.group().standing(), replica.reader.age(shown).map(errors::age_ms)),
        // It was stopped after the data was read.
        Err(_) => {
            (Standing { role: Role::Learner, leader: None, commit_index: applied.index }, None)
        }
    };
    let incarnation = log.map(|l| l.incarnation).unwrap_or_default();
    ReadHeader {
        group: group.0,
        position: context.position(group, *applied, incarnation),
        term: applied.term.0,
        applied_index: applied.index.0,
        age_ms,
        age_known: age_ms.is_some(),
        method: match grant.evidence {
            Evidence::ReadIndex => ReadMethod::ReadIndex,
            Evidence::Probe => ReadMethod::Probe,
            Evidence::None => ReadMethod::Local,
        }
        .into(),
        served_by: context.node_id,
        role: role(standing.role).into(),
        leader: standing.leader.map(errors::hint),
        start_offset: log.map_or(0, |l| l.start_offset.0),
        next_offset: log.map_or(0, |l| l.next_offset.0),
        incarnation: log.map_or(0, |log| log.shown().0),
        given: Some(wire_level(grant.level)),
        entries_behind: standing.commit_index.0.saturating_sub(applied.index.0),
        position_unmet: grant.position_unmet,
        positions_of_other_groups: grant.positions_elsewhere,
        zone: context.zone.clone(),
        replicas: Vec::new(),
        rows_from: log.and_then(|log| log.table.as_ref()).map(|table| table.first_offset().0),
        sent_compressed: log.is_some_and(|log| log.table.is_some() && log.sent_compressed),
        partitions: log.map_or(0, |log| log.partitions),
        skips_compacted: false,
        compacts: log.is_some_and(LogDescription::compacts),
        default_ttl_ms: log.and_then(|log| log.table.as_ref()?.limits.default_ttl_ms),
        drained: context.drained.until_ms().is_some(),
    }
}

/// A role on the wire.
#[must_use]
pub(in crate::api) fn role(role: Role) -> wire::Role {
    match role {
        Role::Leader => wire::Role::Leader,
        Role::Follower => wire::Role::Follower,
        Role::Candidate => wire::Role::Candidate,
        Role::Learner => wire::Role::Learner,
    }
}
