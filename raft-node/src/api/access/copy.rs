//! Keeps the groups' tables of principals in sync: group 0 has the original, the leaders of the
//! other groups copy it, and each node proves how old its own may be.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_state_machine::{
    access::{AccessMeta, Action, Actions, Logs, Principal, PrincipalName, PrincipalRow, Rule},
    command::{AccessChange, Command},
    store::ReadView,
    types::{AccessRevision, GroupId},
};

use super::{Context, Table, audit};
use crate::{
    raft::group::{Group, Role},
    runtime,
    write::proposer::Proposer,
};

/// Time between checks of the tables.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// Principals that one command copies: with the largest rules, some MiB.
const AT_A_TIME: usize = 128;

/// How old a proof of the table may be, and how long to wait for one.
const PROOF_AGE: Duration = Duration::from_secs(5);
const PROOF_WITHIN: Duration = Duration::from_secs(2);

/// Copies changes to a group whenever this node leads it, until the node stops. For group 0, it makes
/// the first table.
pub async fn copy_to(context: Arc<Context>, group: Group, proposer: Proposer) {
    let id = group.id;
    let mut checked = AccessRevision(0);
    while !context.stop.is_cancelled() {
        if id == GroupId(0) && !lacks_first_table(&context) {
            return;
        }
        if group.role() == Role::Leader {
            let change = match id {
                GroupId(0) => first_table(&context),
                _ => {
                    let first = context.replicas.first().group();
                    next_copy(first, &group).or_else(|| missing_parts(first, &group, &mut checked))
                }
            };
            if let Some(change) = change {
                propose(&context, id, &proposer, change).await;
                continue;
            }
        }
        runtime::next_beat(CHECK_EVERY).await;
    }
}

async fn propose(context: &Context, id: GroupId, proposer: &Proposer, change: AccessChange) {
    let command = Command::SetAccess(change);
    if let Ok(permit) = context.admission.admit(command.encoded_len()) {
        let answer = proposer.submit(command, permit).await;
        tracing::debug!(group = id.0, ?answer, "principals were proposed");
    }
    // A refused or lost command is noticed at the next check.
    runtime::sleep(CHECK_EVERY).await;
}

fn lacks_first_table(context: &Context) -> bool {
    let state = context.replicas.first().group().state();
    !context.access.settings.administrators.is_empty()
        && state.access_revision() == AccessRevision(0)
}

/// The administrators that the configuration names, in a cluster that has no principals yet.
fn first_table(context: &Context) -> Option<AccessChange> {
    let administrators = &context.access.settings.administrators;
    if !lacks_first_table(context) {
        return None;
    }
    let rule = Rule { actions: [Action::Admin].into_iter().collect(), logs: Logs::All };
    let principal = Principal { rules: vec![rule], ..Principal::default() };
    let changes: Vec<_> =
        administrators.iter().map(|name| (name.clone(), Some(principal.clone()))).collect();
    let audit = audit::record(
        audit::Author::named("the configuration"),
        None,
        &Table::default(),
        &changes,
        &[],
        true,
        context.access.clock.wall_ms(),
    );
    let audit =
        audit.inspect_err(|error| tracing::error!("auth.administrators: {}", error.0.message));
    Some(AccessChange {
        expected: AccessRevision(0),
        revision: None,
        enforced: true,
        node_secret: rand::random(),
        changes,
        audit: Some(audit.ok()?),
    })
}

type Rows = BTreeMap<PrincipalName, Principal>;

/// The table of `group`, with its rows as the other groups get them.
fn read(group: &Group) -> Option<(AccessMeta, Rows)> {
    let view: ReadView = group.view().ok()?;
    let (meta, principals) = view.principals().ok()?;
    Some((
        meta,
        principals.into_iter().map(|(name, row)| (name, row.copy_for_other_groups())).collect(),
    ))
}

fn without_own(rules: &[Rule]) -> Vec<Rule> {
    let others = |rule: &Rule| Rule {
        actions: rule.actions.iter().filter(|action| *action != Action::Own).collect(),
        logs: rule.logs.clone(),
    };
    rules.iter().map(others).filter(|rule| rule.actions != Actions::default()).collect()
}

/// The `present` rows that need another sponsor, or differ in the action `own`. Nothing else changes, because an
/// earlier leader may have copied a part of the next revision, with revocations.
fn completed(wanted: &Rows, present: Rows) -> impl Iterator<Item = PrincipalRow> {
    present.into_iter().filter_map(|(name, row)| {
        let original = wanted.get(&name)?;
        let mut new = Principal { sponsor: original.sponsor.clone(), ..row.clone() };
        if without_own(&row.rules) == without_own(&original.rules) {
            new.rules.clone_from(&original.rules);
        }
        (new != row).then_some((name, Some(new)))
    })
}

/// The next part of what a group's table lacks because an earlier release has copied it.
/// `checked` is the last revision of which none was missing.
fn missing_parts(
    first: &Group,
    group: &Group,
    checked: &mut AccessRevision,
) -> Option<AccessChange> {
    let revision = group.state().access_revision();
    if revision == *checked || revision != first.state().access_revision() {
        return None;
    }
    let (original, wanted) = read(first)?;
    let (copy, present) = read(group)?;
    if original.revision != copy.revision {
        return None;
    }
    let changes: Vec<_> = completed(&wanted, present).take(AT_A_TIME).collect();
    if changes.is_empty() {
        *checked = copy.revision;
        return None;
    }
    Some(AccessChange {
        expected: copy.revision,
        revision: Some(copy.revision),
        enforced: copy.enforced,
        node_secret: original.node_secret,
        changes,
        audit: None,
    })
}

/// The next part of what a group lacks of group 0's table, as far as this node has applied it.
fn next_copy(first: &Group, group: &Group) -> Option<AccessChange> {
    if group.state().access_revision() >= first.state().access_revision() {
        return None;
    }
    let (original, wanted) = read(first)?;
    let (copy, present) = read(group)?;
    if original.revision <= copy.revision {
        return None;
    }
    let gone = present.keys().filter(|name| !wanted.contains_key(*name));
    let gone = gone.map(|name| (name.clone(), None));
    let new = wanted.iter().filter(|(name, principal)| present.get(*name) != Some(*principal));
    let new = new.map(|(name, principal)| (name.clone(), Some(principal.clone())));
    // Revocations go first.
    let mut changes: Vec<_> = gone.chain(new).take(AT_A_TIME + 1).collect();
    let whole = changes.len() <= AT_A_TIME;
    changes.truncate(AT_A_TIME);
    Some(AccessChange {
        expected: copy.revision,
        revision: Some(if whole { original.revision } else { copy.revision }),
        enforced: if whole { original.enforced } else { copy.enforced },
        node_secret: original.node_secret,
        changes,
        audit: None,
    })
}

/// Repeatedly proves that this node has the cluster's table, until the node stops.
pub async fn maintain(context: Arc<Context>) {
    let access = &context.access;
    let every =
        (access.settings.max_rules_age / 10).clamp(Duration::from_secs(1), Duration::from_secs(10));
    let reader = &context.replicas.first().reader;
    while !context.stop.is_cancelled() {
        let before = access.clock.boot();
        let lag = reader.freshness().lag(PROOF_AGE, PROOF_WITHIN).await;
        let proven = lag.filter(|lag| *lag <= access.settings.max_rules_age);
        if let Some(lag) = proven {
            access.record_proof(before.before(lag));
        }
        // Until the first proof, every call that needs a permission is refused.
        let pause = if proven.is_some() { every } else { CHECK_EVERY };
        let _ = runtime::timeout(pause, context.stop.cancelled()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_sponsors_to_a_copy_undoes_no_revocation() {
        let name = |name| PrincipalName::new(name).unwrap();
        let rule = Rule { actions: [Action::Append].into_iter().collect(), logs: Logs::All };
        let sponsored = Principal { sponsor: Some(name("team")), ..Principal::default() };
        let original = Principal { rules: vec![rule], ..sponsored.clone() };
        let wanted = ["cut", "gone", "same"].map(|it| (name(it), original.clone())).into();
        let present = [(name("cut"), Principal::default()), (name("same"), original)].into();
        let changes: Vec<_> = completed(&wanted, present).collect();
        assert_eq!(changes, [(name("cut"), Some(sponsored))]);
    }

    #[test]
    fn a_copy_gets_the_action_own_unless_it_differs_in_more() {
        let name = |name| PrincipalName::new(name).unwrap();
        let may = |actions: &[Action]| {
            let rule = Rule { actions: actions.iter().copied().collect(), logs: Logs::All };
            Principal { rules: vec![rule], ..Principal::default() }
        };
        let original = may(&[Action::Read, Action::Own]);
        let wanted = ["cut", "old"].map(|it| (name(it), original.clone())).into();
        let present = [(name("cut"), may(&[Action::View])), (name("old"), may(&[Action::Read]))];
        let changes: Vec<_> = completed(&wanted, present.into()).collect();
        assert_eq!(changes, [(name("old"), Some(original))]);
    }
}
