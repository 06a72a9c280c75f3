//! The principals of the cluster, as this node has applied them.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, atomic::AtomicU64},
};

use quorate_proto::admin::v1::Login;
use quorate_state_machine::{
    access::{Accounts, Principal, PrincipalName, Token},
    store::ReadView,
    types::AccessRevision,
    view::ViewError,
};
use quorate_tls::presented::{CertificateId, Presented};
use sha2::{Digest, Sha256};
use tonic::metadata::AsciiMetadataValue;

use super::{exclusive::Exclusive, revocation, uses::Lifetime};

/// A token without a time of issue counts as short-lived if it has less than this left.
const SHORT_LIVED_MS: u64 = 2 * 86_400_000;

/// A token of a principal.
pub(super) struct KnownToken {
    pub principal: PrincipalName,
    pub lifetime: Lifetime,
    /// The principal has another token that expires later.
    pub has_successor: bool,
    /// When its use was last noted, in milliseconds since the Unix epoch.
    pub noted_ms: AtomicU64,
}

/// A login of a principal.
#[derive(Debug)]
pub(super) struct KnownLogin {
    pub principal: PrincipalName,
    pub login: Login,
    pub expires_ms: u64,
}

/// One version of the table.
#[derive(Default)]
pub(super) struct Table {
    pub revision: AccessRevision,
    /// Calls without a principal are refused.
    pub enforced: bool,
    pub principals: HashMap<PrincipalName, Principal>,
    pub accounts: Accounts,
    pub exclusive: Exclusive,
    /// Hash of the secret that nodes present.
    pub node_token: Option<[u8; 32]>,
    /// The secret that this node presents to others.
    pub node_header: Option<AsciiMetadataValue>,
    /// By the hash of the token.
    pub tokens: HashMap<[u8; 32], KnownToken>,
    /// By their hashes. They are not among the `tokens`, so none of them can be presented as one.
    pub logins: HashMap<[u8; 32], Arc<KnownLogin>>,
    /// Whether any principal has a revoked certificate.
    pub has_revocations: bool,
    /// The certificates that are refused whichever principal they name.
    revoked_under_any_name: HashSet<CertificateId>,
}

impl Table {
    pub(super) fn read(view: &ReadView, now_ms: u64) -> Result<Self, ViewError> {
        let (meta, principals) = view.principals()?;
        let mut this = Self { revision: meta.revision, enforced: meta.enforced, ..Self::default() };
        if meta.node_secret != [0; 32] {
            let token: String = meta.node_secret.iter().map(|byte| format!("{byte:02x}")).collect();
            this.node_token = Some(Sha256::digest(&token).into());
            this.node_header = format!("Bearer {token}").parse().ok();
        }
        for (name, principal) in principals {
            for token in &principal.tokens {
                let ends_ms = token.expires.0;
                if let Some(label) = &token.login {
                    let login = Login::from_label(label).unwrap_or_default();
                    let known = KnownLogin { principal: name.clone(), login, expires_ms: ends_ms };
                    this.logins.insert(token.hash, Arc::new(known));
                    continue;
                }
                let is_successor =
                    |other: &Token| other.login.is_none() && other.expires.0 > ends_ms;
                let assumed = (ends_ms.saturating_sub(now_ms) < SHORT_LIVED_MS).then_some(now_ms);
                let starts_ms = token.issued.map(|at| at.0).or(assumed);
                let known = KnownToken {
                    principal: name.clone(),
                    lifetime: Lifetime { starts_ms, ends_ms },
                    has_successor: principal.tokens.iter().any(is_successor),
                    noted_ms: AtomicU64::new(0),
                };
                this.tokens.insert(token.hash, known);
            }
            this.has_revocations |= !principal.revoked_certificates.is_empty();
            let any_name = principal.revoked_certificates.iter().filter(|it| it.any_name);
            this.revoked_under_any_name.extend(any_name.map(revocation::id_of));
            this.principals.insert(name, principal);
        }
        this.accounts = Accounts::of(&this.principals);
        this.exclusive = Exclusive::of(this.principals.values());
        Ok(this)
    }

    /// The principal with this name, unless it was removed.
    pub(super) fn existing(&self, name: &PrincipalName) -> Option<&Principal> {
        self.principals.get(name).filter(|principal| !principal.is_removed())
    }

    fn revoked_ids(&self, name: &PrincipalName) -> impl Iterator<Item = CertificateId> {
        let principal = self.has_revocations.then(|| self.principals.get(name)).flatten();
        principal.into_iter().flat_map(|it| &it.revoked_certificates).map(revocation::id_of)
    }

    /// Whether the principal's certificate with this id is revoked.
    pub(super) fn is_revoked(&self, name: &PrincipalName, id: CertificateId) -> bool {
        self.revoked_ids(name).any(|revoked| revoked == id)
            || self.revoked_under_any_name.contains(&id)
    }

    /// Why this certificate of the principal is refused.
    pub(super) fn refusal(&self, name: &PrincipalName, certificate: &Presented) -> Option<String> {
        let id = certificate.id;
        if self.is_revoked(name, id) {
            return Some(format!("the certificate {id} of {name} was revoked"));
        }
        let is_cut_off = self.revoked_ids(name).any(|revoked| revoked.cuts_off(certificate.issued));
        is_cut_off.then(|| {
            format!(
                "{name} was removed and added again, so its earlier certificate {id} was revoked"
            )
        })
    }

    /// The principal that has the token or login with this hash.
    pub(super) fn owner(&self, hash: &[u8; 32]) -> Option<&PrincipalName> {
        let of_token = self.tokens.get(hash).map(|known| &known.principal);
        of_token.or_else(|| self.logins.get(hash).map(|known| &known.principal))
    }

    /// The owner of a token that these changes would give to another principal.
    pub(super) fn robbed(&self, changes: &[(PrincipalName, Option<Principal>)]) -> Option<&str> {
        changes.iter().find_map(|(name, new)| {
            let tokens = new.iter().flat_map(|new| &new.tokens);
            let mut owners = tokens.filter_map(|token| self.owner(&token.hash));
            owners.find(|owner| *owner != name).map(PrincipalName::as_str)
        })
    }
}
