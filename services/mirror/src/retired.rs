//! A link that a promoted site deletes alone. The old source still takes itself for the writer, so
//! the link comes back if that site does.

use quorate_client::{
    ErrorKind,
    copy::{Change, DeleteLink, LinkStatus},
};

use crate::{Event, Mirror, Result, site::Site};

/// Deletes the link in the groups that wait for a rejoin, and lets them remember it. Returns
/// `false` if they can't.
pub(crate) async fn retire(site: &Site) -> Result<bool> {
    match site.change(Change::Retire(DeleteLink {}), |row| row.forced).await {
        Err(error) if error.kind() == Some(ErrorKind::Conflict) => Ok(false),
        answers => Ok(!answers?.is_empty()),
    }
}

impl Mirror {
    /// Brings the link back if one site has retired it, and the other has a row that `needs` it.
    pub(crate) async fn revive(&self, needs: fn(&LinkStatus) -> bool) -> Result<()> {
        let (here, other) = self.peers(true).await?;
        for (new, old) in [(&here, &other), (&other, &here)] {
            if old.rows.len() < old.groups as usize || !old.rows.iter().any(needs) {
                continue;
            }
            let key = new.key_with(old.rows[0].id, &old.rows[0].patterns);
            let mut revived = false;
            for group in 0..new.groups {
                if new.rows.iter().any(|row| row.group == group) {
                    continue;
                }
                match new
                    .client
                    .change_link(group, &key, Change::Revive(old.cluster_id.clone()))
                    .await
                {
                    Ok(_) => revived = true,
                    // The caller goes on to report that the link is missing or hidden.
                    Err(error)
                        if matches!(error.kind(), ErrorKind::Conflict | ErrorKind::NotAllowed) =>
                    {
                        break;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            if revived {
                self.emit(Event::Revived);
            }
        }
        Ok(())
    }
}
