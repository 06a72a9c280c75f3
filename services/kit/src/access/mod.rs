//! A cluster's principals: changing them, and copying them from another cluster.
//!
//! | module | holds |
//! |---|---|
//! | `change` | reads the table, changes it, and repeats that after a concurrent change |
//! | `history` | what the audit log tells about each principal and token |
//! | `logins` | reads and writes `ISSUER:CLAIM=VALUE` |
//! | `plan` | decides what a copy changes and withholds; no I/O |
//! | `sponsors` | which sponsors a copy carries, and in what order |
//! | `certificates` | revokes certificates, and decides which revocations a copy carries |
//! | `copy` | carries out a plan, and reports it |

mod certificates;
mod change;
mod copy;
mod history;
mod logins;
mod plan;
#[cfg(test)]
mod plan_tests;
mod sponsors;

use quorate_client::{Principal, TokenHash};
use quorate_proto::patterns;

pub use self::{
    certificates::RevokedCertificate,
    change::{Access, Change, Changed},
    copy::Copied,
    history::Snapshot,
    logins::LoginText,
    plan::{Plan, Selection},
};
use crate::output::units;

/// What a token is called: the beginning of its hash.
#[must_use]
pub fn token_id(token: &TokenHash) -> String {
    units::hex(&token.sha256[..4.min(token.sha256.len())])
}

/// Whether any of the principal's rules names this action.
#[must_use]
pub fn has_action(principal: &Principal, action: &str) -> bool {
    principal.rules.iter().flat_map(|rule| &rule.actions).any(|named| named == action)
}

/// Whether the principal was removed, and is listed only for its revoked certificates.
#[must_use]
pub fn is_removed(principal: &Principal) -> bool {
    let limits = [principal.appends_per_s, principal.bytes_per_s, principal.stored_bytes];
    !principal.revoked_certificates.is_empty()
        && principal.rules.is_empty()
        && principal.tokens.is_empty()
        && limits == [None; 3]
}

/// Whether this is an administrator or a runner. Each site has its own.
#[must_use]
pub fn is_operator(principal: &Principal) -> bool {
    has_action(principal, "admin") || has_action(principal, "replicate")
}

/// Whether a rule allows the action on this log. This is for reports; the nodes authorize calls.
#[must_use]
pub fn may(principal: &Principal, action: &str, log: &str) -> bool {
    let rules = principal.rules.iter().filter(|rule| patterns::matches(&rule.logs, log));
    let includes = |named: &String| {
        named == action || named == "admin" || (named == "read" && action == "view")
    };
    rules.flat_map(|rule| &rule.actions).any(includes)
}
