//! A circuit breaker for Raft groups that have no majority, for [`Client::with_circuit_breaker`].
//!
//! A slow call starts a survey, which asks every known node for a linearizable listing. A group is
//! *missing* if no node can serve it while another group is served. So a node that hangs or is cut off
//! can't make a healthy group fail, and calls keep waiting when the whole cluster is down. Surveys
//! continue until no group is missing.

use std::{
    collections::BTreeSet,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_proto::{reserved::SURVEY_PREFIX, route::Layout, v1 as wire};
use tokio::sync::watch;

use crate::{
    call::Call,
    client::Client,
    consistency::{Consistency, Level},
    errors::{Effect, Error, ErrorKind, ErrorReason, Result},
    routing::Routing,
    runtime,
    sites::Site,
    transport::{Endpoint, Transport},
};

/// A call that has waited this long starts a survey. It is also the pause between surveys.
const SLOW: Duration = Duration::from_millis(500);

/// Longer than an election.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(3);

/// What a survey has found.
#[derive(Debug)]
struct Outage {
    layout: Layout,
    /// Never empty.
    missing: BTreeSet<u32>,
}

/// The state for one site.
#[derive(Debug, Default)]
pub(crate) struct Breaker {
    outage: watch::Sender<Option<Outage>>,
    is_surveying: AtomicBool,
}

impl Breaker {
    fn check(&self, log: &str) -> Result<()> {
        let outage = self.outage.borrow();
        let Some(Outage { layout, missing }) = &*outage else { return Ok(()) };
        let group = layout.group_of(log);
        if !missing.contains(&group) {
            return Ok(());
        }
        let message = format!(
            "no node serves group {group}, which has the log {log:?}, so it may have lost its \
             majority. Check it with: quorate status"
        );
        let reason = ErrorReason::MissingGroup(group);
        Err(Error::new(ErrorKind::Unavailable, true, Effect::None, message)
            .with_reason(Some(reason)))
    }
}

impl Call<'_> {
    /// Whether it needs a majority in the group of one log.
    fn needs_its_group(&self) -> bool {
        let level = self.requested.map(Consistency::level);
        let is_listing = matches!(self.rpc, "ListLogs" | "ListCursors");
        !is_listing && !matches!(level, Some(Level::Eventual | Level::Bounded(_)))
    }
}

impl Client {
    /// Refuses an attempt whose group is missing at the site of `to`.
    pub(crate) fn check_breaker(&self, call: &Call<'_>, to: &Endpoint) -> Result<()> {
        if self.has_breaker() && call.needs_its_group() {
            self.shared.routing_of(to).breaker.check(call.log)?;
        }
        Ok(())
    }

    /// The groups that a listing at the site of `to` should not wait for.
    pub(crate) fn missing_groups(&self, to: &Endpoint) -> Vec<u32> {
        let outage = self.shared.routing_of(to).breaker.outage.borrow();
        let outage = outage.as_ref().filter(|_| self.has_breaker());
        outage.map(|outage| outage.missing.iter().copied().collect()).unwrap_or_default()
    }

    /// Waits for an attempt of a call that `began` then, unless its group turns out to be missing.
    pub(crate) async fn unless_missing<T>(
        &self,
        call: &Call<'_>,
        to: &Endpoint,
        began: runtime::Instant,
        mut attempt: Pin<&mut impl Future<Output = T>>,
    ) -> Result<T> {
        if !self.has_breaker() {
            return Ok(attempt.await);
        }
        if let Some(answer) = runtime::timeout_at(began + SLOW, attempt.as_mut()).await {
            return Ok(answer);
        }
        tokio::select! {
            biased;
            answer = attempt => Ok(answer),
            error = Box::pin(self.until_missing(call, to)) => Err(error),
        }
    }

    async fn until_missing(&self, call: &Call<'_>, to: &Endpoint) -> Error {
        let Site { transport, routing } = self.shared.site_at(to);
        let mut outage = routing.breaker.outage.subscribe();
        loop {
            match self.check_breaker(call, to) {
                Ok(()) => {}
                Err(error) if call.requested.is_some() => return error,
                Err(error) => return error.with_effect(Effect::Unknown),
            }
            if !routing.breaker.is_surveying.swap(true, Ordering::AcqRel) {
                runtime::spawn(keep_surveying(
                    transport.clone(),
                    Surveyor(Arc::downgrade(&routing)),
                ));
            }
            outage.changed().await.expect("`routing` has the sender");
        }
    }
}

/// Closes the breaker when its task ends, also if that is because the runtime stops.
struct Surveyor(Weak<Routing>);

impl Drop for Surveyor {
    fn drop(&mut self) {
        if let Some(routing) = self.0.upgrade() {
            routing.breaker.outage.send_modify(|outage| {
                *outage = None;
                routing.breaker.is_surveying.store(false, Ordering::Release);
            });
        }
    }
}

async fn keep_surveying(transport: Arc<dyn Transport>, surveyor: Surveyor) {
    while let Some(routing) = surveyor.0.upgrade() {
        let began = runtime::now();
        let mut outage = survey(&*transport, &routing).await;
        // A node that is electing a leader, or starting, may refuse at once.
        let is_open = routing.breaker.outage.borrow().is_some();
        while !is_open && outage.is_some() && began.elapsed() < SURVEY_TIMEOUT * 2 / 3 {
            runtime::sleep(SLOW).await;
            outage = survey(&*transport, &routing).await;
        }
        let has_ended = outage.is_none();
        routing.breaker.outage.send_replace(outage);
        runtime::sleep_until(began + SLOW).await;
        if has_ended {
            return;
        }
    }
}

async fn survey(transport: &dyn Transport, routing: &Routing) -> Option<Outage> {
    let request = wire::ListLogsRequest {
        prefix: SURVEY_PREFIX.to_owned(),
        page_size: 1,
        consistency: Some(Consistency::linearizable().to_wire()),
        allow_partial: true,
        ..Default::default()
    };
    let nodes = routing.endpoints();
    let ask = |node| transport.call(node, request.clone(), SURVEY_TIMEOUT);
    let mut answers: FuturesUnordered<_> = nodes.iter().map(ask).collect();
    let mut outage: Option<Outage> = None;
    while let Some(answer) = answers.next().await {
        // A node that serves no group knows nothing about a single one.
        let Ok(answer) = answer else { continue };
        let mut missing = BTreeSet::from_iter(answer.missing_groups);
        if let Some(earlier) = &outage {
            missing.retain(|group| earlier.missing.contains(group));
        }
        // An answer without groups describes no layout.
        if missing.is_empty() || answer.groups == 0 {
            return None;
        }
        let layout = Layout::new(answer.groups, answer.splits).with_heir(answer.heir);
        outage = Some(Outage { layout, missing });
    }
    outage
}
