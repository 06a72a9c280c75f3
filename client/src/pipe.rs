//! Attempts to append, in order and without waiting for answers, for programs that relay the batches of other
//! producers.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;

use crate::{
    CountingOptions,
    append::{AckLevel, Appended},
    batch::Batch,
    call::Call,
    client::Client,
    errors::{Error, ErrorKind, Result},
    retry::{self, Hints, Safety},
    runtime,
    transport::Endpoint,
    trunk::Scope,
};

/// As long as a node waits for a quorum. A stream on which the node is silent breaks much earlier.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// A pipe does not know when a batch was first sent. The sites' roles count as current for this long.
const ROLES_VALID: Duration = Duration::from_secs(2);

/// After its first few failures, a pipe pauses at most this long before it tries another node. A relayed request is as
/// slow as the slowest of its pipes, so it would always get the longest of their random pauses.
const SHORT_PAUSE: Duration = Duration::from_millis(10);
const SHORT_PAUSES: u32 = 8;

/// The way to the leader of a log; from [`Client::append_pipe`].
///
/// A pipe has no task, stream or buffer: all pipes of a client share one stream for each node and group. It never
/// retries. Use a [`Producer`](crate::Producer) unless the sequences come from somewhere else.
#[derive(Debug)]
pub struct AppendPipe {
    client: Arc<Client>,
    log: Arc<str>,
    endpoint: Endpoint,
    /// It changes only while no attempt is unanswered, because two streams keep no common order.
    scope: Scope,
    /// Each unanswered attempt has a clone.
    unanswered: Arc<()>,
    /// Failures since the last success.
    failures: u32,
    /// The first of those.
    failing_since: Option<runtime::Instant>,
    hints: Hints,
}

/// The answer to [`AppendPipe::send`]. Dropping it does not take the batch back.
pub struct AppendAttempt(BoxFuture<'static, Result<Appended>>);

impl Future for AppendAttempt {
    type Output = Result<Appended>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().poll(context)
    }
}

impl Client {
    /// Returns a pipe to the node that this client takes for the leader of `log`.
    #[must_use]
    pub fn append_pipe(&self, log: &str) -> AppendPipe {
        let endpoint = self.writer(log);
        AppendPipe {
            client: Arc::new(self.clone()),
            log: log.into(),
            scope: scope_of(self, log, &endpoint),
            unanswered: Arc::default(),
            endpoint,
            failures: 0,
            failing_since: None,
            hints: Hints::default(),
        }
    }
}

impl AppendPipe {
    /// Sends a batch at once. The caller has to limit how many bytes are unanswered.
    ///
    /// Batches normally reach the log in the order of these calls, but only their sequences guarantee it: after a
    /// failure, the following ones are refused too.
    pub fn send(&self, batch: Batch, options: &CountingOptions) -> AppendAttempt {
        let mut to = self.endpoint.clone();
        let steered = self.client.steer(&append_to(&self.log), &mut to);
        let steered = steered.and_then(|()| self.client.check_breaker(&append_to(&self.log), &to));
        if let Err(error) = steered {
            let error = review(&self.client, &self.log, error);
            return AppendAttempt(Box::pin(std::future::ready(Err(error))));
        }
        if to != self.endpoint {
            let error =
                Error::of(ErrorKind::NotLeader, "the log has to be written at another address");
            return AppendAttempt(Box::pin(std::future::ready(Err(error))));
        }
        let request = self.client.counting_request(&self.log, batch, options);
        let attempt = self.client.shared.send_on_trunk(&to, self.scope.clone(), request);
        let unanswered = self.unanswered.clone();
        let client = self.client.clone();
        let log = self.log.clone();
        let began = self.failing_since.unwrap_or_else(runtime::now);
        AppendAttempt(Box::pin(async move {
            let answer = pin!(attempt.answer(&log, ANSWER_TIMEOUT));
            let answer = client.unless_missing(&append_to(&log), &to, began, answer).await?;
            drop(unanswered);
            Appended::from_wire(answer.map_err(|error| review(&client, &log, error))?)
        }))
    }

    /// Tells the client that the pipe's node leads the log. Call it with each successful answer.
    pub fn confirm(&mut self, appended: &Appended) {
        self.failures = 0;
        self.failing_since = None;
        self.client.confirm(&self.log, &self.endpoint, appended.stamp.as_ref());
        self.update_scope();
    }

    /// Turns to the node at which a retry after `error` has the best chance, and returns how long to pause first.
    /// Call it when all attempts are answered.
    #[must_use]
    pub fn redirect(&mut self, error: &Error) -> Duration {
        let mut pause = self.client.pause(self.failures, self.hints.is_new_leader(error), error);
        self.failures = self.failures.saturating_add(1);
        self.failing_since.get_or_insert_with(runtime::now);
        // After any other error, such as a gap in the sequence, the node is the right one.
        if error.is_retryable() && self.client.pinned().is_none() {
            let target = retry::target(error);
            self.endpoint = self.client.next(&self.log, &self.endpoint, error, target);
            if target != retry::Target::Same && self.failures <= SHORT_PAUSES {
                pause = pause.min(SHORT_PAUSE).max(error.retry_after());
            }
        }
        if let Err(error) = self.client.steer(&append_to(&self.log), &mut self.endpoint) {
            tracing::debug!(%error, "a pipe has no site to turn to; its next attempt reports that");
        }
        self.update_scope();
        pause
    }

    fn update_scope(&mut self) {
        if Arc::strong_count(&self.unanswered) == 1 {
            self.scope = scope_of(&self.client, &self.log, &self.endpoint);
        }
    }
}

/// Answers keep their order, so an append that waits for copies would delay the group's other logs.
fn scope_of(client: &Client, log: &str, at: &Endpoint) -> Scope {
    if client.acknowledgement() == AckLevel::Quorum {
        client.shared.scope_of(log, at)
    } else {
        Scope::Log(log.into())
    }
}

fn append_to(log: &str) -> Call<'_> {
    Call::write("Append", log, Safety::Repeatable)
}

fn review(client: &Client, log: &str, error: Error) -> Error {
    let now = runtime::now();
    client.review(&append_to(log), now.checked_sub(ROLES_VALID).unwrap_or(now), error)
}
