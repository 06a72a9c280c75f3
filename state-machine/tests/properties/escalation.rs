//! No sequence of changes by non-administrators grants more than the caller had.

use std::collections::BTreeMap;

use proptest::{
    collection::vec,
    option,
    prelude::*,
    sample::{select, subsequence},
};
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Quotas, Rule, Token},
    apply::ApplyItem,
    command::{AccessChange, Command, RaiseLevel},
    level::FormatLevel,
    types::{AccessRevision, LogIndex, LogPoint, Term, TimestampMs},
};

use super::{replicas::apply, stream::pack};

const NAMES: [&str; 3] = ["ann", "bob", "eve"];
const LOGS: [&str; 5] = ["a", "a-b", "a/b", "a/b/c", "z"];

type Table = BTreeMap<&'static str, Principal>;

fn rule(actions: &[Action], logs: &str) -> Rule {
    Rule {
        actions: actions.iter().copied().collect(),
        logs: Logs::parse_for_rule(logs).expect("a pattern"),
    }
}

fn login() -> impl Strategy<Value = Token> {
    (0..2_u8, 1..3_u64).prop_map(|(subject, expires)| Token {
        hash: [subject; 32],
        expires: TimestampMs(expires),
        issued: None,
        login: Some(format!("issuer sub {subject}").into()),
    })
}

/// Until when each subject can log in as this principal.
fn logins(principal: Option<&Principal>) -> [u64; 2] {
    let mut until = [0; 2];
    for token in principal.iter().flat_map(|principal| &principal.tokens) {
        until[usize::from(token.hash[0])] = token.expires.0;
    }
    until
}

fn principal() -> impl Strategy<Value = Principal> {
    let limit = || option::weighted(0.7, 1..4_u64);
    let actions =
        subsequence(vec![Action::View, Action::Read, Action::Append, Action::Create], 1..3);
    let rules = vec((actions, select(vec!["*", "a", "a/*", "a-*"])), 0..3);
    let of_cluster = select(vec![Action::Access, Action::Access, Action::Access, Action::Operate]);
    let limits = [limit(), limit(), limit()];
    let login = option::weighted(0.3, login());
    (rules, of_cluster, limits, login).prop_map(|(rules, of_cluster, limits, login)| {
        let rules = rules.iter().map(|(actions, logs)| rule(actions, logs));
        let [appends_per_s, bytes_per_s, stored_bytes] = limits;
        Principal {
            rules: rules.chain([rule(&[of_cluster], "*")]).collect(),
            tokens: login.into_iter().collect(),
            revoked_certificates: Vec::new(),
            sponsor: None,
            quotas: Quotas { appends_per_s, bytes_per_s, stored_bytes },
        }
    })
}

/// How much of each thing a principal can do: 0 is nothing.
fn powers(principal: Option<&Principal>) -> Vec<u64> {
    let may = |action, log| principal.is_some_and(|p| p.may(action, log));
    let quotas = principal.map(|p| p.quotas).unwrap_or_default();
    let mut powers = Vec::new();
    for log in LOGS.map(Some) {
        powers.extend(Action::ALL.iter().map(|action| u64::from(may(*action, log))));
        for (action, limit) in [
            (Action::Append, quotas.appends_per_s),
            (Action::Append, quotas.bytes_per_s),
            (Action::Create, quotas.stored_bytes),
        ] {
            powers.push(u64::from(may(action, log)) * limit.unwrap_or(u64::MAX));
        }
    }
    powers
}

fn change(revision: u64, enforced: bool, changes: &[(&str, Option<Principal>)]) -> Command {
    let named = |(name, new): &(&str, Option<Principal>)| {
        (PrincipalName::new(name).expect("a name"), new.clone())
    };
    Command::SetAccess(AccessChange {
        expected: AccessRevision(revision),
        revision: None,
        enforced,
        node_secret: [7; 32],
        changes: changes.iter().map(named).collect(),
        audit: None,
    })
}

fn item(index: u64, commands: &[Command]) -> ApplyItem {
    let at = LogPoint { term: Term(1), index: LogIndex(index) };
    ApplyItem { at, payload: Some(pack(index, commands)), membership: None }
}

proptest! {
    #[test]
    fn nobody_gets_more_than_the_caller_had(
        first in [principal(), principal(), principal()],
        calls in vec(
            (select(&NAMES[..]), select(&NAMES[..]), option::weighted(0.8, principal()), prop::bool::weighted(0.8)),
            1..40,
        ),
    ) {
        let mut table: Table = NAMES.into_iter().zip(first).collect();
        let root = Principal { rules: vec![rule(&[Action::Admin], "*")], ..Principal::default() };
        let all = table.iter().map(|(name, p)| (*name, Some(p.clone()))).chain([("root", Some(root))]);
        let raise = Command::RaiseLevel(RaiseLevel { level: FormatLevel::HIGHEST, version: String::new() });
        let mut items = vec![item(1, &[raise, change(0, true, &all.collect::<Vec<_>>())])];
        let mut revision = 1;
        for (index, (by, name, new, enforced)) in (2..).zip(calls) {
            let command = Box::new(change(revision, enforced, &[(name, new.clone())]));
            let principal = PrincipalName::new(by).expect("a name");
            items.push(item(index, &[Command::As { principal, command }]));
            let (_, outcomes) = apply(&items, |_| false);
            if outcomes.last().expect("an entry")[0].result.is_err() {
                continue;
            }
            prop_assert!(enforced, "{by} has opened the cluster");
            let (caller, old) = (table.get(by), table.get(name));
            let mut both = powers(new.as_ref()).into_iter().zip(powers(caller));
            prop_assert!(both.all(|(given, had)| given <= had), "{caller:?} has made {new:?}");
            let mut subjects = logins(new.as_ref()).into_iter().zip(logins(old));
            prop_assert!(subjects.all(|(after, before)| after <= before), "{by} has added a login to {old:?}");
            // Its logs outlast its rules.
            let stores = |p: Option<&Principal>| p.and_then(|p| p.quotas.stored_bytes).unwrap_or(u64::MAX);
            let creates = caller.is_some_and(|p| LOGS.iter().any(|log| p.may(Action::Create, Some(log))));
            let could = if creates { stores(caller) } else { 0 };
            prop_assert!(stores(new.as_ref()) <= stores(old).max(could), "{caller:?}: {old:?} to {new:?}");
            revision = index;
            match new {
                Some(new) => table.insert(name, new),
                None => table.remove(name),
            };
        }
    }
}
