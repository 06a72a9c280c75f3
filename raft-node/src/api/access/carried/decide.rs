//! Decides what another site's revocations change here. No I/O.
//!
//! Nothing proves what a runner reports. So the result is always a part of what the principal had, and this site's own
//! records decide which principals a link can touch at all.

use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Quotas, Rule},
    limits::MAX_RULES,
};
use quorate_tls::presented::CertificateId;

use super::{
    history::{History, Item, Provenance},
    listing::Revoked,
};
use crate::api::access::Table;

/// This site, and the one that has made the revocations.
pub(super) struct Sites<'a> {
    pub table: &'a Table,
    pub history: &'a History,
    /// The setting `auth.administrators`.
    pub configured: &'a [PrincipalName],
    /// The link's logs that the runner may replicate here.
    pub logs: &'a [Logs],
    pub here: [u8; 16],
    pub there: [u8; 16],
    /// The two take turns at writing, so the other site also revokes what it has copied from this one.
    pub take_turns: bool,
    pub now_ms: u64,
}

/// What one principal loses.
#[derive(Debug)]
pub(super) struct Decision {
    /// `None` removes it.
    pub new: Option<Principal>,
    pub certificates: Vec<CertificateId>,
}

/// Whether some log is among both.
fn overlap(one: &Logs, other: &Logs) -> bool {
    let has_partitions_in = |topic: &Logs, logs: &Logs| match topic {
        Logs::Topic(name) => logs.contain(&format!("{name}/1")),
        _ => false,
    };
    one.cover(other)
        || other.cover(one)
        || has_partitions_in(one, other)
        || has_partitions_in(other, one)
}

/// Each action of the rules, with its logs.
fn grants(rules: &[Rule]) -> impl Iterator<Item = (Action, &Logs)> {
    rules.iter().flat_map(|rule| rule.actions.iter().map(|action| (action, &rule.logs)))
}

fn holds(principal: &Principal, action: Action, logs: &Logs) -> bool {
    let rule = Rule { actions: [action].into_iter().collect(), logs: logs.clone() };
    principal.covers(&Principal { rules: vec![rule], ..Principal::default() })
}

impl Sites<'_> {
    /// `None`: nothing changes.
    pub(super) fn decide(&self, revoked: &Revoked) -> Option<Decision> {
        let name = &revoked.name;
        let old = self.table.existing(name)?;
        let uses_link = || {
            let mut named = old.rules.iter().map(|rule| &rule.logs);
            named.any(|logs| self.logs.iter().any(|linked| overlap(logs, linked)))
        };
        let is_copy = self.is_copy(name);
        if !(is_copy || uses_link()) || self.is_anchor(name, old) {
            return None;
        }
        let is_operator = old.rules.iter().any(|rule| rule.actions.allow(Action::Replicate));
        let loses = |item: Item| (is_copy || !is_operator) && self.is_same(revoked, &item);

        let mut new = old.clone();
        new.tokens.retain(|token| match token.login {
            Some(_) => !loses(Item::of_token(token)),
            // A secret is revoked however it has come here.
            None => !revoked.items.contains_key(&Item::of_token(token)),
        });
        let is_gone = loses(Item::Principal);
        new.rules = narrowed(old, &revoked.remaining, |action, logs| {
            let grant = Item::Grant(action, logs.to_string());
            let is_local =
                matches!(self.history.provenance(name.as_str(), &grant), Provenance::Local(_));
            // The other site may have forgotten a rule that it has replaced since the copy.
            is_gone && !is_local || loses(grant)
        });
        let is_removed = is_gone && new.rules.is_empty();
        if is_removed {
            new.tokens.clear();
        }
        // Removing a principal would lift the limits on its logs and its dependants.
        let has_limits = self.table.accounts.limits(name.as_str()) != Quotas::default();
        let new = (!is_removed || has_limits).then_some(new);
        assert!(new.as_ref().is_none_or(|new| old.covers(new)), "a link grants nothing");

        let mut certificates = revoked.certificates.clone();
        certificates
            .retain(|id| id.not_after > self.now_ms / 1000 && !self.table.is_revoked(name, *id));
        // A cutoff also covers certificates that this site has issued for a principal of its own.
        let is_shared = is_copy || self.take_turns && !is_operator;
        certificates
            .retain(|id| id.cutoff().is_none_or(|at| is_shared && at <= self.now_ms / 1000));
        let changes = new.as_ref() != Some(old) || !certificates.is_empty();
        changes.then_some(Decision { new, certificates })
    }

    fn is_copy(&self, name: &PrincipalName) -> bool {
        matches!(self.history.provenance(name.as_str(), &Item::Principal), Provenance::Copied(_))
    }

    /// Whether the principal is one of the administrators that no link changes, so that this site can't be locked out.
    /// Those are the configured ones, or else those that were created here, or else all.
    fn is_anchor(&self, name: &PrincipalName, principal: &Principal) -> bool {
        let rank = |name: &PrincipalName| (self.configured.contains(name), !self.is_copy(name));
        let administrators = self.table.principals.iter().filter(|(_, it)| it.is_administrator());
        let highest = || administrators.map(|(name, _)| rank(name)).max();
        self.configured.contains(name)
            || principal.is_administrator() && Some(rank(name)) == highest()
    }

    /// Whether the other site has revoked this item, and not merely one with the same name.
    fn is_same(&self, revoked: &Revoked, item: &Item) -> bool {
        let Some(loss) = revoked.items.get(item) else { return false };
        match self.history.provenance(revoked.name.as_str(), item) {
            // A relayed report may be older than the copy.
            Provenance::Copied(ours) if ours.cluster_id == self.there => {
                ours.audit_offset <= loss.audit_offset
            }
            Provenance::Copied(ours) => loss.origin.is_some_and(|theirs| {
                theirs.cluster_id == ours.cluster_id
                    || self.take_turns && theirs.cluster_id == self.here
            }),
            Provenance::Local(given_at) => loss.origin.is_some_and(|theirs| {
                self.take_turns && theirs.cluster_id == self.here && given_at < theirs.audit_offset
            }),
            // Trimming the audit log must not keep a revocation from holding.
            Provenance::Forgotten => true,
        }
    }
}

/// The rules of `old` without those that it `loses`. Of a lost rule, it keeps the parts that are among the `remaining`.
fn narrowed(
    old: &Principal,
    remaining: &Principal,
    loses: impl Fn(Action, &Logs) -> bool,
) -> Vec<Rule> {
    let mut kept = Principal::default();
    let mut lost = Principal::default();
    for rule in &old.rules {
        let (gone, stay): (Vec<_>, Vec<_>) = rule.actions.iter().partition(|action| {
            loses(*action, &rule.logs) && !holds(remaining, *action, &rule.logs)
        });
        for (principal, actions) in [(&mut kept, stay), (&mut lost, gone)] {
            if !actions.is_empty() {
                let actions = actions.into_iter().collect();
                principal.rules.push(Rule { actions, logs: rule.logs.clone() });
            }
        }
    }
    for (action, logs) in grants(&remaining.rules) {
        if !holds(&lost, action, logs) || holds(&kept, action, logs) {
            continue;
        }
        match kept.rules.iter_mut().find(|rule| rule.logs == *logs) {
            Some(rule) => rule.actions = rule.actions.iter().chain([action]).collect(),
            None => kept
                .rules
                .push(Rule { actions: [action].into_iter().collect(), logs: logs.clone() }),
        }
    }
    kept.rules.truncate(MAX_RULES);
    kept.rules
}
