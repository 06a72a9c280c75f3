//! A provider's public keys, from its JWK set (RFC 7517).

use jsonwebtoken::{
    Algorithm, DecodingKey,
    jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, PublicKeyUse},
};
use serde::Deserialize as _;
use serde_json::Value;

/// A token without a `kid` is tried with each key, so their number is bounded.
const MAX_KEYS: usize = 256;

struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
}

impl Key {
    /// `None` for a key that can verify no accepted token. A set may have such keys next to the others.
    fn parse(entry: &Value) -> Option<Self> {
        let jwk = Jwk::deserialize(entry).ok()?;
        let common = &jwk.common;
        if common.public_key_use.as_ref().is_some_and(|it| *it != PublicKeyUse::Signature) {
            return None;
        }
        let mut algorithms = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => vec![Algorithm::RS256, Algorithm::PS256],
            AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => {
                vec![Algorithm::ES256]
            }
            AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
                vec![Algorithm::EdDSA]
            }
            _ => return None,
        };
        if let Some(only) = common.key_algorithm {
            algorithms.retain(|algorithm| KeyAlgorithm::from(*algorithm) == only);
        }
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        (!algorithms.is_empty()).then(|| Self { id: common.key_id.clone(), algorithms, key })
    }
}

/// The usable keys of a set.
pub(super) struct KeySet {
    keys: Vec<Key>,
    /// As the provider has published it.
    pub document: Value,
}

impl KeySet {
    pub(super) fn parse(document: Value) -> Result<Self, String> {
        let entries = document["keys"].as_array();
        let entries = entries.ok_or("it is no JWK set, because it has no list \"keys\"")?;
        let keys: Vec<_> = entries.iter().filter_map(Key::parse).collect();
        if keys.len() > MAX_KEYS {
            return Err(format!("it has {} keys, and the limit is {MAX_KEYS}", keys.len()));
        }
        Ok(Self { keys, document })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Whether a key has this id.
    pub(super) fn has(&self, id: &str) -> bool {
        self.keys.iter().any(|key| key.id.as_deref() == Some(id))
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
