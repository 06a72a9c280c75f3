//! The runner: finds out which way the link runs, waits for its turn, and outlasts outages.

use std::{collections::BTreeSet, pin::pin, time::Duration};

use futures::{
    FutureExt,
    future::{Either, select},
};
use quorate_client::{Backoff, ErrorKind};
use quorate_proto::admin::v1::RunnerCause;
use tokio::time::{Instant, sleep};

use crate::{
    Error, Event, Mirror, Observation, Result,
    run::{BACKOFF, Run, back_off, jittered},
    site::{Site, is_copy},
    status,
};

/// The longest time between two checks of a runner that has nothing to do.
const POLL: Duration = Duration::from_millis(500);

/// A runner that took over has reported to the nodes within half of this.
const YIELD: Duration = Duration::from_secs(1);

struct Service<'a> {
    mirror: &'a Mirror,
    /// Both sites have accepted the runner's credentials.
    admitted: bool,
    /// The last event, which is not repeated.
    reported: Option<Event>,
    /// The term of the last promotion whose loss was reported.
    lost_in: u64,
    backoff: Backoff,
    /// The topics that have outgrown the link. Each run is preceded by an attempt to extend it.
    grown: BTreeSet<String>,
    /// Since when the active runner has had a problem that this one doesn't have.
    active_failing_since: Option<Instant>,
}

impl Mirror {
    /// Runs the link until `stop`, in whichever direction it has. `runner` names this runner in the link's status.
    ///
    /// # Errors
    /// Only if waiting can't help: the link doesn't exist or doesn't join these sites, or a site refuses the
    /// credentials from the start.
    pub async fn run(&self, runner: &str, stop: impl Future<Output = ()>) -> Result<()> {
        tokio::select! {
            biased;
            never = Box::pin(self.keep_carrying_revocations()) => match never {},
            ended = self.copy_until(runner, stop) => ended,
        }
    }

    async fn copy_until(&self, runner: &str, stop: impl Future<Output = ()>) -> Result<()> {
        let mut service = Service {
            mirror: self,
            admitted: false,
            reported: None,
            lost_in: 0,
            backoff: BACKOFF,
            grown: BTreeSet::new(),
            active_failing_since: None,
        };
        let mut stop = pin!(stop);
        loop {
            let (here, other, reversed) = tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                turn = service.turn() => turn?,
            };
            let (source, target) = if reversed { (&here, &other) } else { (&other, &here) };
            let started = tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                started = Run::start(self, source, target, runner) => started,
            };
            let error = match started {
                Ok(mut run) => {
                    run.partial_topics = Some(service.grown.clone());
                    self.observe(Observation::RunBegan);
                    service.report(Event::Copying { term: target.term(), reversed });
                    let error = match select(stop.as_mut(), run.work().boxed()).await {
                        Either::Left(_) => None,
                        Either::Right((error, _)) => Some(error),
                    };
                    run.leave().await;
                    let Some(error) = error else { return Ok(()) };
                    error
                }
                Err(error) => error,
            };
            let is_in_order = matches!(
                error,
                Error::Superseded
                    | Error::GroupReturned
                    | Error::PermissionChanged
                    | Error::DamageEnded
                    | Error::TopicsGrew(_)
                    | Error::Split
            );
            self.observe(Observation::RunEnded((!is_in_order).then_some(&error)));
            match error {
                Error::Superseded
                | Error::GroupReturned
                | Error::PermissionChanged
                | Error::DamageEnded => {}
                Error::TopicsGrew(topics) => {
                    service.grown.extend(topics);
                    continue;
                }
                error => service.report_problem(&error),
            }
            tokio::select! {
                biased;
                () = &mut stop => return Ok(()),
                () = sleep(jittered(YIELD)) => {}
            }
        }
    }
}

impl Service<'_> {
    fn report(&mut self, event: Event) {
        if self.reported.as_ref() != Some(&event) {
            self.reported = Some(event.clone());
            self.mirror.emit(event);
        }
    }

    /// Commands in the other site's errors must not be printed as commands for this one.
    fn report_problem(&mut self, error: &Error) {
        let mut problem = error.to_string();
        if let Error::Client(error) = error
            && self.mirror.other.endpoints().iter().any(|at| Some(at.as_str()) == error.endpoint())
        {
            problem = crate::run::with_profile("OTHER_SITE", &problem);
        }
        self.report(Event::Problem(problem));
    }

    /// If the link can't be extended, its other logs are still copied.
    async fn follow_growth(&mut self) {
        if self.grown.is_empty() {
            return;
        }
        match self.mirror.extend_to(Some(&self.grown), &[]).await {
            Ok(_) => self.grown.clear(),
            Err(error) => {
                self.report(Event::Partial { topics: self.grown.clone(), why: error.to_string() });
            }
        }
    }

    /// Waits until this runner should copy. Returns `here`, `other`, and whether `here` is the source.
    async fn turn(&mut self) -> Result<(Site, Site, bool)> {
        self.follow_growth().await;
        let mut failing = None;
        loop {
            let checked = self.check().await;
            self.mirror.observe(Observation::Checked(checked.as_ref().map(drop)));
            let error = match checked {
                Ok(Some(turn)) => return Ok(turn),
                Ok(None) => {
                    failing = None;
                    self.backoff.reset();
                    sleep(jittered(POLL)).await;
                    continue;
                }
                Err(error) => error,
            };
            let refused =
                matches!(error.kind(), Some(ErrorKind::NotAuthenticated | ErrorKind::NotAllowed));
            if refused && !self.admitted || matches!(error, Error::NoLink(_) | Error::Mismatch(_)) {
                return Err(error);
            }
            // The message of a failed call differs from attempt to attempt.
            if error.kind().is_none() || failing != error.kind() {
                self.report_problem(&error);
            }
            failing = error.kind();
            back_off(&mut self.backoff).await;
        }
    }

    async fn check(&mut self) -> Result<Option<(Site, Site, bool)>> {
        let mirror = self.mirror;
        let failing_since = self.active_failing_since.take();
        // Outdated rows are safe, because the nodes check terms and runs. A missing row may be outdated, too.
        let (mut here, mut other) = match mirror.sites(false).await {
            Err(Error::NoLink(_) | Error::Mismatch(_) | Error::State(_)) => {
                // A sealed site can do no harm, so its link stays deleted until a rejoin.
                mirror.revive(|row| !is_copy(row)).await?;
                mirror.sites(true).await?
            }
            Err(Error::HalfExtended) => {
                // Adding other logs than partitions takes the permissions of an operator.
                mirror.extend_to(Some(&BTreeSet::new()), &[]).await.map_err(|error| match error
                    .kind()
                {
                    Some(ErrorKind::NotAllowed) => Error::HalfExtended,
                    _ => error,
                })?;
                mirror.sites(true).await?
            }
            sites => sites?,
        };
        self.admitted = true;
        for (first, second) in [(&here, &other), (&other, &here)] {
            if first.overrules(second) {
                mirror.fence(second, first.term()).await?;
                if self.lost_in < first.term()
                    && let Some(loss) = mirror.loss().await?
                {
                    self.lost_in = loss.term;
                    self.report(Event::Lost(loss));
                }
                return Ok(None);
            }
        }
        let reversed = here.feeds(&other);
        if !reversed && !other.feeds(&here) {
            return Err(Error::State(format!(
                "nothing can be copied while link {:?} changes its writing site, which takes a \
                 second switch if the first was interrupted",
                mirror.name
            )));
        }
        let target = if reversed { &mut other } else { &mut here };
        if target.has_diverged() {
            return Err(Error::Diverged(mirror.name.clone()));
        }
        // This may take seconds, so it precedes the check for another runner.
        target.leave_out_missing().await?;
        let may_write_all = target.refused_patterns().is_empty();
        let links = status(&target.client).await?.links;
        let heard = links.into_iter().find(|link| link.name == mirror.name).and_then(|l| l.runner);
        match heard.filter(|other| Duration::from_millis(other.silent_ms) < mirror.timing.takeover)
        {
            Some(active) => {
                let source = if reversed { &here } else { &other };
                let may_do_better = active.failing_source_groups().is_some()
                    || may_write_all && active.cause() == RunnerCause::CopyPermission;
                if may_do_better && source.client.list_links(true).await.is_ok() {
                    let since = failing_since.unwrap_or_else(Instant::now);
                    if since.elapsed() >= mirror.timing.takeover {
                        return Ok(Some((here, other, reversed)));
                    }
                    self.active_failing_since = Some(since);
                }
                mirror.observe(Observation::StandingBy);
                self.report(Event::Standby { runner: active.name });
                Ok(None)
            }
            None => Ok(Some((here, other, reversed))),
        }
    }
}
