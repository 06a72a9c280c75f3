//! `ListCursors`: the cursors of many logs, in the order of their names.
//!
//! There is no index over all groups. So a page first takes the next logs from each group, and then reads their cursors
//! in order until it is full. `quorate_proto::cursor_pages` merges it with the pages of other nodes.

use std::collections::BTreeSet;

use quorate_proto::{
    cursor_pages::{self, CursorPage, PageEnd},
    route::Layout,
    v1::{
        ListCursorsRequest, ListCursorsResponse, ListedCursor, log_service_client::LogServiceClient,
    },
};
use quorate_state_machine::{
    access::NamedLog,
    cursor::CursorName,
    limits,
    outcome::LogDescription,
    read::CursorDescription,
    types::{GroupId, LogName},
};
use tonic::{Request, Response, Status, transport::Channel};

use super::{
    access::Caller,
    context::{Context, Deadline},
    cursors,
    errors::ApiError,
    read,
    relay::{Errand, Listing, MAX_ANSWER_BYTES},
};
use crate::{read::consistency::ConsistentView, runtime};

/// The logs that one page examines, divided evenly among the groups on this node. Logs that the caller may not view
/// don't count, because a page's token must not reveal their names.
const LOGS_PER_PAGE: usize = 4096;

pub(super) async fn list(
    context: &Context,
    caller: &Caller,
    mut request: ListCursorsRequest,
    deadline: Deadline,
) -> Result<ListCursorsResponse, ApiError> {
    check(&request)?;
    let errand = Errand::new(context, caller, deadline);
    // Relayed calls have neither field.
    let allow_partial = std::mem::take(&mut request.allow_partial);
    let earlier: BTreeSet<u32> = std::mem::take(&mut request.skip_groups).into_iter().collect();
    let listing = Listing {
        prefix: request.common_prefix(),
        consistency: request.consistency.as_ref(),
        skip_groups: allow_partial.then_some(&earlier),
    };
    let listed = errand.gather_listing(listing, &request, relay).await?;
    let search = Search { context, caller, layout: errand.layout, request: &request };
    let mut own = runtime::in_place(|| search.page(&listed.views))?;
    for (group, view) in &listed.views {
        own.headers.push(read::header(context, *group, &view.provenance, None));
    }
    let mut pages = listed.relayed;
    pages.push(own);
    let mut merged = cursor_pages::merge(pages, request.page_size);
    merged.headers.sort_by_key(|header| header.group);
    merged.missing_groups = listed.missing_groups;
    Ok(merged)
}

fn check(request: &ListCursorsRequest) -> Result<(), ApiError> {
    request.check().map_err(ApiError::invalid)?;
    if !request.topic.is_empty() || request.log_prefix.len() > limits::MAX_LOG_NAME_BYTES {
        limits::check_log_name(request.common_prefix())?;
    }
    if !request.cursor.is_empty() {
        limits::check_cursor_name(&request.cursor)?;
    }
    if request.cursor_prefix.len() > limits::MAX_CURSOR_NAME_BYTES {
        limits::check_cursor_name(&request.cursor_prefix)?;
    }
    if let Some(end) = PageEnd::parse(&request.page_token) {
        limits::check_log_name(end.log)?;
        end.cursor().map(limits::check_cursor_name).transpose()?;
    }
    Ok(())
}

async fn relay(
    channel: Channel,
    request: Request<ListCursorsRequest>,
) -> Result<Response<ListCursorsResponse>, Status> {
    let mut replica = LogServiceClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
    replica.list_cursors(request).await
}

/// The part of a request that the groups on this node answer. It reads the disk.
struct Search<'a> {
    context: &'a Context,
    caller: &'a Caller,
    layout: Layout,
    request: &'a ListCursorsRequest,
}

impl Search<'_> {
    fn page(&self, views: &[(GroupId, ConsistentView)]) -> Result<ListCursorsResponse, ApiError> {
        let share = LOGS_PER_PAGE.div_ceil(views.len().max(1));
        let mut logs = Vec::new();
        let mut group_ends = Vec::new();
        for (group, view) in views {
            let found = self.next_logs(*group, view, share)?;
            if found.len() > share {
                group_ends.extend(found.last().map(|last| last.name.clone()));
            }
            logs.extend(found.into_iter().map(|log| (log, view)));
        }
        // Past the earliest end, the logs of that group are unknown.
        let end = group_ends.into_iter().min();
        logs.retain(|(log, _)| end.as_ref().is_none_or(|end| log.name <= *end));
        logs.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        let mut page = CursorPage::new(self.request.page_size);
        for (log, view) in logs {
            if page.is_full() {
                break;
            }
            let found = self.cursors_of(view, &log, page.capacity())?;
            page.fill(found.into_iter().map(|found| listed(&log, found)));
        }
        Ok(page.finish(end.as_ref().map(|end| PageEnd::after_log(end.as_str()))))
    }

    /// The group's next logs that the caller may view, in order. There are more than `share` unless these are all.
    fn next_logs(
        &self,
        group: GroupId,
        view: &ConsistentView,
        share: usize,
    ) -> Result<Vec<LogDescription>, ApiError> {
        let request = self.request;
        let start = PageEnd::parse(&request.page_token);
        // Two logs don't follow the token under the prefix: the one in which the previous page has ended, and a topic's
        // first log, which other topics' names may begin with.
        let first = match start {
            Some(start) => start.cursor().map(|_| start.log),
            None => (!request.topic.is_empty()).then_some(request.topic.as_str()),
        };
        let mut logs = Vec::new();
        if let Some(first) = first {
            self.add_visible(group, view.state.log(&LogName::new(first)?)?, &mut logs)?;
        }
        let prefix = match request.topic.as_str() {
            "" => request.log_prefix.clone(),
            topic => format!("{topic}/"),
        };
        let mut after = start.map(|start| start.log.to_owned());
        while logs.len() <= share {
            let listed = view.state.list(&prefix, after.as_deref(), share + 1)?;
            let is_last = listed.len() <= share;
            after = listed.last().map(|log| log.name.as_str().to_owned());
            self.add_visible(group, listed, &mut logs)?;
            if is_last {
                break;
            }
        }
        Ok(logs)
    }

    fn add_visible(
        &self,
        group: GroupId,
        candidates: impl IntoIterator<Item = LogDescription>,
        logs: &mut Vec<LogDescription>,
    ) -> Result<(), ApiError> {
        for log in candidates {
            let name = log.name.as_str();
            if self.layout.group_of(name) == group.0
                && self.context.access.may_see(self.context, self.caller, name)?
            {
                logs.push(log);
            }
        }
        Ok(())
    }

    /// Up to `limit` cursors of the log that the request selects, and that no earlier page had.
    fn cursors_of(
        &self,
        view: &ConsistentView,
        log: &LogDescription,
        limit: usize,
    ) -> Result<Vec<CursorDescription>, ApiError> {
        let request = self.request;
        let is_marked =
            !request.topic.is_empty() && view.state.named_log(&log.name)? == NamedLog::Partition;
        if !request.selects(log.name.as_str(), is_marked) {
            return Ok(Vec::new());
        }
        let start = PageEnd::parse(&request.page_token);
        let after = start.filter(|start| start.log == log.name.as_str()).and_then(PageEnd::cursor);
        if request.cursor.is_empty() {
            return Ok(view.state.cursors_with_prefix(
                log,
                &request.cursor_prefix,
                after,
                limit,
            )?);
        }
        if after.is_some_and(|after| request.cursor.as_str() <= after) {
            return Ok(Vec::new());
        }
        let name = CursorName::new(request.cursor.as_str())?;
        Ok(view.state.cursor(log, &name)?.into_iter().collect())
    }
}

fn listed(log: &LogDescription, found: CursorDescription) -> ListedCursor {
    ListedCursor {
        log: log.name.as_str().to_owned(),
        incarnation: log.shown().0,
        start_offset: log.start_offset.0,
        next_offset: log.next_offset.0,
        cursor: Some(cursors::info(found)),
    }
}
