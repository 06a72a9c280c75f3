//! `Export`: the conversation, and which view a cut shows.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::BoxStream};
use quorate_proto::{
    copy::v1::{ExportRequest, ExportResponse, Open, Opened, export_request::Step},
    v1::{Consistency, Effect, Level},
};
use quorate_state_machine::{
    access::Logs,
    level::FormatLevel,
    limits::MAX_PATTERNS,
    store::ReadView,
    types::{GroupId, LogIndex},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::cut::Known;
use crate::{
    api::{
        access::Credentials,
        context::{Context, Deadline},
        errors::ApiError,
        levels, read,
    },
    runtime,
};

/// A replica that can't prove a view within this time should leave the cut to another.
const VIEW_WITHIN: Duration = Duration::from_secs(3);

/// How long a cut keeps its view for a caller that takes no message.
const STALLED: Duration = Duration::from_secs(60);

pub(super) fn serve(
    context: Arc<Context>,
    credentials: Credentials,
    requests: Streaming<ExportRequest>,
) -> BoxStream<'static, Result<ExportResponse, Status>> {
    let (sender, receiver) = mpsc::channel(2);
    runtime::spawn(async move {
        let stop = context.stop.clone();
        let export = Export { context, credentials, sender };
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

impl Export {
    async fn run(&self, mut requests: Streaming<ExportRequest>) -> Result<(), ApiError> {
        let out_of_order =
            || ApiError::invalid("an export has one `open`, then `known` logs, and then cuts");
        let first = Deadline::default_for_streams().run(next(&mut requests), Effect::None).await?;
        let Some(Step::Open(open)) = first else { return Err(out_of_order()) };
        self.authorize(&open)?;
        let group = GroupId(open.group);
        let mut known = Known::new(group, patterns(&open)?);
        let opened = Some(self.open(&open).await?);
        self.send(&open, ExportResponse { opened, ..Default::default() }).await?;
        let mut has_cut = false;
        while let Some(step) = next(&mut requests).await? {
            match step {
                Step::Known(logs) if !has_cut => known.add(logs.logs)?,
                Step::Cut(asked) => {
                    has_cut = true;
                    let view = self.view(group).await?;
                    let mut cut = known.cut(&view, !asked.without_batches);
                    while let Some(response) = runtime::in_place(|| cut.next_response())? {
                        self.send(&open, response).await?;
                    }
                }
                Step::Open(_) | Step::Known(_) => return Err(out_of_order()),
            }
        }
        Ok(())
    }

    fn authorize(&self, open: &Open) -> Result<(), ApiError> {
        self.context.access.authorize(&self.context, &self.credentials, open).map(drop)
    }

    async fn open(&self, open: &Open) -> Result<Opened, ApiError> {
        let (context, group) = (&*self.context, GroupId(open.group));
        let groups = context.replicas.group_count();
        if group.0 >= groups {
            let why = format!("there is no group {group}: the cluster has {groups}");
            return Err(ApiError::invalid(why));
        }
        let salvaged = context.salvaged.get();
        if salvaged.is_none() {
            // Earlier levels don't remember trims on request, which an archive must not undo.
            levels::needs(context, group, FormatLevel::COPIES, "an archive").await?;
        }
        Ok(Opened {
            cluster_id: context.cluster.to_vec().into(),
            groups,
            node_id: context.node_id,
            term_at_index: self.view(group).await?.term_at(LogIndex(open.log_index))?.map(|t| t.0),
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
        self.authorize(open)?;
        let sent = runtime::timeout(STALLED, self.sender.send(Ok(response))).await;
        sent.ok().and_then(Result::ok).ok_or_else(|| ApiError::deadline(Effect::None))
    }
}
