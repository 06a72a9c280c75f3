//! The groups and transactional ids that a rule with the action `own` has made exclusive.
//!
//! The patterns and each caller's rules are read at different times. Kafka's clients give up at a refusal, so a pattern
//! doesn't count against a caller whose own rule may be the one that was just added or removed.

use std::{collections::HashMap, convert::Infallible, time::Duration};

use parking_lot::RwLock;
use quorate_proto::patterns;
use tokio::time::{Instant, sleep};

use super::{Action, Rights, rights::LOST_RULES_KEPT};
use crate::call::Gateway;

/// As often as the rules of each caller.
const REFRESH_EVERY: Duration = Duration::from_secs(5);
const _: () = assert!(LOST_RULES_KEPT.as_secs() > 2 * REFRESH_EVERY.as_secs());

/// What the rules with `own` mean for one caller and one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// No such rule names it.
    Shared,
    Own,
    /// Only other principals may use it.
    Foreign,
}

/// The patterns of all principals' rules with `own`. Nodes report them to a principal with `observe` or `delegate`.
///
/// Each has the time at which the gateway has learned of it; `None`: at its start.
#[derive(Debug, Default)]
pub(crate) struct Exclusive(RwLock<HashMap<String, Option<Instant>>>);

impl Exclusive {
    pub fn new(patterns: Vec<String>) -> Self {
        Self(RwLock::new(patterns.into_iter().map(|pattern| (pattern, None)).collect()))
    }

    fn update(&self, patterns: Vec<String>) {
        let mut known = self.0.write();
        let dated = patterns.into_iter().map(|pattern| {
            let learned = known.get(&pattern).copied().unwrap_or_else(|| Some(Instant::now()));
            (pattern, learned)
        });
        *known = dated.collect();
    }

    /// `names` are those under which a rule can refer to one group or id. The caller checks for administrators.
    pub fn ownership(&self, rights: &Rights, names: &[String]) -> Ownership {
        let is_named = |pattern: &str| names.iter().any(|name| patterns::matches(pattern, name));
        let known = self.0.read();
        let mut matching = known.iter().filter(|(pattern, _)| is_named(pattern)).peekable();
        if matching.peek().is_some() && names.iter().any(|name| rights.allow(Action::Own, name)) {
            return Ownership::Own;
        }
        let is_foreign = matching.any(|(pattern, learned)| {
            let may_be_callers = learned.is_some_and(|learned| rights.were_read_before(learned));
            !may_be_callers && !rights.have_just_lost(pattern)
        });
        if is_foreign { Ownership::Foreign } else { Ownership::Shared }
    }
}

/// Keeps the known patterns while the cluster doesn't answer. It serves no caller then either.
pub(crate) async fn keep_exclusive_names(gateway: &Gateway) -> Infallible {
    loop {
        sleep(REFRESH_EVERY).await;
        if let Ok(who) = gateway.sites.client(gateway.sites.home()).who_am_i().await
            && let Some(exclusive) = who.exclusive
        {
            gateway.exclusive.update(exclusive.patterns);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::{AccessRule, CallerRules};
    use tokio::time::advance;

    use super::*;

    const PATTERN: &str = "kafka-txn:shop.*";

    fn report(rights: &Rights, owned: &[&str]) {
        let rule = |logs: &&str| AccessRule { actions: vec!["own".into()], logs: (*logs).into() };
        rights.update(Some(CallerRules { rules: owned.iter().map(rule).collect() }));
    }

    fn ownership(exclusive: &Exclusive, rights: &Rights) -> Ownership {
        exclusive.ownership(rights, &["kafka-txn:shop.1".to_owned()])
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_pattern_counts_once_the_rules_of_the_caller_were_read_again() {
        let exclusive = Exclusive::default();
        let shop = Rights::new(None);
        let other = Rights::new(None);
        report(&shop, &[]);
        report(&other, &[]);
        advance(REFRESH_EVERY).await;
        exclusive.update(vec![PATTERN.to_owned()]);
        assert_eq!(ownership(&exclusive, &shop), Ownership::Shared);

        report(&shop, &[PATTERN]);
        report(&other, &[]);
        advance(REFRESH_EVERY).await;
        exclusive.update(vec![PATTERN.to_owned(), "kafka:new".to_owned()]);
        assert_eq!(ownership(&exclusive, &shop), Ownership::Own);
        assert_eq!(ownership(&exclusive, &other), Ownership::Foreign);
    }

    #[tokio::test(start_paused = true)]
    async fn a_removed_rule_counts_against_its_owner_only_if_the_pattern_stays() {
        let exclusive = Exclusive::new(vec![PATTERN.to_owned()]);
        let shop = Rights::new(None);
        report(&shop, &[PATTERN]);
        report(&shop, &[]);
        advance(REFRESH_EVERY).await;
        report(&shop, &[]);
        assert_eq!(ownership(&exclusive, &shop), Ownership::Shared);
        advance(LOST_RULES_KEPT).await;
        assert_eq!(ownership(&exclusive, &shop), Ownership::Foreign);
    }
}
