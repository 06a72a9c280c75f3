//! Decides what a copy of principals changes at its target.
//!
//! A principal follows the source unless the target has changed it since the two last agreed.
//! Tokens are decided one by one, and a revocation on either side wins.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::{Principal, TokenHash};
use serde::Serialize;

use super::{
    LoginText, RevokedCertificate, Snapshot, certificates, is_operator, is_removed, sponsors,
    token_id,
};

/// The cluster's limit for one principal.
const MAX_TOKENS: usize = 8;

/// The audit log keeps at least 90 days. So it has every revocation of something that is younger
/// than this, even if the two clusters' clocks differ by weeks.
const RECENT_MS: u64 = 60 * 24 * 3_600_000;

const REVOKED_THERE: &str = "it was revoked at the source, but created or changed here";
const TRIMMED: &str = "may have been revoked here, in the trimmed part of the audit log";

/// Which principals to copy.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Empty: all but administrators and runners.
    pub only: Vec<String>,
    pub except: Vec<String>,
    /// These follow the source although the target has changed or removed them.
    pub overwrite: Vec<String>,
}

impl Selection {
    pub(super) fn includes(&self, name: &String) -> bool {
        (self.only.is_empty() || self.only.contains(name)) && !self.except.contains(name)
    }
}

/// What a copy does.
#[derive(Default, Serialize)]
pub struct Plan {
    /// Revocations come first, except for the sponsors that are added.
    pub(super) changes: Vec<Step>,
    /// These come before the changes.
    pub certificates_revoked: Vec<RevokedCertificate>,
    pub(super) withheld: Vec<Withheld>,
    /// Administrators and runners.
    pub(super) skipped: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct Step {
    pub principal: String,
    /// `added`, `updated`, `removed`, or `matched` for one that only begins to follow the source.
    pub change: &'static str,
    pub tokens_added: Vec<String>,
    pub tokens_revoked: Vec<String>,
    #[serde(skip)]
    pub new: Option<Principal>,
    /// It keeps the target's rules.
    #[serde(skip)]
    pub is_own: bool,
}

#[derive(Serialize)]
pub(super) struct Withheld {
    pub principal: String,
    pub why: String,
    /// A command that copies it anyway.
    pub fix: Option<String>,
    #[serde(skip)]
    pub can_overwrite: bool,
}

impl Step {
    fn revokes(&self) -> bool {
        self.new.is_none() || !self.tokens_revoked.is_empty()
    }
}

impl Plan {
    #[must_use]
    pub fn make(source: &Snapshot, target: &Snapshot, selection: &Selection, now_ms: u64) -> Self {
        let mut plan = Self::of_principals(source, &by_name(source), target, selection, now_ms);
        // Which sponsors the target can have depends on the principals that this plan leaves it with.
        if let Some(principals) = sponsors::possible(source, target, &plan.changes) {
            let theirs = principals.iter().map(|principal| (&principal.name, principal)).collect();
            plan = Self::of_principals(source, &theirs, target, selection, now_ms);
        }
        plan.certificates_revoked =
            certificates::missing(source, target, selection, now_ms, &mut plan.withheld);
        plan.changes.sort_by_key(|step| !step.revokes());
        sponsors::put_first(&mut plan.changes);
        plan
    }

    /// `theirs` are the source's principals.
    fn of_principals(
        source: &Snapshot,
        theirs: &BTreeMap<&String, &Principal>,
        target: &Snapshot,
        selection: &Selection,
        now_ms: u64,
    ) -> Self {
        let ours = by_name(target);
        let mut plan = Self::default();
        for name in theirs.keys().chain(ours.keys()).copied().collect::<BTreeSet<&String>>() {
            let is_named = selection.only.contains(name);
            if selection.includes(name) {
                let case = Case {
                    source,
                    target,
                    name,
                    theirs: theirs.get(name).copied(),
                    ours: ours.get(name).copied(),
                    is_named,
                    overwrites: selection.overwrite.contains(name),
                    now_ms,
                };
                case.decide(&mut plan);
            }
        }
        plan
    }

    /// The principals that are removed, or lose a token.
    pub fn revoked(&self) -> impl Iterator<Item = &str> {
        self.changes.iter().filter(|step| step.revokes()).map(|step| step.principal.as_str())
    }

    /// The principals that the source has revoked, and that the target would keep as its own.
    pub fn outlived(&self) -> impl Iterator<Item = &str> {
        self.withheld.iter().filter(|it| it.why == REVOKED_THERE).map(|it| it.principal.as_str())
    }

    /// Whether the principal is copied only if it is in [`Selection::overwrite`].
    #[must_use]
    pub fn needs_overwrite(&self, name: &str) -> bool {
        self.withheld.iter().any(|withheld| withheld.can_overwrite && withheld.principal == name)
    }
}

pub(super) fn by_name(snapshot: &Snapshot) -> BTreeMap<&String, &Principal> {
    let existing = snapshot.table.principals.iter().filter(|principal| !is_removed(principal));
    existing.map(|principal| (&principal.name, principal)).collect()
}

/// Each action that the principal's rules name, with its logs.
fn grants(principal: &Principal) -> BTreeSet<[&String; 2]> {
    let rules = principal.rules.iter();
    rules.flat_map(|rule| rule.actions.iter().map(move |action| [action, &rule.logs])).collect()
}

/// Whether both have the same permissions, limits and sponsor.
fn is_alike(one: &Principal, other: &Principal) -> bool {
    let limits = |of: &Principal| [of.appends_per_s, of.bytes_per_s, of.stored_bytes];
    grants(one) == grants(other) && limits(one) == limits(other) && one.sponsor == other.sponsor
}

fn tokens_of(principal: Option<&Principal>) -> &[TokenHash] {
    principal.map(|principal| principal.tokens.as_slice()).unwrap_or_default()
}

/// One name, with the source's principal and the target's.
struct Case<'a> {
    source: &'a Snapshot,
    target: &'a Snapshot,
    name: &'a String,
    theirs: Option<&'a Principal>,
    ours: Option<&'a Principal>,
    is_named: bool,
    overwrites: bool,
    now_ms: u64,
}

impl Case<'_> {
    fn decide(&self, plan: &mut Plan) {
        let source_knows =
            self.theirs.is_some() || self.source.history.principals.contains_key(self.name);
        if !source_knows && !self.is_copy() {
            return;
        }
        let table = &self.target.table;
        let is_operator_here = self.ours.is_some_and(is_operator);
        let is_protected = table.caller == *self.name
            || table.administrators.contains(self.name)
            || is_operator_here && !self.is_copy();
        let is_new_operator =
            self.theirs.is_some_and(is_operator) && !is_operator_here && !self.is_named;
        if is_protected && (self.is_named || self.overwrites) {
            self.withhold(plan, "it is one of this cluster's own administrators or runners", false);
        } else if is_protected || is_new_operator && self.ours.is_none() {
            plan.skipped.push(self.name.clone());
        } else if is_new_operator {
            self.withhold(plan, "it is an administrator or a runner only at the source", false);
            self.only_revoke_tokens(plan);
        } else if let Some(why) = self.conflict().filter(|_| !self.overwrites) {
            self.withhold(plan, &why, true);
            self.only_revoke_tokens(plan);
        } else {
            self.follow(plan);
        }
    }

    /// Whether the target has it as it was last copied from the source.
    fn is_copy(&self) -> bool {
        let past = self.target.history.principals.get(self.name).filter(|past| past.is_as_copied);
        past.and_then(|past| past.last_copy.as_ref()).is_some_and(|origin| {
            !self.source.is_archived
                && origin.cluster_id == self.source.cluster_id
                && origin.audit_offset <= self.source.history.next_offset
        })
    }

    /// Whether the source knows the target's last change, through a copy in either direction.
    fn follows(&self) -> bool {
        let ours = self.target.history.principals.get(self.name);
        let theirs = self.source.history.principals.get(self.name);
        let taken = theirs.and_then(|past| past.last_copy.as_ref());
        self.is_copy()
            || ours.zip(taken).is_some_and(|(ours, taken)| {
                taken.cluster_id == self.target.cluster_id && taken.audit_offset > ours.changed_at
            })
    }

    fn conflict(&self) -> Option<String> {
        let why = match (self.theirs, self.ours) {
            _ if self.follows() => return None,
            (Some(theirs), Some(ours)) if is_alike(theirs, ours) => return None,
            (Some(_), Some(_)) => "it was given other rules or limits here",
            (None, _) => REVOKED_THERE,
            _ if self.target.history.principals.contains_key(self.name) => "it was revoked here",
            _ => {
                let past = self.source.history.principals.get(self.name);
                let is_unsure = self.may_be_forgotten(past.map(|past| past.first_ms));
                return is_unsure.then(|| format!("it {TRIMMED}"));
            }
        };
        Some(why.to_owned())
    }

    /// Whether the target may have forgotten a revocation of what the source first mentions then.
    fn may_be_forgotten(&self, first_ms: Option<u64>) -> bool {
        let is_recent = !self.source.history.is_trimmed
            && first_ms.is_some_and(|ms| self.now_ms.saturating_sub(ms) < RECENT_MS);
        self.target.history.is_trimmed && !is_recent
    }

    fn withhold(&self, plan: &mut Plan, why: &str, can_overwrite: bool) {
        let principal = self.name.clone();
        plan.withheld.push(Withheld { principal, why: why.to_owned(), fix: None, can_overwrite });
    }

    fn valid_tokens(&self, principal: Option<&Principal>) -> Vec<TokenHash> {
        tokens_of(principal)
            .iter()
            .filter(|token| token.expires_ms > self.now_ms)
            .cloned()
            .collect()
    }

    /// The target's valid tokens that the source has not revoked.
    fn kept_tokens(&self) -> Vec<TokenHash> {
        let mut tokens = self.valid_tokens(self.ours);
        tokens.retain_mut(|token| {
            if let Some(same) = tokens_of(self.theirs).iter().find(|t| t.sha256 == token.sha256) {
                token.expires_ms = token.expires_ms.min(same.expires_ms);
                return true;
            }
            let id = token_id(token);
            let there = self.source.history.tokens.get(&id);
            let origin = self.target.history.tokens.get(&id).and_then(|t| t.copied_from.as_ref());
            let source_had_it = there.is_some_and(|issued| issued.principal == *self.name)
                || origin == Some(&self.source.cluster_id);
            self.source.is_archived || !source_had_it
        });
        tokens
    }

    fn only_revoke_tokens(&self, plan: &mut Plan) {
        let tokens = self.kept_tokens();
        if let Some(ours) = self.ours.filter(|_| tokens != self.valid_tokens(self.ours)) {
            let step = self.step("updated", Some(Principal { tokens, ..ours.clone() }));
            plan.changes.push(Step { is_own: true, ..step });
        }
    }

    fn follow(&self, plan: &mut Plan) {
        let Some(theirs) = self.theirs else {
            plan.changes.push(self.step("removed", None));
            return;
        };
        // Whoever holds a token of the replaced principal must not gain the source's permissions.
        let mut tokens = self.kept_tokens();
        if self.conflict().is_some() {
            tokens.retain(|token| theirs.tokens.iter().any(|t| t.sha256 == token.sha256));
        }
        for token in self.valid_tokens(self.theirs) {
            if tokens_of(self.ours).iter().any(|ours| ours.sha256 == token.sha256) {
                continue;
            }
            let id = token_id(&token);
            let issued_ms = self.source.history.tokens.get(&id).map(|issued| issued.time_ms);
            let login = theirs.login_of(&token);
            let login = login.map(|login| LoginText::of(login, &self.target.table.issuers));
            if self.target.history.tokens.contains_key(&id) {
                let why = match login {
                    // Unlike a token, a login may be given again.
                    Some(login) => format!(
                        "its login {login} was revoked here, or is another principal's; revoke it \
                         at the source too, or add it here"
                    ),
                    None => format!("its token {id} was revoked here; revoke it at the source too"),
                };
                self.withhold(plan, &why, false);
            } else if self.may_be_forgotten(issued_ms) && !self.overwrites {
                self.withhold(plan, &format!("its token {id} {TRIMMED}"), true);
            } else if tokens.len() >= MAX_TOKENS {
                let why =
                    format!("its token {id} would exceed the limit of {MAX_TOKENS}; revoke one");
                self.withhold(plan, &why, false);
            } else {
                tokens.push(token);
            }
        }
        let mut new = Principal { tokens, ..theirs.clone() };
        let own_logins = self.ours.map(|ours| ours.logins.as_slice()).unwrap_or_default();
        new.logins.retain(|login| !own_logins.contains(login));
        new.drop_revoked_logins();
        // A copy that was made before 0.10.0 has a login as a mere hash.
        let has_new_labels = !new.logins.is_empty();
        new.logins.extend_from_slice(own_logins);
        new.drop_revoked_logins();
        let change = match self.ours {
            None => "added",
            Some(ours) if !is_alike(theirs, ours) => "updated",
            Some(_) if has_new_labels || new.tokens != self.valid_tokens(self.ours) => "updated",
            Some(_) if self.follows() || self.source.is_archived => return,
            Some(_) => "matched",
        };
        plan.changes.push(self.step(change, Some(new)));
    }

    fn step(&self, change: &'static str, new: Option<Principal>) -> Step {
        let before: BTreeSet<String> = self.valid_tokens(self.ours).iter().map(token_id).collect();
        let after: BTreeSet<String> = tokens_of(new.as_ref()).iter().map(token_id).collect();
        Step {
            principal: self.name.clone(),
            change,
            tokens_added: after.difference(&before).cloned().collect(),
            tokens_revoked: before.difference(&after).cloned().collect(),
            new,
            is_own: false,
        }
    }
}
