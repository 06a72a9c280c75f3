//! `Export`: the conversation, and which view a cut shows.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::BoxStream};
use quorate_proto::{
    copy::v1::{
        Confirm, CutEnd, ExportRequest, ExportResponse, Open, Opened, export_request::Step,
    },
    placement::was_restored,
    v1::{Consistency, Effect, ErrorKind, Level},
};
use quorate_state_machine::{
    access::Logs,
    level::FormatLevel,
    limits::MAX_PATTERNS,
    mirror::{LinkKey, Role},
    planted,
    read::LogRange,
    store::ReadView,
    types::{GroupId, LogIndex},
};
use quorate_tls::net::line::{LONGEST_TRANSFER, Progress};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{cut::Known, past, probe};
use crate::{
    api::{
        access::Credentials,
        context::{Context, Deadline},
        errors::{self, ApiError},
        links, read, refill,
    },
    layout::covers,
    runtime,
};

/// A replica that can't prove a view within this time should leave the cut to another.
const VIEW_WITHIN: Duration = Duration::from_secs(3);

/// How long a cut keeps its view for a caller that takes no message.
const STALLED: Duration = Duration::from_secs(60);

pub(super) fn serve(
    context: Arc<Context>,
    credentials: Credentials,
    progress: Progress,
    requests: Streaming<ExportRequest>,
) -> BoxStream<'static, Result<ExportResponse, Status>> {
    let (sender, receiver) = mpsc::channel(2);
    runtime::spawn(async move {
        let stop = context.stop.clone();
        let export = Export { context, credentials, progress, sender };
        let ended = tokio::select! {
            ended = export.run(requests) => ended,
            () = stop.cancelled() => Err(ApiError::shutting_down()),
            () = export.sender.closed() => Ok(()),
        };
        if let Err(error) = ended {
            // The caller may have gone.
            let _ = export.sender.send(Err(error.into_status())).await;
        }
    });
    ReceiverStream::new(receiver).boxed()
}

struct Export {
    context: Arc<Context>,
    credentials: Credentials,
    progress: Progress,
    sender: mpsc::Sender<Result<ExportResponse, Status>>,
}

async fn next(requests: &mut Streaming<ExportRequest>) -> Result<Option<Step>, ApiError> {
    let request = requests.message().await.map_err(|status| ApiError::unread(&status))?;
    let unknown = || ApiError::invalid("the request has no step that this release knows");
    request.map(|request| request.step.ok_or_else(unknown)).transpose()
}

fn patterns(open: &Open) -> Result<Vec<Logs>, ApiError> {
    if !(1..=MAX_PATTERNS).contains(&open.patterns.len()) {
        let why = format!("{} patterns; an export has 1 to {MAX_PATTERNS}", open.patterns.len());
        return Err(ApiError::invalid(why).limited_by("patterns", MAX_PATTERNS as u64));
    }
    let parsed = open.patterns.iter().map(|pattern| Logs::parse(pattern));
    parsed.collect::<Result<_, _>>().map_err(|why| ApiError::invalid(why.to_string()))
}

fn excluded(open: &Open) -> Result<Vec<Logs>, ApiError> {
    let limit = if open.link.is_some() { 0 } else { MAX_PATTERNS };
    if open.excluded.len() > limit {
        return Err(ApiError::invalid(format!("this export can exclude at most {limit} patterns")));
    }
    let parsed = open.excluded.iter().map(|pattern| Logs::parse(pattern));
    parsed.collect::<Result<_, _>>().map_err(|why| ApiError::invalid(why.to_string()))
}

fn link(open: &Open) -> Result<Option<LinkKey>, ApiError> {
    match &open.link {
        Some(link) if !open.patterns.iter().all(|pattern| link.patterns.contains(pattern)) => {
            Err(ApiError::invalid("the export of a link has only patterns of that link"))
        }
        link => link.as_ref().map(|link| links::key(Some(link))).transpose(),
    }
}

/// Refuses to export a link's logs from a group that isn't their source any more.
fn check_source(view: &ReadView, key: &LinkKey, term: u64) -> Result<(), ApiError> {
    let link = links::find(view, key)?;
    let (is_source, role) = match link.role {
        Role::Source => (link.term == term && !link.forced, "the source"),
        Role::Copy => (link.term - 1 == term, "a copy"),
    };
    let (name, now) = (key.name.as_str(), link.term);
    let why = format!(
        "link {name:?}: this site is {role} in term {now}, and not to be copied in term {term}"
    );
    if is_source { Ok(()) } else { Err(ApiError::of(ErrorKind::Conflict, why)) }
}

impl Export {
    async fn run(&self, mut requests: Streaming<ExportRequest>) -> Result<(), ApiError> {
        let out_of_order =
            || ApiError::invalid("an export has one `open`, then `known` logs, and then cuts");
        let first = Deadline::default_for_streams().run(next(&mut requests), Effect::None).await?;
        let Some(Step::Open(open)) = first else { return Err(out_of_order()) };
        let deadline = Deadline::default_for_streams();
        self.context.access.admit(&self.context, &self.credentials, &open, deadline).await?;
        let (group, link) = (links::group(&self.context, open.group)?, link(&open)?);
        let replica = self.context.replicas.get(group)?;
        let journal = replica.group().recent().journal();
        let mut known =
            Known::new(group, patterns(&open)?, link.is_some(), open.follows_forks, journal)
                .excluding(excluded(&open)?)
                .skipping_unreadable(open.skips_unreadable)
                .accepting(read::Packings::of(&open.packings));
        let opened = self.open(&open, link.as_ref()).await?;
        let layout = opened.layout();
        self.send(&open, ExportResponse { opened: Some(opened), ..Default::default() }).await?;
        let read_in = |view: &ReadView, range: &LogRange, max_bytes: usize| {
            let LogRange { log, offsets } = range;
            let state = replica.group().state();
            view.batches(*log, offsets.start, offsets.end, max_bytes).or_else(|error| {
                self.context.repair.read_around(state, view, range, max_bytes, error)
            })
        };
        let mut has_cut = false;
        // The journal ends with its replica, even if the group returns to this node.
        while let Some(step) = replica.while_present(next(&mut requests)).await?? {
            match step {
                Step::Known(mut logs) if !has_cut => {
                    // A log that has moved must not be reported as deleted. A salvaged replica may still have it.
                    if layout.splits() > 0 && self.context.salvaged.get().is_none() {
                        logs.logs.retain(|log| layout.group_of(&log.name) == group.0);
                    }
                    known.add(logs.logs)?;
                }
                Step::Cut(asked) => {
                    let view = self.view(group).await?;
                    replica.check_present()?;
                    links::check_splits(&self.context, &view, open.link.as_ref())?;
                    if !covers(layout, view.share()) {
                        return Err(ApiError::was_split(group));
                    }
                    let end = self.end(&open, link.as_ref(), &view)?;
                    let read = |range: &LogRange, max_bytes| read_in(&view, range, max_bytes);
                    if !std::mem::replace(&mut has_cut, true) {
                        runtime::in_place(|| known.check(&view, &read))?;
                    }
                    runtime::in_place(|| known.check_unreadable(&view, &read))?;
                    // A mirror keeps the batches before a lost one. An archive would discard them.
                    let mut suspects = Vec::new();
                    if open.skips_unreadable && link.is_none() {
                        suspects.clone_from(&replica.group().state().damage.searched.lock());
                    }
                    let history = Some(past::point_to_wire(group.0, view.history_point()?));
                    let mut cut = runtime::in_place(|| {
                        known.cut(&view, !asked.without_batches, end, suspects)
                    })?;
                    while let Some(mut response) = runtime::in_place(|| cut.next_response(&read))? {
                        response.history = history;
                        self.send(&open, response).await?;
                    }
                }
                Step::Probe(asked) => {
                    let view = self.view(group).await?;
                    if !covers(layout, view.share()) {
                        return Err(ApiError::was_split(group));
                    }
                    let read = |range: &LogRange, max_bytes| read_in(&view, range, max_bytes);
                    let probed =
                        runtime::in_place(|| probe::answer(group, &known, &view, &read, &asked))?;
                    self.send(&open, ExportResponse { probed, ..Default::default() }).await?;
                }
                Step::Open(_) | Step::Known(_) => return Err(out_of_order()),
            }
        }
        Ok(())
    }

    /// The end of a cut of this view. Its age is taken now, which is after the cut was requested.
    fn end(
        &self,
        open: &Open,
        link: Option<&LinkKey>,
        view: &ReadView,
    ) -> Result<CutEnd, ApiError> {
        let (group, at) = (GroupId(open.group), view.applied().unwrap_or_default());
        let mut age = Some(Duration::ZERO);
        for copy in view.links()?.iter().filter(|link| link.role == Role::Copy) {
            if open.patterns.iter().any(|pattern| copy.key.overlaps(pattern))
                && !planted::is("chain_drops_age")
            {
                let of_copy = self.context.origins.age((group, copy.generation), at.index);
                age = age.zip(of_copy).map(|(one, other)| one.max(other));
            }
        }
        let mut confirm = None;
        if let Some(link) = link {
            check_source(view, link, open.link_term)?;
            let (clock_ms, led_ms) = (view.moment().clock.0, view.moment().led_ms);
            let is_due = view.unconfirmed_ms(link)?.is_some()
                || view.awaited_copy(link)?.is_some()
                || view.suspended_max_loss_ms(link)? > 0
                || self.context.contacts.is_due(group, view, &links::find(view, link)?)?;
            let is_whole =
                link.patterns.iter().all(|own| open.patterns.iter().any(|asked| **asked == **own));
            confirm =
                (is_due && is_whole).then_some(Confirm { log_index: at.index.0, clock_ms, led_ms });
        }
        let (epoch_floor, age_ms) = (view.epoch_floor().0, age.map(errors::age_ms));
        Ok(CutEnd { term: at.term.0, log_index: at.index.0, epoch_floor, age_ms, confirm })
    }

    async fn open(&self, open: &Open, link: Option<&LinkKey>) -> Result<Opened, ApiError> {
        if open.format_level < FormatLevel::FLOOR.0 {
            return Err(ApiError::unsupported(
                "nothing is exported, because this archiver or mirror is too old to copy all that \
                 the logs may contain. Upgrade it",
            ));
        }
        let (context, group) = (&*self.context, GroupId(open.group));
        let salvaged = context.salvaged.get();
        let view = self.view(group).await?;
        let term = view.applied().unwrap_or_default().term.0;
        match open.history {
            // An archive keeps its earlier rounds when it follows a fork. A mirror would drop records.
            Some(point) if link.is_none() && was_restored(point.term, term) => {
                refill::check_finished(context, group, &view)?;
            }
            Some(point) => past::check_history(&view, point)?,
            None => {}
        }
        link.map(|link| check_source(&view, link, open.link_term)).transpose()?;
        let layout = context.replicas.layout();
        if !covers(layout, view.share()) {
            return Err(ApiError::was_split(group));
        }
        Ok(Opened {
            cluster_id: context.cluster.to_vec().into(),
            groups: layout.groups(),
            splits: layout.splits(),
            heir: layout.heir(),
            node_id: context.node_id,
            term,
            format_level: view.level().0,
            term_at_index: view.term_at(LogIndex(open.log_index))?.map(|t| t.0),
            salvaged: salvaged.and_then(|groups| groups.get(&group)).cloned(),
        })
    }

    async fn view(&self, group: GroupId) -> Result<ReadView, ApiError> {
        let level = match self.context.salvaged.get() {
            Some(_) => Level::Eventual,
            None => Level::Linearizable,
        };
        let consistency = Some(Consistency { level: level.into(), ..Consistency::default() });
        let deadline = Deadline::within(VIEW_WITHIN);
        Ok(read::view(&self.context, group, consistency, deadline).await?.state)
    }

    /// The caller's rules may change while an export lasts.
    async fn send(&self, open: &Open, response: ExportResponse) -> Result<(), ApiError> {
        self.context.access.authorize(&self.context, &self.credentials, open)?;
        let began = runtime::now();
        let mut send = std::pin::pin!(self.sender.send(Ok(response)));
        let sent = loop {
            let sent = runtime::timeout(STALLED, send.as_mut()).await;
            let is_slow = || self.progress.age().is_some_and(|age| age < STALLED);
            if sent.is_ok() || !is_slow() || began.elapsed() > LONGEST_TRANSFER {
                break sent;
            }
        };
        sent.ok().and_then(Result::ok).ok_or_else(|| ApiError::deadline(Effect::None))
    }
}
