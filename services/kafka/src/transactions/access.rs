//! The permission checks for a transactional id and its logs.

use kafka_protocol::ResponseError;
use quorate_client::ErrorKind;
use quorate_proto::kafka::TRANSACTION_RULE_PREFIX;

use super::{
    row::Row,
    store::{CALL_TIMEOUT, unavailable},
};
use crate::{
    call::Call,
    refusal::Refusal,
    security::{Action, Ownership, is_refusal},
};

/// What a caller may do with an id that another principal has used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Title {
    /// Nothing.
    None,
    /// It takes the id, because it has a rule with `own` for it.
    Owner,
    /// It frees the id.
    Administrator,
}

/// Checks a request that stores something for the id.
pub fn check_id(call: &Call, id: &str) -> Result<Title, Refusal> {
    let caller = &call.caller;
    if caller.administrator {
        return Ok(Title::Administrator);
    }
    let refuse =
        |why: String| Err(Refusal::new(ResponseError::TransactionalIdAuthorizationFailed, why));
    let principal = &caller.principal;
    if !caller.rights.may_store() {
        return refuse(format!(
            "{principal} may neither append nor consume, so it can't use transactions"
        ));
    }
    match call
        .gateway
        .exclusive
        .ownership(&caller.rights, &[format!("{TRANSACTION_RULE_PREFIX}{id}")])
    {
        Ownership::Shared => Ok(Title::None),
        Ownership::Own => Ok(Title::Owner),
        Ownership::Foreign => refuse(format!(
            "a rule with `own` makes the id exclusive, and {principal} has none; choose another id"
        )),
    }
}

/// By the rules that the gateway knows, which are a few seconds old.
pub fn check_log(call: &Call, log: &str, action: Action) -> Result<(), Refusal> {
    if call.caller.administrator {
        return Ok(());
    }
    check_rules(call, log, action)
}

/// The check before a decision, by the current rules. After it, no revocation stops the commit.
pub async fn check_commit(call: &Call, row: &Row) -> Result<(), Refusal> {
    let asked = call.caller.client.with_timeout(CALL_TIMEOUT).who_am_i().await;
    // A client whose token has expired repeats the commit with its next one.
    let who = asked.map_err(|error| {
        match is_refusal(&error) && error.kind() != ErrorKind::NotAuthenticated {
            true => {
                Refusal::new(ResponseError::TransactionalIdAuthorizationFailed, error.message())
            }
            false => unavailable(error),
        }
    })?;
    if who.administrator {
        return Ok(());
    }
    call.caller.update(who);
    let written = row.targets.keys().map(|log| (log, Action::Append));
    let offsets = row.groups.values().flat_map(|group| group.offsets.keys());
    let mut needs = written.chain(offsets.map(|log| (log, Action::Read)));
    // EndTxn has no error about a topic.
    needs.try_for_each(|(log, action)| check_rules(call, log, action)).map_err(|refusal| Refusal {
        error: ResponseError::TransactionalIdAuthorizationFailed,
        ..refusal
    })
}

fn check_rules(call: &Call, log: &str, action: Action) -> Result<(), Refusal> {
    if call.caller.rights.allow(action, log) {
        return Ok(());
    }
    let verb = if action == Action::Append { "append to" } else { "read" };
    let message = format!("{} may not {verb} {log}", call.caller.principal);
    Err(Refusal::new(ResponseError::TopicAuthorizationFailed, message))
}
