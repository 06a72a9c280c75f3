//! A provider's public keys, from its JWK set (RFC 7517).

use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey,
    jwk::{Jwk, KeyAlgorithm, PublicKeyUse},
};
use serde::Deserialize as _;
use serde_json::Value;

use super::{crypto, refusal::quoted};

/// A token without a `kid` is tried with each key, so their number is bounded.
const MAX_KEYS: usize = 256;

/// The fields of a public key that are in base64.
const NUMBERS: [&str; 4] = ["n", "e", "x", "y"];

struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

impl Key {
    /// The error says why the key can verify no token.
    fn parse(entry: &Value) -> Result<Self, &'static str> {
        let jwk = Jwk::deserialize(without_padding(entry)).map_err(|_| "it is no JWK")?;
        let common = &jwk.common;
        if common.public_key_use.as_ref().is_some_and(|it| *it != PublicKeyUse::Signature) {
            return Err("it is not for signatures");
        }
        let key = DecodingKey::from_jwk(&jwk);
        let key = key.map_err(|_| "its type is not supported, or its numbers are not in base64")?;
        let family = key.family();
        if family == AlgorithmFamily::Hmac {
            return Err("it is a shared secret, with which every reader could sign tokens");
        }
        crypto::check_size(&key)?;
        let mut algorithms = family.algorithms().to_vec();
        if let Some(only) = common.key_algorithm {
            algorithms.retain(|algorithm| KeyAlgorithm::from(*algorithm) == only);
        }
        if algorithms.is_empty() {
            return Err("its algorithm is not supported for this type of key");
        }
        Ok(Self { id: common.key_id.clone(), algorithms, key })
    }
}

/// RFC 7518 prescribes the URL alphabet without padding, but some providers use plain base64.
fn without_padding(entry: &Value) -> Value {
    let mut entry = entry.clone();
    for name in NUMBERS {
        if let Some(Value::String(number)) = entry.get_mut(name) {
            *number = number.trim_end_matches('=').replace('+', "-").replace('/', "_");
        }
    }
    entry
}

/// The usable keys of a set.
pub(super) struct KeySet {
    keys: Vec<Key>,
    /// A sentence for each other key, up to [`MAX_KEYS`].
    pub dropped: Vec<String>,
    /// As the provider has published it.
    pub document: Value,
}

impl KeySet {
    pub(super) fn parse(document: Value) -> Result<Self, String> {
        let entries = document["keys"].as_array();
        let entries = entries.ok_or("it is no JWK set, because it has no list \"keys\"")?;
        let mut keys = Vec::new();
        let mut dropped = Vec::new();
        for (index, entry) in entries.iter().enumerate() {
            match Key::parse(entry) {
                Ok(key) => keys.push(key),
                Err(_) if dropped.len() == MAX_KEYS => {}
                Err(why) => {
                    let place = || format!("number {}", index + 1);
                    let name = entry["kid"].as_str().map_or_else(place, quoted);
                    dropped.push(format!("its key {name} is ignored, because {why}"));
                }
            }
        }
        if keys.len() > MAX_KEYS {
            return Err(format!("it has {} keys, and the limit is {MAX_KEYS}", keys.len()));
        }
        Ok(Self { keys, dropped, document })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The keys that may have signed a token with this algorithm and this `kid`.
    pub(super) fn candidates(
        &self,
        algorithm: Algorithm,
        id: Option<&str>,
    ) -> impl Iterator<Item = &DecodingKey> {
        let is_named =
            move |key: &&Key| id.is_none() || key.id.is_none() || key.id.as_deref() == id;
        let fits = move |key: &&Key| key.algorithms.contains(&algorithm);
        self.keys.iter().filter(is_named).filter(fits).map(|key| &key.key)
    }
}
