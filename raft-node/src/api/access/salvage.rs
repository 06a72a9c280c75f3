//! Access control on a node that is being salvaged.
//!
//! Its table of principals may lack revocations, and the administrators' credentials may have been lost with the other
//! nodes. So the table is ignored, and the operator gets a token that is valid until this process exits.

use quorate_proto::{admin::v1::Principal, v1::ErrorKind};
use sha2::{Digest, Sha256};

use super::{Access, Caller, Credentials, grant, service::wire_principal};
use crate::api::{context::Context, errors::ApiError, salvage};

pub(super) enum Readers {
    Anyone,
    /// Callers with the token that has this hash.
    Token([u8; 32]),
}

impl Readers {
    pub(super) fn caller(
        &self,
        credentials: &Credentials,
        only_reads: bool,
    ) -> Result<Caller, ApiError> {
        match self {
            Self::Token(hash) if !credentials.has_token(*hash) => Err(ApiError::of(
                ErrorKind::NotAuthenticated,
                "`quorate-node salvage` accepts only the token of its current run, and none of the \
                 cluster's principals. Use the profile that it has printed",
            )),
            _ if only_reads => Ok(Caller::unrestricted(None)),
            _ => Err(salvage::needs_a_cluster()),
        }
    }
}

impl Access {
    /// Allows only reads from now on. If the node is `secured`, they need the token that this returns.
    ///
    /// # Panics
    /// If it was called before.
    #[must_use]
    pub fn salvage(&self, secured: bool) -> Option<String> {
        let token = secured.then(|| grant::token(rand::random()));
        let hash = token.as_ref().map(|token| Sha256::digest(token).into());
        let is_first = self.salvage.set(hash.map_or(Readers::Anyone, Readers::Token)).is_ok();
        assert!(is_first, "invariant: a node is salvaged once");
        token
    }

    /// The principals as this node has them, for a restore that finds no newer ones.
    ///
    /// # Errors
    /// The table is damaged.
    pub fn salvaged_principals(&self, context: &Context) -> Result<Vec<Principal>, ApiError> {
        let table = self.table(context)?;
        Ok(table
            .principals
            .iter()
            .map(|(name, principal)| wire_principal(name, principal))
            .collect())
    }
}
