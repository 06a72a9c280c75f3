//! Listing logs while some groups are unavailable.

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use quorate_proto::{groups::name_groups, v1 as wire};

use crate::{
    call::Call,
    client::Client,
    consistency::Consistency,
    errors::{Error, ErrorKind, Result},
    logs::{LogInfo, ReadHeader},
    runtime,
    sites::Page,
    transport::{Endpoint, Transport},
};

/// A page token is the node's token, followed by this and the number of each missing group. No
/// log's name has this character.
const SEPARATOR: char = '*';

/// The end of a page token if a page has lacked the first site.
const LACKS_FIRST_SITE: &str = "*site";

/// One page of logs, from [`Client::list_available_logs`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AvailableLogs {
    /// The logs, sorted by name.
    pub logs: Vec<LogInfo>,
    /// Pass it to [`Client::list_available_logs`] to get the next page. `None` on the last page.
    pub next_page: Option<String>,
    /// How fresh the answer is: one header for each group that has answered.
    pub headers: Vec<ReadHeader>,
    /// The groups whose logs are left out. A group stays missing on all later pages, so the list is
    /// complete if this is empty on the last page, and no site is lacking.
    pub missing_groups: Vec<u32>,
    /// The first of [several sites](crate::ClientBuilder::other_site) was down for this page or an
    /// earlier one, so the logs that no link covers are left out.
    pub lacks_first_site: bool,
}

impl AvailableLogs {
    fn from_page(Page { answer, lacks_first_site }: Page) -> Self {
        let wire::ListLogsResponse { logs, next_page, headers, missing_groups, .. } = answer;
        let with_group = |token, group| format!("{token}{SEPARATOR}{group}");
        let ending = if lacks_first_site { LACKS_FIRST_SITE } else { "" };
        let next_page = (!next_page.is_empty())
            .then(|| missing_groups.iter().fold(next_page, with_group) + ending);
        Self { logs, next_page, headers, missing_groups, lacks_first_site }
    }
}

impl Client {
    /// Like [`Self::list_logs`], but leaves out the groups that stay unavailable for half of the
    /// client's timeout, and names them. A log that is not listed may exist in one of those groups.
    ///
    /// # Errors
    /// No group is available, or one is unavailable and the nodes run a release before 0.9.0.
    pub async fn list_available_logs(
        &self,
        prefix: &str,
        page_size: u32,
        page: Option<&str>,
        consistency: &Consistency,
    ) -> Result<AvailableLogs> {
        let request =
            wire::ListLogsRequest { prefix: prefix.to_owned(), page_size, ..Default::default() };
        self.available_page(request, page, consistency).await
    }

    /// Like [`Self::list_available_logs`], but also lists the logs that the caller may only append
    /// to. These are all logs that it may describe. Nodes before 0.9.0 leave those out.
    ///
    /// # Errors
    /// As for [`Self::list_available_logs`].
    pub async fn list_describable_logs(
        &self,
        prefix: &str,
        page_size: u32,
        page: Option<&str>,
        consistency: &Consistency,
    ) -> Result<AvailableLogs> {
        let request = wire::ListLogsRequest {
            prefix: prefix.to_owned(),
            page_size,
            include_appendable: true,
            ..Default::default()
        };
        self.available_page(request, page, consistency).await
    }

    /// `wanted` says which logs to list, and how many.
    async fn available_page(
        &self,
        wanted: wire::ListLogsRequest,
        page: Option<&str>,
        consistency: &Consistency,
    ) -> Result<AvailableLogs> {
        let token = page.unwrap_or_default();
        let without_ending = token.strip_suffix(LACKS_FIRST_SITE);
        let mut parts = without_ending.unwrap_or(token).split(SEPARATOR);
        let page_token = parts.next().unwrap_or_default().to_owned();
        let invalid = |_| Error::invalid("the page token is invalid; pass `next_page` unchanged");
        let skipped = parts.map(|group| group.parse().map_err(invalid));
        let skipped: Vec<u32> = skipped.collect::<Result<_>>()?;
        let request = wire::ListLogsRequest {
            page_token,
            consistency: Some(consistency.to_wire()),
            allow_partial: true,
            skip_groups: skipped.clone(),
            ..wanted
        };
        let mut page = self.list_page(&request, consistency).await?;
        page.lacks_first_site |= without_ending.is_some();
        let answer = &mut page.answer;
        // A node of an earlier release doesn't repeat what the earlier pages lacked.
        answer.missing_groups.extend(skipped);
        answer.missing_groups.sort_unstable();
        answer.missing_groups.dedup();
        Ok(AvailableLogs::from_page(page))
    }

    /// A partial answer counts as a failed attempt at first, because the group may be electing a
    /// leader, or the node may be cut off from it.
    pub(crate) fn most_complete_page<'a>(
        &'a self,
        request: &'a wire::ListLogsRequest,
        consistency: &'a Consistency,
    ) -> BoxFuture<'a, Result<wire::ListLogsResponse>> {
        Box::pin(async move {
            let began = runtime::now();
            let best = &Mutex::new(None::<wire::ListLogsResponse>);
            let attempt = |transport: Arc<dyn Transport>, to: Endpoint, timeout| async move {
                let mut request = request.clone();
                request.skip_groups.extend(self.missing_groups(&to));
                let answer = transport.list_logs(&to, request.clone(), timeout).await?;
                let missing = answer.missing_groups.clone();
                let mut best = best.lock().expect("nothing panics while holding it");
                if best.as_ref().is_none_or(|best| missing.len() <= best.missing_groups.len()) {
                    *best = Some(answer);
                }
                let is_expected = missing.iter().all(|group| request.skip_groups.contains(group));
                if is_expected || began.elapsed() >= self.timeout() / 2 {
                    return Ok(());
                }
                // This kind leads to the next node without ejecting this one.
                let why = format!("{} did not answer", name_groups(missing));
                Err(Error::of(ErrorKind::NotLeader, why).at(to.as_str()))
            };
            let call = Call::read("ListLogs", &request.prefix, consistency);
            let ended = self.call(call, attempt).await;
            let best = best.lock().expect("nothing panics while holding it").take();
            match ended {
                Ok(_) => Ok(best.expect("an attempt that succeeds leaves an answer")),
                Err(error) => best.filter(|_| error.is_retryable()).ok_or(error),
            }
        })
    }
}
