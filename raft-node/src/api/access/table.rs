//! The principals of the cluster, as this node has applied them.

use std::collections::HashMap;

use quorate_state_machine::{
    access::{Principal, PrincipalName},
    store::ReadView,
    types::{AccessRevision, TimestampMs},
    view::ViewError,
};
use sha2::{Digest, Sha256};
use tonic::metadata::AsciiMetadataValue;

/// One version of the table.
#[derive(Default)]
pub(super) struct Table {
    pub revision: AccessRevision,
    /// Calls without a principal are refused.
    pub enforced: bool,
    pub principals: HashMap<PrincipalName, Principal>,
    /// Hash of the secret that nodes present.
    pub node_token: Option<[u8; 32]>,
    /// The secret that this node presents to others.
    pub node_header: Option<AsciiMetadataValue>,
    /// By the hash of the token.
    pub tokens: HashMap<[u8; 32], (PrincipalName, TimestampMs)>,
}

impl Table {
    pub(super) fn read(view: &ReadView) -> Result<Self, ViewError> {
        let (meta, principals) = view.principals()?;
        let mut this = Self { revision: meta.revision, enforced: meta.enforced, ..Self::default() };
        if meta.node_secret != [0; 32] {
            let token: String = meta.node_secret.iter().map(|byte| format!("{byte:02x}")).collect();
            this.node_token = Some(Sha256::digest(&token).into());
            this.node_header = format!("Bearer {token}").parse().ok();
        }
        for (name, principal) in principals {
            for token in &principal.tokens {
                this.tokens.insert(token.hash, (name.clone(), token.expires));
            }
            this.principals.insert(name, principal);
        }
        Ok(this)
    }

    /// The owner of a token that these changes would give to another principal.
    pub(super) fn robbed(&self, changes: &[(PrincipalName, Option<Principal>)]) -> Option<&str> {
        changes.iter().find_map(|(name, new)| {
            let tokens = new.iter().flat_map(|new| &new.tokens);
            let mut owners = tokens.filter_map(|token| self.tokens.get(&token.hash));
            owners.find(|(owner, _)| owner != name).map(|(owner, _)| owner.as_str())
        })
    }
}
