//! A call's credentials: a certificate, or a token in the header `authorization`.

use quorate_proto::{
    ACTING_FOR, ACTING_FOR_CERTIFICATE, REDIRECT, TOPIC_STEP,
    v1::{ErrorKind, ErrorReason},
};
use quorate_state_machine::access::PrincipalName;
use quorate_tls::net::line::Progress;
use quorate_tls::presented::{CertificateId, Presented};
use sha2::{Digest, Sha256};
use tonic::{Extensions, Request, metadata::MetadataMap};

use super::{
    super::errors::ApiError,
    logins::Jwt,
    table::{KnownToken, Table},
    uses::{Use, Uses, is_time_to_note},
};
use crate::{
    api::relay::{InProcess, Relayed},
    connections::{ClientInfo, secure::Peer},
    runtime::{self, Instant},
};

/// Credentials that are not checked yet. A stream keeps them, and authorizes each request separately.
#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The other end of the connection, with its certificate.
    peer: Option<Peer>,
    /// When a call with a token began.
    began: Option<Instant>,
    /// The token's hash. `Err`: the header holds none.
    token: Option<Result<[u8; 32], ()>>,
    /// The token itself, if it has the form of a JWT.
    jwt: Option<Jwt>,
    /// The principal for which the caller wants to act. `Err`: the header names none.
    acting_for: Option<Result<PrincipalName, ()>>,
    /// The certificate that this principal has presented to the caller.
    acting_for_certificate: Option<Result<Presented, ()>>,
    pub(super) relayed: Option<Relayed>,
    pub(super) wants_redirects: bool,
    /// The header [`TOPIC_STEP`], which anybody can send.
    pub(super) claims_step: bool,
    is_in_process: bool,
    /// The line on which the call has arrived, if that is a real connection.
    pub(super) line: Option<Progress>,
}

fn not_authenticated(why: &str) -> ApiError {
    ApiError::of(ErrorKind::NotAuthenticated, why)
}

/// The command names another profile, because the caller's own credentials can't issue a token.
fn expired_token(principal: &PrincipalName) -> ApiError {
    let separator = if principal.as_str().starts_with('-') { "-- " } else { "" };
    not_authenticated(&format!(
        "the token has expired; an administrator can write a new one to its file with `quorate \
         --profile ADMIN_PROFILE --no-env access token --save FILE {separator}{principal}`"
    ))
    .with_reason(ErrorReason::ExpiredToken)
}

impl Credentials {
    /// The credentials of a request.
    #[must_use]
    pub fn of<T>(request: &Request<T>) -> Self {
        Self::of_parts(request.metadata(), request.extensions())
    }

    /// The credentials of a call. They stay with it, so that its token is hashed once.
    pub(in crate::api) fn of_call<B>(call: &mut http::Request<B>) -> &Self {
        let metadata = MetadataMap::from_headers(std::mem::take(call.headers_mut()));
        let credentials = Self::of_parts(&metadata, call.extensions());
        *call.headers_mut() = metadata.into_headers();
        call.extensions_mut().get_or_insert(credentials)
    }

    /// Not generic, so that it is compiled once for all types of requests.
    fn of_parts(metadata: &MetadataMap, extensions: &Extensions) -> Self {
        if let Some(known) = extensions.get::<Self>() {
            return known.clone();
        }
        let connection = extensions.get::<ClientInfo>();
        let peer = connection.map(|info| info.peer.clone());
        let line = connection.map(|info| info.progress.clone());
        let text = metadata.get("authorization").map(|header| {
            let header = header.to_str().map_err(drop)?;
            let (scheme, token) = header.split_once(' ').ok_or(())?;
            let bearer = scheme.eq_ignore_ascii_case("bearer");
            bearer.then(|| token.trim()).ok_or(())
        });
        let token = text.map(|text| text.map(|text| <[u8; 32]>::from(Sha256::digest(text))));
        let jwt = match (text, token) {
            (Some(Ok(text)), Some(Ok(hash))) => Jwt::of(text, hash),
            _ => None,
        };
        let acting_for = metadata
            .get(ACTING_FOR)
            .map(|header| PrincipalName::new(header.to_str().map_err(drop)?).map_err(drop));
        let acting_for_certificate = acting_for
            .as_ref()
            .and_then(|_| metadata.get(ACTING_FOR_CERTIFICATE))
            .map(|header| header.to_str().map_err(drop)?.parse::<Presented>().map_err(drop));
        let began = token.is_some().then(runtime::now);
        let relayed = Relayed::of(metadata);
        let wants_redirects = metadata.contains_key(REDIRECT);
        Self {
            peer,
            began,
            token,
            jwt,
            acting_for,
            acting_for_certificate,
            relayed,
            wants_redirects,
            claims_step: metadata.contains_key(TOPIC_STEP),
            is_in_process: extensions.get::<InProcess>().is_some(),
            line,
        }
    }

    pub(super) fn peer(&self) -> Option<&Peer> {
        self.peer.as_ref()
    }

    /// The id of the connection's certificate, if that names a principal.
    pub(super) fn certificate_id(&self) -> Option<CertificateId> {
        Some(self.peer()?.client_certificate()?.presented.id)
    }

    /// The certificate of the principal for which the caller wants to act, if it names one.
    pub(super) fn acting_for_certificate(&self) -> Result<Option<Presented>, ApiError> {
        let wrong =
            |()| not_authenticated(&format!("the header `{ACTING_FOR_CERTIFICATE}` is invalid"));
        self.acting_for_certificate.transpose().map_err(wrong)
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

    /// Its JWT. Any text can be a token of the cluster, so a known one is no JWT.
    pub(super) fn jwt(&self, table: &Table) -> Option<&Jwt> {
        self.jwt.as_ref().filter(|_| self.has_unknown_token(table))
    }

    /// Whether its token has the form of a JWT.
    pub(super) fn may_have_jwt(&self) -> bool {
        self.jwt.is_some()
    }

    /// Whether the caller is a node of the cluster.
    pub(super) fn is_node(&self, table: &Table) -> bool {
        self.is_in_process || table.node_token.is_some_and(|known| self.has_token(known))
    }

    /// Whether the connection has a certificate of this cluster, or the call has the nodes' secret.
    pub(super) fn is_certified_or_node(&self, table: &Table) -> bool {
        self.peer().is_some_and(Peer::has_certificate) || self.is_node(table)
    }

    /// Whether the call is a stream that has merely outlasted its token's replacement. A program that renews
    /// its tokens on a schedule leaves such streams behind, and opens new ones when they are refused.
    fn has_outlasted(&self, token: &KnownToken, now_ms: u64) -> bool {
        let age_ms = self.began.map_or(0, |began| began.elapsed().as_millis() as u64);
        let began_ms = now_ms.saturating_sub(age_ms);
        let lifetime = token.lifetime;
        if lifetime.ends_ms <= now_ms {
            return began_ms < lifetime.ends_ms;
        }
        token.has_successor && lifetime.is_short() && began_ms < lifetime.warns_from_ms()
    }

    /// The principal of a caller without a JWT. A token takes precedence over a certificate, which may belong
    /// to the machine rather than the program.
    pub(super) fn principal(
        &self,
        table: &Table,
        uses: &Uses,
        now_ms: u64,
    ) -> Result<PrincipalName, ApiError> {
        match (&self.token, self.peer().and_then(Peer::client_certificate)) {
            (Some(Ok(hash)), _) => {
                let Some(token) = table.tokens.get(hash) else {
                    uses.note_unknown_token(*hash, now_ms);
                    return Err(not_authenticated(
                        "the token is not known: it was revoked, or mistyped",
                    ));
                };
                let is_due = token.lifetime.warns_from_ms() <= now_ms;
                let is_ignored = is_due && self.has_outlasted(token, now_ms);
                if !is_ignored && is_time_to_note(&token.noted_ms, now_ms) {
                    uses.note(Use::of_token(&token.principal, *hash, token.lifetime, now_ms));
                }
                if token.lifetime.ends_ms <= now_ms {
                    return Err(expired_token(&token.principal));
                }
                Ok(token.principal.clone())
            }
            (Some(Err(())), _) => Err(not_authenticated(
                "the header `authorization` has to be `Bearer` with a token after it",
            )),
            (None, Some(certificate)) => Ok(certificate.principal.clone()),
            (None, None) => Err(not_authenticated(
                "this cluster requires authentication: present a client certificate, or a token \
                 in the header `authorization`",
            )),
        }
    }
}
