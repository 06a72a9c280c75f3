//! Decides what a revocation at one site changes at another.
//!
//! Such a change only takes away. It spares a principal that merely has the same name, because removing that would
//! stop another application, and its tokens could not be brought back.

use quorate_client::{ChangeAccessRequest, Principal, TokenHash};

use super::{RevokedCertificate, is_operator, is_removed, plan::grants};

/// What a command has taken away at its own site.
#[derive(Clone, Debug)]
pub enum Withdrawal {
    /// This principal, as it was.
    Principal(Principal),
    /// The tokens and logins that only `old` has.
    Credentials {
        old: Principal,
        new: Principal,
    },
    /// The permissions that only `old` has.
    Rules {
        old: Principal,
        new: Principal,
    },
    Certificate(RevokedCertificate),
}

#[derive(Debug, PartialEq)]
pub(super) enum Decision {
    /// The site doesn't accept what was withdrawn.
    Nothing,
    Change(ChangeAccessRequest),
    /// An operator has to decide, for this reason.
    Keep(&'static str),
}

fn has_token(principal: &Principal, token: &TokenHash) -> bool {
    principal.tokens.iter().any(|own| own.sha256 == token.sha256)
}

impl Withdrawal {
    pub(super) fn principal(&self) -> &str {
        match self {
            Self::Principal(old) | Self::Credentials { old, .. } | Self::Rules { old, .. } => {
                &old.name
            }
            Self::Certificate(certificate) => &certificate.principal,
        }
    }

    /// `there` is the other site's principal of the same name.
    pub(super) fn decide(&self, there: Option<&Principal>) -> Decision {
        let existing = there.filter(|there| !is_removed(there));
        match (self, existing) {
            // The site may get the principal later.
            (Self::Certificate(certificate), _) => {
                match there.is_some_and(|it| it.revoked_certificates.contains(&certificate.id)) {
                    true => Decision::Nothing,
                    false => Decision::Change(RevokedCertificate::request(std::slice::from_ref(
                        certificate,
                    ))),
                }
            }
            (_, None) => Decision::Nothing,
            (Self::Principal(old), Some(there)) => removal(old, there),
            (Self::Credentials { old, new }, Some(there)) => {
                let mut rest = there.clone();
                rest.tokens.retain(|token| !has_token(old, token) || has_token(new, token));
                if rest.tokens.len() == there.tokens.len() {
                    return Decision::Nothing;
                }
                rest.drop_revoked_logins();
                Decision::Change(ChangeAccessRequest { set: vec![rest], ..Default::default() })
            }
            // The new rules may also allow more than the old ones, which only a copy may carry.
            (Self::Rules { old, new }, Some(there)) => {
                let dropped = &grants(old) - &grants(new);
                match dropped.is_disjoint(&grants(there)) {
                    true => Decision::Nothing,
                    false => Decision::Keep("it still has the earlier rules there"),
                }
            }
        }
    }
}

fn removal(old: &Principal, there: &Principal) -> Decision {
    if is_operator(there) {
        return Decision::Keep("it is one of that site's own administrators or runners");
    }
    let shares_credential = old.tokens.iter().any(|token| has_token(there, token));
    if !shares_credential && grants(old) != grants(there) {
        return Decision::Keep(
            "it has other rules and credentials there, and may be another application",
        );
    }
    Decision::Change(ChangeAccessRequest { remove: vec![there.name.clone()], ..Default::default() })
}

#[cfg(test)]
mod tests {
    use quorate_client::AccessRule;

    use super::*;

    fn app(action: &str, tokens: &[u8]) -> Principal {
        let token = |byte: &u8| TokenHash { sha256: vec![*byte; 32].into(), expires_ms: u64::MAX };
        Principal {
            name: "app".into(),
            rules: vec![AccessRule { actions: vec![action.into()], logs: "*".into() }],
            tokens: tokens.iter().map(token).collect(),
            ..Principal::default()
        }
    }

    #[test]
    fn a_principal_is_removed_at_another_site_unless_it_may_be_that_sites_own() {
        let withdrawal = Withdrawal::Principal(app("read", &[1]));
        let decide = |there| withdrawal.decide(Some(&there));
        assert_eq!(withdrawal.decide(None), Decision::Nothing);
        for same in [app("read", &[2]), app("append", &[1, 2])] {
            assert!(matches!(decide(same), Decision::Change(request) if request.remove == ["app"]));
        }
        for own in [app("append", &[2]), app("admin", &[1]), app("replicate", &[1])] {
            assert!(matches!(decide(own), Decision::Keep(_)));
        }
    }

    #[test]
    fn a_revoked_token_brings_no_rule_or_other_token_to_another_site() {
        let withdrawal =
            Withdrawal::Credentials { old: app("admin", &[1, 2]), new: app("admin", &[2]) };
        let request = ChangeAccessRequest { set: vec![app("read", &[3])], ..Default::default() };
        assert_eq!(withdrawal.decide(Some(&app("read", &[1, 3]))), Decision::Change(request));
        assert_eq!(withdrawal.decide(Some(&app("read", &[2, 3]))), Decision::Nothing);
    }
}
