//! A producer's connection to the leader: sending batches, and handling answers, broken streams and
//! silence.

use std::{sync::atomic::Ordering, time::Duration};

use quorate_proto::v1 as wire;
use tokio::sync::mpsc;

use super::{
    driver::{Driver, MAX_AGE},
    link::{Acknowledge, Event, Link, Opening, Sender, request},
    window::{self, Verdict},
};
use crate::{
    append::{AckLevel, Appended},
    call::Call,
    errors::{Effect, Error, ErrorKind, Result},
    retry::{self, Hints, Safety},
    runtime::{self, Instant, Moment},
    slow_line,
    transport::Endpoint,
};

/// A stream without appends is closed after this time. The next append opens another one.
const IDLE: Duration = Duration::from_secs(60);

/// The stream to the leader, and what has happened on it.
pub(super) struct Connection {
    pub(super) link: Link,
    endpoint: Endpoint,
    /// Failures since the last answer.
    attempt: u32,
    /// Streams that were abandoned since the last answer because the node was silent or out of time.
    silences: u32,
    hints: Hints,
    /// The oldest batch is appended, and this names the nodes that lack it.
    copies_missing: Option<Error>,
    /// The last answer, or the last request while no answer was due.
    alive: Instant,
    /// No append times out before this, because a slow transfer has advanced.
    delivery_postponed: Instant,
    /// The last answer of the log.
    pub(super) answered: Moment,
}

impl Connection {
    pub(super) fn new(endpoint: Endpoint) -> Self {
        Self {
            link: Link::Idle,
            endpoint,
            attempt: 0,
            silences: 0,
            hints: Hints::default(),
            copies_missing: None,
            alive: runtime::now(),
            delivery_postponed: runtime::now(),
            answered: Moment::now(),
        }
    }
}

impl Driver {
    fn as_call(&self) -> Call<'_> {
        Call::write("AppendStream", &self.log, Safety::Repeatable)
    }

    fn review(&self, error: Error) -> Error {
        let began = self.window.oldest().unwrap_or_else(runtime::now);
        self.client.review(&self.as_call(), began, error)
    }

    /// How long the node may be silent.
    fn answer_timeout(&self, connection: &Connection) -> Duration {
        let waits_for_copies = self.client.acknowledgement() != AckLevel::Quorum;
        window::answer_timeout(connection.silences + u32::from(waits_for_copies))
    }

    /// How long the node may wait for copies: its report of missing ones has to arrive before the producer times out.
    /// 0: the node's default.
    fn node_timeout_ms(&self, connection: &Connection) -> u64 {
        if self.client.acknowledgement() == AckLevel::Quorum {
            return 0;
        }
        (self.answer_timeout(connection).min(self.delivery_timeout).as_millis() as u64).div_ceil(2)
    }

    pub(super) fn send(&mut self, connection: &mut Connection) -> Result<()> {
        if self.window.is_idle() {
            return Ok(());
        }
        let now = Moment::now();
        if connection.link.has_stream()
            && self.client.has_left(&self.as_call(), &connection.endpoint)
        {
            self.window.disconnected(true);
            connection.link = Link::Idle;
        }
        if let Link::Idle = connection.link {
            // Timers stand still while the machine is suspended, so they may not have noticed.
            if self.window.in_doubt_since().is_some_and(|since| since.until(&now) > MAX_AGE) {
                let message = "an append without an answer is too old to be sent again: the log \
                               might not recognise it";
                return Err(Error::deadline(Effect::Unknown, message));
            }
            if let Err(error) = self.client.steer(&self.as_call(), &mut connection.endpoint) {
                return self.lost(connection, error, false);
            }
            self.open(connection);
        }
        if !connection.link.has_stream() {
            return Ok(());
        }
        let ack = self.client.acknowledgement();
        let timeout_ms = self.node_timeout_ms(connection);
        let conditions = self.client.conditions(&self.options);
        let first = self.window.send(now, |sequence, batch, receipt| {
            let acknowledge = Acknowledge { ack, receipt, timeout_ms };
            let request = request(&self.log, self.id, sequence, batch, &conditions, acknowledge);
            connection.link.send(request);
        });
        if first {
            connection.alive = runtime::now();
        }
        Ok(())
    }

    fn open(&self, connection: &mut Connection) {
        // Answers keep their order, so an append that waits for copies would delay others. Silence may be
        // caused by another log on the trunk, if a split has moved it to a group without a quorum.
        let may_share =
            self.client.acknowledgement() == AckLevel::Quorum && connection.silences == 0;
        connection.link = match self.trunk_group.filter(|_| may_share) {
            Some(group) => Link::Shared(self.client.shared.branch(&connection.endpoint, group)),
            None => {
                let (sender, opening) = self.new_stream(connection);
                Link::Opening(sender, opening)
            }
        };
        connection.alive = runtime::now();
    }

    fn new_stream(&self, connection: &Connection) -> (Sender, Opening) {
        let (sender, requests) = mpsc::unbounded_channel();
        let transport = self.client.shared.transport_to(&connection.endpoint).clone();
        let endpoint = connection.endpoint.clone();
        let timeout = window::answer_timeout(connection.silences);
        let opening = async move { transport.duplex(&endpoint, requests, timeout).await };
        (sender, Box::pin(opening))
    }

    pub(super) fn on_event(&mut self, connection: &mut Connection, event: Event) -> Result<()> {
        match event {
            Event::Paused => {
                connection.link = Link::Idle;
                Ok(())
            }
            Event::Opened(Ok(answers)) => {
                let link = std::mem::replace(&mut connection.link, Link::Idle);
                let Link::Opening(requests, _) = link else {
                    unreachable!("only an opening link is opened");
                };
                connection.link = Link::Open(requests, answers);
                Ok(())
            }
            Event::Opened(Err(error)) | Event::TrunkEnded(error) => {
                let delivered = error.effect() != Effect::None;
                self.lost(connection, error, delivered)
            }
            // An error from the node itself applies to everything that it has not answered.
            Event::Answer(Some(Err(error))) => {
                let delivered = error.effect() != Effect::None || !error.is_from_node();
                self.lost(connection, error, delivered)
            }
            Event::Answer(None) => {
                let error = Error::broken(Effect::Unknown, "the node ended the stream");
                self.broke(connection, error.at(connection.endpoint.as_str()))
            }
            Event::Answer(Some(Ok(answer))) => self.on_answer(connection, answer),
        }
    }

    fn on_answer(
        &mut self,
        connection: &mut Connection,
        answer: wire::AppendStreamResponse,
    ) -> Result<()> {
        use wire::append_stream_response::Result as Answer;
        let at = connection.endpoint.clone();
        match answer.result {
            Some(Answer::Ok(mut ok)) => {
                let durable_on = std::mem::take(&mut ok.durable_on);
                let term = ok.stamp.map(|stamp| stamp.term);
                if let (Some(group), Some(stamp)) = (&mut self.trunk_group, ok.stamp) {
                    *group = stamp.group;
                }
                let acknowledged = Appended::from_wire(ok)
                    .and_then(|ok| self.window.acknowledge(answer.tag, &ok, &durable_on));
                if let Err(error) = acknowledged {
                    return self.broke(connection, error.at(at.as_str()));
                }
                self.progressed(connection);
                if let Some(term) = term {
                    connection.hints.saw(term);
                    self.client.shared.routing_of(&at).confirm(&self.log, &at, term);
                }
                Ok(())
            }
            Some(Answer::Error(detail)) => {
                let error = self.review(Error::from_detail(detail).at(at.as_str()));
                connection.silences += u32::from(error.kind() == ErrorKind::Deadline);
                match self.window.refuse(answer.tag, error) {
                    Verdict::Answered => {
                        self.progressed(connection);
                        Ok(())
                    }
                    Verdict::Resend(error) => self.broke(connection, error),
                    Verdict::CopiesMissing(error) => {
                        self.window.disconnected(true);
                        self.pause(connection, false, &error);
                        connection.attempt += 1;
                        connection.copies_missing = Some(error);
                        Ok(())
                    }
                    Verdict::Forgotten(_) if self.renewable => {
                        self.renew();
                        self.progressed(connection);
                        // The old stream would refuse the batches that are already on it.
                        connection.link = Link::Idle;
                        Ok(())
                    }
                    Verdict::Forgotten(error) => Err(error),
                    Verdict::Fatal(error) => Err(error),
                }
            }
            None => {
                let error = Error::broken(Effect::Unknown, "an answer without a result");
                self.broke(connection, error.at(at.as_str()))
            }
        }
    }

    fn progressed(&self, connection: &mut Connection) {
        if connection.attempt > 0 {
            self.failed_attempts().clear();
        }
        (connection.attempt, connection.silences) = (0, 0);
        connection.copies_missing = None;
        connection.alive = runtime::now();
        connection.answered = Moment::now();
        self.acknowledged.store(self.window.acknowledged(), Ordering::Release);
    }

    /// Abandons the connection. The other batches on it may have reached the log.
    fn broke(&mut self, connection: &mut Connection, error: Error) -> Result<()> {
        self.lost(connection, error, true)
    }

    /// Handles a lost connection. `delivered`: the node may have received what was sent on it.
    /// Pauses if necessary, and chooses the next node.
    fn lost(&mut self, connection: &mut Connection, error: Error, delivered: bool) -> Result<()> {
        tracing::debug!(log = self.log, endpoint = %connection.endpoint, %error, "an append stream broke");
        self.window.disconnected(delivered);
        // The cause may be the stream, unless the node has refused this log.
        if let Link::Shared(branch) = &connection.link
            && !error.is_from_node()
        {
            branch.retire();
        }
        let error = self.review(error);
        let spent = self.window.oldest().map(|at| at.elapsed()).unwrap_or_default();
        if !error.is_retryable()
            || retry::ends_at_wrong_cluster(&error, spent, self.delivery_timeout)
        {
            return Err(error);
        }
        let new_leader = connection.hints.is_new_leader(&error);
        if self.window.is_idle() {
            connection.link = Link::Idle;
        } else {
            self.pause(connection, new_leader, &error);
        }
        connection.attempt += 1;
        if self.client.pinned().is_none() {
            let target = retry::target(&error);
            connection.endpoint = self.client.next(&self.log, &connection.endpoint, &error, target);
        }
        Ok(())
    }

    /// Reports a failed attempt, and sets the time of the next one.
    fn pause(&self, connection: &mut Connection, new_leader: bool, error: &Error) {
        self.failed_attempts()
            .note(error, self.client.shared.routing_of(&connection.endpoint).nodes());
        let since = self.window.oldest().map(|at| at.elapsed()).unwrap_or_default();
        let call = ("AppendStream", self.log.as_str());
        self.client.notify_waiting(call, &connection.endpoint, since, Some(error));
        let pause = self.client.pause(connection.attempt, new_leader, error);
        connection.link = Link::Pausing(runtime::now() + pause);
    }

    pub(super) fn next_timer(&self, connection: &Connection) -> (Instant, Timer) {
        let due = self.window.oldest().map(|at| at + self.delivery_timeout);
        let delivery = due.map(|due| (due.max(connection.delivery_postponed), Timer::Delivery));
        let quiet = match (connection.link.has_stream(), self.window.is_idle()) {
            (true, true) => Some((connection.alive + IDLE, Timer::Idle)),
            (true, false) => {
                Some((connection.alive + self.answer_timeout(connection), Timer::Silence))
            }
            (false, _) => None,
        };
        let far = (runtime::now() + MAX_AGE, Timer::Nothing);
        [delivery, quiet].into_iter().flatten().fold(far, |a, b| if b.0 < a.0 { b } else { a })
    }

    /// When a timer of length `limit` ends instead of now, if a slow transfer is advancing.
    fn postponed(&self, connection: &Connection, limit: Duration) -> Option<Instant> {
        let since_progress = self
            .client
            .shared
            .transport_to(&connection.endpoint)
            .since_progress(&connection.endpoint);
        slow_line::postponed(self.window.oldest()?, limit, since_progress)
    }

    pub(super) fn on_timer(&mut self, connection: &mut Connection, why: Timer) -> Result<()> {
        match why {
            Timer::Nothing => Ok(()),
            Timer::Idle => {
                connection.link = Link::Idle;
                Ok(())
            }
            Timer::Silence => {
                // The node is still answering the batches that are ahead on the trunk.
                if let Link::Shared(branch) = &connection.link
                    && let Some(answered) = branch.last_answer()
                    && answered > connection.alive
                {
                    connection.alive = answered;
                    return Ok(());
                }
                let silence = self.answer_timeout(connection);
                if let Some(later) = self.postponed(connection, silence) {
                    connection.alive = later - silence;
                    return Ok(());
                }
                connection.silences += 1;
                let message = format!("no answer for {} ms", silence.as_millis());
                let error = Error::broken(Effect::Unknown, message);
                self.broke(connection, error.at(connection.endpoint.as_str()))
            }
            Timer::Delivery => {
                if let Some(error) = connection.copies_missing.take() {
                    return Err(self.window.give_up_on_copies(error));
                }
                if let Some(later) = self.postponed(connection, self.delivery_timeout) {
                    connection.delivery_postponed = later;
                    return Ok(());
                }
                let message = format!(
                    "an append was not acknowledged within {} s; the producer stops, because \
                     continuing could change the order",
                    self.delivery_timeout.as_secs()
                );
                let error = Error::deadline(Effect::None, message);
                self.client.gave_up(&self.log, &connection.endpoint, &error);
                Err(self.failed_attempts().explain(error))
            }
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Timer {
    Nothing,
    /// The stream has had no appends for a while.
    Idle,
    /// The node has not answered for too long.
    Silence,
    /// The oldest append has not been acknowledged in time.
    Delivery,
}
