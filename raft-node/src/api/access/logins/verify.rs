//! Checks what never changes about a JWT: its algorithm, its issuer, its signature and its audience.
//!
//! The library would compare times with the machine's clock, and only once. So they are returned instead.

use std::sync::{Arc, Weak};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, Validation, errors::ErrorKind};
use quorate_proto::admin::v1::Login;
use serde_json::{Map, Value};

use super::{Refusal, crypto, issuer::Issuer, keys::KeySet};
use crate::config::IssuerSettings;

/// With the other headers of a call, this fits into the 16 KiB that HTTP/2 servers accept.
pub(super) const MAX_JWT_BYTES: usize = 12 << 10;

/// What a cached JWT takes in addition to its subject and its hashes.
const OVERHEAD_BYTES: usize = 320;

type Object = Map<String, Value>;

/// A JWT that a configured issuer has signed for this cluster.
#[derive(Debug)]
pub(super) struct Verified {
    /// Its place in the settings.
    pub issuer: usize,
    /// The keys that have verified it.
    pub keys: Weak<KeySet>,
    pub subject: String,
    pub not_before_ms: u64,
    pub expires_ms: u64,
    /// For each of the issuer's claims, the hashes of the logins that its values would match.
    pub logins: Vec<Vec<[u8; 32]>>,
}

impl Verified {
    /// About how much memory it takes.
    pub(super) fn bytes(&self) -> usize {
        let hashes: usize = self.logins.iter().map(Vec::capacity).sum();
        OVERHEAD_BYTES + self.subject.len() + 32 * hashes
    }
}

pub(super) fn verify(issuers: &[Arc<Issuer>], jwt: &str, now_ms: u64) -> Result<Verified, Refusal> {
    if jwt.len() > MAX_JWT_BYTES {
        return Err(Refusal::TooLarge { bytes: jwt.len() });
    }
    // Until the signature is verified, these only choose the key and explain a refusal.
    let header = part(jwt, 0)?;
    let unverified = part(jwt, 1)?;
    let algorithm = algorithm(&header)?;
    let url = unverified.get("iss").and_then(Value::as_str).ok_or(Refusal::Claim("iss"))?;
    let index = issuers.iter().position(|issuer| issuer.settings.url == url);
    let index = index.ok_or_else(|| Refusal::Issuer { url: url.to_owned() })?;
    let issuer = &issuers[index];
    let settings = &issuer.settings;
    let key_id = header.get("kid").and_then(Value::as_str);
    let keys = issuer.keys(now_ms).ok_or_else(|| issuer.miss(key_id, None))?;

    crypto::install();
    let validation = validation(settings, algorithm);
    for key in keys.candidates(algorithm, key_id) {
        let error = match jsonwebtoken::decode::<Object>(jwt, key, &validation) {
            Ok(token) => return verified(index, settings, &keys, &token.claims),
            Err(error) => error,
        };
        return Err(match error.kind() {
            ErrorKind::InvalidSignature => continue,
            ErrorKind::MissingRequiredClaim(claim) if claim == "aud" => Refusal::Claim("aud"),
            ErrorKind::InvalidAudience => Refusal::Audience {
                given: unverified.get("aud").map(Value::to_string).unwrap_or_default(),
                required: settings.audience.clone(),
            },
            _ => Refusal::Malformed,
        });
    }
    match key_id {
        Some(id) if keys.has(id) => Err(Refusal::Signature { issuer: settings.name.clone() }),
        _ => Err(issuer.miss(key_id, Some(&keys))),
    }
}

/// The header or the claims. The library can't name an algorithm that it doesn't know, such as `none`.
fn part(jwt: &str, index: usize) -> Result<Object, Refusal> {
    let text = jwt.split('.').nth(index).ok_or(Refusal::Malformed)?;
    let json = URL_SAFE_NO_PAD.decode(text).map_err(|_| Refusal::Malformed)?;
    serde_json::from_slice(&json).map_err(|_| Refusal::Malformed)
}

fn algorithm(header: &Object) -> Result<Algorithm, Refusal> {
    match header.get("alg").and_then(Value::as_str).ok_or(Refusal::Malformed)? {
        "RS256" => Ok(Algorithm::RS256),
        "PS256" => Ok(Algorithm::PS256),
        "ES256" => Ok(Algorithm::ES256),
        "EdDSA" => Ok(Algorithm::EdDSA),
        other => Err(Refusal::Algorithm { name: other.to_owned() }),
    }
}

fn validation(settings: &IssuerSettings, algorithm: Algorithm) -> Validation {
    let mut validation = Validation::new(algorithm);
    validation.set_required_spec_claims(&["iss", "aud"]);
    validation.set_issuer(&[&settings.url]);
    validation.set_audience(&[&settings.audience]);
    validation.validate_exp = false;
    validation.validate_nbf = false;
    validation
}

fn verified(
    issuer: usize,
    settings: &IssuerSettings,
    keys: &Arc<KeySet>,
    claims: &Object,
) -> Result<Verified, Refusal> {
    let hashes = |claim: &String| -> Vec<[u8; 32]> {
        let values = match claims.get(claim) {
            Some(Value::Array(values)) => values.as_slice(),
            Some(value) => std::slice::from_ref(value),
            None => &[],
        };
        let login = |value: &str| Login {
            issuer: settings.url.clone(),
            claim: claim.clone(),
            value: value.to_owned(),
        };
        values.iter().filter_map(Value::as_str).map(|value| login(value).sha256()).collect()
    };
    Ok(Verified {
        issuer,
        keys: Arc::downgrade(keys),
        subject: claims.get("sub").and_then(Value::as_str).unwrap_or_default().to_owned(),
        not_before_ms: time_ms(claims, "nbf")?.unwrap_or_default(),
        expires_ms: time_ms(claims, "exp")?.ok_or(Refusal::Claim("exp"))?,
        logins: settings.claims.iter().map(hashes).collect(),
    })
}

/// A time is a number of seconds, which may have a fraction (RFC 7519, section 2).
fn time_ms(claims: &Object, name: &'static str) -> Result<Option<u64>, Refusal> {
    let Some(value) = claims.get(name) else { return Ok(None) };
    let seconds = value.as_f64().ok_or(Refusal::Claim(name))?;
    Ok(Some((seconds * 1000.0) as u64))
}
