//! Tells from a call's credentials alone that none of its requests could be served.

use quorate_proto::v1::ErrorKind;

use super::{Access, ApiError, Context, Credentials, Need, Needs};
use crate::api::context::Deadline;

/// Stands for a request that is not read yet. No request needs less.
struct Unread;

impl Needs for Unread {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}

    fn only_reads(&self) -> bool {
        true
    }
}

impl Access {
    /// Whether this node's rules lack the caller. If so, [`Self::authenticate`] decides.
    pub(in crate::api) fn may_be_stranger<B>(
        &self,
        context: &Context,
        call: &mut http::Request<B>,
    ) -> bool {
        let credentials = Credentials::of_call(call);
        let caller = self.caller(context, credentials, &Unread, &mut None);
        caller.is_err_and(|refusal| match refusal.0.kind() {
            ErrorKind::NotAuthenticated => true,
            // Anybody can make a JWT with a key that this node lacks.
            ErrorKind::Unavailable => credentials.may_have_jwt(),
            _ => false,
        })
    }

    /// Refuses a caller that the latest rules lack too.
    pub(in crate::api) async fn authenticate(
        &self,
        context: &Context,
        credentials: &Credentials,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        match self.admit(context, credentials, &Unread, deadline).await {
            // Only the handler can name the permission that is missing.
            Err(refusal) if refusal.0.kind() != ErrorKind::NotAllowed => Err(refusal),
            _ => Ok(()),
        }
    }
}
