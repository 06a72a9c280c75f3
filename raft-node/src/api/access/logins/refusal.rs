//! Why a JWT is refused. No message has the token, and anything that it quotes is escaped and short.

use quorate_proto::v1::{ErrorKind, ErrorReason};
use quorate_state_machine::access::PrincipalName;

use super::verify::MAX_JWT_BYTES;
use crate::api::errors::ApiError;

/// The most characters that a message quotes from one field of a token.
const MAX_QUOTED: usize = 200;

/// The most principals that a message names.
const MAX_NAMED: usize = 10;

#[derive(Debug, PartialEq, Eq)]
pub(in crate::api::access) enum Refusal {
    TooLarge {
        bytes: usize,
    },
    Malformed,
    Algorithm {
        name: String,
    },
    /// A required claim is missing, or a claim has the wrong type.
    Claim(&'static str),
    Issuer {
        url: String,
    },
    /// The node can't tell yet. `may_arrive`: it has not tried in vain to fetch this key.
    KeyPending {
        issuer: String,
        has_failed: bool,
        may_arrive: bool,
    },
    UnknownKey {
        issuer: String,
        key_id: Option<String>,
    },
    Signature {
        issuer: String,
    },
    Audience {
        given: String,
        required: String,
    },
    Expired {
        at_ms: u64,
        now_ms: u64,
        skew_s: u64,
    },
    Early {
        from_ms: u64,
        now_ms: u64,
        skew_s: u64,
    },
    NoLogin {
        issuer: String,
        claims: Vec<String>,
        subject: String,
    },
    Ambiguous {
        claim: String,
        principals: Vec<PrincipalName>,
    },
}

pub(super) fn quoted(text: &str) -> String {
    let start: String = text.chars().take(MAX_QUOTED).collect();
    let rest = if start.len() < text.len() { "..." } else { "" };
    format!("{start:?}{rest}")
}

/// A time to the second, in UTC.
pub(super) fn time(unix_ms: u64) -> String {
    let seconds = (unix_ms / 1000).cast_signed();
    jiff::Timestamp::from_second(seconds)
        .map_or_else(|_| format!("{seconds} s"), |it| it.to_string())
}

fn clock(now_ms: u64, skew_s: u64) -> String {
    format!("this node's time is {}, and it allows {skew_s} s of clock error", time(now_ms))
}

impl Refusal {
    fn message(&self) -> String {
        match self {
            Self::TooLarge { bytes } => {
                format!("the JWT has {bytes} bytes, and the limit is {MAX_JWT_BYTES}")
            }
            Self::Malformed => {
                "the token is neither known nor a well-formed JWT: it was revoked, or mistyped"
                    .into()
            }
            Self::Algorithm { name } => format!(
                "the JWT has the algorithm {}; only RS256, PS256, ES256 and EdDSA are accepted",
                quoted(name)
            ),
            Self::Claim(name) => {
                format!("the JWT's claim {name} is missing, or has the wrong type")
            }
            Self::Issuer { url } => format!(
                "the JWT's issuer {} is not the url of any entry in this node's auth.issuers",
                quoted(url)
            ),
            Self::KeyPending { issuer, has_failed: true, .. } => format!(
                "this node lacks the JWT's key, and can't fetch the keys of issuer {issuer}; its \
                 log has the cause. Try again, or ask another node"
            ),
            Self::KeyPending { issuer, .. } => format!(
                "this node lacks the JWT's key, and has yet to fetch the keys of issuer {issuer}. \
                 Try again"
            ),
            Self::UnknownKey { issuer, key_id: Some(id) } => format!(
                "the JWT's key {} is not among the signing keys of issuer {issuer}; get a new token",
                quoted(id)
            ),
            Self::UnknownKey { issuer, key_id: None } | Self::Signature { issuer } => {
                format!("the JWT's signature matches no key of issuer {issuer}")
            }
            Self::Audience { given, required } => format!(
                "the JWT's audience is {}, but this cluster requires {required:?}",
                quoted(&given.replace('"', ""))
            ),
            Self::Expired { at_ms, now_ms, skew_s } => format!(
                "the token has expired: the JWT was valid until {}; {}. Get a new one from its issuer",
                time(*at_ms),
                clock(*now_ms, *skew_s)
            ),
            Self::Early { from_ms, now_ms, skew_s } => {
                format!(
                    "the JWT is not valid before {}; {}",
                    time(*from_ms),
                    clock(*now_ms, *skew_s)
                )
            }
            Self::NoLogin { issuer, claims, subject } => format!(
                "the JWT of subject {} is valid, but no principal has a login for its {}. An \
                 administrator can add one with `quorate --profile ADMIN_PROFILE --no-env access \
                 add NAME --login {issuer}:{}=VALUE`",
                quoted(subject),
                claims.join(" or "),
                claims.first().map_or("CLAIM", String::as_str),
            ),
            Self::Ambiguous { claim, principals } => {
                let names: Vec<_> =
                    principals.iter().take(MAX_NAMED).map(|it| it.as_str()).collect();
                format!(
                    "the JWT's claim {claim} matches logins of {} principals ({}), but a call has \
                     only one. An administrator can add a login for a claim that comes earlier in \
                     auth.issuers, such as sub",
                    principals.len(),
                    names.join(", ")
                )
            }
        }
    }
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let message = refusal.message();
        match refusal {
            Refusal::KeyPending { .. } => Self::of(ErrorKind::Unavailable, message),
            Refusal::Expired { .. } => Self::of(ErrorKind::NotAuthenticated, message)
                .with_reason(ErrorReason::ExpiredToken),
            _ => Self::of(ErrorKind::NotAuthenticated, message),
        }
    }
}
