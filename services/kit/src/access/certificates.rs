//! Revokes client certificates, and carries revocations from one cluster to another.
//!
//! Nothing undoes such a revocation, so a copy needs no history: the target gets all that it lacks. That
//! includes those of administrators, because two clusters may trust the same authority.

use quorate_client::{CertificateRevocation, ChangeAccessRequest, Principal};
use quorate_proto::reserved::NODES_PRINCIPAL;
use quorate_tls::presented::CertificateId;
use serde::Serialize;

use super::{Selection, Snapshot, plan::Withheld};
use crate::shell;

/// The cluster's limit for one principal.
const MAX_REVOKED: usize = 64;

/// A certificate that is revoked, or is to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RevokedCertificate {
    pub principal: String,
    pub id: String,
}

impl RevokedCertificate {
    /// Those of this principal that have not expired. Those of nodes are left out, because a node's certificate
    /// admits it only to its own cluster.
    pub fn unexpired(principal: &Principal, now_ms: u64) -> impl Iterator<Item = Self> {
        let has_expired = move |id: &str| {
            id.parse::<CertificateId>().is_ok_and(|id| id.not_after < now_ms / 1000)
        };
        let is_client = principal.name != NODES_PRINCIPAL;
        let ids =
            principal.revoked_certificates.iter().filter(move |id| is_client && !has_expired(id));
        ids.map(|id| Self { principal: principal.name.clone(), id: id.clone() })
    }

    /// The subcommand of `quorate` that revokes it, also in a cluster that lacks its principal.
    #[must_use]
    pub fn subcommand(&self) -> String {
        let principal = shell::word(&self.principal);
        format!("cert revoke --principal {principal} --id {} --force", shell::word(&self.id))
    }

    /// The request that revokes these.
    #[must_use]
    pub fn request(all: &[Self]) -> ChangeAccessRequest {
        let wire = |it: &Self| CertificateRevocation {
            principal: it.principal.clone(),
            id: it.id.clone(),
            any_name: false,
        };
        ChangeAccessRequest {
            revoke_certificates: all.iter().map(wire).collect(),
            ..Default::default()
        }
    }
}

/// The source's revocations that the target lacks. Those that exceed its limit are added to `withheld`.
pub(super) fn missing(
    source: &Snapshot,
    target: &Snapshot,
    selection: &Selection,
    now_ms: u64,
    withheld: &mut Vec<Withheld>,
) -> Vec<RevokedCertificate> {
    let mut missing = Vec::new();
    for theirs in &source.table.principals {
        if theirs.revoked_certificates.is_empty() || !selection.includes(&theirs.name) {
            continue;
        }
        let ours = target.table.principals.iter().find(|ours| ours.name == theirs.name);
        let known = ours.map(|ours| ours.revoked_certificates.as_slice()).unwrap_or_default();
        // A cutoff would also cover the certificates of a principal that merely has the same name.
        let past = target.history.principals.get(&theirs.name);
        let is_namesake = ours.is_some() && past.is_none_or(|past| past.last_copy.is_none());
        let is_cutoff =
            |id: &str| id.parse::<CertificateId>().is_ok_and(|id| id.cutoff().is_some());
        let new = RevokedCertificate::unexpired(theirs, now_ms)
            .filter(|it| !(known.contains(&it.id) || is_namesake && is_cutoff(&it.id)));
        for (count, certificate) in (known.len()..).zip(new) {
            if count < MAX_REVOKED {
                missing.push(certificate);
                continue;
            }
            let RevokedCertificate { principal, id } = certificate;
            let why = format!(
                "its certificate {id} stays valid here: it has reached the limit of {MAX_REVOKED} revoked ones"
            );
            withheld.push(Withheld { principal, why, fix: None, can_overwrite: false });
        }
    }
    missing
}
