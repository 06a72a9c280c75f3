//! Sponsors in a copy of principals. A cluster accepts a sponsor only if it has that principal.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::Principal;

use super::{
    Snapshot,
    plan::{Step, by_name},
};

/// The source's principals, each with the nearest of its sponsors that the target has after `steps`.
/// `None`: the source has no sponsors.
pub(super) fn possible(
    source: &Snapshot,
    target: &Snapshot,
    steps: &[Step],
) -> Option<Vec<Principal>> {
    let theirs = by_name(source);
    if theirs.values().all(|principal| principal.sponsor.is_none()) {
        return None;
    }
    let mut present: BTreeSet<&String> = by_name(target).into_keys().collect();
    for step in steps {
        match step.new {
            Some(_) => present.insert(&step.principal),
            None => present.remove(&step.principal),
        };
    }
    let principals = theirs.values().map(|principal| {
        let sponsor = chain(&theirs, principal).find(|name| present.contains(*name)).cloned();
        Principal { sponsor, ..(*principal).clone() }
    });
    Some(principals.collect())
}

/// Moves the steps that add a sponsor before those of its dependants, because steps are sent in several requests.
pub(super) fn put_first(steps: &mut [Step]) {
    let new = steps.iter().filter_map(|step| Some((&step.principal, step.new.as_ref()?)));
    let new: BTreeMap<&String, &Principal> = new.collect();
    let sponsors: BTreeSet<&String> = new.values().flat_map(|it| &it.sponsor).collect();
    let added = steps.iter().filter(|it| it.change == "added" && sponsors.contains(&it.principal));
    let depths: BTreeMap<String, usize> =
        added.map(|it| (it.principal.clone(), chain(&new, new[&it.principal]).count())).collect();
    steps.sort_by_key(|step| depths.get(&step.principal).copied().unwrap_or(usize::MAX));
}

/// The names of a principal's sponsors, the nearest first. An archive may be damaged, so a cycle ends too.
fn chain<'a>(
    all: &'a BTreeMap<&String, &Principal>,
    of: &'a Principal,
) -> impl Iterator<Item = &'a String> {
    std::iter::successors(of.sponsor.as_ref(), |name| all.get(*name)?.sponsor.as_ref())
        .take(all.len())
}
