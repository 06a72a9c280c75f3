//! Copies one group of the source, cut after cut, and confirms the cuts there.

use std::{collections::VecDeque, convert::Infallible, time::Duration};

use quorate_client::{
    Backoff, ErrorKind, LogInfo,
    copy::{Change, Cut, Export, ExportResponse, KnownLog, LogUpdate, Open},
};
use quorate_proto::{copy::v1::UnreadableLog, v1::Packing};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    BACKOFF, Copied, Growth, LaneProgress, Run, Writer, back_off, omissions::Omissions,
    restriction::Restriction,
};
use crate::{
    Error, Event, Observation, Result,
    packer::{Packer, Request},
};

/// Cuts are requested before earlier ones have arrived. Otherwise the age would include the round trip twice.
const CUTS_IN_FLIGHT: usize = 4;

/// How often a lane repeats that the source has lost records.
const REPORT_DAMAGE_EVERY: Duration = Duration::from_secs(5);

/// How long a run goes on after its target has proved too old for one lane. Then the next run tries again.
const RETRY_OUTDATED_AFTER: Duration = Duration::from_secs(10);

struct Lane<'a> {
    run: &'a Run<'a>,
    group: u32,
    packer: Packer,
    writer: Writer,
    backoff: Backoff,
    omitted: Omissions,
    restriction: Option<Restriction>,
    /// Set while the source leaves out logs with lost records.
    damage_reported: Option<Instant>,
    growth: Option<Growth>,
    /// Only with a planted fault.
    late_cursors: Vec<Request>,
}

impl Run<'_> {
    /// Copies one group. If the target needs an upgrade for it, the nodes learn why, and the other lanes continue.
    pub(super) async fn lane(
        &self,
        group: u32,
        known: Vec<KnownLog>,
        growth: Option<Growth>,
    ) -> Result<Infallible> {
        let Err(error) = self.copy_group(group, known, growth).await;
        if let Error::Client(refusal) = &error
            && refusal.kind() == ErrorKind::Unsupported
        {
            self.progress.send_modify(|progress| {
                progress.outdated_target.get_or_insert_with(|| refusal.message().to_owned());
                progress.lanes[group as usize].behind_records = None;
            });
            sleep(RETRY_OUTDATED_AFTER).await;
        }
        Err(error)
    }

    async fn copy_group(
        &self,
        group: u32,
        known: Vec<KnownLog>,
        growth: Option<Growth>,
    ) -> Result<Infallible> {
        let packer = Packer::new(self.target.layout, known);
        let writer = Writer::new(self.target, &self.runs, group);
        let late_cursors = Vec::new();
        // `upgrade.hold` may keep a source of the previous release at a level that records no ties.
        let has_ties = self.source.rows.iter().all(|row| row.keeps_ages);
        let omitted = match self.refused.is_empty() {
            true => Omissions::new(has_ties),
            false => Omissions::of_unfinished_cuts(),
        };
        let mut lane = Lane {
            run: self,
            group,
            packer,
            writer,
            backoff: BACKOFF,
            omitted,
            restriction: None,
            damage_reported: None,
            growth,
            late_cursors,
        };
        loop {
            let error = match lane.open().await {
                Ok(export) => lane.follow(export).await?,
                Err(Error::PermissionChanged) => return Err(Error::PermissionChanged),
                Err(error) => error,
            };
            if error.is_outdated() || error.shows_divergence() && self.past.follows_forks {
                return Err(error);
            }
            if !error.is_replaced_token() {
                lane.report(&error);
            }
            lane.writer.flush().await?;
            back_off(&mut lane.backoff).await;
        }
    }

    /// Tells the source which cut is copied, often enough that its bound on loss refuses no append.
    pub(super) async fn confirm(&self, group: u32) -> Result<Infallible> {
        let (key, mut confirmed, mut failing) = (self.source.key(), None, false);
        loop {
            let (copied, max_loss_ms) = {
                let progress = self.progress.borrow();
                (progress.lanes[group as usize].copied, progress.max_loss_ms)
            };
            let due = copied.and_then(|cut| cut.confirm).filter(|due| Some(*due) != confirmed);
            let Some(confirm) = due else {
                sleep(self.mirror.timing.interval).await;
                continue;
            };
            // An empty cut writes nothing, so it doesn't show that the mirror is still there.
            while self.progress.borrow().target_answered < copied.map(|cut| cut.requested) {
                sleep(self.mirror.timing.interval / 5).await;
            }
            let next = Instant::now() + Duration::from_millis((max_loss_ms / 4).clamp(25, 1000));
            let answer = self.source.client.change_link(group, &key, Change::Confirm(confirm));
            match answer.await.map_err(Error::from) {
                Ok(_) => (confirmed, failing) = (due, false),
                // The group was sealed and needs no confirmation, or was split and gets it from the next run.
                Err(error) if error.is_outdated() => confirmed = due,
                Err(error) if !failing => {
                    failing = true;
                    let problem =
                        format!("group {group} of the source got no confirmation: {error}");
                    self.mirror.emit(Event::Problem(problem));
                }
                Err(_) => {}
            }
            sleep_until(next).await;
        }
    }
}

fn cuts_a_table(response: &ExportResponse) -> bool {
    response.changes.iter().any(|change| change.cut_at.is_some() && change.refill.is_some())
}

impl Lane<'_> {
    fn update(&self, change: impl FnOnce(&mut LaneProgress)) {
        self.run.progress.send_modify(|progress| change(&mut progress.lanes[self.group as usize]));
    }

    fn report(&self, error: &Error) {
        self.run.mirror.observe(Observation::GroupFailed { group: self.group, error });
        self.update(|lane| {
            let since = lane.problem.take().map_or_else(Instant::now, |(since, _)| since);
            lane.problem = Some((since, error.to_string()));
            lane.behind_records = None;
        });
    }

    /// The group's logs of the link, as far as the runner may read them.
    async fn list(&mut self) -> Result<Vec<LogInfo>> {
        let source = self.run.source;
        let refusal = match source.list_group(self.group, &self.run.patterns).await {
            // Only a new run sends the cursors that were left out, and clears the marks.
            Ok(_) if self.restriction.is_some() => return Err(Error::PermissionChanged),
            Ok(listing) => return Ok(listing.logs.into_values().collect()),
            Err(Error::Client(error)) if error.kind() == ErrorKind::NotAllowed => error,
            Err(error) => return Err(error),
        };
        let restriction =
            Restriction::find(source, self.group, &self.run.patterns, refusal).await?;
        let listing = source.list_group(self.group, &restriction.patterns).await?;
        self.omitted = Omissions::of_unfinished_cuts();
        self.restriction = Some(restriction);
        Ok(listing.logs.into_values().collect())
    }

    async fn open(&mut self) -> Result<Export> {
        let (source, key, group) = (self.run.source, self.run.source.key(), self.group);
        // A cut doesn't say in advance how large it is.
        let logs = self.list().await?;
        let target = self.run.target;
        for log in &logs {
            if target.missing_groups.contains(&target.layout.group_of(&log.name)) {
                self.packer.skip(log);
            }
        }
        let behind = logs.iter().map(|log| self.packer.lacks(log)).sum();
        self.update(|lane| lane.behind_records = Some(behind));
        let mut patterns = self.run.patterns.clone();
        let mut known = self.packer.restart();
        if let Some(restriction) = &self.restriction {
            self.report(&restriction.refusal.clone().into());
            patterns.clone_from(&restriction.patterns);
            let has_target = |log: &&LogInfo| {
                log.schedule_target().is_some_and(|target| restriction.includes(target))
            };
            let schedules: Vec<&String> =
                logs.iter().filter(has_target).map(|log| &log.name).collect();
            known.retain(|log| restriction.includes(&log.name) || schedules.contains(&&log.name));
        }
        self.run.check_past(&patterns).await?;
        self.run.describe_tables(&mut known, &logs).await?;
        let follows_forks = self.run.past.follows_forks;
        let history = self.run.past.point(group).await;
        let packings = vec![Packing::Zstd.into(), Packing::Kafka.into()];
        let open = Open {
            group,
            patterns,
            link: Some(key),
            link_term: self.run.term,
            follows_forks,
            history,
            packings,
            skips_unreadable: true,
            ..Open::default()
        };
        Ok(source.client.export(open, known).await?)
    }

    /// Copies cuts until the export fails, and returns its error. `Err`: the target has failed.
    async fn follow(&mut self, mut export: Export) -> Result<Error> {
        let (mut requested, mut due) = (VecDeque::new(), Instant::now());
        let mut is_first_cut = true;
        loop {
            let response = tokio::select! {
                biased;
                () = sleep_until(due), if requested.len() < 2 => None,
                response = export.next(), if !requested.is_empty() => Some(response),
                // More only while none has arrived. Behind a slow target, cuts would grow old in the queue.
                () = sleep_until(due), if requested.len() < CUTS_IN_FLIGHT => None,
            };
            match response {
                None => {
                    let now = Instant::now();
                    requested.push_back(now);
                    due = now + self.run.mirror.timing.interval;
                    export.request(Cut { without_batches: false });
                }
                // A new export can name the keys that were written past the fork, instead of taking all rows.
                Some(Ok(response)) if !is_first_cut && cuts_a_table(&response) => {
                    return Ok(Error::State("a table has forked".to_owned()));
                }
                Some(Ok(response)) => {
                    if let Err(error) = self.run.check_cuts(self.group, &response).await {
                        return Ok(error);
                    }
                    let ends_cut = response.end.is_some();
                    is_first_cut &= !ends_cut;
                    self.copy(response, &mut requested).await?;
                    if let Some(restriction) = &self.restriction
                        && ends_cut
                        && Instant::now() >= restriction.retry_at
                    {
                        return Ok(restriction.refusal.clone().into());
                    }
                }
                Some(Err(error)) => return Ok(error.into()),
            }
        }
    }

    async fn copy(
        &mut self,
        response: ExportResponse,
        requested: &mut VecDeque<Instant>,
    ) -> Result<()> {
        self.backoff.reset();
        if let Some(growth) = &self.growth {
            growth.check(&response.changes)?;
        }
        if let Some(point) = response.history.filter(|_| !response.changes.is_empty()) {
            self.writer.set_history(point);
            self.run.past.advance(point).await;
        }
        let batches = response.changes.iter().flat_map(|change| &change.batches);
        let refills = response.changes.iter().flat_map(|change| &change.refill);
        let batches = batches.chain(refills.flat_map(|refill| &refill.earlier));
        let records: u64 = batches.clone().map(|batch| u64::from(batch.count)).sum();
        let bytes: u64 = batches.map(|batch| prost::Message::encoded_len(batch) as u64).sum();
        if response.end.is_some() {
            self.note_unreadable(&response.unreadable)?;
        }
        let source_serves_all = self.restriction.is_none() && self.damage_reported.is_none();
        let is_whole = source_serves_all && self.run.refused.is_empty();
        let sent = Observation::Copied { group: self.group, records, bytes, is_whole };
        let mut requests = self.packer.add(response.changes);
        for log in &response.unreadable {
            requests.extend(self.packer.interrupt(&log.name));
        }
        let layout = self.run.target.layout;
        let missing = &self.run.target.missing_groups;
        let Some(end) = response.end else {
            self.omitted.filter(layout, missing, &mut [&mut requests]);
            self.writer.send(requests, 0).await?;
            self.run.mirror.observe(sent);
            self.update(|lane| {
                let left = lane.behind_records.map(|behind| behind.saturating_sub(records));
                // A long cut may have more than was counted.
                lane.behind_records = left.filter(|left| *left > 0 || !self.packer.is_streaming());
                lane.problem.take_if(|_| source_serves_all);
            });
            return Ok(());
        };
        let [records, mut with_cursors] = self.packer.finish();
        requests.extend(records);
        self.omitted.filter(layout, missing, &mut [&mut requests, &mut with_cursors]);
        if self.run.mirror.faults.has("cursors_travel_separately") {
            requests.append(&mut with_cursors);
            requests = self.delay_cursors(requests);
        }
        self.writer.send(requests, end.epoch_floor).await?;
        if !with_cursors.is_empty() {
            self.writer.flush().await?;
            self.writer.send(with_cursors, end.epoch_floor).await?;
        }
        let indexes = self.writer.flush().await?;
        self.run.mirror.observe(sent);
        let requested = requested.pop_front().expect("only requested cuts are read");
        if !is_whole {
            self.update(|lane| {
                lane.behind_records = None;
                lane.problem.take_if(|_| source_serves_all);
            });
            return Ok(());
        }
        let copied = Some(Copied {
            requested,
            age_ms: end.age_ms.filter(|_| self.omitted.cursors.is_none()),
            epoch_floor: end.epoch_floor,
            confirm: end.confirm.filter(|_| !self.omitted.logs),
        });
        let behind_records = (!self.omitted.logs).then_some(0);
        let held_cursors = self.omitted.cursors.clone();
        // The run has a part only in the available groups.
        let indexes = self.run.runs.keys().map(|group| indexes[*group as usize]);
        self.run.advance(indexes, |progress| {
            progress.lanes[self.group as usize] =
                LaneProgress { copied, behind_records, held_cursors, problem: None };
        });
        Ok(())
    }

    /// A cut without some logs counts as unfinished, like one under a [`Restriction`]. Fails at the
    /// first whole cut after that, because only a new run sends the cursors that were left out.
    fn note_unreadable(&mut self, logs: &[UnreadableLog]) -> Result<()> {
        let Some(UnreadableLog { name, offset }) = logs.first() else {
            return self.damage_reported.map_or(Ok(()), |_| Err(Error::DamageEnded));
        };
        self.omitted = Omissions::of_unfinished_cuts();
        if self.damage_reported.is_none_or(|at| at.elapsed() >= REPORT_DAMAGE_EVERY) {
            self.damage_reported = Some(Instant::now());
            self.report(&Error::State(format!(
                "the source has no intact copy of offset {offset} of log {name:?}, so only the \
                 records of undamaged logs are copied. `quorate status` at the source says what to do"
            )));
        }
        Ok(())
    }

    /// The planted fault: cursors travel with the next cut.
    fn delay_cursors(&mut self, mut requests: Vec<Request>) -> Vec<Request> {
        let mut now = std::mem::take(&mut self.late_cursors);
        for (group, logs) in &mut requests {
            let late = logs.iter_mut().filter(|log| !log.cursors.is_empty()).map(|log| {
                let (name, state) = (log.name.clone(), log.state.clone());
                LogUpdate {
                    name,
                    state,
                    cursors: std::mem::take(&mut log.cursors),
                    ..Default::default()
                }
            });
            self.late_cursors.push((*group, late.collect()));
        }
        self.late_cursors.retain(|(_, logs)| !logs.is_empty());
        now.extend(requests);
        now
    }
}
