//! Links to other sites: how requests name them, and which permissions they need.
//!
//! - `change`: creates a link, and changes its role and its limits.
//! - `list`: the links and their forks; `status`: what is shown of one link.
//! - `prove`: a runner's reports, and the proofs of a copy's age.
//! - `revocations`: what a runner carries besides logs.

mod change;
mod list;
mod prove;
pub(super) mod revocations;
mod status;

use quorate_proto::{copy::v1 as wire, v1::ErrorKind};
use quorate_state_machine::{
    access::{Action, Logs},
    limits::{MAX_GROUPS, MAX_LINK_PATTERNS},
    mirror::{Link, LinkKey, LinkName, Role},
    store::ReadView,
    types::GroupId,
};

pub use self::status::statuses;
pub(super) use self::{
    change::change,
    list::{forks, list},
    prove::prove,
};
use super::{
    access::{Caller, Need},
    context::Context,
    errors::ApiError,
};
use crate::layout::covers;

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
    let why = format!("a group of {site} was split, so the operation has to start over");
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

/// Without a link a request is refused as malformed by its handler.
fn replicate<'a>(link: Option<&'a wire::LinkKey>, needs: &mut Vec<Need<'a>>) {
    let patterns = link.into_iter().flat_map(|link| &link.patterns);
    needs.extend(patterns.map(|pattern| (Action::Replicate, Some(pattern.as_str()))));
}

#[cfg(test)]
mod tests {
    use quorate_proto::{patterns, reserved, topics};
    use quorate_state_machine::{access, archive, cursor, mirror, topic};

    use super::*;

    #[test]
    fn nodes_and_clients_agree_on_the_reserved_names() {
        assert_eq!(access::AUDIT_LOG, reserved::AUDIT_LOG);
        assert_eq!(archive::CURSOR_PREFIX, reserved::ARCHIVE_CURSOR_PREFIX);
        assert_eq!(cursor::KAFKA_PREFIX, reserved::KAFKA_CURSOR_PREFIX);
        assert_eq!(cursor::LOCK_PREFIX, reserved::LOCK_PREFIX);
        assert_eq!(cursor::PROGRESS_PREFIX, reserved::PROGRESS_CURSOR_PREFIX);
        assert_eq!(cursor::LAGGING_STATE, reserved::LAGGING_STATE);
        assert_eq!(cursor::TRANSACTION_PREFIX, reserved::TRANSACTION_CURSOR_PREFIX);
        assert_eq!(mirror::SITE_LOCAL_PREFIX, reserved::KAFKA_LOG_PREFIX);
    }

    #[test]
    fn nodes_and_clients_agree_on_the_form_of_schedules() {
        use quorate_proto::schedules as wire;
        use quorate_state_machine::schedule as stored;
        assert_eq!([stored::KEY_HEADER, stored::AT_HEADER], [wire::KEY_HEADER, wire::AT_HEADER]);
        let mut names = vec![String::new(), "x".repeat(246)];
        for at in 0..4000 {
            let longer = ["a", "{", "}", "-later", ".later"].map(|end| names[at].clone() + end);
            names.extend(longer);
        }
        for name in &names {
            assert_eq!(stored::name_for(name), wire::name_for(name), "{name}");
            assert_eq!(stored::target_of(name), wire::target_of(name), "{name}");
        }
    }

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
