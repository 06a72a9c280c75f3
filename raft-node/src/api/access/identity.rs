//! Whom a call's credentials stand for, and the alarm about logins.

use std::time::Duration;

use quorate_state_machine::access::PrincipalName;

use super::{
    Access, ApiError, Caller, Context, Credentials, Table, issuers_digest, logins::LoggedIn,
};
use crate::api::context::Deadline;

/// The longest wait for an issuer's keys. After that, the caller does better at another node.
const FETCH_WITHIN: Duration = Duration::from_secs(3);

/// An authenticated principal.
pub(super) struct Identity {
    pub name: PrincipalName,
    /// The JWT that stands for it, if the caller has presented one.
    pub jwt: Option<LoggedIn>,
}

impl Identity {
    pub(super) fn named(name: PrincipalName) -> Self {
        Self { name, jwt: None }
    }

    /// As a caller to which no rules apply.
    pub(super) fn unrestricted(self) -> Caller {
        Caller { jwt: self.jwt, ..Caller::unrestricted(Some(self.name)) }
    }
}

impl Access {
    pub(super) fn identity(
        &self,
        table: &Table,
        credentials: &Credentials,
    ) -> Result<Identity, ApiError> {
        let now_ms = self.clock.wall_ms();
        let Some(jwt) = credentials.jwt(table) else {
            return credentials.principal(table, &self.uses, now_ms).map(Identity::named);
        };
        let jwt = self.logins.log_in(table, jwt, now_ms)?;
        Ok(Identity { name: jwt.principal().clone(), jwt: Some(jwt) })
    }

    /// Whether a later table might accept credentials that this one refuses.
    pub(super) fn may_be_new(&self, table: &Table, credentials: &Credentials) -> bool {
        match credentials.jwt(table) {
            Some(jwt) => self.logins.is_valid(jwt, self.clock.wall_ms()),
            None => credentials.has_unknown_token(table),
        }
    }

    /// Gives this node some time to fetch the key of the caller's JWT, if it lacks that.
    pub(super) async fn wait_for_key(
        &self,
        table: &Table,
        credentials: &Credentials,
        deadline: Deadline,
    ) {
        if let Some(jwt) = credentials.jwt(table) {
            let limit = FETCH_WITHIN.min(deadline.left() / 2);
            self.logins.wait_for_key(jwt, self.clock.wall_ms(), limit).await;
        }
    }

    /// Why logins fail at this node or at others, or will fail. It doesn't wait for the disk.
    #[must_use]
    pub fn login_trouble(&self, context: &Context) -> Option<String> {
        let mut sentences: Vec<String> = self.logins.trouble(self.clock.wall_ms()).collect();
        let own = issuers_digest(&self.settings.issuers);
        let differs =
            |node: &u64| context.peer_facts.build(*node).is_some_and(|it| it.issuers != own);
        let members = context.replicas.first().group().members().nodes.into_keys();
        let others: Vec<String> =
            members.filter(differs).map(|node| format!("node {node}")).collect();
        if !others.is_empty() {
            let me = context.node_id;
            let others = others.join(", ");
            sentences.push(format!("The auth.issuers of node {me} differ from those of {others}."));
        }
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }
}
