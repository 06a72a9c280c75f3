//! Proposes the expiry of rows. The replicated state lists the tables that are due, and apply decides
//! which of their rows have expired. Nothing is proposed for a schedule whose target would refuse the
//! step: it is checked again in the next pass, and `alarms::schedules` reports it.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::{
    command::{Command, ExpireRows},
    limits::REMOVAL_KEY_BYTES,
    outcome::Accepted,
    read::DueTable,
    view::ViewError,
};

use super::{
    admission::{Admission, DiskAdmission},
    chores::Chore,
    proposer::Proposer,
    stamps::Stamps,
};
use crate::{
    raft::group::{Group, Role},
    runtime,
};

/// Time between passes, unless expired rows are left.
const EVERY: Duration = Duration::from_secs(1);

/// The most tables in one pass. Each gets one step, so a large table delays no other.
const PASS: usize = 16_384;

/// Steps that are proposed together. Appends wait while they are applied.
const PORTION: usize = 8;

/// Expires the rows of a group's tables while this node leads it.
pub struct Expirer {
    pub group: Group,
    pub proposer: Proposer,
    pub admission: Admission,
    pub disk: DiskAdmission,
    pub stamps: Arc<Stamps>,
}

impl Expirer {
    /// Runs until the group's core stops.
    pub async fn run(self) {
        while self.group.vitals().stopped.is_none() {
            let due = self.due().await.unwrap_or_else(|error| {
                tracing::error!(group = self.group.id.0, %error, "can't read which tables are due");
                Vec::new()
            });
            let mut has_more = false;
            for tables in due.chunks(PORTION) {
                has_more |= self.expire(tables).await;
            }
            if !has_more {
                runtime::next_beat(EVERY).await;
            }
        }
    }

    async fn due(&self) -> Result<Vec<DueTable>, ViewError> {
        if self.group.role() != Role::Leader {
            return Ok(Vec::new());
        }
        let view = self.group.view()?;
        let until = self.stamps.date(&view);
        let stamp = self.stamps.now();
        Ok(runtime::blocking(move || view.expiries(until, stamp, PASS)).await?.ready)
    }

    /// Takes one step for each table, and returns whether expired rows are left. A table stays due if
    /// its step is not admitted or the leadership is lost.
    async fn expire(&self, tables: &[DueTable]) -> bool {
        let mut steps = Vec::new();
        for DueTable { name, is_schedule } in tables {
            let has_space = self.disk.check(&self.group).is_ok()
                || !is_schedule && self.disk.admit_deletions(&self.group, REMOVAL_KEY_BYTES as u64);
            let command = Command::from(ExpireRows { name: name.clone() });
            if has_space {
                steps.extend(Chore::Expiry.submit(command, &self.proposer, &self.admission));
            }
        }
        let mut has_more = false;
        for step in steps {
            if let Some(Accepted::RowsRemoved(removed)) = step.accepted().await {
                has_more |= removed.has_more;
            }
        }
        has_more
    }
}
