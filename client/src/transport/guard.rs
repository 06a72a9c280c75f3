//! Keeps a client in its cluster, although an address that a node advertises may lead to another.
//!
//! The first answer from a configured address gives the client its cluster's
//! [mark](quorate_proto::cluster). Calls carry the mark, and other clusters refuse them. Until
//! then, the client has at most a remembered mark, and asks a learned address for its cluster before
//! it sends anything else there. The client moves to another cluster only if most of the configured
//! addresses that answer lead there: its own has then been replaced.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_proto::{
    admin::v1::{WhoAmIRequest, admin_service_client::AdminServiceClient},
    cluster::{self, MARK, WRONG_CLUSTER},
};
use tonic::{
    Request,
    codegen::http::{HeaderMap, HeaderValue},
    metadata::MetadataMap,
};

use super::{Endpoint, connections::Connections};
use crate::{
    errors::{Effect, Error, Result},
    runtime,
};

/// How long a node may take to name its cluster.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The shortest time between two surveys of the configured addresses.
const SURVEY_PAUSE: Duration = Duration::from_millis(200);

/// What the configured addresses have shown so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// None has answered, so the client has learned no address.
    #[default]
    Silent,
    /// The client may have learned addresses, but has to ask for the cluster.
    Unasked,
    /// They have named the cluster, or can't.
    Settled,
}

#[derive(Debug, Default)]
struct State {
    /// Before [`Stage::Settled`], it is at most a remembered one.
    mark: Option<HeaderValue>,
    stage: Stage,
    /// The learned addresses that named no other cluster before [`Stage::Settled`].
    trusted: BTreeSet<Endpoint>,
    surveying: bool,
}

impl State {
    fn settled_mark(&self) -> Option<&HeaderValue> {
        self.mark.as_ref().filter(|_| self.stage == Stage::Settled)
    }

    fn adopt(&mut self, mark: &HeaderValue) {
        self.stage = Stage::Settled;
        if self.mark.as_ref() == Some(mark) {
            return;
        }
        if let Some(old) = self.mark.as_ref().filter(|old| id_in(old) != id_in(mark)) {
            tracing::warn!(old = id_in(old), new = id_in(mark), "the cluster has been replaced");
        }
        self.mark = Some(mark.clone());
    }

    fn trusts(&self, to: &Endpoint) -> bool {
        self.stage == Stage::Settled || self.trusted.contains(to)
    }
}

fn id_in(mark: &HeaderValue) -> &str {
    cluster::id_in(mark.to_str().unwrap_or_default())
}

/// A node's answer to the question for its cluster.
enum Found {
    /// It belongs to the expected cluster, if one was expected.
    Same(HeaderValue),
    Other(HeaderValue),
    /// It is not a running member of a cluster, such as a salvaged node.
    Unnamed,
}

/// See the module. One per transport.
#[derive(Debug)]
pub(super) struct Guard {
    connections: Arc<Connections>,
    configured: BTreeSet<Endpoint>,
    state: Mutex<State>,
}

impl Guard {
    pub(super) fn new(connections: Arc<Connections>, configured: &[Endpoint]) -> Self {
        let configured = configured.iter().cloned().collect();
        Self { connections, configured, state: Mutex::default() }
    }

    /// The client starts with addresses that were learned earlier, from the cluster with this mark.
    pub(super) fn remember(&self, mark: Option<HeaderValue>) {
        *self.state() = State { mark, stage: Stage::Unasked, ..State::default() };
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    pub(super) fn is_configured(&self, to: &Endpoint) -> bool {
        self.configured.contains(to)
    }

    /// Whether a node of the client's cluster answers at this address.
    pub(super) async fn is_member(&self, to: &Endpoint) -> bool {
        let mark = self.state().mark.clone();
        matches!(self.ask(to, mark.as_ref()).await, Ok(Found::Same(_)))
    }

    /// Returns the mark for a call to `to`. After an error, the call must not be sent.
    pub(super) async fn admit(self: &Arc<Self>, to: &Endpoint) -> Result<Option<HeaderValue>> {
        {
            let state = self.state();
            if self.configured.contains(to) {
                // A single address is its own majority.
                return Ok(state.settled_mark().filter(|_| self.configured.len() > 1).cloned());
            } else if state.trusts(to) {
                return Ok(state.mark.clone());
            }
        }
        Box::pin(self.verify(to)).await
    }

    async fn verify(self: &Arc<Self>, to: &Endpoint) -> Result<Option<HeaderValue>> {
        if self.state().mark.is_none() {
            self.settle().await;
        }
        let Some(mut mark) = self.state().mark.clone() else { return Ok(None) };
        let mut found = self.ask(to, Some(&mark)).await?;
        if matches!(found, Found::Other(_)) {
            // A remembered mark may be outdated.
            self.settle().await;
            let latest = self.state().mark.clone();
            if let Some(latest) = latest.filter(|latest| *latest != mark) {
                mark = latest;
                found = self.ask(to, Some(&mark)).await?;
            }
        }
        if let Found::Other(other) = found {
            self.begin_survey();
            return Err(Error::wrong_cluster(cluster::refusal(id_in(&mark), id_in(&other))));
        }
        self.state().trusted.insert(to.clone());
        Ok(Some(mark))
    }

    /// Learns from the headers of the answer to a call that had the mark `sent`.
    pub(super) fn observe(
        self: &Arc<Self>,
        from: &Endpoint,
        sent: Option<&HeaderValue>,
        headers: &HeaderMap,
    ) {
        if headers.contains_key(WRONG_CLUSTER) {
            self.state().trusted.remove(from);
            return self.begin_survey();
        }
        if !self.configured.contains(from) {
            return;
        }
        let state = &mut *self.state();
        match headers.get(MARK) {
            // A late answer must not undo what the client has learned since the call began.
            Some(mark) if sent == state.settled_mark() || self.configured.len() == 1 => {
                state.adopt(mark);
            }
            None if state.stage == Stage::Silent => state.stage = Stage::Unasked,
            _ => {}
        }
    }

    /// Takes the cluster from the first configured address that names one, unless that is done.
    async fn settle(&self) {
        if self.state().stage != Stage::Unasked {
            return;
        }
        let mut asked: FuturesUnordered<_> =
            self.configured.iter().map(|to| self.ask(to, None)).collect();
        let mut stage = Stage::Silent;
        while let Some(answer) = asked.next().await {
            match answer {
                Ok(Found::Same(mark)) => {
                    let mut state = self.state();
                    if state.settled_mark().is_none() {
                        state.adopt(&mark);
                    }
                    return;
                }
                Ok(_) => stage = Stage::Settled,
                Err(error) => tracing::debug!(%error, "a node did not name its cluster"),
            }
        }
        let mut state = self.state();
        if state.stage == Stage::Unasked {
            state.stage = stage;
        }
    }

    /// The survey runs in the background, because it may take longer than any call may wait.
    fn begin_survey(self: &Arc<Self>) {
        if std::mem::replace(&mut self.state().surveying, true) {
            return;
        }
        let this = self.clone();
        runtime::spawn(async move {
            this.survey().await;
            runtime::sleep(SURVEY_PAUSE).await;
            this.state().surveying = false;
        });
    }

    /// Moves to another cluster if most of the configured addresses that answer lead there.
    async fn survey(&self) {
        let mark = self.state().mark.clone();
        let mut asked: FuturesUnordered<_> =
            self.configured.iter().map(|to| self.ask(to, mark.as_ref())).collect();
        let mut same = 0;
        let mut others = Vec::new();
        while others.len() <= self.configured.len() / 2
            && let Some(answer) = asked.next().await
        {
            match answer {
                Ok(Found::Other(other)) => others.push(other),
                Ok(Found::Same(_) | Found::Unnamed) => same += 1,
                Err(error) => tracing::debug!(%error, "a node did not name its cluster"),
            }
        }
        let has_majority = |one: &&HeaderValue| {
            let votes = others.iter().filter(|other| id_in(other) == id_in(one)).count();
            2 * votes > same + others.len()
        };
        if let Some(new) = others.iter().find(has_majority) {
            self.state().adopt(new);
        }
    }

    /// Asks a node for its cluster. Errors have no effect.
    async fn ask(&self, to: &Endpoint, expected: Option<&HeaderValue>) -> Result<Found> {
        let mut headers = HeaderMap::new();
        self.connections.security.show(to)?.add_to(&mut headers);
        if let Some(expected) = expected {
            headers.insert(MARK, expected.clone());
        }
        let mut request = Request::new(WhoAmIRequest {});
        *request.metadata_mut() = MetadataMap::from_headers(headers);
        let mut stub = AdminServiceClient::new(self.connections.for_calls(to)?.channel);
        let answer = runtime::timeout(ANSWER_WITHIN, stub.who_am_i(request)).await;
        let answer = answer.ok_or_else(|| {
            let message = format!("no answer within {} ms", ANSWER_WITHIN.as_millis());
            Error::deadline(Effect::None, message)
        })?;
        let metadata = answer.as_ref().map_or_else(|e| e.metadata(), |answer| answer.metadata());
        let headers = metadata.clone().into_headers();
        let mark = match (headers.get(MARK), answer) {
            (Some(mark), _) => mark.clone(),
            (None, Ok(_)) => return Ok(Found::Unnamed),
            (None, Err(status)) => {
                let error = Error::from_status(&status, false);
                return if error.is_retryable() { Err(error) } else { Ok(Found::Unnamed) };
            }
        };
        let is_other = headers.contains_key(WRONG_CLUSTER);
        Ok(if is_other { Found::Other(mark) } else { Found::Same(mark) })
    }
}
