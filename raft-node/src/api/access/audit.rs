//! The record of a change of principals, for the audit log.

use quorate_proto::admin::v1::{AccessOrigin, Login};
use quorate_state_machine::{
    access::{Action, Principal, PrincipalName, Rule, Token},
    batch::{self, RecordRef},
    types::Batch,
};
use serde_json::{Value, json};

use super::{ApiError, logins::LoggedIn, revocation::Revocation, table::Table};

/// The principal that has made a change, as the audit log names it.
#[derive(Clone, Copy)]
pub(super) struct Author<'a> {
    pub name: &'a str,
    /// Many people may log in as one principal.
    pub jwt: Option<&'a LoggedIn>,
    /// The link through which it has carried another site's revocations.
    pub link: Option<&'a str>,
}

impl<'a> Author<'a> {
    pub(super) fn named(name: &'a str) -> Self {
        Self { name, jwt: None, link: None }
    }
}

fn described_login(login: &Login) -> Value {
    json!({ "issuer": login.issuer, "claim": login.claim, "value": login.value })
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn described(principal: &Principal) -> Value {
    let rule = |rule: &Rule| {
        let actions: Vec<_> = rule.actions.iter().map(Action::name).collect();
        format!("{} on {}", actions.join(","), rule.logs)
    };
    // The id is the one that `quorate access show` prints.
    let token = |token: &Token| {
        let mut entry = json!({ "id": hex(&token.hash[..4]), "expires_ms": token.expires.0 });
        if let Some(login) = token.login.as_deref().and_then(Login::from_label) {
            entry["login"] = described_login(&login);
        }
        entry
    };
    json!({
        "rules": principal.rules.iter().map(rule).collect::<Vec<_>>(),
        "tokens": principal.tokens.len(),
        "token_ids": principal.tokens.iter().map(token).collect::<Vec<_>>(),
        "appends_per_s": principal.quotas.appends_per_s,
        "bytes_per_s": principal.quotas.bytes_per_s,
        "stored_bytes": principal.quotas.stored_bytes,
        "sponsor": principal.sponsor,
    })
}

/// Whether the principal is removed, or loses a permission or a token.
fn loses_something(old: &Principal, new: Option<&Principal>) -> bool {
    new.is_none_or(|new| {
        let is_kept = |token: &Token| new.tokens.iter().any(|kept| kept.hash == token.hash);
        let stays = |rule: &Rule| {
            let same_logs = || new.rules.iter().filter(|kept| kept.logs == rule.logs);
            rule.actions
                .iter()
                .all(|action| same_logs().any(|kept| kept.actions.iter().any(|it| it == action)))
        };
        !old.rules.iter().all(stays) || !old.tokens.iter().all(is_kept)
    })
}

/// The audit record for `by`'s change to the table `before`. Links and `quorate access copy` read these records.
/// A revocation shows the principal's previous state too, because the earlier records may have been trimmed.
pub(super) fn record(
    by: Author<'_>,
    origin: Option<&AccessOrigin>,
    before: &Table,
    changes: &[(PrincipalName, Option<Principal>)],
    revocations: &[Revocation],
    enforced: bool,
    now_ms: u64,
) -> Result<Batch, ApiError> {
    let change = |(name, new): &(PrincipalName, Option<Principal>)| {
        let mut change = new.as_ref().map_or_else(|| json!({ "removed": true }), described);
        change["principal"] = name.as_str().into();
        match before.existing(name) {
            Some(old) if loses_something(old, new.as_ref()) => change["before"] = described(old),
            None if new.is_some() => change["created"] = true.into(),
            _ => {}
        }
        if origin.is_some_and(|origin| origin.own.iter().all(|own| own != name.as_str())) {
            change["copied"] = true.into();
        }
        change
    };
    let mut document = json!({
        "time_ms": now_ms,
        "by": by.name,
        "enforced": enforced,
        "was_enforced": before.enforced,
        "changes": changes.iter().map(change).collect::<Vec<_>>(),
    });
    if let Some(jwt) = by.jwt {
        document["subject"] = jwt.subject().into();
        document["login"] = described_login(jwt.login());
    }
    if let Some(link) = by.link {
        document["carried_by_link"] = link.into();
    }
    if let Some(origin) = origin {
        document["origin"] =
            json!({ "cluster_id": hex(&origin.cluster_id), "audit_offset": origin.audit_offset });
    }
    if !revocations.is_empty() {
        let revoked = |it: &Revocation| json!({ "principal": it.principal.as_str(), "id": it.id.to_string() });
        document["revoked_certificates"] = revocations.iter().map(revoked).collect();
    }
    let text = document.to_string();
    let record = RecordRef { value: text.as_bytes(), ..RecordRef::default() };
    Batch::validate(batch::encode([record]), None).map_err(|why| {
        ApiError::invalid(format!(
            "the change is too large for one record of the audit log ({why}). Nothing was changed; \
             change fewer principals at a time"
        ))
    })
}
