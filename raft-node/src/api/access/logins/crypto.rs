//! Lets `jsonwebtoken` verify signatures with ring, which TLS uses too. A node signs nothing.
//!
//! This only translates the library's names into ring's. A test fails if an asymmetric algorithm of the
//! library is missing here.

use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind,
    crypto::{CryptoProvider, JwtVerifier, KeyUtils},
    errors::{ErrorKind, Result},
    jwk::Jwk,
    signature::{Error, Verifier},
};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| unsupported(),
    verifier_factory: verifier,
    key_utils: KeyUtils {
        rsa_pub_components_from_private_key: |_| unsupported(),
        rsa_pub_components_from_public_key: |_| unsupported(),
        ec_pub_components_from_private_key: |_, _| unsupported(),
        ed_pub_components_from_private_key: |_, _| unsupported(),
        compute_digest: |_, _| unsupported(),
    },
};

/// Must precede the first verification.
pub(super) fn install() {
    if let Err(installed) = PROVIDER.install_default() {
        assert!(std::ptr::eq(installed, &PROVIDER), "invariant: a node has no other provider");
    }
}

/// Checks that a public key has a size for which signatures can be verified.
pub(super) fn check_size(key: &DecodingKey) -> std::result::Result<(), &'static str> {
    match key.kind() {
        DecodingKeyKind::RsaModulusExponent { n, .. } => match 8 * trimmed(n).len() {
            2048..=8192 => Ok(()),
            _ => Err("an RSA key must have 2,048 to 8,192 bits"),
        },
        // The library describes only points of the curves that it has algorithms for.
        DecodingKeyKind::SecretOrDer(_) => match Jwk::from_decoding_key(key, None) {
            Ok(_) => Ok(()),
            Err(_) => Err("its curve is not supported, or its point has the wrong length"),
        },
    }
}

fn unsupported<T>() -> Result<T> {
    Err(ErrorKind::UnsupportedAlgorithm.into())
}

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    if algorithm.family() != key.family() || key.family() == AlgorithmFamily::Hmac {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    Ok(Box::new(RingVerifier { algorithm: *algorithm, key: key.clone() }))
}

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], given: &Vec<u8>) -> std::result::Result<(), Error> {
        let verified = match self.key.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let parameters = match self.algorithm {
                    Algorithm::RS256 => &signature::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &signature::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &signature::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &signature::RSA_PSS_2048_8192_SHA256,
                    Algorithm::PS384 => &signature::RSA_PSS_2048_8192_SHA384,
                    Algorithm::PS512 => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(Error::new()),
                };
                let key = RsaPublicKeyComponents { n: trimmed(n), e: trimmed(e) };
                key.verify(parameters, message, given)
            }
            DecodingKeyKind::SecretOrDer(point) => {
                let curve: &'static dyn signature::VerificationAlgorithm = match self.algorithm {
                    Algorithm::ES256 => &signature::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &signature::ECDSA_P384_SHA384_FIXED,
                    Algorithm::EdDSA => &signature::ED25519,
                    _ => return Err(Error::new()),
                };
                UnparsedPublicKey::new(curve, point).verify(message, given)
            }
        };
        verified.map_err(|_| Error::new())
    }
}

/// Some providers put a zero byte before a number (RFC 7518, 6.3.1.1), which ring refuses.
fn trimmed(number: &[u8]) -> &[u8] {
    number.strip_prefix(&[0]).unwrap_or(number)
}
