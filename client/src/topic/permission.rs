//! Whether the caller may take every step of a change, before the first one is taken.
//!
//! `ExplainAccess` is only for those who grant permissions. But nodes authorize a call before anything else, so one that
//! can have no effect shows the same.

use futures::future::BoxFuture;

use super::{Topics, log_name};
use crate::{Error, ErrorKind, LogOptions, Retention};

/// No log has it: it would take 2^48 entries.
const NO_INCARNATION: u64 = u64::MAX;

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Create,
    Configure,
    Delete,
}

impl Topics {
    /// Checks `action` on one partition's log. Rules for `T/#` and `T/*` cover the later ones alike.
    pub(super) fn check<'a>(
        &'a self,
        action: Action,
        topic: &'a str,
        index: u32,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            if self.administrator {
                return Ok(());
            }
            let client = &self.client;
            let log = log_name(topic, index);
            let refused = match action {
                Action::Create => {
                    let invalid = Some(Retention { max_bytes: Some(0), ..Retention::default() });
                    let options =
                        LogOptions { if_absent: true, retention: invalid, ..Default::default() };
                    client.create_log_from(&log, &options).await.err()
                }
                Action::Configure => {
                    client.preview_retention(&log, &Retention::default()).await.err()
                }
                Action::Delete => client.delete_log(&log, Some(NO_INCARNATION)).await.err(),
            };
            let allowed = [ErrorKind::Invalid, ErrorKind::LogNotFound, ErrorKind::LogRecreated];
            refused.filter(|error| !allowed.contains(&error.kind())).map_or(Ok(()), Err)
        })
    }
}
