//! Kafka's groups and transactional ids that rules with the action `own` have made exclusive.
//!
//! Gateways enforce this for their clients. A group's offsets are cursors, so nodes enforce it for those.

use quorate_proto::{kafka::TRANSACTION_RULE_PREFIX, v1::ErrorKind};
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName},
    cursor::KAFKA_PREFIX,
};

use super::ApiError;

/// The groups and ids that rules with `own` name. Sorted by their text.
#[derive(Default)]
pub(super) struct Exclusive(Vec<Logs>);

impl Exclusive {
    pub(super) fn of<'a>(principals: impl Iterator<Item = &'a Principal>) -> Self {
        let rules = principals.flat_map(|principal| &principal.rules);
        let owning = rules.filter(|rule| rule.actions.iter().any(|action| action == Action::Own));
        let mut names: Vec<Logs> = owning.map(|rule| rule.logs.clone()).collect();
        names.retain(is_about_kafka);
        names.sort_by_cached_key(Logs::to_string);
        names.dedup();
        Self(names)
    }

    pub(super) fn patterns(&self) -> Vec<String> {
        self.0.iter().map(Logs::to_string).collect()
    }

    /// Refuses a change of a cursor that belongs to the group of other principals.
    pub(super) fn check_cursor(
        &self,
        name: &PrincipalName,
        principal: Option<&Principal>,
        cursor: &str,
    ) -> Result<(), ApiError> {
        let Some(group) = cursor.strip_prefix(KAFKA_PREFIX) else { return Ok(()) };
        if principal.is_some_and(|principal| principal.may(Action::Own, Some(cursor)))
            || !self.0.iter().any(|names| names.contain(cursor))
        {
            return Ok(());
        }
        let why = format!(
            "the Kafka group {group:?} is exclusive, and no rule allows {:?} to own it; the rule \
             for that is own:{cursor}",
            name.as_str()
        );
        let error = ApiError::of(ErrorKind::NotAllowed, why);
        Err(error.with_missing_rule(name.as_str(), Action::Own, Some(cursor)))
    }
}

/// Whether a rule is about groups or transactional ids. Any other is about logs, and closes nothing.
fn is_about_kafka(names: &Logs) -> bool {
    let (Logs::Named(name) | Logs::Below(name)) = names else { return false };
    name.starts_with(KAFKA_PREFIX) || name.starts_with(TRANSACTION_RULE_PREFIX)
}
