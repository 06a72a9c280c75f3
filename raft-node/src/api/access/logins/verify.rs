//! Checks what never changes about a JWT: its algorithm, its issuer, its signature and its audience.
//!
//! The library would compare times with the machine's clock, and only once. So they are returned instead.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, AlgorithmFamily, Validation, errors::ErrorKind};
use quorate_proto::admin::v1::Login;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{
    Refusal,
    claims::{self, Object},
    crypto,
    issuer::{Issuer, Tried},
    keys::KeySet,
};
use crate::config::IssuerSettings;

/// With the other headers of a call, this fits into the 16 KiB that HTTP/2 servers accept.
pub(super) const MAX_JWT_BYTES: usize = 12 << 10;

/// A JWT that a configured issuer has signed for this cluster.
#[derive(Debug)]
pub(super) struct Verified {
    /// Its place in the settings.
    pub issuer: usize,
    /// The result holds while all issuers that could have signed it have these keys.
    pub tried: Vec<Tried>,
    pub subject: String,
    pub not_before_ms: u64,
    pub expires_ms: u64,
    /// In the order in which they are looked up.
    pub logins: Vec<Candidates>,
}

/// The logins that the values of one claim would match.
#[derive(Debug)]
pub(super) struct Candidates {
    /// The claim's place in the issuer's settings.
    pub claim: usize,
    pub hashes: Vec<[u8; 32]>,
}

impl Verified {
    /// About how much memory its lists and its subject take.
    pub(super) fn bytes(&self) -> usize {
        let hashes: usize = self.logins.iter().map(|it| it.hashes.capacity()).sum();
        self.subject.len() + size_of_val(&self.tried[..]) + 32 * (self.logins.len() + hashes)
    }
}

/// What the keys that this node has make of a JWT.
pub(super) enum Signature {
    Verified(Verified),
    /// Newer keys of these issuers might verify it.
    Unverified {
        key_id: Option<String>,
        tried: Vec<Tried>,
    },
}

pub(super) fn verify(
    issuers: &[Arc<Issuer>],
    jwt: &str,
    now_ms: u64,
) -> Result<Signature, Refusal> {
    if jwt.len() > MAX_JWT_BYTES {
        return Err(Refusal::TooLarge { bytes: jwt.len() });
    }
    // Until the signature is verified, these only choose the keys and explain a refusal.
    let header = part(jwt, 0)?;
    let claims = part(jwt, 1)?;
    let algorithm = algorithm(&header)?;
    let key_id = header.get("kid").and_then(Value::as_str);

    let mut tried = Vec::new();
    let mut signers = Vec::new();
    for index in possible_issuers(issuers, &claims)? {
        let keys = issuers[index].keys(now_ms);
        tried.push(Tried::new(index, keys.as_ref()));
        if let Some(keys) = keys
            && is_signed(jwt, &keys, algorithm, key_id)?
        {
            signers.push(index);
        }
    }
    let Some(&issuer) = signers.first() else {
        return Ok(Signature::Unverified { key_id: key_id.map(str::to_owned), tried });
    };
    let settings = &issuers[issuer].settings;
    check_audience(settings, &claims)?;
    if signers.len() > 1 {
        let issuers = signers.iter().map(|index| issuers[*index].settings.name.clone()).collect();
        return Err(Refusal::SharedKey { issuers });
    }
    Ok(Signature::Verified(Verified {
        issuer,
        tried,
        subject: claims::values(&claims, "sub").join(", "),
        not_before_ms: time_ms(&claims, "nbf")?.unwrap_or_default(),
        expires_ms: time_ms(&claims, "exp")?.ok_or(Refusal::Claim("exp"))?,
        logins: logins(settings, &claims),
    }))
}

/// The header or the claims. The library can't name an algorithm that it doesn't know, such as `none`.
fn part(jwt: &str, index: usize) -> Result<Object, Refusal> {
    let text = jwt.split('.').nth(index).ok_or(Refusal::Malformed)?;
    let json = URL_SAFE_NO_PAD.decode(text).map_err(|_| Refusal::Malformed)?;
    serde_json::from_slice(&json).map_err(|_| Refusal::Malformed)
}

fn algorithm(header: &Object) -> Result<Algorithm, Refusal> {
    let name = header.get("alg").and_then(Value::as_str).ok_or(Refusal::Malformed)?;
    let known = name.parse::<Algorithm>().ok();
    let asymmetric = known.filter(|algorithm| algorithm.family() != AlgorithmFamily::Hmac);
    asymmetric.ok_or_else(|| Refusal::Algorithm { name: name.to_owned() })
}

/// The places of the issuers with the JWT's URL and audience. If none has that audience, all with
/// the URL are returned, so that the refusal can name the audience of the one that has signed.
fn possible_issuers(issuers: &[Arc<Issuer>], claims: &Object) -> Result<Vec<usize>, Refusal> {
    let url = claims.get("iss").and_then(Value::as_str).ok_or(Refusal::Claim("iss"))?;
    let has_url = |index: &usize| issuers[*index].settings.url == url;
    let has_audience = |index: &usize| check_audience(&issuers[*index].settings, claims).is_ok();
    let mut possible: Vec<usize> = (0..issuers.len()).filter(has_url).collect();
    if possible.is_empty() {
        return Err(Refusal::Issuer { url: url.to_owned() });
    }
    if possible.iter().any(has_audience) {
        possible.retain(has_audience);
    }
    Ok(possible)
}

fn is_signed(
    jwt: &str,
    keys: &KeySet,
    algorithm: Algorithm,
    key_id: Option<&str>,
) -> Result<bool, Refusal> {
    crypto::install();
    let mut only_signature = Validation::new(algorithm);
    only_signature.required_spec_claims.clear();
    only_signature.validate_exp = false;
    only_signature.validate_aud = false;
    for key in keys.candidates(algorithm, key_id) {
        match jsonwebtoken::decode::<IgnoredAny>(jwt, key, &only_signature) {
            Ok(_) => return Ok(true),
            Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
            Err(_) => return Err(Refusal::Malformed),
        }
    }
    Ok(false)
}

/// A JWT whose `aud` names another service is meant for that service, whatever its other claims
/// say (RFC 7519, section 4.1.3).
fn check_audience(settings: &IssuerSettings, claims: &Object) -> Result<(), Refusal> {
    let claim = match &settings.audience_claim {
        Some(claim) if !claims.contains_key("aud") => claim.as_str(),
        _ => "aud",
    };
    let given = claims::values(claims, claim);
    let required = &settings.audience;
    if given.contains(required) || claims::scopes(claims, claim).contains(required) {
        return Ok(());
    }
    Err(Refusal::Audience { claim: claim.to_owned(), given, required: required.clone() })
}

fn logins(settings: &IssuerSettings, claims: &Object) -> Vec<Candidates> {
    let issuer = settings.login_url();
    let mut logins = Vec::new();
    for (index, claim) in settings.claims.iter().enumerate() {
        let hash = |value| Login { issuer: issuer.clone(), claim: claim.clone(), value }.sha256();
        // A login for a whole string of scopes is more specific than one for a single scope.
        for values in [claims::values(claims, claim), claims::scopes(claims, claim)] {
            if !values.is_empty() {
                let hashes = values.into_iter().map(hash).collect();
                logins.push(Candidates { claim: index, hashes });
            }
        }
    }
    logins
}

/// A time is a number of seconds, which may have a fraction (RFC 7519, section 2).
fn time_ms(claims: &Object, name: &'static str) -> Result<Option<u64>, Refusal> {
    let Some(value) = claims.get(name) else { return Ok(None) };
    let seconds = value.as_f64().ok_or(Refusal::Claim(name))?;
    Ok(Some((seconds * 1000.0) as u64))
}
