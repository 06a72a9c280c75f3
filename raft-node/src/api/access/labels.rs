//! Logins in requests and answers, where their labels are listed apart from the tokens.

use std::collections::HashMap;

use quorate_proto::{admin::v1::Login, v1::ErrorKind};
use quorate_state_machine::access::{Principal, PrincipalName, PrincipalRow};

use super::{ApiError, Caller, Table};
use crate::config::IssuerSettings;

/// The logins of a principal.
pub(super) fn of(principal: &Principal) -> Vec<Login> {
    let labels = principal.tokens.iter().filter_map(|token| token.login.as_deref());
    labels.filter_map(Login::from_label).collect()
}

/// Labels the tokens of `new` that are logins. A request without labels must not take them
/// away, so those of `old` count too.
pub(super) fn attach(
    new: &mut Principal,
    listed: &[Login],
    old: Option<&Principal>,
) -> Result<(), ApiError> {
    let known = old.map(of).unwrap_or_default();
    for login in listed.iter().chain(&known) {
        login.check().map_err(ApiError::invalid)?;
        let hash = login.sha256();
        let mut has_token = false;
        for token in new.tokens.iter_mut().filter(|token| token.hash == hash) {
            token.login = Some(login.label().into());
            has_token = true;
        }
        // Without its token, a known login is being revoked.
        if !has_token && !known.contains(login) {
            let label = login.label();
            return Err(ApiError::invalid(format!(
                "the login {label:?} needs an entry in `tokens` too, with the SHA-256 of a zero \
                 byte and that text"
            )));
        }
    }
    Ok(())
}

/// Refuses a new login that none of these issuers would look up.
pub(super) fn check_issuers(
    table: &Table,
    issuers: &[IssuerSettings],
    changes: &[PrincipalRow],
) -> Result<(), ApiError> {
    let logins = changes.iter().filter_map(|(_, new)| new.as_ref()).flat_map(of);
    for login in logins.filter(|login| table.owner(&login.sha256()).is_none()) {
        let Login { issuer, claim, .. } = &login;
        if !issuers.iter().any(|it| it.login_url() == *issuer && it.claims.contains(claim)) {
            return Err(ApiError::invalid(format!(
                "the login {:?} could never match: first add the issuer {issuer} with the claim \
                 {claim} to auth.issuers on every node",
                login.label()
            )));
        }
    }
    Ok(())
}

/// Refuses a login that the caller may not add, or that would stand for two principals.
pub(super) fn check(
    table: &Table,
    caller: &Caller,
    changes: &[PrincipalRow],
) -> Result<(), ApiError> {
    let is_limited = |name: &&PrincipalName| {
        !table.principals.get(*name).is_some_and(Principal::is_administrator)
    };
    let limited = caller.principal.as_ref().filter(is_limited);
    let mut owners = HashMap::new();
    for (name, new) in changes {
        let Some(new) = new else { continue };
        if let Some(giver) = limited
            && new.gains_a_login(table.principals.get(name))
        {
            let why = format!("{giver} is no administrator, so it can't give {name} a login");
            return Err(ApiError::of(ErrorKind::NotAllowed, why));
        }
        for token in new.logins() {
            let owner =
                *owners.entry(token.hash).or_insert(table.owner(&token.hash).unwrap_or(name));
            if owner != name {
                let label = token.login.as_deref().unwrap_or_default();
                return Err(ApiError::invalid(format!(
                    "the login {label:?} belongs to {owner}, and a login stands for only one \
                     principal. Revoke it there first"
                )));
            }
        }
    }
    Ok(())
}
