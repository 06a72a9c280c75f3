//! The RPC that changes principals, and waits until the groups and members have the change.

use std::time::Duration;

use quorate_proto::{
    admin::v1 as wire,
    groups::name_groups,
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{
    access::{Action, Principal, PrincipalName, PrincipalRow, Quotas, Token, Violation},
    command::AccessChange,
    limits::{MAX_RULES, MAX_TOKENS},
    planted,
    types::{AccessRevision, GroupId, TimestampMs},
};

use super::{
    super::{admin::Admin, context::Deadline, errors::ApiError},
    Caller, Table, audit, labels, nodes, revocation,
    service::{ANSWER_WITHIN, rule},
};
use crate::{
    api::context::Context,
    peer::transport::PeerAddress,
    raft::group::{Group, Role},
    runtime,
};

/// How often to check while a change spreads.
const POLL: Duration = Duration::from_millis(20);

/// How long a change that forbids nothing waits for groups and members.
const GRANT_WITHIN: Duration = Duration::from_secs(5);

fn principal(wire: &wire::Principal) -> Result<(PrincipalName, Principal), ApiError> {
    let name = PrincipalName::new(&wire.name)?;
    let token = |token: &wire::Token| {
        let hash = token.sha256.as_ref().try_into();
        let hash =
            hash.map_err(|_| ApiError::invalid("a token is given by its SHA-256, 32 bytes"))?;
        Ok::<_, ApiError>(Token {
            hash,
            expires: TimestampMs(token.expires_ms),
            issued: None,
            login: None,
        })
    };
    for (what, count, most) in [
        ("rules", wire.rules.len(), MAX_RULES),
        ("tokens", wire.tokens.len(), MAX_TOKENS),
        ("logins", wire.logins.len(), MAX_TOKENS),
    ] {
        if count > most {
            let message =
                format!("{name} would have {count} {what}; a principal has at most {most}");
            return Err(ApiError::invalid(message).limited_by(what, most as u64));
        }
    }
    let sponsor = wire.sponsor.as_deref().filter(|name| !name.is_empty());
    let principal = Principal {
        rules: wire.rules.iter().map(rule).collect::<Result<_, _>>()?,
        tokens: wire.tokens.iter().map(token).collect::<Result<_, _>>()?,
        quotas: Quotas {
            appends_per_s: wire.appends_per_s,
            bytes_per_s: wire.bytes_per_s,
            stored_bytes: wire.stored_bytes.filter(|limit| *limit > 0),
        },
        revoked_certificates: Vec::new(),
        sponsor: sponsor.map(PrincipalName::new).transpose()?,
    };
    Ok((name, principal))
}

/// Refuses a change that would give anybody more than the caller has. The change takes effect only on this `table`.
/// Apply checks most of this again.
fn check_giver(
    (table, configured): (&Table, &[PrincipalName]),
    caller: &Caller,
    changes: &[(PrincipalName, Option<Principal>)],
    enforced: bool,
) -> Result<(), ApiError> {
    let refuse = |why: String| Err(ApiError::of(ErrorKind::NotAllowed, why));
    let Some(name) = &caller.principal else {
        // It was authorized before the rules were enforced.
        let is_first = caller.shown.as_ref().and_then(|name| table.principals.get(name));
        return match table.enforced && !is_first.is_some_and(Principal::is_administrator) {
            true => refuse("the rules are enforced now: show who calls, and repeat it".to_owned()),
            false => Ok(()),
        };
    };
    let Some(giver) = table.principals.get(name).filter(|giver| !giver.is_administrator()) else {
        return Ok(());
    };
    if enforced != table.enforced {
        return refuse(format!(
            "{name} is no administrator, so it can't switch the rules on or off"
        ));
    }
    for (other, new) in changes {
        if configured.contains(other) {
            return refuse(format!(
                "{other} is in auth.administrators, so only an administrator can change it"
            ));
        }
        let sponsor = table.principals.get(other).and_then(|old| old.sponsor.as_ref());
        if new.as_ref().is_some_and(|new| !new.is_removed() && new.sponsor.as_ref() != sponsor) {
            return refuse(format!(
                "{name} is no administrator, so it can't change the sponsor of {other}"
            ));
        }
        if let Some(limit) = giver.limit_exceeded_by(table.principals.get(other), new.as_ref()) {
            return refuse(match new {
                Some(_) => format!(
                    "{other} would have a higher {limit} than {name} may give, or none. Give it one that is no higher"
                ),
                None => format!(
                    "removing {other} would lift the limit on its logs, which {name} may not do. Take its \
                     rules and tokens away instead, or ask an administrator"
                ),
            });
        }
    }
    Ok(())
}

/// Gives `changes` the sponsors that apply will decide for `rows`, or explains why it would refuse them.
fn with_sponsors(
    table: &Table,
    caller: &Caller,
    rows: &[PrincipalRow],
    mut changes: Vec<PrincipalRow>,
) -> Result<Vec<PrincipalRow>, ApiError> {
    let find = |name: &PrincipalName| table.principals.get(name);
    let settled = table.accounts.settle(find, caller.name(), rows.to_vec());
    let settled = settled.map_err(|violation| match violation {
        Violation::NeedsAdministrator(why) => ApiError::of(ErrorKind::NotAllowed, why),
        Violation::Invalid(why) => ApiError::invalid(why),
    })?;
    for ((name, new), (settled_name, settled)) in changes.iter_mut().zip(settled) {
        assert_eq!(*name, settled_name, "the rows begin with those of the changes");
        if let Some((new, settled)) = new.as_mut().zip(settled) {
            new.sponsor = settled.sponsor;
        }
    }
    Ok(changes)
}

/// Later copies trust the origins in the audit log, so only an administrator may state one.
fn check_origin(
    table: &Table,
    caller: &Caller,
    origin: &wire::AccessOrigin,
) -> Result<(), ApiError> {
    if origin.cluster_id.len() != 16 {
        return Err(ApiError::invalid("the cluster id of an origin has 16 bytes"));
    }
    match &caller.principal {
        Some(name) if !table.principals.get(name).is_some_and(Principal::is_administrator) => {
            let why = format!("{name} is no administrator, so it can't copy principals");
            Err(ApiError::of(ErrorKind::NotAllowed, why))
        }
        _ => Ok(()),
    }
}

/// Whether a change only adds tokens, which the groups never check. It may drop expired ones.
fn only_adds_tokens(
    table: &Table,
    changes: &[(PrincipalName, Option<Principal>)],
    now: TimestampMs,
) -> bool {
    changes.iter().all(|(name, new)| {
        table.principals.get(name).zip(new.as_ref()).is_some_and(|(old, new)| {
            let is_kept = |token: &Token| token.expires <= now || new.tokens.contains(token);
            old.rules == new.rules
                && old.quotas == new.quotas
                && old.sponsor == new.sponsor
                && old.tokens.iter().all(is_kept)
                && new.tokens.iter().any(|token| !old.tokens.contains(token))
        })
    })
}

/// The groups that are not known to have this revision of the table. A group may be split just
/// before it gets the change, and its child then lacks it, so the groups are counted last.
async fn groups_without(context: &Context, revision: AccessRevision) -> Vec<u32> {
    let replicas = &context.replicas;
    let has = |group: &Group| group.state().access_revision() >= revision;
    if replicas.placement().is_none() {
        let current = replicas.local_groups().into_iter().filter(has);
        let current: Vec<GroupId> = current.map(|group| group.id).collect();
        return replicas.ids().filter(|id| !current.contains(id)).map(|id| id.0).collect();
    }
    if planted::is("revocation_waits_for_local_groups") {
        let behind = replicas.local_groups().into_iter().filter(|group| !has(group));
        return behind.map(|group| group.id.0).collect();
    }
    let known = replicas.group_count();
    let reports = context.placement.survey(|survey| survey.has_all_groups(known)).await.groups;
    let count = reports.values().map(|(_, group)| group.latest_child + 1).fold(known, u32::max);
    let lacks =
        |id: &u32| reports.get(id).is_none_or(|(_, group)| group.access_revision < revision.0);
    (0..count).filter(lacks).collect()
}

impl Admin {
    pub(in crate::api) async fn change_access(
        &self,
        caller: Caller,
        request: wire::ChangeAccessRequest,
        deadline: Deadline,
    ) -> Result<wire::ChangeAccessResponse, ApiError> {
        let context = &*self.context;
        let group = context.replicas.first().group();
        if group.role() != Role::Leader {
            return Err(ApiError::not_leader(group.leader(), Effect::None));
        }
        context.await_writable(group.id, deadline).await?;
        let mut revocations = revocation::parse(&request.revoke_certificates)?;
        let certificates_revoked = !revocations.is_empty();
        let table = context.access.table(context)?;
        let set = request.set.iter().map(|wire| {
            let (name, mut new) = principal(wire)?;
            // A request that leaves these fields out must not take them away.
            let old = table.principals.get(&name);
            labels::attach(&mut new, &wire.logins, old)?;
            if wire.stored_bytes.is_none() {
                new.quotas.stored_bytes = old.and_then(|old| old.quotas.stored_bytes);
            }
            if wire.sponsor.is_none() {
                new.sponsor = old.and_then(|old| old.sponsor.clone());
            }
            Ok((name, Some(new)))
        });
        let remove = request.remove.iter().map(|name| Ok((PrincipalName::new(name)?, None)));
        let changes: Vec<_> = set.chain(remove).collect::<Result<_, ApiError>>()?;
        if changes.is_empty() && !certificates_revoked && request.enforced.is_none() {
            return Err(ApiError::invalid("the request changes nothing"));
        }
        labels::check(&table, &caller, &changes)?;
        // A copy or a restore must not lose the logins of an issuer that this cluster has yet to get.
        if request.origin.is_none() {
            labels::check_issuers(&table, &context.access.settings.issuers, &changes)?;
        }
        if let Some(owner) = table.robbed(&changes) {
            let message = format!("a token in the request belongs to {owner:?}: issue a new one");
            return Err(ApiError::invalid(message));
        }
        let expected = request.expected_revision.map_or(table.revision, AccessRevision);
        let enforced = request.enforced.unwrap_or(table.enforced || expected == AccessRevision(0));
        if expected != table.revision {
            let expected = expected.0;
            let actual = table.revision.0;
            let why =
                format!("the principals were changed meanwhile: revision {actual}, not {expected}");
            return Err(ApiError::of(ErrorKind::Conflict, why));
        }
        let configured = &context.access.settings.administrators;
        let now_ms = context.access.clock.wall_ms();
        // Any other caller could revoke the certificate of a principal that has more permissions.
        if !context.access.may(context, &caller, Action::Admin, None)? {
            revocations.iter_mut().for_each(|revocation| revocation.any_name = false);
        }
        revocation::check_caller_remains(&table, &caller, &revocations)?;
        revocations.extend(revocation::of_predecessors(context, &table, &changes)?);
        let rows = revocation::rows(&table, &changes, &revocations, now_ms)?;
        check_giver((&table, configured), &caller, &rows, enforced)?;
        let changes = with_sponsors(&table, &caller, &rows, changes)?;
        nodes::check(context, &self.peers.options().dialer, &table, &caller, &revocations).await?;
        let origin = request.origin.as_ref();
        origin.map_or(Ok(()), |origin| check_origin(&table, &caller, origin))?;
        let audit = audit::record(
            caller.author(),
            origin,
            &table,
            &changes,
            &revocations,
            enforced,
            now_ms,
        )?;
        // The groups check neither tokens nor certificates.
        let concerns_no_group = match changes.is_empty() {
            true => certificates_revoked,
            false => only_adds_tokens(&table, &rows, TimestampMs(now_ms)),
        };
        let allow_partial =
            request.allow_partial || enforced == table.enforced && concerns_no_group;
        let change = AccessChange {
            expected,
            revision: None,
            enforced,
            node_secret: rand::random(),
            changes: rows,
            audit: Some(audit),
        };
        let command = caller.asks(change);
        let (_, (revision, _)) = context.execute(GroupId(0), command, deadline).await?;
        let has_spare_time = allow_partial && deadline.left() > 2 * ANSWER_WITHIN;
        let deadline = match allow_partial {
            true => Deadline::within(GRANT_WITHIN.min(deadline.left() / 2)),
            false => deadline,
        };
        let missing_groups = self.spread_to_groups(revision, deadline).await;
        if !missing_groups.is_empty() && !allow_partial {
            let mut error = ApiError::deadline(Effect::Applied);
            error.0.set_effect(Effect::Applied);
            error.0.message = format!(
                "the change is made (revision {revision}), but {} did not have it before the \
                 deadline; a group follows as soon as it has a leader",
                name_groups(missing_groups)
            );
            return Err(error);
        }
        let unconfirmed_nodes = self.spread_to_members(revision, deadline, has_spare_time).await;
        // Certificates are dated in seconds, and one that is issued after this call must be later than a cutoff.
        if let Some(second) = revocations.iter().filter_map(|it| it.id.cutoff()).max() {
            let left_ms = ((second + 1) * 1000).saturating_sub(context.access.wall_ms());
            runtime::sleep(Duration::from_millis(left_ms.min(1000)).min(deadline.left() / 2)).await;
        }
        Ok(wire::ChangeAccessResponse {
            revision: revision.0,
            unconfirmed_nodes,
            missing_groups,
            certificates_revoked,
        })
    }

    /// Waits until all groups have committed the change. Returns those that have not by the deadline.
    async fn spread_to_groups(&self, revision: AccessRevision, deadline: Deadline) -> Vec<u32> {
        let mut missing: Vec<u32> = (1..self.context.replicas.group_count()).collect();
        while let Ok(found) =
            runtime::timeout(deadline.left(), groups_without(&self.context, revision)).await
        {
            missing = found;
            if missing.is_empty() || deadline.left() <= POLL {
                break;
            }
            runtime::sleep(POLL).await;
        }
        missing
    }

    /// Waits for the members' replicas, and returns the members that did not confirm the change.
    /// `has_spare_time`: the caller waits for longer than `deadline`, so they are asked at least once.
    async fn spread_to_members(
        &self,
        revision: AccessRevision,
        deadline: Deadline,
        mut has_spare_time: bool,
    ) -> Vec<u64> {
        let context = &*self.context;
        let mut missing: Vec<u64> = Vec::new();
        for group in context.replicas.local_groups() {
            missing.extend(group.members().nodes.into_keys());
        }
        missing.sort_unstable();
        missing.dedup();
        missing.retain(|node| *node != context.node_id);
        // Answers need some time themselves.
        while !missing.is_empty() && (has_spare_time || deadline.left() > ANSWER_WITHIN) {
            has_spare_time = false;
            let asked = missing.iter().map(|node| self.has(*node, revision));
            let has = runtime::join_all(asked).await;
            let mut has = has.into_iter();
            missing.retain(|_| !has.next().unwrap_or_default());
            if !missing.is_empty() {
                runtime::sleep(POLL).await;
            }
        }
        missing
    }

    async fn has(&self, node: u64, revision: AccessRevision) -> bool {
        let listed = |group: &Group| Some(group.members().nodes.remove(&node)?.address.peer);
        let address = self.context.replicas.local_groups().iter().find_map(listed);
        let Some(address) = address else { return true };
        let to = PeerAddress { node_id: node, address };
        if self.peers.hello(&to, ANSWER_WITHIN).await.is_err() {
            return false;
        }
        self.context.peer_facts.build(node).is_some_and(|build| build.access >= revision)
    }
}
