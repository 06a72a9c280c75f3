//! Logins: callers that present a JWT of an identity provider instead of a token of the cluster.
//!
//! - `verify`: checks a JWT's signature and claims; `crypto`: the signatures, with ring.
//! - `cache`: the JWTs that were verified lately.
//! - `keys`: a provider's public keys; `issuer`: which of them this node has, and since when.
//! - `refresh`: keeps them current, and on disk; `fetch`: gets them from the provider.
//! - `refusal`: what a caller is told.
//!
//! Only what can't change is cached. Time, keys and the principal are checked at every authorization,
//! so an expiry, a withdrawn key and a revocation all reach open streams.

mod cache;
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

use quorate_proto::admin::v1 as wire;
use quorate_state_machine::{access::PrincipalName, planted};
use sha2::{Digest, Sha256};

pub use self::refresh::keep_keys_current;
pub(super) use self::refusal::Refusal;
use self::{cache::Cache, issuer::Issuer, verify::Verified};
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

/// A node's issuers, and the JWTs that it has verified.
pub(super) struct Logins {
    issuers: Vec<Arc<Issuer>>,
    cache: Cache,
}

/// A number that is equal for nodes that accept the same JWTs under the same names. 0: no issuers.
#[must_use]
pub fn issuers_digest(issuers: &[IssuerSettings]) -> u64 {
    let digest = |issuer: &IssuerSettings| {
        let IssuerSettings { name, url, audience, claims, clock_skew_s, .. } = issuer;
        let text = serde_json::json!([name, url, audience, claims, clock_skew_s]).to_string();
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
            while let Err(Refusal::KeyPending { issuer, may_arrive: true, .. }) =
                self.check(jwt, now_ms)
            {
                let index = self.issuers.iter().position(|it| it.settings.name == issuer);
                let index = index.expect("a refusal names a configured issuer");
                fetches[index].changed().await.expect("the issuer outlives this call");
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
        let is_current =
            |known: &Arc<Verified>| self.issuers[known.issuer].has(&known.keys, now_ms);
        let verified = match self.cache.get(&jwt.hash).filter(is_current) {
            Some(known) if planted::is("login_expiry_ignored") => return Ok(known),
            Some(known) => known,
            None => {
                let verified = Arc::new(verify::verify(&self.issuers, &jwt.text, now_ms)?);
                self.cache.insert(jwt.hash, verified.clone());
                verified
            }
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

    /// The first claim with a match decides.
    fn find_login(
        &self,
        table: &Table,
        jwt: &Verified,
        now_ms: u64,
    ) -> Result<Arc<KnownLogin>, Refusal> {
        let settings = &self.issuers[jwt.issuer].settings;
        for (claim, hashes) in settings.claims.iter().zip(&jwt.logins) {
            let known = hashes.iter().filter_map(|hash| table.logins.get(hash));
            let matches = known.filter(|login| now_ms < login.expires_ms);
            let Some(first) = matches.clone().next() else { continue };
            if matches.clone().all(|other| other.principal == first.principal) {
                return Ok(first.clone());
            }
            let mut principals: Vec<_> = matches.map(|it| it.principal.clone()).collect();
            principals.sort();
            principals.dedup();
            return Err(Refusal::Ambiguous { claim: claim.clone(), principals });
        }
        Err(Refusal::NoLogin {
            issuer: settings.name.clone(),
            claims: settings.claims.clone(),
            subject: jwt.subject.clone(),
        })
    }
}
