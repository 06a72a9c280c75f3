//! Access control: a cluster's principals, with their rules and tokens.

use std::{fmt, str::FromStr};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use quorate_proto::admin::v1 as wire;
use sha2::{Digest, Sha256};

pub use quorate_proto::admin::v1::{
    CallerRules, CertificateRevocation, ChangeAccessRequest, ChangeAccessResponse,
    ExplainAccessResponse, GetAccessResponse, Principal, Rule as AccessRule, Token as TokenHash,
    WhoAmIResponse,
};

use crate::{
    admin::Admin,
    call::Call,
    client::Client,
    consistency::Consistency,
    errors::{Error, Result},
};

const PREFIX: &str = "qrt_";
const RANDOM_BYTES: usize = 32;
const SUM_BYTES: usize = 4;

/// A secret that authenticates a principal: one of the cluster's tokens, or a JWT from an identity provider.
///
/// The cluster stores only the hashes of its tokens. They begin with `qrt_`, so that tools that look for leaked secrets
/// find them, and end with a checksum, so that a mistyped one is never sent. Only the nodes verify a JWT.
#[derive(Clone, PartialEq, Eq)]
pub struct AccessToken(String);

impl AccessToken {
    /// The longest JWT. It leaves space for the other headers of a call, within HTTP/2's usual 16 KiB.
    pub const MAX_JWT_BYTES: usize = 12 << 10;

    /// Generates a token of 256 random bits.
    #[must_use]
    pub fn generate() -> Self {
        Self::of(rand::random())
    }

    fn of(random: [u8; RANDOM_BYTES]) -> Self {
        let sum = crc32c::crc32c(&random).to_be_bytes();
        Self(format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode([&random[..], &sum].concat())))
    }

    /// Returns the text form, which callers present. Anyone who has it can act as the principal.
    #[must_use]
    pub fn secret(&self) -> &str {
        &self.0
    }

    /// Returns whether it is a JWT.
    #[must_use]
    pub fn is_jwt(&self) -> bool {
        !self.0.starts_with(PREFIX)
    }

    /// Returns the hash that the cluster stores, for [`TokenHash::sha256`].
    #[must_use]
    pub fn sha256(&self) -> [u8; 32] {
        Sha256::digest(&self.0).into()
    }
}

impl fmt::Debug for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AccessToken")
    }
}

impl FromStr for AccessToken {
    type Err = Error;

    /// Reads the text form. White space around it is ignored.
    fn from_str(text: &str) -> Result<Self> {
        let text = text.trim();
        if text.is_empty() {
            return Err(Error::invalid("this is no token: it is empty"));
        }
        let Some(encoded) = text.strip_prefix(PREFIX) else {
            return check_jwt(text).map(|()| Self(text.to_owned()));
        };
        let bytes = URL_SAFE_NO_PAD.decode(encoded).ok();
        let random = bytes.and_then(|bytes| <[u8; RANDOM_BYTES + SUM_BYTES]>::try_from(bytes).ok());
        let random = random.and_then(|bytes| bytes.first_chunk::<RANDOM_BYTES>().copied());
        // The error omits the text, which may be close to a real token.
        random
            .map(Self::of)
            .filter(|token| token.0 == text)
            .ok_or_else(|| Error::invalid("this is no token: a character is wrong or missing"))
    }
}

/// Checks the form of a JWT (RFC 7515, 7.1), so that no other secret is sent by mistake. The signature may be empty,
/// because the nodes name what is wrong with such a token. Errors omit the text.
fn check_jwt(text: &str) -> Result<()> {
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let parts: Vec<&str> = text.split('.').collect();
    let header = URL_SAFE_NO_PAD.decode(parts[0]).unwrap_or_default();
    let is_jwt = parts.len() == 3
        && header.starts_with(b"{")
        && parts.iter().all(|part| part.bytes().all(is_base64));
    if !is_jwt {
        return Err(Error::invalid(format!(
            "this is no token: a character is wrong or missing. A token begins with {PREFIX}, or is a \
             signed JWT with nothing around it"
        )));
    }
    let limit = AccessToken::MAX_JWT_BYTES;
    if text.len() > limit {
        return Err(Error::invalid(format!(
            "this JWT has {} bytes, and the limit is {limit}: let its issuer leave out claims, such as \
             groups",
            text.len()
        )));
    }
    Ok(())
}

impl Client {
    /// Returns the principal that the cluster takes this client for. Needs no permission.
    ///
    /// # Errors
    /// - [`NotAuthenticated`](crate::ErrorKind::NotAuthenticated) if its credentials are missing or invalid
    /// - [`NotAllowed`](crate::ErrorKind::NotAllowed) if its certificate names no existing principal
    pub async fn who_am_i(&self) -> Result<WhoAmIResponse> {
        let any_node = Consistency::eventual();
        let asked =
            self.call(Call::read("WhoAmI", "", &any_node), |transport, to, timeout| async move {
                transport.call(&to, wire::WhoAmIRequest {}, timeout).await
            });
        Ok(asked.await?.0)
    }
}

impl Admin {
    /// Returns the permissions of the principal `name`, or of all principals (`None`). Needs the permission `access`.
    /// The answer has every change that was acknowledged before the call.
    ///
    /// # Errors
    /// - [`Unavailable`](crate::ErrorKind::Unavailable) if this node is behind, or group 0 has no leader
    /// - [`NotAllowed`](crate::ErrorKind::NotAllowed) if no rule allows it
    pub async fn access(&self, name: Option<&str>) -> Result<GetAccessResponse> {
        let request = wire::GetAccessRequest { name: name.unwrap_or_default().to_owned() };
        self.call(request).await
    }

    /// Adds, replaces and removes principals, in one step. Returns when all groups have the change and
    /// every member has confirmed it, or names the members that have not
    /// ([`ChangeAccessResponse::unconfirmed_nodes`]).
    ///
    /// # Errors
    /// - [`NotLeader`](crate::ErrorKind::NotLeader) if this node does not lead group 0
    /// - [`Conflict`](crate::ErrorKind::Conflict) if the table is not of the expected revision
    /// - [`NotAllowed`](crate::ErrorKind::NotAllowed) if the caller would grant permissions that it doesn't hold
    pub async fn change_access(
        &self,
        request: ChangeAccessRequest,
    ) -> Result<ChangeAccessResponse> {
        self.call(request).await
    }

    /// Returns whether the principal `name` may do `action`, and the rule that allows it. `log`:
    /// `None` for actions that concern the cluster.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if there is no such principal or action.
    pub async fn explain_access(
        &self,
        name: &str,
        action: &str,
        log: Option<&str>,
    ) -> Result<ExplainAccessResponse> {
        let request = wire::ExplainAccessRequest {
            name: name.to_owned(),
            action: action.to_owned(),
            log: log.unwrap_or_default().to_owned(),
        };
        self.call(request).await
    }
}
