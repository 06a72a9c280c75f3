//! Listing the cursors of many logs.

use futures::future::BoxFuture;
pub use quorate_proto::v1::ListedCursor;
use quorate_proto::{cursor_pages, v1 as wire};

use crate::{
    client::Client,
    consistency::Consistency,
    errors::{Error, Result},
    listing::{ListRequest, Token},
    sites::Page,
};

/// Which cursors [`Client::list_cursors`] returns. By default, it returns all.
#[derive(Clone, Debug)]
#[must_use]
pub struct CursorQuery {
    request: wire::ListCursorsRequest,
    consistency: Consistency,
}

impl Default for CursorQuery {
    fn default() -> Self {
        Self {
            request: wire::ListCursorsRequest::default(),
            consistency: Consistency::linearizable(),
        }
    }
}

impl CursorQuery {
    /// Only those of the logs whose names start with this. Not together with [`Self::topic`].
    pub fn log_prefix(mut self, prefix: &str) -> Self {
        self.request.log_prefix = prefix.to_owned();
        self
    }

    /// Only those of this topic's partitions.
    pub fn topic(mut self, topic: &str) -> Self {
        self.request.topic = topic.to_owned();
        self
    }

    /// Only those whose names start with this. Not together with [`Self::cursor`].
    pub fn cursor_prefix(mut self, prefix: &str) -> Self {
        self.request.cursor_prefix = prefix.to_owned();
        self
    }

    /// Only those with this name.
    pub fn cursor(mut self, name: &str) -> Self {
        self.request.cursor = name.to_owned();
        self
    }

    /// At most this many on a page. The default, 0, means 1000, which is also the maximum.
    pub fn page_size(mut self, cursors: u32) -> Self {
        self.request.page_size = cursors;
        self
    }

    /// With `true`, a Raft group that stays unavailable for half of the client's timeout is left out
    /// and named in [`CursorsPage::missing_groups`]. By default, the call fails.
    pub fn allow_partial(mut self, allow: bool) -> Self {
        self.request.allow_partial = allow;
        self
    }

    /// How fresh the answer has to be. Default: linearizable. At a mirror, this refers to the mirror
    /// itself, and not to its source.
    pub fn consistency(self, consistency: Consistency) -> Self {
        Self { consistency, ..self }
    }

    /// Leaves out these groups without waiting for them, as if they were missing.
    pub(crate) fn skip_groups(mut self, groups: Vec<u32>) -> Self {
        self.request.skip_groups = groups;
        self.allow_partial(true)
    }
}

/// One page of cursors, from [`Client::list_cursors`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CursorsPage {
    /// Sorted by the log's name, and then by the cursor's. Any page may be short or empty.
    pub cursors: Vec<ListedCursor>,
    /// Pass it to [`Client::list_cursors`] to get the next page. `None` on the last page.
    pub next_page: Option<String>,
    /// Only with [`CursorQuery::allow_partial`]: the groups whose cursors are left out. A group stays
    /// missing on all later pages.
    pub missing_groups: Vec<u32>,
    /// Only with [`CursorQuery::allow_partial`]: the first of [several
    /// sites](crate::ClientBuilder::other_site) was down for this page or an earlier one, so the logs
    /// that no link covers are left out.
    pub lacks_first_site: bool,
}

impl Client {
    /// Lists the cursors of many logs, one page at a time. It leaves out the logs that the caller
    /// may not view.
    ///
    /// ```no_run
    /// # use quorate_client::{Client, CursorQuery};
    /// # async fn list(client: Client) -> Result<(), quorate_client::Error> {
    /// let query = CursorQuery::default().topic("orders").cursor("billing");
    /// let mut page = client.list_cursors(&query, None).await?;
    /// loop {
    ///     for listed in &page.cursors {
    ///         let behind = listed.cursor.as_ref().map_or(0, |cursor| cursor.behind_records);
    ///         println!("{behind} records are waiting in {}", listed.log);
    ///     }
    ///     let Some(next) = page.next_page else { break };
    ///     page = client.list_cursors(&query, Some(&next)).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the query has two filters that exclude each other
    /// - The consistency could not be met in time in every group, or with
    ///   [`CursorQuery::allow_partial`] in any.
    pub async fn list_cursors(
        &self,
        query: &CursorQuery,
        page: Option<&str>,
    ) -> Result<CursorsPage> {
        self.cursors_page(query, page).await
    }

    fn cursors_page<'a>(
        &'a self,
        query: &'a CursorQuery,
        page: Option<&'a str>,
    ) -> BoxFuture<'a, Result<CursorsPage>> {
        Box::pin(async move {
            let token = Token::parse(page)?;
            let mut request = query.request.clone();
            request.page_token.clone_from(&token.of_node);
            request.consistency = Some(query.consistency.to_wire());
            request.skip_groups.extend(&token.missing_groups);
            request.check().map_err(Error::invalid)?;
            let Page { answer, lacks_first_site } =
                self.page_of_sites(&request, &query.consistency).await?;
            let wire::ListCursorsResponse { cursors, next_page, missing_groups, .. } = answer;
            let next =
                token.followed_by(Token { of_node: next_page, missing_groups, lacks_first_site });
            Ok(CursorsPage {
                cursors,
                next_page: next.text(),
                missing_groups: next.missing_groups,
                lacks_first_site: next.lacks_first_site,
            })
        })
    }
}

impl ListRequest for wire::ListCursorsRequest {
    fn prefix(&self) -> &str {
        self.common_prefix()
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
        answer.cursors.retain(|listed| is_written_there(&listed.log));
    }

    fn merge(&self, pages: Vec<Self::Answer>) -> Self::Answer {
        cursor_pages::merge(pages, self.page_size)
    }
}
