//! Keeps a run from cutting a copy whose newer records nobody has saved.
//!
//! A rejoin saves what a promotion has lost, and `follow` what a new source lacks. A restore at the
//! source saves nothing, so the copy may have the only records past that fork.

use quorate_client::copy::{ExportResponse, LogChange};

use super::Run;
use crate::{Error, Result};

impl Run<'_> {
    /// Fails if a response from this group of the source would cut unsaved records off a copy.
    pub(super) async fn check_cuts(&self, group: u32, response: &ExportResponse) -> Result<()> {
        let has_cuts = response.changes.iter().any(|change| change.cut_at.is_some());
        if !has_cuts || self.has_saved_surplus(group).await? {
            return Ok(());
        }
        // A source further down a chain has these rows too, once it has followed the fork.
        let promotions = self.source.client.list_forks(group, &self.source.key()).await?;
        let is_promotion = |change: &LogChange| {
            let found = promotions.binary_search_by(|fork| fork.log.cmp(&change.name));
            found.is_ok_and(|at| promotions[at].promoted_incarnation == change.incarnation)
        };
        for change in &response.changes {
            if let Some(offset) = change.cut_at.filter(|_| !is_promotion(change)) {
                return Err(Error::Restored { log: change.name.clone(), offset });
            }
        }
        Ok(())
    }

    /// Whether the group has not been copied since a rejoin or `follow`, which both raise the term.
    async fn has_saved_surplus(&self, group: u32) -> Result<bool> {
        let listed = self.source.client.list_available_links(true).await?;
        let row = listed.links.iter().find(|row| row.id == self.key.id && row.group == group);
        let row = row.ok_or_else(|| Error::State("it does not report the link".to_owned()))?;
        Ok(row.term > 1 && row.awaits_copy)
    }
}
