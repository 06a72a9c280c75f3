//! A call's credentials: a certificate, or a token in the header `authorization`.

use quorate_proto::{ACTING_FOR, v1::ErrorKind};
use quorate_state_machine::access::PrincipalName;
use sha2::{Digest, Sha256};
use tonic::{Extensions, Request, metadata::MetadataMap};

use super::{super::errors::ApiError, table::Table};
use crate::{api::relay::Relayed, connections::ClientInfo};

/// Credentials that are not checked yet. A stream keeps them, and authorizes each request separately.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The principal that the connection's certificate names.
    certificate: Option<PrincipalName>,
    /// The token's hash. `Err`: the header holds none.
    token: Option<Result<[u8; 32], ()>>,
    /// The principal for which the caller wants to act. `Err`: the header names none.
    acting_for: Option<Result<PrincipalName, ()>>,
    pub(super) relayed: Option<Relayed>,
}

fn not_authenticated(why: &str) -> ApiError {
    ApiError::of(ErrorKind::NotAuthenticated, why)
}

impl Credentials {
    /// The credentials of a request.
    #[must_use]
    pub fn of<T>(request: &Request<T>) -> Self {
        Self::of_parts(request.metadata(), request.extensions())
    }

    /// Not generic, so that it is compiled once for all types of requests.
    fn of_parts(metadata: &MetadataMap, extensions: &Extensions) -> Self {
        let info = extensions.get::<ClientInfo>();
        let certificate = info.and_then(|info| info.peer.principal());
        let token = metadata.get("authorization").map(|header| {
            let header = header.to_str().map_err(drop)?;
            let (scheme, token) = header.split_once(' ').ok_or(())?;
            let bearer = scheme.eq_ignore_ascii_case("bearer");
            bearer.then(|| Sha256::digest(token.trim()).into()).ok_or(())
        });
        let acting_for = metadata
            .get(ACTING_FOR)
            .map(|header| PrincipalName::new(header.to_str().map_err(drop)?).map_err(drop));
        Self { certificate, token, acting_for, relayed: Relayed::of(metadata) }
    }

    /// The principal for which the caller wants to act, if any.
    pub(super) fn acting_for(&self) -> Result<Option<PrincipalName>, ApiError> {
        let wrong =
            |()| not_authenticated(&format!("the header `{ACTING_FOR}` names no principal"));
        self.acting_for.clone().transpose().map_err(wrong)
    }

    /// The principal whose call another node relays.
    pub(super) fn relayed_for(&self, table: &Table) -> Result<Option<PrincipalName>, ApiError> {
        if self.relayed.is_some() && self.is_node(table) { self.acting_for() } else { Ok(None) }
    }

    /// Whether it presents the token with this hash.
    pub(super) fn has_token(&self, hash: [u8; 32]) -> bool {
        self.token == Some(Ok(hash))
    }

    /// The hash of its token.
    pub(super) fn token(&self) -> Option<[u8; 32]> {
        self.token?.ok()
    }

    /// Whether it presents a token that `table` lacks.
    pub(super) fn has_unknown_token(&self, table: &Table) -> bool {
        matches!(&self.token, Some(Ok(hash)) if !table.tokens.contains_key(hash))
    }

    /// Whether the caller is a node of the cluster.
    pub(super) fn is_node(&self, table: &Table) -> bool {
        matches!((&self.token, table.node_token), (Some(Ok(shown)), Some(known)) if *shown == known)
    }

    /// The authenticated principal. A token takes precedence over a certificate, which may belong
    /// to the machine rather than the program.
    pub(super) fn principal(&self, table: &Table, now_ms: u64) -> Result<PrincipalName, ApiError> {
        match (&self.token, &self.certificate) {
            (Some(Ok(hash)), _) => match table.tokens.get(hash) {
                Some((name, expires)) if now_ms < expires.0 => Ok(name.clone()),
                Some(_) => Err(not_authenticated(
                    "the token has expired; `quorate access token` issues a new one",
                )),
                None => {
                    Err(not_authenticated("the token is not known: it was revoked, or mistyped"))
                }
            },
            (Some(Err(())), _) => Err(not_authenticated(
                "the header `authorization` has to be `Bearer` with a token after it",
            )),
            (None, Some(name)) => Ok(name.clone()),
            (None, None) => Err(not_authenticated(
                "this cluster requires authentication: present a client certificate, or a token \
                 in the header `authorization`",
            )),
        }
    }
}
