//! Marks that keep a chain from being deleted while it is being restored.
//!
//! The name of a mark says everything, because the archiver may run as another user who can't read it.

use std::time::{Duration, SystemTime};

use crate::{Archive, Result, format::Mark, layout};

const RESTORING: &str = "restoring-";

/// A restore that was killed can be continued for this long.
const LIFETIME: Duration = Duration::from_secs(7 * 86_400);

fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// The beginning of the kinds of a restore's marks. Their expiry follows, in seconds since 1970.
fn stem(restore: u64) -> String {
    format!("{RESTORING}{restore:016x}-")
}

impl Archive {
    /// Keeps a chain for a week from now. `restore` tells the callers apart.
    pub async fn pin(&self, chain: u64, restore: u64) -> Result<()> {
        self.pin_for(chain, restore, LIFETIME).await
    }

    /// Like [`Self::pin`], for a reader that nobody continues once it is killed.
    pub async fn pin_for(&self, chain: u64, restore: u64, lifetime: Duration) -> Result<()> {
        let kind = format!("{}{}", stem(restore), (now() + lifetime).as_secs());
        self.save(&layout::mark(chain, &kind), &Mark::default()).await?;
        self.check_live(chain, 1).await
    }

    /// Removes all pins of a restore, also those of its earlier runs.
    pub async fn unpin(&self, restore: u64) -> Result<()> {
        for (chain, kind) in self.marks().await?.0 {
            if kind.starts_with(&stem(restore)) {
                self.store.delete(&layout::mark(chain, &kind)).await?;
            }
        }
        Ok(())
    }

    /// Whether the chain has a pin that has not expired.
    pub async fn is_pinned(&self, chain: u64) -> Result<bool> {
        let marks = self.marks().await?.0;
        let expiry =
            |kind: &str| kind.strip_prefix(RESTORING)?.split_once('-')?.1.parse::<u64>().ok();
        Ok(marks
            .iter()
            .any(|(marked, kind)| *marked == chain && expiry(kind) > Some(now().as_secs())))
    }
}
