//! An outbox that this command closes whenever another one needs it, and then opens again.

use std::{path::Path, time::Duration};

use quorate_client::{Outbox, OutboxBuilder, OutboxError, OutboxFolder, OutboxStatus};
use quorate_kit::options::Global;

use crate::commands::outbox::turns;

/// A slow transfer that advances shows it more often than this.
const PROGRESS_WITHIN: Duration = Duration::from_secs(3);

pub struct SharedOutbox<'a> {
    pub dir: &'a Path,
    global: &'a Global,
    settings: OutboxBuilder,
    pub open: Option<Outbox>,
    /// The status when it was last opened or closed.
    pub status: OutboxStatus,
    /// The records that this command has staged, up to the last close.
    pub staged: u64,
    /// How many records were delivered when another command asked for the outbox.
    wanted_at: Option<u64>,
}

impl<'a> SharedOutbox<'a> {
    pub fn new(dir: &'a Path, global: &'a Global, settings: OutboxBuilder) -> Self {
        let status = OutboxStatus::default();
        Self { dir, global, settings, open: None, status, staged: 0, wanted_at: None }
    }

    fn opened(&mut self, outbox: Outbox) {
        self.status = outbox.status();
        self.wanted_at = None;
        self.open = Some(outbox);
    }

    /// The outbox, for which another command may have to give way.
    pub async fn take(&mut self) -> Result<&Outbox, OutboxError> {
        if self.open.is_none() {
            let open = async || self.settings.clone().open().await;
            let outbox = turns::take(self.dir, self.global, open).await?;
            self.opened(outbox);
        }
        Ok(self.open.as_ref().expect("it was just opened"))
    }

    /// Closes the outbox if another command needs it, or opens it if none does.
    pub async fn share(&mut self) -> Result<(), OutboxError> {
        let is_wanted = turns::is_wanted(self.dir);
        if self.open.is_some() && is_wanted {
            let delivered = self.delivered()?;
            // Closing aborts an append, so one that takes long would never arrive.
            if *self.wanted_at.get_or_insert(delivered) != delivered || !self.is_transferring() {
                self.close().await;
                tokio::time::sleep(2 * turns::POLL).await;
            }
        } else if self.open.is_none() && !is_wanted {
            match self.settings.clone().open().await {
                Err(OutboxError::Locked) => {}
                opened => self.opened(opened?),
            }
        }
        Ok(())
    }

    pub fn is_transferring(&self) -> bool {
        let since = self.open.as_ref().and_then(Outbox::since_progress);
        since.is_some_and(|since| since < PROGRESS_WITHIN)
    }

    /// [`OutboxStatus::delivered`], whichever command delivers.
    pub fn delivered(&self) -> Result<u64, OutboxError> {
        match &self.open {
            Some(outbox) => Ok(outbox.status().delivered),
            None => OutboxFolder::new(self.dir).delivered(),
        }
    }

    /// [`OutboxStatus::staged`], as far as this command has seen it.
    pub fn end(&self) -> u64 {
        self.open.as_ref().map_or(self.status.staged, |outbox| outbox.status().staged)
    }

    /// Cancel safe.
    pub async fn close(&mut self) {
        let Some(outbox) = &self.open else { return };
        outbox.close().await;
        let status = outbox.status();
        self.staged += status.staged - self.status.staged;
        self.status = status;
        self.open = None;
    }
}
