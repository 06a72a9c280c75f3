//! Refusals that may only mean that a copy of the rules is outdated.
//!
//! Callers don't retry `NOT_AUTHENTICATED` or `NOT_ALLOWED`. So a node sends them only if its rules
//! include every change that was acknowledged before the call. Calls that are allowed never wait.

use std::time::Duration;

use quorate_proto::v1::ErrorKind;
use quorate_state_machine::types::GroupId;

use super::{Access, ApiError, Caller, Context, Credentials, Needs};
use crate::{api::context::Deadline, read::replica_freshness::ProofWait, runtime};

/// The longest wait for the latest rules. After that, the caller does better at another node.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);

impl Access {
    /// Like [`Self::authorize`], for a new request: it is refused only by the latest rules.
    ///
    /// # Errors
    /// As [`Self::authorize`]. `UNAVAILABLE` if this node would refuse, but can't get those rules.
    pub async fn admit(
        &self,
        context: &Context,
        credentials: &Credentials,
        request: &dyn Needs,
        deadline: Deadline,
    ) -> Result<Caller, ApiError> {
        // Taken first, because the token may arrive right after the refusal.
        let revision = context.replicas.first().group().state().access_revision();
        let refusal = match self.caller(context, credentials, request) {
            Ok(caller) => return Ok(Caller { relayed: credentials.relayed.clone(), ..caller }),
            Err(refusal) => refusal,
        };
        let may_be_outdated = match refusal.0.kind() {
            ErrorKind::NotAllowed => true,
            ErrorKind::NotAuthenticated => {
                let table = self.table(context)?;
                table.revision != revision || credentials.has_unknown_token(&table)
            }
            _ => false,
        };
        if may_be_outdated && self.salvage.get().is_none() {
            // Boxed, so that the futures of allowed calls don't grow.
            Box::pin(self.catch_up(context, deadline)).await?;
        }
        self.authorize(context, credentials, request)
    }

    /// Waits until this node has applied all changes of the rules that were acknowledged so far.
    pub(super) async fn catch_up(
        &self,
        context: &Context,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        let reader = &context.replicas.first().reader;
        let asked = reader.freshness().now();
        let applied = async {
            match reader.freshness().proof(asked, ProofWait::UntilDeadline).await {
                Ok(proof) => reader.group().wait_applied(proof.index).await,
                Err(_) => false,
            }
        };
        if runtime::timeout(CATCH_UP_WITHIN.min(deadline.left()), applied).await.unwrap_or(false) {
            self.record_proof(asked);
            return Ok(());
        }
        Err(ApiError::of(
            ErrorKind::Unavailable,
            "this node's rules don't accept the call, but they may lack a new token or \
             permission: the node is catching up, or group 0 has no leader. Try again, or ask \
             another node",
        ))
    }
}

/// The state of a group's copy of the rules when a write is submitted. Apply authorizes the write
/// again by that copy, which a group that had no leader gets only shortly after its election.
#[derive(Clone, Copy)]
pub(in crate::api) struct GroupRules {
    are_outdated: bool,
}

impl GroupRules {
    pub(in crate::api) fn of(context: &Context, group: GroupId) -> Self {
        let latest = context.replicas.first().group().state().access_revision();
        let are_outdated = latest.0 > 0
            && context
                .replicas
                .get(group)
                .is_ok_and(|replica| replica.group().state().access_revision() < latest);
        Self { are_outdated }
    }

    /// Makes a refusal by an outdated copy retryable.
    pub(in crate::api) fn review(self, error: ApiError) -> ApiError {
        if !self.are_outdated || error.0.kind() != ErrorKind::NotAllowed {
            return error;
        }
        let why = "the log's group does not have the latest permissions yet. Try again";
        ApiError::of(ErrorKind::Unavailable, why)
    }
}
