//! A page of `ListCursors` from nodes before release 0.10.0: lists the logs, and describes the cursors of each.
//!
//! The tokens are the same, so a listing can continue across an upgrade.

use futures::{StreamExt, stream};
use quorate_proto::{
    cursor_pages::{CursorPage, PageEnd},
    topics::Mark,
    v1::{self as wire, ListCursorsRequest, ListedCursor},
};

use crate::{
    client::Client,
    consistency::Consistency,
    errors::{ErrorKind, Result},
    logs::{LogInfo, present},
    sites::Page,
};

/// The logs that one page examines.
const LOGS_PER_PAGE: u32 = 256;

/// The logs whose cursors are read at the same time.
const CONCURRENCY: usize = 32;

pub(super) async fn page(
    client: &Client,
    request: &ListCursorsRequest,
    consistency: &Consistency,
) -> Result<Page<wire::ListCursorsResponse>> {
    let Page { answer: listed, lacks_first_site } = next_logs(client, request, consistency).await?;
    let wire::ListLogsResponse { mut logs, next_page, mut missing_groups, .. } = listed;
    logs.retain(|log| request.selects(&log.name, Mark::of(log).is_some()));
    let mut end = (!next_page.is_empty()).then(|| PageEnd::after_log(&next_page).token());
    let mut page = CursorPage::new(request.page_size);
    let describe = |index: usize| describe(client, request, &logs[index], consistency);
    let mut answers = stream::iter(0..logs.len()).map(describe).buffered(CONCURRENCY);
    for log in &logs {
        let mut answer = match answers.next().await.expect("each log has an answer") {
            Ok(answer) => answer,
            Err(error) if is_absent(error.kind()) => continue,
            // The next page skips the group, instead of waiting for each of its logs.
            Err(error) if request.allow_partial && error.is_retryable() => {
                missing_groups.push(log.group);
                end = Some(PageEnd::after_log(&log.name).token());
                break;
            }
            Err(error) => return Err(error),
        };
        let header = present(answer.header, "header")?;
        let after = last_cursor(request, log);
        answer.cursors.retain(|cursor| {
            cursor.name.starts_with(&request.cursor_prefix) && cursor.name.as_str() > after
        });
        page.fill(answer.cursors.into_iter().map(|cursor| ListedCursor {
            log: log.name.clone(),
            incarnation: header.incarnation,
            start_offset: header.start_offset,
            next_offset: header.next_offset,
            cursor: Some(cursor),
        }));
        if !answer.next_page.is_empty() {
            // The token of DescribeCursors is the name of the last cursor.
            end = Some(PageEnd::after_cursor(&log.name, &answer.next_page).token());
            break;
        }
        if page.is_full() {
            break;
        }
    }
    let page = page.finish(end.as_deref().and_then(PageEnd::parse));
    Ok(Page { answer: wire::ListCursorsResponse { missing_groups, ..page }, lacks_first_site })
}

/// The log lacks the cursor, or it was deleted or closed to the caller after it was listed.
fn is_absent(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::CursorNotFound | ErrorKind::LogNotFound | ErrorKind::NotAllowed)
}

/// If the previous page has ended within a log, this page has only the rest of that log.
async fn next_logs(
    client: &Client,
    request: &ListCursorsRequest,
    consistency: &Consistency,
) -> Result<Page<wire::ListLogsResponse>> {
    let start = PageEnd::parse(&request.page_token);
    let following = wire::ListLogsRequest {
        prefix: request.common_prefix().to_owned(),
        page_size: LOGS_PER_PAGE,
        page_token: start.map_or("", |start| start.log).to_owned(),
        consistency: request.consistency.clone(),
        allow_partial: request.allow_partial,
        skip_groups: request.skip_groups.clone(),
        ..Default::default()
    };
    let Some(start) = start.filter(|start| start.cursor().is_some()) else {
        return client.list_page(&following, consistency).await;
    };
    let unfinished = wire::ListLogsRequest {
        prefix: start.log.to_owned(),
        page_size: 1,
        page_token: String::new(),
        ..following
    };
    let mut page = client.list_page(&unfinished, consistency).await?;
    page.answer.logs.retain(|log| log.name == start.log);
    start.log.clone_into(&mut page.answer.next_page);
    Ok(page)
}

/// The last cursor of this log that an earlier page has examined, or the empty name.
fn last_cursor<'a>(request: &'a ListCursorsRequest, log: &LogInfo) -> &'a str {
    let start = PageEnd::parse(&request.page_token).filter(|start| start.log == log.name);
    start.and_then(PageEnd::cursor).unwrap_or_default()
}

async fn describe(
    client: &Client,
    request: &ListCursorsRequest,
    log: &LogInfo,
    consistency: &Consistency,
) -> Result<wire::DescribeCursorsResponse> {
    // Any other level would ask a copy's source, which a listing never does.
    let any = Consistency::eventual();
    let consistency = if log.mirror.is_empty() { consistency } else { &any };
    let page_token = last_cursor(request, log).to_owned();
    client.describe_cursors(&log.name, &request.cursor, page_token, consistency).await
}
