//! Permissions. Rules only allow: anything that no rule allows is refused.
//!
//! Each group keeps the table of principals in its replicated state and checks every write against it
//! in apply, so no path around the check exists and a committed revocation holds for every later
//! entry. Reads are checked where they are served, against the same table.

mod authorize;
pub(crate) mod commands;
pub(crate) mod decided;
mod partitions;
mod principal;
mod row;
mod rules;
mod sponsors;
pub(crate) mod storage;

#[cfg(test)]
mod tests;

pub(crate) use self::{
    authorize::{Permission, authorize, check_trim},
    row::{NODE, read_name, read_sender},
};
pub use self::{
    decided::OWNER_ATTRIBUTE,
    partitions::{Grant, NamedLog},
    principal::{AccessMeta, Principal, PrincipalName, Quotas, RevokedCertificate, Token},
    rules::{Action, Actions, Logs, NoLogs, Rule},
    sponsors::{Accounts, PrincipalRow, Violation},
};

/// The log that each change of principals or links is recorded in. Only such changes append to it,
/// and its records can't be trimmed before they are as old as [`AUDIT_KEPT_MS`].
pub const AUDIT_LOG: &str = "_quorate/audit";

/// Whether a restore has made this log from an audit log. It puts a prefix before the name, and
/// fences the log with an epoch that it gives to no writer.
pub(crate) fn is_restored_audit_log(name: &str, log: &crate::values::LogMeta) -> bool {
    name.ends_with(AUDIT_LOG) && !log.lineage.is_empty() && log.writer_epoch.is_some()
}

/// 90 days.
pub const AUDIT_KEPT_MS: u64 = 90 * 24 * 3_600_000;
