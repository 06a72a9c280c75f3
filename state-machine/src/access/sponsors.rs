//! Sponsors keep a principal from escaping its quotas by creating other principals.
//!
//! A principal with limits becomes the *sponsor* of each principal that it creates, or that gets
//! permissions from it while having no sponsor. That principal is its *dependant*, and so are the
//! dependant's own. What a principal uses counts in its own quotas and in those of all its sponsors.
//!
//! [`Accounts::settle`] maintains the invariant: each sponsor exists, and no principal has more than
//! [`MAX_SPONSORS`], which also rules out cycles.

use std::collections::{BTreeMap, BTreeSet};

use super::{Action, Principal, PrincipalName, Quotas};
use crate::limits::MAX_SPONSORS;

/// A principal's new row; `None` removes it.
pub type PrincipalRow = (PrincipalName, Option<Principal>);

/// Why a change of principals is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Violation {
    /// It would lift a limit.
    NeedsAdministrator(String),
    /// It would break the invariant.
    Invalid(String),
}

#[derive(Clone, Debug)]
struct Account {
    quotas: Quotas,
    sponsor: Option<PrincipalName>,
}

/// The limits and the sponsor of each principal.
#[derive(Clone, Debug, Default)]
pub struct Accounts(BTreeMap<PrincipalName, Account>);

/// The caller that makes a change, if it is no administrator.
#[derive(Clone, Copy)]
struct Granter<'a> {
    name: &'a PrincipalName,
    principal: &'a Principal,
}

/// `None` for a row that only remembers revoked certificates.
fn existing(row: Option<&Principal>) -> Option<&Principal> {
    row.filter(|principal| !principal.is_removed())
}

impl Accounts {
    pub fn of<'a>(table: impl IntoIterator<Item = (&'a PrincipalName, &'a Principal)>) -> Self {
        let mut this = Self::default();
        table.into_iter().for_each(|(name, principal)| this.set(name, Some(principal)));
        this
    }

    fn set(&mut self, name: &PrincipalName, row: Option<&Principal>) {
        match existing(row) {
            Some(Principal { quotas, sponsor, .. }) => {
                self.0.insert(name.clone(), Account { quotas: *quotas, sponsor: sponsor.clone() })
            }
            None => self.0.remove(name),
        };
    }

    /// Endless if there is a cycle.
    fn chain(&self, name: &str) -> impl Iterator<Item = (&PrincipalName, Quotas)> + Clone {
        let first = self.0.get_key_value(name);
        let chain = std::iter::successors(first, |(_, account)| {
            self.0.get_key_value(account.sponsor.as_ref()?)
        });
        chain.map(|(name, account)| (name, account.quotas))
    }

    /// Those that are charged for what a principal uses, with their limits: itself, and then its sponsors.
    pub fn payers(&self, name: &str) -> impl Iterator<Item = (&PrincipalName, Quotas)> + Clone {
        self.chain(name).take(1 + MAX_SPONSORS)
    }

    /// The lowest limits of a principal and its sponsors.
    #[must_use]
    pub fn limits(&self, name: &str) -> Quotas {
        self.payers(name).fold(Quotas::default(), |lowest, (_, quotas)| lowest.and(quotas))
    }

    /// Decides the sponsors in the `rows` that `by` wants to store, and adds the rows of principals whose sponsor is
    /// removed. `find` looks into the table that `self` was made of.
    ///
    /// An administrator's rows keep the sponsors that they name. Those in anybody else's rows are ignored.
    ///
    /// # Errors
    /// The change must not be made.
    pub fn settle<'a>(
        &self,
        find: impl Fn(&PrincipalName) -> Option<&'a Principal>,
        by: Option<&str>,
        mut rows: Vec<PrincipalRow>,
    ) -> Result<Vec<PrincipalRow>, Violation> {
        let granter = by
            .and_then(|name| self.0.get_key_value(name))
            .and_then(|(name, _)| Some(Granter { name, principal: find(name)? }))
            .filter(|granter| !granter.principal.is_administrator());
        let mut after = self.clone();
        for (name, row) in &mut rows {
            match (row.as_mut(), granter) {
                (Some(new), _) if new.is_removed() => new.sponsor = None,
                (Some(new), Some(granter)) => {
                    new.sponsor = self.sponsor_after(granter, name, existing(find(name)), new);
                }
                _ => {}
            }
            after.set(name, row.as_ref());
        }
        let given = rows.len();
        for (name, sponsor) in self.heirs(&after, granter)? {
            after.0.get_mut(&name).expect("it was found there").sponsor.clone_from(&sponsor);
            let at = rows[..given].iter().position(|(changed, _)| *changed == name);
            let at = at.unwrap_or_else(|| {
                rows.push((name.clone(), find(&name).cloned()));
                rows.len() - 1
            });
            rows[at].1.as_mut().expect("a dependant exists").sponsor = sponsor;
        }
        after.check_depth()?;
        if let Some(granter) = granter {
            let sponsors: BTreeSet<_> = after.0.values().flat_map(|it| &it.sponsor).collect();
            for (name, new) in &rows {
                let old = existing(find(name));
                let new = existing(new.as_ref());
                self.check_inherited_limits(&after, granter, name, old, new)?;
                if let Some((old, new)) = old.zip(new).filter(|_| sponsors.contains(name)) {
                    self.check_limits_of_sponsor(granter, name, old.quotas, new.quotas)?;
                }
            }
        }
        Ok(rows)
    }

    fn sponsor_after(
        &self,
        granter: Granter<'_>,
        name: &PrincipalName,
        old: Option<&Principal>,
        new: &Principal,
    ) -> Option<PrincipalName> {
        let is_limited = self.limits(granter.name.as_str()) != Quotas::default();
        let gains = old.is_none_or(|old| !old.covers(new));
        // Such a principal is charged for all that the granter uses already.
        let pays_for_granter = self.payers(granter.name.as_str()).any(|(payer, _)| payer == name);
        let kept = old.and_then(|old| old.sponsor.clone());
        kept.or_else(|| (is_limited && gains && !pays_for_granter).then(|| granter.name.clone()))
    }

    /// For each principal whose sponsor is missing in `after`, the next of its sponsors that remains.
    fn heirs(
        &self,
        after: &Self,
        granter: Option<Granter<'_>>,
    ) -> Result<BTreeMap<PrincipalName, Option<PrincipalName>>, Violation> {
        let mut heirs = BTreeMap::new();
        for (name, account) in &after.0 {
            let Some(gone) = account.sponsor.as_ref().filter(|it| !after.0.contains_key(*it))
            else {
                continue;
            };
            if !self.0.contains_key(gone) {
                return Err(Violation::Invalid(format!(
                    "{name} can't have the sponsor {gone}, because no principal has that name. \
                     Nothing was changed"
                )));
            }
            if granter.is_some() {
                return Err(Violation::NeedsAdministrator(format!(
                    "{gone} is the sponsor of {name}, so only an administrator can remove it. \
                     Nothing was changed. Take its rules and tokens away instead"
                )));
            }
            let mut payers = self.payers(gone.as_str()).map(|(payer, _)| payer);
            heirs.insert(name.clone(), payers.find(|it| after.0.contains_key(*it)).cloned());
        }
        Ok(heirs)
    }

    fn check_depth(&self) -> Result<(), Violation> {
        let is_too_deep =
            |name: &&PrincipalName| self.chain(name.as_str()).nth(1 + MAX_SPONSORS).is_some();
        match self.0.keys().find(is_too_deep) {
            None => Ok(()),
            Some(name) => Err(Violation::Invalid(format!(
                "{name} would be its own sponsor, or have a chain of more than {MAX_SPONSORS}. \
                 Nothing was changed. Let a principal with fewer sponsors make the change"
            ))),
        }
    }

    /// The principal with the limits that it inherits. Only one that can create logs or principals inherits the
    /// limit on stored bytes, so that a sponsor can remove the others.
    fn with_inherited_limits(&self, name: &PrincipalName, principal: &Principal) -> Principal {
        let can_store = |action| principal.rules.iter().any(|rule| rule.actions.allow(action));
        let mut quotas = self.limits(name.as_str());
        if !can_store(Action::Create) && !can_store(Action::Access) {
            quotas.stored_bytes = principal.quotas.stored_bytes;
        }
        Principal { quotas, ..principal.clone() }
    }

    /// Repeats [`Principal::limit_exceeded_by`] with the limits that principals inherit.
    fn check_inherited_limits(
        &self,
        after: &Self,
        granter: Granter<'_>,
        name: &PrincipalName,
        old: Option<&Principal>,
        new: Option<&Principal>,
    ) -> Result<(), Violation> {
        let ours = self.with_inherited_limits(granter.name, granter.principal);
        let old = old.map(|old| self.with_inherited_limits(name, old));
        let new = new.map(|new| after.with_inherited_limits(name, new));
        match ours.limit_exceeded_by(old.as_ref(), new.as_ref()) {
            None => Ok(()),
            Some(limit) => Err(Violation::NeedsAdministrator(format!(
                "{name} would get around a sponsor's limit on {limit}, which {} may not allow. \
                 Nothing was changed. Keep the principal and give it such a limit of its own, or \
                 ask an administrator",
                granter.name
            ))),
        }
    }

    /// A sponsor's limits matter even if it has no permissions itself.
    fn check_limits_of_sponsor(
        &self,
        granter: Granter<'_>,
        name: &PrincipalName,
        old: Quotas,
        new: Quotas,
    ) -> Result<(), Violation> {
        let ours = self.limits(granter.name.as_str());
        let numbers = |of: Quotas| {
            [of.appends_per_s, of.bytes_per_s, of.stored_bytes].map(|it| it.unwrap_or(u64::MAX))
        };
        let highest = numbers(old).into_iter().zip(numbers(ours)).map(|(old, ours)| old.max(ours));
        if numbers(new).into_iter().zip(highest).all(|(new, highest)| new <= highest) {
            return Ok(());
        }
        Err(Violation::NeedsAdministrator(format!(
            "{name} is a sponsor, so {} can't raise its limits above those that apply to itself. \
             Nothing was changed",
            granter.name
        )))
    }
}
