//! Keys that sign JWTs. This shares no code with the nodes' verifier.

use std::sync::Arc;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use ring::{
    hmac,
    rand::{self, SystemRandom},
    rsa,
    signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _, RsaKeyPair},
};
use serde_json::{Value, json};

/// ring can't generate RSA keys, so all of them are this one, in PKCS#8. It protects nothing.
const RSA_KEY: &str = include_str!("rsa-test-key.txt");

/// The `alg` of a token. Nodes refuse the last two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    Rs256,
    Rs384,
    Rs512,
    Ps256,
    Ps384,
    Ps512,
    Es256,
    Es384,
    EdDsa,
    Hs256,
    None,
}

impl Algorithm {
    /// Those with a public key.
    pub const ASYMMETRIC: [Self; 9] = [
        Self::Rs256,
        Self::Rs384,
        Self::Rs512,
        Self::Ps256,
        Self::Ps384,
        Self::Ps512,
        Self::Es256,
        Self::Es384,
        Self::EdDsa,
    ];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Rs256 => "RS256",
            Self::Rs384 => "RS384",
            Self::Rs512 => "RS512",
            Self::Ps256 => "PS256",
            Self::Ps384 => "PS384",
            Self::Ps512 => "PS512",
            Self::Es256 => "ES256",
            Self::Es384 => "ES384",
            Self::EdDsa => "EdDSA",
            Self::Hs256 => "HS256",
            Self::None => "none",
        }
    }
}

enum Secret {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
    Shared([u8; 32]),
    None,
}

/// A key for one algorithm.
#[derive(Clone)]
pub struct Key {
    /// The `kid` of its tokens.
    pub id: String,
    algorithm: Algorithm,
    secret: Arc<Secret>,
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn random() -> [u8; 32] {
    rand::generate(&SystemRandom::new()).expect("the system has random numbers").expose()
}

impl Key {
    /// A key with a new id, which no issuer publishes.
    #[must_use]
    pub fn new(algorithm: Algorithm) -> Self {
        let secret = match algorithm {
            Algorithm::Rs256
            | Algorithm::Rs384
            | Algorithm::Rs512
            | Algorithm::Ps256
            | Algorithm::Ps384
            | Algorithm::Ps512 => {
                let der = STANDARD.decode(RSA_KEY.replace('\n', "")).expect("Base64");
                Secret::Rsa(RsaKeyPair::from_pkcs8(&der).expect("an RSA key"))
            }
            Algorithm::Es256 | Algorithm::Es384 => {
                let curve = match algorithm {
                    Algorithm::Es256 => &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
                    _ => &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
                };
                let source = SystemRandom::new();
                let der = EcdsaKeyPair::generate_pkcs8(curve, &source).expect("a new key");
                let pair = EcdsaKeyPair::from_pkcs8(curve, der.as_ref(), &source);
                Secret::Ecdsa(pair.expect("a valid key"))
            }
            Algorithm::EdDsa => {
                let pair = Ed25519KeyPair::from_seed_unchecked(&random());
                Secret::Ed25519(pair.expect("any seed is valid"))
            }
            Algorithm::Hs256 => Secret::Shared(random()),
            Algorithm::None => Secret::None,
        };
        Self { id: encode(&random()[..9]), algorithm, secret: Arc::new(secret) }
    }

    /// Its entry in a JWK set.
    #[must_use]
    pub fn jwk(&self) -> Value {
        let mut jwk = match &*self.secret {
            Secret::Rsa(pair) => {
                let public = rsa::PublicKeyComponents::<Vec<u8>>::from(pair.public());
                json!({ "kty": "RSA", "n": encode(public.n), "e": encode(public.e) })
            }
            Secret::Ecdsa(pair) => {
                // The first byte says that both coordinates follow.
                let point = &pair.public_key().as_ref()[1..];
                let (x, y) = point.split_at(point.len() / 2);
                let curve = format!("P-{}", 8 * x.len());
                json!({ "kty": "EC", "crv": curve, "x": encode(x), "y": encode(y) })
            }
            Secret::Ed25519(pair) => {
                json!({ "kty": "OKP", "crv": "Ed25519", "x": encode(pair.public_key()) })
            }
            Secret::Shared(secret) => json!({ "kty": "oct", "k": encode(secret) }),
            Secret::None => json!({}),
        };
        jwk["kid"] = self.id.as_str().into();
        jwk["alg"] = self.algorithm.name().into();
        jwk["use"] = "sig".into();
        jwk
    }

    /// A JWT with these claims.
    #[must_use]
    pub fn sign(&self, claims: &Value) -> String {
        let header = json!({ "alg": self.algorithm.name(), "kid": self.id, "typ": "JWT" });
        self.sign_with_header(&header, claims)
    }

    /// The same with any header.
    #[must_use]
    pub fn sign_with_header(&self, header: &Value, claims: &Value) -> String {
        let message = format!("{}.{}", encode(header.to_string()), encode(claims.to_string()));
        format!("{message}.{}", encode(self.signature(message.as_bytes())))
    }

    fn signature(&self, message: &[u8]) -> Vec<u8> {
        let source = SystemRandom::new();
        match &*self.secret {
            Secret::Rsa(pair) => {
                let padding: &'static dyn signature::RsaEncoding = match self.algorithm {
                    Algorithm::Ps256 => &signature::RSA_PSS_SHA256,
                    Algorithm::Ps384 => &signature::RSA_PSS_SHA384,
                    Algorithm::Ps512 => &signature::RSA_PSS_SHA512,
                    Algorithm::Rs384 => &signature::RSA_PKCS1_SHA384,
                    Algorithm::Rs512 => &signature::RSA_PKCS1_SHA512,
                    _ => &signature::RSA_PKCS1_SHA256,
                };
                let mut out = vec![0; pair.public().modulus_len()];
                pair.sign(padding, &source, message, &mut out).expect("a signature");
                out
            }
            Secret::Ecdsa(pair) => {
                pair.sign(&source, message).expect("a signature").as_ref().to_vec()
            }
            Secret::Ed25519(pair) => pair.sign(message).as_ref().to_vec(),
            Secret::Shared(secret) => {
                hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message).as_ref().to_vec()
            }
            Secret::None => Vec::new(),
        }
    }
}
