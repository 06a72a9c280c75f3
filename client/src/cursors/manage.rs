//! Showing, moving and deleting the cursors of a log.

use quorate_proto::v1 as wire;

use super::{CursorChange, CursorHold, CursorInfo, CursorMode, CursorPlace, ms};
use crate::{
    client::Client,
    consistency::Consistency,
    errors::{ErrorKind, Result},
    logs::present,
};

impl Client {
    /// Returns the cursors of a log, sorted by name, with how far they are behind and who works on them.
    ///
    /// # Errors
    /// [`LogNotFound`](crate::ErrorKind::LogNotFound)
    pub async fn cursors(&self, log: &str) -> Result<Vec<CursorInfo>> {
        self.cursors_with(log, &Consistency::linearizable()).await
    }

    /// Like [`Self::cursors`], with another consistency than linearizable.
    ///
    /// # Errors
    /// [`LogNotFound`](crate::ErrorKind::LogNotFound)
    pub async fn cursors_with(
        &self,
        log: &str,
        consistency: &Consistency,
    ) -> Result<Vec<CursorInfo>> {
        Ok(self.cursors_and_header(log, None, consistency).await?.0)
    }

    /// Returns all cursors of a log, or only `cursor`, and the header of the last answer.
    ///
    /// # Errors
    /// [`LogNotFound`](crate::ErrorKind::LogNotFound), [`CursorNotFound`](crate::ErrorKind::CursorNotFound)
    pub async fn cursors_and_header(
        &self,
        log: &str,
        cursor: Option<&str>,
        consistency: &Consistency,
    ) -> Result<(Vec<CursorInfo>, wire::ReadHeader)> {
        let name = cursor.unwrap_or_default();
        let mut all = Vec::new();
        let mut page_token = String::new();
        loop {
            let page = match self.describe_cursors(log, name, page_token, consistency).await {
                // Another partition may have it.
                Err(error)
                    if error.kind() == ErrorKind::CursorNotFound && !self.names_single_logs() =>
                {
                    let all = self.describe_cursors(log, "", String::new(), consistency).await?;
                    self.check_whole(log, &all.header.unwrap_or_default())?;
                    return Err(error);
                }
                page => page?,
            };
            all.extend(page.cursors);
            if page.next_page.is_empty() || cursor.is_some() {
                let header = page.header.unwrap_or_default();
                self.check_whole(log, &header)?;
                return Ok((all, header));
            }
            page_token = page.next_page;
        }
    }

    /// Returns one cursor.
    ///
    /// # Errors
    /// [`CursorNotFound`](crate::ErrorKind::CursorNotFound)
    pub async fn cursor(&self, log: &str, cursor: &str) -> Result<CursorInfo> {
        self.cursor_with(log, cursor, &Consistency::linearizable()).await
    }

    /// Like [`Self::cursor`], with another consistency than linearizable.
    ///
    /// # Errors
    /// [`CursorNotFound`](crate::ErrorKind::CursorNotFound)
    pub async fn cursor_with(
        &self,
        log: &str,
        cursor: &str,
        consistency: &Consistency,
    ) -> Result<CursorInfo> {
        let (found, _) = self.cursors_and_header(log, Some(cursor), consistency).await?;
        present(found.into_iter().next(), "cursor")
    }

    pub(crate) async fn describe_cursors(
        &self,
        log: &str,
        cursor: &str,
        page_token: String,
        consistency: &Consistency,
    ) -> Result<wire::DescribeCursorsResponse> {
        let request = wire::DescribeCursorsRequest {
            log: log.to_owned(),
            cursor: cursor.to_owned(),
            page_size: 0,
            page_token,
            consistency: Some(consistency.to_wire()),
        };
        let (answer, _) = self.call_replica(log, consistency, &request).await?;
        Ok(answer)
    }

    /// Creates a cursor, moves it, or sets what it keeps. The arguments are those of a
    /// [`CursorChange`].
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if the cursor has another mode, or the offset is past the
    /// end of the log.
    pub async fn set_cursor(
        &self,
        log: &str,
        cursor: &str,
        mode: CursorMode,
        to: Option<CursorPlace>,
        hold: Option<CursorHold>,
    ) -> Result<CursorInfo> {
        self.change_cursor(log, cursor, &CursorChange { mode, to, hold, unset: Vec::new() }, None)
            .await
    }

    /// Like [`Self::set_cursor`], and can remove one limit of the hold. If `incarnation` is given, only that incarnation of the log is changed.
    ///
    /// # Errors
    /// The same, and [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation.
    pub async fn change_cursor(
        &self,
        log: &str,
        cursor: &str,
        change: &CursorChange,
        incarnation: Option<u64>,
    ) -> Result<CursorInfo> {
        // A hold without limits and without `unset` removes the hold.
        let sets_limit = |hold: CursorHold| hold.max_bytes.is_some() || hold.max_age.is_some();
        let names_limits = change.hold.is_some_and(sets_limit) || !change.unset.is_empty();
        let request = wire::SetCursorRequest {
            log: log.to_owned(),
            cursor: cursor.to_owned(),
            incarnation,
            mode: change.mode.to_wire(),
            to: change.to.map(CursorPlace::to_wire),
            unset: names_limits.then(|| crate::retention::unset_to_wire(&change.unset)),
            hold: change.hold.map(|hold| wire::CursorHold {
                max_bytes: hold.max_bytes,
                max_age_ms: hold.max_age.map(ms),
            }),
            means_topic: !self.names_single_logs(),
        };
        let (answer, endpoint) = self.send_set_cursor(log, request).await?;
        self.confirm(log, &endpoint, answer.stamp.as_ref());
        present(answer.cursor, "cursor")
    }

    /// Deletes a cursor. Returns whether there was one.
    ///
    /// # Errors
    /// [`LogNotFound`](crate::ErrorKind::LogNotFound)
    pub async fn delete_cursor(&self, log: &str, cursor: &str) -> Result<bool> {
        let log_name = log.to_owned();
        let cursor = cursor.to_owned();
        let request = wire::DeleteCursorRequest {
            log: log_name,
            cursor,
            incarnation: None,
            means_topic: !self.names_single_logs(),
        };
        let (answer, endpoint) = self.call_leader(log, &request).await?;
        self.confirm(log, &endpoint, answer.stamp.as_ref());
        Ok(answer.existed)
    }
}
