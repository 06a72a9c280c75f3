//! Logins: callers that present a JWT of an identity provider instead of a token of the cluster.
//!
//! - `verify`: checks a JWT's signature and claims; `crypto`: the signatures, with ring.
//! - `claims`: the values that a claim's name selects.
//! - `cache`: the JWTs that were presented lately.
//! - `keys`: a provider's public keys; `issuer`: which of them this node has, and since when.
//! - `refresh`: keeps them current, and on disk; `fetch`: gets them from the provider.
//! - `refusal`: what a caller is told.
//!
//! Only what can't change is cached. Time, keys and the principal are checked at every authorization,
//! so an expiry, a withdrawn key and a revocation all reach open streams.

mod cache;
mod claims;
mod crypto;
mod fetch;
mod issuer;
mod keys;
mod refresh;
mod refusal;
#[cfg(test)]
mod tests;
mod verify;

use std::{fmt, sync::Arc, time::Duration};

use futures::future::select_all;
use quorate_proto::admin::v1 as wire;
use quorate_state_machine::{access::PrincipalName, planted};
use serde_json::json;
use sha2::{Digest, Sha256};

pub use self::refresh::keep_keys_current;
pub(super) use self::refusal::Refusal;
use self::{
    cache::{Cache, Seen},
    issuer::{Issuer, Tried},
    verify::{Signature, Verified},
};
use super::table::{KnownLogin, Table};
use crate::{config::IssuerSettings, runtime};

/// A bearer token that has the form of a JWT.
#[derive(Clone)]
pub(super) struct Jwt {
    text: Arc<str>,
    hash: [u8; 32],
}

impl Jwt {
    /// `hash` is the token's SHA-256.
    pub(super) fn of(token: &str, hash: [u8; 32]) -> Option<Self> {
        (token.matches('.').count() == 2).then(|| Self { text: token.into(), hash })
    }
}

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Jwt(hidden)")
    }
}

/// A valid JWT, with the login that it has matched.
#[derive(Clone, Debug)]
pub(super) struct LoggedIn {
    jwt: Arc<Verified>,
    login: Arc<KnownLogin>,
}

impl LoggedIn {
    pub(super) fn principal(&self) -> &PrincipalName {
        &self.login.principal
    }

    pub(super) fn login(&self) -> &wire::Login {
        &self.login.login
    }

    /// The claim `sub`. Empty if there is none.
    pub(super) fn subject(&self) -> &str {
        &self.jwt.subject
    }

    pub(super) fn expires_in_ms(&self, now_ms: u64) -> u64 {
        self.jwt.expires_ms.saturating_sub(now_ms)
    }
}

/// A node's issuers, and the JWTs that it has seen.
pub(super) struct Logins {
    issuers: Vec<Arc<Issuer>>,
    cache: Cache,
}

/// A number that is equal for nodes that accept the same JWTs under the same names. 0: no issuers.
#[must_use]
pub fn issuers_digest(issuers: &[IssuerSettings]) -> u64 {
    let digest = |issuer: &IssuerSettings| {
        let IssuerSettings { name, audience, claims, clock_skew_s, .. } = issuer;
        let mut text =
            json!([name, issuer.login_url(), audience, claims, clock_skew_s]).to_string();
        // Without this key, a node of the previous release computes the same number.
        text += issuer.audience_claim.as_deref().unwrap_or_default();
        let hash: [u8; 32] = Sha256::digest(text).into();
        u64::from_le_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
    };
    // Their order has no meaning.
    issuers.iter().map(digest).fold(0, u64::wrapping_add)
}

impl Logins {
    pub(super) fn new(settings: &[IssuerSettings]) -> Self {
        let issuers = settings.iter().map(|settings| Arc::new(Issuer::new(settings.clone())));
        Self { issuers: issuers.collect(), cache: Cache::default() }
    }

    /// The principal that a JWT stands for at this moment.
    pub(super) fn log_in(
        &self,
        table: &Table,
        jwt: &Jwt,
        now_ms: u64,
    ) -> Result<LoggedIn, Refusal> {
        let jwt = self.check(jwt, now_ms)?;
        let login = self.find_login(table, &jwt, now_ms)?;
        Ok(LoggedIn { jwt, login })
    }

    /// Whether the JWT itself is valid, so that only the table of principals can refuse it.
    pub(super) fn is_valid(&self, jwt: &Jwt, now_ms: u64) -> bool {
        self.check(jwt, now_ms).is_ok()
    }

    /// If the JWT needs a key that this node lacks, waits for the fetch that it has caused, for at most `limit`.
    pub(super) async fn wait_for_key(&self, jwt: &Jwt, now_ms: u64, limit: Duration) {
        // Subscribed first, so that no fetch ends unnoticed.
        let mut fetches: Vec<_> = self.issuers.iter().map(|issuer| issuer.fetches()).collect();
        let wait = async {
            // A fetch that was under way may not be recent enough.
            while let Err(Refusal::KeyPending { pending, .. }) = self.check(jwt, now_ms)
                && pending.may_arrive
            {
                let changes = fetches.iter_mut().map(|fetches| Box::pin(fetches.changed()));
                select_all(changes).await.0.expect("the issuer outlives this call");
            }
        };
        // After a timeout, the caller is told to try again.
        runtime::timeout(limit, wait).await.unwrap_or_default();
    }

    /// What is wrong with the keys of each issuer, if anything.
    pub(super) fn trouble(&self, now_ms: u64) -> impl Iterator<Item = String> {
        self.issuers.iter().filter_map(move |issuer| issuer.trouble(now_ms))
    }

    fn check(&self, jwt: &Jwt, now_ms: u64) -> Result<Arc<Verified>, Refusal> {
        let is_current = |tried: &Tried| self.issuers[tried.issuer].has(tried, now_ms);
        let verified = match self.cache.get(&jwt.hash) {
            Some(Seen::Verified(known)) if known.tried.iter().all(is_current) => {
                if planted::is("login_expiry_ignored") {
                    return Ok(known);
                }
                known
            }
            seen => match verify::verify(&self.issuers, &jwt.text, now_ms)? {
                Signature::Verified(verified) => {
                    let verified = Arc::new(verified);
                    self.cache.insert(jwt.hash, Seen::Verified(verified.clone()));
                    verified
                }
                Signature::Unverified { key_id, tried } => {
                    let begun = self.fetches_before(jwt, seen);
                    return Err(self.miss(key_id, &tried, &begun));
                }
            },
        };
        let skew_s = self.issuers[verified.issuer].settings.clock_skew_s;
        if verified.expires_ms.saturating_add(skew_s * 1000) <= now_ms {
            return Err(Refusal::Expired { at_ms: verified.expires_ms, now_ms, skew_s });
        }
        if verified.not_before_ms > now_ms.saturating_add(skew_s * 1000) {
            return Err(Refusal::Early { from_ms: verified.not_before_ms, now_ms, skew_s });
        }
        Ok(verified)
    }

    /// For each issuer, how many fetches had begun when the JWT was first left unverified.
    fn fetches_before(&self, jwt: &Jwt, seen: Option<Seen>) -> Arc<[u64]> {
        if let Some(Seen::Unverified(begun)) = seen {
            return begun;
        }
        let begun: Arc<[u64]> = self.issuers.iter().map(|it| it.fetches_begun()).collect();
        self.cache.insert(jwt.hash, Seen::Unverified(begun.clone()));
        begun
    }

    /// Clients give up after a refusal. So it is final only when each issuer that could have signed
    /// the JWT has confirmed its keys, in a fetch that began after the JWT was first seen.
    fn miss(&self, key_id: Option<String>, tried: &[Tried], begun: &[u64]) -> Refusal {
        let name = |tried: &Tried| self.issuers[tried.issuer].settings.name.clone();
        let ask = |tried: &Tried| {
            let pending = self.issuers[tried.issuer].miss(tried, begun[tried.issuer])?;
            Some((name(tried), pending))
        };
        match tried.iter().filter_map(ask).max_by_key(|(_, pending)| pending.may_arrive) {
            Some((issuer, pending)) => Refusal::KeyPending { issuer, pending },
            None => Refusal::Signature { issuers: tried.iter().map(name).collect(), key_id },
        }
    }

    /// The first claim with a match decides.
    fn find_login(
        &self,
        table: &Table,
        jwt: &Verified,
        now_ms: u64,
    ) -> Result<Arc<KnownLogin>, Refusal> {
        let settings = &self.issuers[jwt.issuer].settings;
        for candidates in &jwt.logins {
            let known = candidates.hashes.iter().filter_map(|hash| table.logins.get(hash));
            let matches = known.filter(|login| now_ms < login.expires_ms);
            let Some(first) = matches.clone().next() else { continue };
            if matches.clone().all(|other| other.principal == first.principal) {
                return Ok(first.clone());
            }
            let mut principals: Vec<_> = matches.map(|it| it.principal.clone()).collect();
            principals.sort();
            principals.dedup();
            let claim = settings.claims[candidates.claim].clone();
            return Err(Refusal::Ambiguous { claim, principals });
        }
        let issuer = settings.name.clone();
        let mut claims: Vec<_> =
            jwt.logins.iter().map(|it| settings.claims[it.claim].clone()).collect();
        claims.dedup();
        Err(match claims.is_empty() {
            true => Refusal::NoValue { issuer, claims: settings.claims.clone() },
            false => Refusal::NoLogin { issuer, claims, subject: jwt.subject.clone() },
        })
    }
}
