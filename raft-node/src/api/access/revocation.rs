//! Revoking certificates, and what else a change of principals keeps of their credentials.
//!
//! A request replaces a principal as a whole, and its sender may be a program that knows nothing of revoked
//! certificates or times of issue. So the leader carries these over, and no request can take them away.

use quorate_proto::admin::v1 as wire;
use quorate_state_machine::{
    access::{Principal, PrincipalName, PrincipalRow as Row, RevokedCertificate},
    level::FormatLevel,
    limits::MAX_REVOKED_CERTIFICATES,
    types::TimestampMs,
};
use quorate_tls::presented::CertificateId;

use super::{ApiError, Caller, Context, Table};

/// How long a revocation outlasts its certificate, for nodes whose clocks are behind.
const KEPT_AFTER_EXPIRY_MS: u64 = 7 * 86_400_000;

/// Most revocations in one request, which has one audit record.
const MAX_AT_A_TIME: usize = 256;

/// A certificate that a request revokes.
pub(super) struct Revocation {
    pub principal: PrincipalName,
    pub id: CertificateId,
    /// It is revoked whichever principal it names.
    pub any_name: bool,
}

pub(super) fn stored(id: CertificateId) -> RevokedCertificate {
    RevokedCertificate {
        digest: id.digest,
        expires: TimestampMs(id.not_after * 1000),
        any_name: false,
    }
}

pub(super) fn id_of(revoked: &RevokedCertificate) -> CertificateId {
    CertificateId { digest: revoked.digest, not_after: revoked.expires.0 / 1000 }
}

pub(super) fn parse(wanted: &[wire::CertificateRevocation]) -> Result<Vec<Revocation>, ApiError> {
    if wanted.len() > MAX_AT_A_TIME {
        let message = format!("one request can revoke at most {MAX_AT_A_TIME} certificates");
        return Err(ApiError::invalid(message));
    }
    let parse = |wanted: &wire::CertificateRevocation| {
        let id = wanted.id.parse::<CertificateId>();
        let id = id.map_err(|why| ApiError::invalid(why.to_string()))?;
        let any_name = wanted.any_name && id.cutoff().is_none();
        Ok(Revocation { principal: PrincipalName::new(&wanted.principal)?, id, any_name })
    };
    wanted.iter().map(parse).collect()
}

/// Refuses revocations after which the caller's certificate would be revoked. Only an administrator can
/// change an administrator, so one always keeps a credential that has just worked.
pub(super) fn check_caller_remains(
    table: &Table,
    caller: &Caller,
    revocations: &[Revocation],
) -> Result<(), ApiError> {
    let Some(own) = caller.certificate.filter(|_| !revocations.is_empty()) else { return Ok(()) };
    // Another administrator may have revoked it since this call was authorized.
    let was_revoked = caller.principal.as_ref().is_some_and(|name| table.is_revoked(name, own));
    let may_include_own = |revocation: &Revocation| {
        let is_callers = caller.known_as() == Some(revocation.principal.as_str());
        revocation.id == own || is_callers && revocation.id.cutoff().is_some()
    };
    if was_revoked || revocations.iter().any(may_include_own) {
        return Err(ApiError::invalid(format!(
            "you would lock yourself out: this call presents the certificate {own}. Nothing was \
             revoked. Get a new certificate first, and repeat the call with that one"
        )));
    }
    Ok(())
}

/// The cutoffs for the principals that get rules under the name of a removed one. Certificates name only the principal,
/// so those of the removed one would work again. At the floor, nodes of the previous release would ignore a cutoff.
pub(super) fn of_predecessors(
    context: &Context,
    table: &Table,
    changes: &[Row],
) -> Result<Vec<Revocation>, ApiError> {
    let has_rules =
        |principal: Option<&Principal>| principal.is_some_and(|it| !it.rules.is_empty());
    let mut cutoffs = Vec::new();
    if context.replicas.first().group().state().level() < FormatLevel::V0_11 {
        return Ok(cutoffs);
    }
    for (name, new) in changes {
        if has_rules(new.as_ref())
            && !has_rules(table.principals.get(name))
            && let Some(removed_ms) = context.access.removed_ms(context, name)?
        {
            let id = CertificateId::issued_until(removed_ms / 1000);
            cutoffs.push(Revocation { principal: name.clone(), id, any_name: false });
        }
    }
    Ok(cutoffs)
}

/// The rows that these changes and revocations result in.
///
/// # Errors
/// A principal would have too many revoked certificates.
pub(super) fn rows(
    table: &Table,
    changes: &[Row],
    revocations: &[Revocation],
    now_ms: u64,
) -> Result<Vec<Row>, ApiError> {
    let mut rows = changes.to_vec();
    for Revocation { principal, .. } in revocations {
        if rows.iter().all(|(name, _)| name != principal) {
            rows.push((principal.clone(), table.principals.get(principal).cloned()));
        }
    }
    let issued = Some(TimestampMs(now_ms));
    for (at, (name, new)) in rows.iter_mut().enumerate() {
        let old = table.principals.get(&*name);
        for token in new.iter_mut().flat_map(|new| &mut new.tokens) {
            let known = old.and_then(|old| old.tokens.iter().find(|it| it.hash == token.hash));
            token.issued = known.map_or(issued, |known| known.issued);
        }
        let mut revoked = revoked_certificates(name, old, revocations, now_ms)?;
        // A removal leaves no row for its cutoffs, because the next principal of that name gets a later one.
        if new.is_none() && at < changes.len() {
            revoked.retain(|it| id_of(it).cutoff().is_none());
        }
        if new.is_some() || !revoked.is_empty() {
            new.get_or_insert_default().revoked_certificates = revoked;
        }
    }
    Ok(rows)
}

fn revoked_certificates(
    name: &PrincipalName,
    old: Option<&Principal>,
    revocations: &[Revocation],
    now_ms: u64,
) -> Result<Vec<RevokedCertificate>, ApiError> {
    let mut revoked = old.map(|old| old.revoked_certificates.clone()).unwrap_or_default();
    revoked.retain(|it| now_ms.saturating_sub(it.expires.0) < KEPT_AFTER_EXPIRY_MS);
    for revocation in revocations.iter().filter(|revocation| revocation.principal == *name) {
        let any_name = revocation.any_name;
        match revoked.iter_mut().find(|known| id_of(known) == revocation.id) {
            Some(known) => known.any_name |= any_name,
            None => revoked.push(RevokedCertificate { any_name, ..stored(revocation.id) }),
        }
    }
    if revoked.len() > MAX_REVOKED_CERTIFICATES {
        let message = format!(
            "{name} would have {} revoked certificates, and a principal has at most \
             {MAX_REVOKED_CERTIFICATES}; each counts until a week after its expiry. Nothing was \
             revoked. Move its programs to a new principal and revoke {name} as a whole, or use a \
             revocation list (tls.crl)",
            revoked.len()
        );
        let limit = MAX_REVOKED_CERTIFICATES as u64;
        return Err(ApiError::invalid(message).limited_by("revoked_certificates", limit));
    }
    Ok(revoked)
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::access::Token;

    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn name() -> PrincipalName {
        PrincipalName::new("billing").unwrap()
    }

    /// Of a certificate that expires on day 100.
    fn revocation(number: u8) -> Revocation {
        let id = CertificateId { digest: [number; 8], not_after: 100 * 86_400 };
        Revocation { principal: name(), id, any_name: false }
    }

    fn with_tokens(hashes: &[u8]) -> Option<Principal> {
        let expires = TimestampMs(90 * DAY_MS);
        let token = |hash: &u8| Token { hash: [*hash; 32], expires, issued: None, login: None };
        Some(Principal { tokens: hashes.iter().map(token).collect(), ..Principal::default() })
    }

    /// Makes the change on this day, and returns the new row.
    fn change(
        table: &mut Table,
        changes: &[Row],
        revocations: &[Revocation],
        day: u64,
    ) -> Option<Principal> {
        let rows = rows(table, changes, revocations, day * DAY_MS);
        let (name, new) = rows.unwrap().pop().unwrap();
        table.principals.clear();
        table.principals.extend(new.clone().map(|new| (name, new)));
        new
    }

    #[test]
    fn a_revocation_outlasts_every_change_until_a_week_after_the_expiry() {
        let table = &mut Table::default();
        let revoked = [stored(revocation(1).id)];
        assert!(change(table, &[], &[revocation(1), revocation(1)], 1).unwrap().is_removed());
        let added = change(table, &[(name(), with_tokens(&[7]))], &[], 2).unwrap();
        assert!(!added.is_removed() && added.revoked_certificates == revoked);
        let removed = change(table, &[(name(), None)], &[], 106).unwrap();
        assert!(removed.is_removed() && removed.revoked_certificates == revoked);
        assert_eq!(change(table, &[(name(), None)], &[], 107), None);
    }

    #[test]
    fn a_cutoff_lasts_as_long_as_its_principal() {
        let table = &mut Table::default();
        let cutoff = Revocation { id: CertificateId::issued_until(1), ..revocation(0) };
        let expected = [stored(cutoff.id)];
        change(table, &[], &[cutoff], 1);
        let added = change(table, &[(name(), with_tokens(&[7]))], &[], 500).unwrap();
        assert_eq!(added.revoked_certificates, expected);
        assert_eq!(change(table, &[(name(), None)], &[], 501), None);
    }

    #[test]
    fn a_principal_has_a_limited_number_of_revocations() {
        let table = &mut Table::default();
        let most: Vec<_> = (0..MAX_REVOKED_CERTIFICATES as u8).map(revocation).collect();
        change(table, &[], &most, 1);
        change(table, &[], &[revocation(0)], 1);
        let refused = rows(table, &[], &[revocation(255)], 0).unwrap_err();
        assert!(refused.0.message.contains("at most 64"), "{refused:?}");
    }

    #[test]
    fn a_token_keeps_its_time_of_issue() {
        let table = &mut Table::default();
        let first = [(name(), with_tokens(&[1]))];
        change(table, &first, &[], 1);
        let tokens = change(table, &[(name(), with_tokens(&[1, 2]))], &[], 5).unwrap().tokens;
        let days: Vec<_> = tokens.iter().map(|token| token.issued.unwrap().0 / DAY_MS).collect();
        assert_eq!(days, [1, 5]);
    }
}
