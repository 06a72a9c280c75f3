//! What applications learn about other sites: the roles of links, and where to write instead.

use quorate_proto::admin::v1::{LinkRole, LinkStatus};
use quorate_state_machine::{
    access::{Logs, Principal},
    copy::LEAP,
    mirror::{ENDING_TERM, Link, Role},
    outcome::Refused,
    store::ReadView,
    types::{GroupId, LogName},
};

use super::{context::Context, errors::ApiError, links};
use crate::raft::group::Group;

/// One row for each link, with the patterns that concern `principal`. `None`: no rules apply.
pub(super) fn roles(
    context: &Context,
    principal: Option<&Principal>,
) -> Result<Vec<LinkStatus>, ApiError> {
    let summary = |rows: &[LinkStatus]| {
        let latest = rows.iter().max_by_key(|row| row.term).expect("a chunk is not empty");
        let copies = rows.iter().filter(|row| row.role() == LinkRole::Copy);
        let ages: Option<Vec<u64>> = copies.map(|row| row.age_ms).collect();
        LinkStatus {
            name: latest.name.clone(),
            id: latest.id,
            patterns: visible(latest.patterns.iter().map(String::as_str), principal),
            role: latest.role,
            peer_cluster_id: latest.peer_cluster_id.clone(),
            term: latest.term,
            forced: latest.forced,
            age_ms: ages.and_then(|ages| ages.into_iter().max()),
            ..LinkStatus::default()
        }
    };
    let mut rows = links::statuses(context)?;
    // Clients would take the promotion of kept copies for a failover.
    rows.retain(|row| row.term != ENDING_TERM);
    Ok(rows.chunk_by(|a, b| a.id == b.id).map(summary).collect())
}

/// Like [`roles`], for the deleted links that are not among those `in_force`. The latest is first.
pub(super) fn ended_roles(
    context: &Context,
    principal: Option<&Principal>,
    in_force: &[LinkStatus],
) -> Result<Vec<LinkStatus>, ApiError> {
    let mut ended: Vec<Link> = Vec::new();
    for group in context.replicas.local_groups() {
        for link in group.view()?.ended_links()? {
            match ended.iter_mut().find(|known| known.key.id == link.key.id) {
                Some(known) if known.term < link.term => *known = link,
                Some(_) => {}
                None => ended.push(link),
            }
        }
    }
    ended.retain(|link| in_force.iter().all(|row| row.id != link.key.id));
    let row = |link: &Link| LinkStatus {
        name: link.key.name.as_str().to_owned(),
        id: link.key.id,
        patterns: visible(link.key.patterns.iter().map(|pattern| &**pattern), principal),
        role: if link.role == Role::Copy { LinkRole::Copy } else { LinkRole::Source }.into(),
        peer_cluster_id: link.peer.to_vec().into(),
        term: link.term,
        forced: link.forced,
        ..LinkStatus::default()
    };
    Ok(ended.iter().map(row).collect())
}

fn visible<'a>(
    patterns: impl Iterator<Item = &'a str>,
    principal: Option<&Principal>,
) -> Vec<String> {
    let is_visible = |pattern: &&str| {
        principal.is_none_or(|principal| {
            let mut allowed = principal.rules.iter().map(|rule| &rule.logs);
            Logs::parse(pattern).is_ok_and(|linked| allowed.any(|logs| overlap(logs, &linked)))
        })
    };
    patterns.filter(is_visible).map(str::to_owned).collect()
}

fn overlap(one: &Logs, other: &Logs) -> bool {
    match (one, other) {
        (Logs::Topic(topic), logs @ Logs::Below(_))
        | (logs @ Logs::Below(_), Logs::Topic(topic)) => logs.contain(&format!("{topic}/1")),
        _ => one.cover(other) || other.cover(one),
    }
}

/// Checks that `cluster` has the same log, so that a linearizable read here includes its positions.
pub(super) fn check_linked(
    cluster: [u8; 16],
    group: &Group,
    log: Option<&LogName>,
) -> Result<(), ApiError> {
    let level = group.state().level();
    let joins = |link: &Link| {
        link.peer == cluster && log.is_some_and(|log| link.key.may_include(log.as_str(), level))
    };
    let links = group.view()?.links()?;
    if links.iter().any(joins) {
        return Ok(());
    }
    Err(ApiError::bad_position("it belongs to another cluster"))
}

/// Checks that no position of a linked site can refer to lost records. A token doesn't show on which
/// side of a fork it was made. Each fork raises the group's epochs by a leap, and that outlasts a
/// rejoin and the deletion of logs.
pub(super) fn check_never_forked(view: &ReadView) -> Result<(), ApiError> {
    if view.epoch_floor().0 < LEAP {
        return Ok(());
    }
    Err(ApiError::bad_position(
        "it belongs to the other site, and may refer to records that a forced promotion or a \
         restore has lost. Add the incarnation that came with it, or use a bookmark",
    ))
}

/// Adds the other site to the refusal of a change to a copy, which names only the link.
pub(super) fn name_writer(
    context: &Context,
    group: GroupId,
    refused: &Refused,
    mut error: ApiError,
) -> ApiError {
    let (Refused::Mirrored { link: name, .. } | Refused::CursorMirrored { link: name, .. }) =
        refused
    else {
        return error;
    };
    // The refusal is correct without the addition, so a state that can't be read changes nothing.
    let replica = context.replicas.get(group).ok();
    let links =
        replica.and_then(|replica| replica.group().view().and_then(|view| view.links()).ok());
    if let Some(link) = links.into_iter().flatten().find(|link| link.key.name == *name) {
        error.0.message += &format!(
            ". The other site is cluster {}; a client that is given it as its other site, with \
             that site's authority and credentials, follows a switch automatically",
            uuid::Uuid::from_bytes(link.peer)
        );
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_sees_the_patterns_that_share_a_log_with_its_rules() {
        for (one, other, expected) in [
            ("*", "a", true),
            ("a/*", "a/b/*", true),
            ("a/*", "a/#", true),
            ("a/#", "a/2", true),
            ("a/*", "b/*", false),
            ("a/#", "a/b/*", false),
        ] {
            let [one, other] = [one, other].map(|text| Logs::parse(text).unwrap());
            assert_eq!(
                [overlap(&one, &other), overlap(&other, &one)],
                [expected; 2],
                "{one} {other}"
            );
        }
    }
}
