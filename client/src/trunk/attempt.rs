//! A single append on a trunk, which costs less than a call. It is refused and retried separately from all others.

use std::{sync::Arc, time::Duration};

use quorate_proto::v1::{self as wire, append_stream_response::Result as Answer};
use tokio::sync::oneshot;

use super::{
    Event, Scope, Trunks,
    stream::{Stream, Waiter},
};
use crate::{
    client::Shared,
    errors::{Effect, Error, Result},
    runtime, slow_line,
    transport::Endpoint,
};

/// An append that has its place on a trunk. Dropping it does not take the append back.
pub(crate) struct Attempt {
    shared: Arc<Shared>,
    to: Endpoint,
    sent: runtime::Instant,
    event: oneshot::Receiver<Event>,
}

impl Trunks {
    pub(super) fn send(
        &self,
        to: &Endpoint,
        scope: Scope,
        request: wire::AppendRequest,
        open: impl FnOnce() -> Stream,
    ) -> oneshot::Receiver<Event> {
        let (reply, event) = oneshot::channel();
        self.enter(to, scope, open, |state| state.send(Some(request), Waiter::Attempt(reply)));
        event
    }
}

impl Shared {
    pub(crate) fn send_on_trunk(
        self: &Arc<Self>,
        to: &Endpoint,
        scope: Scope,
        request: wire::AppendRequest,
    ) -> Attempt {
        let event =
            self.trunks.send(to, scope, request, || Stream::open(self.transport_to(to), to));
        Attempt { shared: self.clone(), to: to.clone(), sent: runtime::now(), event }
    }
}

impl Attempt {
    /// The result of this append to `log`, as a separate call would have it.
    pub(crate) async fn answer(self, log: &str, timeout: Duration) -> Result<wire::AppendResponse> {
        let Self { shared, to, sent, mut event } = self;
        let since_progress = || shared.transport_to(&to).since_progress(&to);
        let event = match runtime::timeout_at(sent + timeout, &mut event).await {
            None => slow_line::overtime(timeout, since_progress, event).await,
            event => event,
        };
        // A split may have moved the log to a group without a quorum. It must not delay its old group again.
        let suspect_group = || shared.routing_of(&to).forget_group(log);
        let error = match event.map(|event| event.expect("a trunk tells every waiter of its end")) {
            Some(Event::Answer(answer)) => match answer.result {
                Some(Answer::Ok(appended)) => return Ok(appended),
                Some(Answer::Error(detail)) => Error::from_detail(detail),
                None => Error::broken(Effect::Unknown, "an answer without a result"),
            },
            Some(Event::Ended { error, was_blocking }) => {
                if was_blocking {
                    suspect_group();
                }
                // The error is about the stream, so a retry may have another outcome.
                error.into_retryable()
            }
            None => {
                suspect_group();
                let message = format!("no answer within {} ms", timeout.as_millis());
                Error::deadline(Effect::Unknown, message)
            }
        };
        Err(error.at(to.as_str()))
    }
}
