//! The loop of attempts behind every call.
//! Reads and tails use it to open their streams. Only producers have a loop of their own.
//!
//! An `async fn` is compiled again in every crate and codegen unit that awaits it. So the large
//! futures of this crate, such as this loop, are boxed by functions that are not generic.

use std::{any::Any, sync::Arc, time::Duration};

use futures::future::BoxFuture;
use quorate_proto::rpc::{Idempotency, Rpc, Unary};

use crate::{
    append::AckLevel,
    backoff::Backoff,
    client::{Client, Shared},
    consistency::Consistency,
    destination::FAIR_WAIT,
    errors::{Effect, Error, ErrorKind, Result},
    replicas::Route,
    retry::{self, Decision, Hints, Safety},
    runtime, slow_line,
    transport::{Endpoint, Transport},
    waiting::FailedAttempts,
};

/// How long one attempt of a repeatable call may take. Longer than an election, but short enough
/// that there is time for another attempt if a node does not answer.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// Minimum time for another attempt. With less, it would only time out and hide the reason why the
/// attempt before it failed.
const WORTH_A_TRY: Duration = Duration::from_millis(20);

/// How long the first replica may take to catch up with a requested position. Each further one has
/// twice as long. Replicas that work well are much closer together.
const CATCH_UP: Duration = FAIR_WAIT;

/// The RPC to call, and whether it may be repeated.
pub(crate) struct Call<'a> {
    /// For traces.
    pub(crate) rpc: &'static str,
    pub(crate) log: &'a str,
    pub(crate) safety: Safety,
    /// The requested consistency. `None` for writes, which go to the leader.
    pub(crate) requested: Option<&'a Consistency>,
    /// The call has a producer sequence.
    pub(crate) producer: bool,
    /// Its work grows with a topic, so one attempt may take all the time.
    pub(crate) is_long: bool,
}

impl<'a> Call<'a> {
    pub(crate) fn write(rpc: &'static str, log: &'a str, safety: Safety) -> Self {
        Self { rpc, log, safety, requested: None, producer: false, is_long: false }
    }

    /// A call to the leader of `log`. It is repeated if the schema allows that.
    pub(crate) fn to_leader<Q: Rpc>(log: &'a str) -> Self {
        let method = Q::method();
        let safety = match method.idempotency {
            Idempotency::NoSideEffects | Idempotency::Idempotent => Safety::Repeatable,
            Idempotency::Unknown => Safety::Once,
        };
        Self::write(method.name, log, safety)
    }

    pub(crate) fn read(rpc: &'static str, log: &'a str, requested: &'a Consistency) -> Self {
        Self { requested: Some(requested), ..Self::write(rpc, log, Safety::Repeatable) }
    }
}

/// Counts as a read in flight at a replica until it is dropped.
pub(crate) struct Load {
    shared: Arc<Shared>,
    /// `None` for a read from a node that the client didn't know. It may learn of it meanwhile.
    counted_at: Option<Endpoint>,
}

impl Load {
    pub(crate) fn at(client: &Client, endpoint: &Endpoint) -> Self {
        let counted_at =
            client.shared.routing_of(endpoint).began(endpoint).then(|| endpoint.clone());
        Self { shared: client.shared.clone(), counted_at }
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        if let Some(endpoint) = &self.counted_at {
            self.shared.routing_of(endpoint).ended(endpoint);
        }
    }
}

/// The answer to any call.
type BoxedAnswer = Box<dyn Any + Send>;

/// Makes one attempt of any call.
type AnyAttempt<'a> = dyn Fn(Arc<dyn Transport>, Endpoint, Duration) -> BoxFuture<'a, Result<BoxedAnswer>>
    + Send
    + Sync
    + 'a;

impl Client {
    /// Sends a request of the API to the leader of `log`, and returns the answer and its sender. It retries as far as the
    /// schema says that is safe.
    ///
    /// # Errors
    /// The node's refusal, or no answer in time.
    pub async fn call_leader<Q: Unary>(
        &self,
        log: &str,
        request: &Q,
    ) -> Result<(Q::Answer, Endpoint)> {
        self.send(Call::to_leader::<Q>(log), request).await
    }

    /// Sends a request to a replica of `log` that can meet `requested`.
    pub(crate) async fn call_replica<Q: Unary>(
        &self,
        log: &str,
        requested: &Consistency,
        request: &Q,
    ) -> Result<(Q::Answer, Endpoint)> {
        self.send(Call::read(Q::method().name, log, requested), request).await
    }

    /// [`Self::call`] with a copy of `request` in each attempt.
    pub(crate) async fn send<Q: Unary>(
        &self,
        call: Call<'_>,
        request: &Q,
    ) -> Result<(Q::Answer, Endpoint)> {
        let attempt = |transport: Arc<dyn Transport>, to: Endpoint, timeout: Duration| {
            let request = request.clone();
            async move { transport.call(&to, request, timeout).await }
        };
        self.call(call, attempt).await
    }

    /// Repeats `attempt` until it succeeds, until its error is final, or until the time is up.
    /// Returns the answer and the node that sent it.
    pub(crate) async fn call<T, F, Fut>(&self, call: Call<'_>, attempt: F) -> Result<(T, Endpoint)>
    where
        F: Fn(Arc<dyn Transport>, Endpoint, Duration) -> Fut + Send + Sync,
        Fut: Future<Output = Result<T>> + Send,
        T: Send + 'static,
    {
        let attempt = |transport, to, timeout| -> BoxFuture<'_, Result<BoxedAnswer>> {
            let answer = attempt(transport, to, timeout);
            Box::pin(async move { Ok(Box::new(answer.await?) as BoxedAnswer) })
        };
        let (answer, endpoint) = self.call_any(call, &attempt).await?;
        Ok((*answer.downcast().expect("the answer comes from `attempt`"), endpoint))
    }

    /// The copy of the loop that all types of calls share.
    fn call_any<'a, 'b: 'a>(
        &'a self,
        call: Call<'a>,
        attempt: &'a AnyAttempt<'b>,
    ) -> BoxFuture<'a, Result<(BoxedAnswer, Endpoint)>> {
        Box::pin(self.call_unboxed(call, attempt))
    }

    /// Like [`Self::call`], but allocates nothing. Each use compiles the loop again, so this is only
    /// for calls that share a stream, which are cheap enough for allocations to matter.
    pub(crate) async fn call_unboxed<T, F, Fut>(
        &self,
        call: Call<'_>,
        attempt: F,
    ) -> Result<(T, Endpoint)>
    where
        F: Fn(Arc<dyn Transport>, Endpoint, Duration) -> Fut + Send + Sync,
        Fut: Future<Output = Result<T>> + Send,
        T: Send,
    {
        let Call { rpc, log, safety, .. } = call;
        let routed = call.requested.map(|requested| self.routed(log, requested));
        let call = Call { requested: routed.as_deref(), ..call };
        let began = runtime::now();
        let mut deadline = began + self.timeout();
        self.await_sites().await;
        let mut endpoint = self.first_choice(self.routing_for(&call), &call);
        let mut earlier_unknown = false;
        let mut hints = Hints::default();
        let mut failed_attempts = FailedAttempts::default();
        for number in 0.. {
            let steered = self.steer(&call, &mut endpoint);
            let steered = steered.and_then(|()| self.check_breaker(&call, &endpoint));
            let left = deadline.saturating_duration_since(runtime::now());
            let timeout = match safety {
                // Waiting for more than a quorum may take longer than an election.
                Safety::Repeatable
                    if self.pinned().is_none() && self.acknowledgement() == AckLevel::Quorum =>
                {
                    left.min(self.attempt_timeout(&call, &endpoint, number))
                }
                _ => left,
            };
            let (asked_of, result) = if let Err(error) = steered {
                (endpoint.clone(), Err(error))
            } else {
                let attempt = std::pin::pin!(self.hedged(&call, &attempt, &endpoint, timeout));
                let mut attempt =
                    std::pin::pin!(self.unless_missing(&call, &endpoint, began, attempt));
                let watched = timeout > ATTEMPT_TIMEOUT && self.shared.on_waiting.is_some();
                let mut done = None;
                while watched && done.is_none() {
                    done = runtime::timeout(ATTEMPT_TIMEOUT, attempt.as_mut()).await;
                    if done.is_none() {
                        self.notify_waiting((rpc, log), &endpoint, began.elapsed(), None);
                    }
                }
                let done = match done {
                    Some(done) => done,
                    None => attempt.await,
                };
                done.unwrap_or_else(|missing| (endpoint.clone(), Err(missing)))
            };
            endpoint = asked_of;
            let error = match result {
                Ok(answer) => return Ok((answer, endpoint)),
                Err(error) => {
                    self.review(&call, began, error).after_unknown(earlier_unknown, call.producer)
                }
            };
            tracing::debug!(rpc, log, %endpoint, attempt = number, %error, "an attempt failed");
            if error.is_group_missing() {
                return Err(error);
            }
            // A request may have crossed a slow line only to learn who the leader is.
            let since_progress = self.shared.transport_to(&endpoint).since_progress(&endpoint);
            let later = slow_line::postponed(began, self.timeout(), since_progress);
            deadline = deadline.max(later.unwrap_or(deadline));
            // `after_unknown` may have changed the effect to unknown. If the doubtful attempt
            // before this one could be repeated, so can this one.
            earlier_unknown |= error.effect() == Effect::Unknown;
            let is_final = self.pinned().is_some()
                || call.requested.is_some_and(|a| is_final(a, &error))
                || retry::ends_at_wrong_cluster(&error, began.elapsed(), self.timeout());
            let left = deadline.saturating_duration_since(runtime::now());
            let left = left.saturating_sub(WORTH_A_TRY);
            let (policy, new_leader) = (&self.shared.retry, hints.is_new_leader(&error));
            let decision = match is_final {
                true => Decision::GiveUp,
                false => policy.decide(number, new_leader, &error, safety, left, runtime::random()),
            };
            let Decision::Retry(target, pause) = decision else {
                self.gave_up(log, &endpoint, &error);
                return Err(failed_attempts.explain(error));
            };
            failed_attempts.note(&error, self.shared.routing_of(&endpoint).nodes());
            self.notify_waiting((rpc, log), &endpoint, began.elapsed(), Some(&error));
            endpoint = match call.requested {
                Some(requested) => self.next_reader(log, requested, &endpoint, &error),
                None => self.next(log, &endpoint, &error, target),
            };
            if !pause.is_zero() {
                runtime::sleep(pause).await;
            }
        }
        unreachable!("the loop ends by returning")
    }

    /// How long attempt `number` of a repeatable call may take.
    fn attempt_timeout(&self, call: &Call<'_>, to: &Endpoint, number: u32) -> Duration {
        let elsewhere = |requested: &Consistency| {
            requested.has_positions()
                && self.route_of(self.shared.routing_of(to), call.log, requested) != Route::Leader
        };
        match call.requested {
            Some(requested) if elsewhere(requested) => {
                Backoff::new(CATCH_UP, ATTEMPT_TIMEOUT).doubled(number)
            }
            _ if call.is_long => self.timeout(),
            _ => ATTEMPT_TIMEOUT,
        }
    }

    /// One attempt, or two at different replicas if hedging is on and the first one is slow.
    async fn hedged<T, F, Fut>(
        &self,
        call: &Call<'_>,
        attempt: &F,
        endpoint: &Endpoint,
        timeout: Duration,
    ) -> (Endpoint, Result<T>)
    where
        F: Fn(Arc<dyn Transport>, Endpoint, Duration) -> Fut + Send + Sync,
        Fut: Future<Output = Result<T>> + Send,
        T: Send,
    {
        let hedging = self.shared.hedging.as_ref().filter(|_| self.pinned().is_none());
        let (Some(requested), Some(budget)) = (call.requested, hedging) else {
            return self.attempt(call, attempt, endpoint.clone(), timeout).await;
        };
        let first = self.attempt(call, attempt, endpoint.clone(), timeout);
        let lock = || budget.lock().expect("nothing panics while holding it");
        let delay = lock().earn();
        let mut first = std::pin::pin!(first);
        tokio::select! {
            biased;
            done = &mut first => return done,
            () = runtime::sleep(delay) => {}
        }
        let route = self.route().filter(|route| *route != Route::Leader).unwrap_or(Route::Spread);
        let (other, _) =
            self.shared.routing_of(endpoint).reader(call.log, route, requested, Some(endpoint));
        if other == *endpoint || !lock().spend() {
            return first.await;
        }
        tracing::debug!(rpc = call.rpc, log = call.log, %endpoint, %other, "a second try");
        let left = timeout.saturating_sub(delay);
        let mut second = std::pin::pin!(self.attempt(call, attempt, other, left));
        tokio::select! {
            done = &mut first => if done.1.is_ok() { done } else { second.await },
            done = &mut second => if done.1.is_ok() { done } else { first.await },
        }
    }

    async fn attempt<T, F, Fut>(
        &self,
        call: &Call<'_>,
        attempt: &F,
        endpoint: Endpoint,
        timeout: Duration,
    ) -> (Endpoint, Result<T>)
    where
        F: Fn(Arc<dyn Transport>, Endpoint, Duration) -> Fut + Send + Sync,
        Fut: Future<Output = Result<T>> + Send,
        T: Send,
    {
        let transport = self.shared.transport_to(&endpoint).clone();
        let Some(requested) = call.requested.filter(|_| self.pinned().is_none()) else {
            let result = attempt(transport, endpoint.clone(), timeout).await;
            return (endpoint, result);
        };
        let load = Load::at(self, &endpoint);
        let began = runtime::now();
        let result = {
            let answer = std::pin::pin!(attempt(transport, endpoint.clone(), timeout));
            if self.follows_sites() {
                tokio::select! {
                    biased;
                    result = answer => result,
                    error = Box::pin(self.until_left(call, &endpoint)) => Err(error),
                }
            } else {
                answer.await
            }
        };
        drop(load);
        match &result {
            Ok(_) => {
                // Only an answer that the replica did not have to wait for shows the round trip.
                let plain = *requested == Consistency::eventual();
                self.shared
                    .routing_of(&endpoint)
                    .answered(&endpoint, plain.then(|| began.elapsed()));
            }
            Err(error) => self.blame(&endpoint, requested, error, timeout),
        }
        (endpoint, result)
    }
}

/// Whether the caller prefers this error to a later answer or one from another replica.
pub(crate) fn is_final(requested: &Consistency, error: &Error) -> bool {
    requested.fails_when_unmet() && error.kind() == ErrorKind::TooStale
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_read_can_end_at_a_node_that_became_known_during_it() {
        let client = Client::builder().endpoints(["127.0.0.1:9101"]).build().unwrap();
        let routing = &client.shared.routing;
        let newcomer = routing.named("127.0.0.1:9102").unwrap();
        let first = Load::at(&client, &newcomer);
        assert_eq!(routing.nodes(), 1);
        routing.learn_holders("orders", &["127.0.0.1:9102".to_owned()]);
        assert_eq!(routing.nodes(), 2);
        let second = Load::at(&client, &newcomer);
        // `Replicas` asserts that no more reads end than it has counted.
        drop(first);
        drop(second);
    }
}
