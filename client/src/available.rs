//! Listing logs while some groups are unavailable.

use futures::future::BoxFuture;
use quorate_proto::v1 as wire;

use crate::{
    client::Client,
    consistency::Consistency,
    errors::Result,
    listing::{ListRequest, Token},
    logs::{LogInfo, ReadHeader},
    sites::Page,
};

/// The size of a page unless the request asks for less.
const MAX_PAGE: usize = 1000;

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

impl Client {
    /// Like [`Self::list_logs`], but leaves out the groups that stay unavailable for half of the
    /// client's timeout, and names them. A log that is not listed may exist in one of those groups.
    ///
    /// # Errors
    /// No group is available.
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
    /// to. These are all logs that it may describe.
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
        let token = Token::parse(page)?;
        let request = wire::ListLogsRequest {
            page_token: token.of_node.clone(),
            consistency: Some(consistency.to_wire()),
            allow_partial: true,
            skip_groups: token.missing_groups.clone(),
            ..wanted
        };
        let Page { answer, lacks_first_site } = self.list_page(&request, consistency).await?;
        let wire::ListLogsResponse { logs, next_page, headers, missing_groups, .. } = answer;
        let next =
            token.followed_by(Token { of_node: next_page, missing_groups, lacks_first_site });
        Ok(AvailableLogs {
            logs,
            next_page: next.text(),
            headers,
            missing_groups: next.missing_groups,
            lacks_first_site: next.lacks_first_site,
        })
    }

    /// One page of logs. Its token is the last name, and so is valid at every site.
    pub(crate) fn list_page<'a>(
        &'a self,
        request: &'a wire::ListLogsRequest,
        consistency: &'a Consistency,
    ) -> BoxFuture<'a, Result<Page<wire::ListLogsResponse>>> {
        Box::pin(self.page_of_sites(request, consistency))
    }
}

impl ListRequest for wire::ListLogsRequest {
    fn prefix(&self) -> &str {
        &self.prefix
    }

    fn allows_partial(&self) -> bool {
        self.allow_partial
    }

    fn skip_groups(&mut self) -> &mut Vec<u32> {
        &mut self.skip_groups
    }

    fn missing_groups(answer: &Self::Answer) -> &[u32] {
        &answer.missing_groups
    }

    fn retain(answer: &mut Self::Answer, is_written_there: &mut dyn FnMut(&str) -> bool) {
        answer.logs.retain(|log| is_written_there(&log.name));
    }

    fn merge(&self, pages: Vec<Self::Answer>) -> Self::Answer {
        // Past the end of the shortest page, that site's logs are unknown.
        let ends = pages.iter().map(|page| page.next_page.clone());
        let end = ends.filter(|end| !end.is_empty()).min();
        let mut merged = wire::ListLogsResponse::default();
        for page in pages {
            merged.logs.extend(page.logs);
            merged.headers.extend(page.headers);
            merged.missing_groups.extend(page.missing_groups);
        }
        merged.logs.retain(|log| end.as_ref().is_none_or(|end| log.name <= *end));
        merged.logs.sort_by(|a, b| a.name.cmp(&b.name));
        merged.next_page = end.unwrap_or_default();
        let asked = self.page_size as usize;
        let limit = if asked == 0 { MAX_PAGE } else { MAX_PAGE.min(asked) };
        if merged.logs.len() > limit {
            merged.logs.truncate(limit);
            merged.next_page.clone_from(&merged.logs[limit - 1].name);
        }
        merged
    }
}
