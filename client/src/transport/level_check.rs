//! Keeps calls from a node that is too old for this client, because it would ignore the fields that it doesn't know.
//!
//! Before the first call on a connection, the client asks the node for its format level with `WhoAmI`. The answer
//! holds until the connection ends, since another program may listen at that address afterwards. An answer that is too
//! low is never kept, so the client works as soon as the upgrade is finished.
//!
//! A node may refuse `WhoAmI` and still serve the call: a salvaged node does, and so does one without a quorum that
//! lets an administrator read. So after a refusal the call is sent, and gets the node's own answer. The next call
//! asks again.

use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard},
};

use futures::{
    FutureExt,
    future::{BoxFuture, Shared, WeakShared},
};
use quorate_proto::{
    REQUIRED_LEVEL, TIMEOUT_AFTER_ARRIVAL,
    admin::v1::{WhoAmIRequest, WhoAmIResponse, admin_service_client::AdminServiceClient},
};
use tonic::{
    Request,
    codegen::http::{HeaderMap, HeaderValue},
    metadata::MetadataMap,
    transport::Channel,
};

use crate::errors::{Error, ErrorKind, Result};

const WHO_AM_I: &str = "/quorate.admin.v1.AdminService/WhoAmI";
const STATUS: &str = "/quorate.admin.v1.AdminService/Status";

/// How long a node may wait for newer rules before it refuses the question, in the form of `grpc-timeout`. The call
/// still needs its own time after that.
const REFUSE_WITHIN: &str = "250m";

/// What a node serves, from the oldest to the newest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Release {
    Older,
    /// The previous release, or this one before the cluster's upgrade is finished.
    Previous,
    Current,
}

impl Release {
    fn of(answer: &WhoAmIResponse) -> Self {
        if answer.format_level >= REQUIRED_LEVEL {
            Self::Current
        } else if answer.quotas.is_some() {
            // Release 0.10.0 reports no level. It always sets this field, which earlier releases lack.
            Self::Previous
        } else {
            Self::Older
        }
    }

    /// The oldest release that may get the RPC at `path`, from a client that otherwise needs `self`.
    pub(super) fn needed_for(self, path: &str) -> Self {
        match (self, path) {
            // The status shows an operator which nodes are too old.
            (_, WHO_AM_I) | (Self::Previous, STATUS) => Self::Older,
            _ => self,
        }
    }
}

/// Its result is `None` if the node has refused it.
type Question = BoxFuture<'static, Result<Option<Release>>>;

#[derive(Default)]
struct State {
    found: Option<Release>,
    /// Weak, so that the question ends when the last call that waits for it gives up.
    asking: Option<WeakShared<Question>>,
}

/// What the node on one connection has reported, and the question to it that is under way.
#[derive(Default)]
pub(super) struct LevelCheck(Mutex<State>);

impl LevelCheck {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nothing panics while holding it")
    }

    /// The next call asks again.
    pub(super) fn forget(&self) {
        self.state().found = None;
    }

    /// Whether a call that needs this release can be sent without asking.
    pub(super) fn has_passed(&self, needed: Release) -> bool {
        self.state().found.unwrap_or(Release::Older) >= needed
    }

    /// Asks the node with the call's `credentials`. After an error, the call must not be sent.
    pub(super) async fn run(
        self: &Arc<Self>,
        channel: Channel,
        credentials: HeaderMap,
        needed: Release,
    ) -> Result<()> {
        match self.question(channel, credentials).await? {
            Some(found) if found < needed => Err(Error::of(
                ErrorKind::Unsupported,
                format!(
                    "the node runs an earlier release than this client, or has not reached format \
                     level {REQUIRED_LEVEL}; finish the cluster's upgrade first"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// The question that is under way, or else a new one.
    fn question(self: &Arc<Self>, channel: Channel, credentials: HeaderMap) -> Shared<Question> {
        let mut state = self.state();
        if let Some(question) = state.asking.as_ref().and_then(WeakShared::upgrade) {
            return question;
        }
        let this = self.clone();
        let question = async move {
            let answer = ask(channel, credentials).await;
            *this.state() = State { found: answer.as_ref().ok().copied().flatten(), asking: None };
            answer
        };
        let question = question.boxed().shared();
        state.asking = question.downgrade();
        question
    }
}

impl fmt::Debug for LevelCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LevelCheck").field("found", &self.state().found).finish_non_exhaustive()
    }
}

/// It has no timeout, because each call that waits for it has one. Errors have no effect.
async fn ask(channel: Channel, mut headers: HeaderMap) -> Result<Option<Release>> {
    headers.insert(TIMEOUT_AFTER_ARRIVAL, HeaderValue::from_static(REFUSE_WITHIN));
    let mut request = Request::new(WhoAmIRequest {});
    *request.metadata_mut() = MetadataMap::from_headers(headers);
    let error = match AdminServiceClient::new(channel).who_am_i(request).await {
        Ok(answer) => return Ok(Some(Release::of(answer.get_ref()))),
        Err(status) => Error::from_status(&status, false),
    };
    if error.is_from_node() || error.is_wrong_cluster() {
        Ok(None)
    } else if error.kind() == ErrorKind::Unsupported {
        // The node is older than the RPC.
        Ok(Some(Release::Older))
    } else {
        Err(error)
    }
}
