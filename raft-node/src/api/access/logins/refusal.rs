//! Why a JWT is refused. No message has the token, and anything that it quotes is escaped and short.

use quorate_proto::v1::{ErrorKind, ErrorReason};
use quorate_state_machine::access::PrincipalName;

use super::{issuer::Pending, verify::MAX_JWT_BYTES};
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
    /// No key verifies it, but the node's keys may be outdated.
    KeyPending {
        issuer: String,
        pending: Pending,
    },
    Signature {
        issuers: Vec<String>,
        key_id: Option<String>,
    },
    /// The keys of several issuers verify it.
    SharedKey {
        issuers: Vec<String>,
    },
    Audience {
        claim: String,
        given: Vec<String>,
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
    /// It has a value for none of these claims.
    NoValue {
        issuer: String,
        claims: Vec<String>,
    },
    /// No login matches its values for these claims.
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
                "the JWT has the algorithm {}, which is no supported signature with a public key; \
                 let its issuer sign with another one, such as RS256",
                quoted(name)
            ),
            Self::Claim(name) => {
                format!("the JWT's claim {name} is missing, or has the wrong type")
            }
            Self::Issuer { url } => format!(
                "the JWT's issuer {} is not the url of any entry in this node's auth.issuers",
                quoted(url)
            ),
            Self::KeyPending { issuer, pending } if pending.has_failed => format!(
                "this node lacks the JWT's key, and can't fetch the keys of issuer {issuer}; its \
                 log has the cause. Try again, or ask another node"
            ),
            Self::KeyPending { issuer, .. } => format!(
                "this node lacks the JWT's key, and has yet to fetch the keys of issuer {issuer}. \
                 Try again"
            ),
            Self::Signature { issuers, key_id } => format!(
                "the JWT's signature matches no key of issuer {}{}; get a new token. The node's \
                 log names any key that it can't use",
                issuers.join(" or "),
                key_id
                    .as_ref()
                    .map(|id| format!(" with the id {}", quoted(id)))
                    .unwrap_or_default()
            ),
            Self::SharedKey { issuers } => format!(
                "the JWT's key belongs to the issuers {}, so its logins can't be told apart. An \
                 administrator has to give each its own keys or audience in auth.issuers",
                issuers.join(" and ")
            ),
            Self::Audience { claim, given, required } if given.is_empty() => format!(
                "the JWT's claim {claim} is missing, but this cluster requires the audience \
                 {required:?}. If the issuer puts it into another claim, name that as \
                 audience_claim in auth.issuers"
            ),
            Self::Audience { claim, given, required } => format!(
                "the JWT's audience is {}, but this cluster requires {required:?} in the claim \
                 {claim}",
                quoted(&given.join(", "))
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
            Self::NoValue { issuer, claims } => format!(
                "the JWT is valid, but has no text, whole number or boolean in {}, so no login \
                 can match. Check the claims of issuer {issuer} in auth.issuers",
                claims.join(" or ")
            ),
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
