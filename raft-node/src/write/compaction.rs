//! Proposes the steps of tables' compaction. The replicated state lists the tables that are due, and
//! apply decides what each step removes.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::{
    command::{Command, Compact},
    outcome::Accepted,
    types::Incarnation,
    view::ViewError,
};

use super::{
    admission::{Admission, DiskAdmission},
    chores::Chore,
    grace::Grace,
    proposer::Proposer,
    stamps::Stamps,
};
use crate::{
    raft::group::{Group, Role},
    runtime,
};

/// Time between scans of the list.
const EVERY: Duration = Duration::from_secs(1);

/// Steps that are proposed together. Appends wait while they are applied.
const PORTION: usize = 8;

/// Bytes of a backlog that one step carries, unless a single batch is larger.
const BACKLOG_BYTES: usize = 256 * 1024;

/// Compacts a group's tables while this node leads it.
pub struct Compactor {
    pub group: Group,
    pub proposer: Proposer,
    pub admission: Admission,
    pub disk: DiskAdmission,
    pub stamps: Arc<Stamps>,
    pub grace: Arc<Grace>,
}

impl Compactor {
    /// Runs until the group's core stops.
    pub async fn run(self) {
        while self.group.vitals().stopped.is_none() {
            let mut due = self.due().await.unwrap_or_else(|error| {
                tracing::error!(group = self.group.id.0, %error, "can't read which tables are due");
                Vec::new()
            });
            // Tables take turns, so a large one delays no other.
            let began = runtime::now();
            while !due.is_empty() && began.elapsed() < EVERY {
                for tables in std::mem::take(&mut due).chunks(PORTION) {
                    due.extend(self.compact(tables).await);
                }
            }
            if due.is_empty() {
                runtime::next_beat(EVERY).await;
            }
        }
    }

    async fn due(&self) -> Result<Vec<Incarnation>, ViewError> {
        if self.group.role() != Role::Leader {
            return Ok(Vec::new());
        }
        let view = self.group.view()?;
        let until = self.stamps.date(&view);
        let grace = self.grace.clone();
        let search = move || {
            let due = view.due_for_compaction(until)?;
            grace.admit(&view, due, |table| *table)
        };
        runtime::blocking(search).await
    }

    /// Takes one step for each table, and returns those that can take another. A table stays due if
    /// its step is not admitted or the leadership is lost.
    async fn compact(&self, tables: &[Incarnation]) -> Vec<Incarnation> {
        let mut steps = Vec::new();
        for table in tables {
            let step = self.read_step(*table).await.unwrap_or_else(|error| {
                tracing::error!(group = self.group.id.0, %error, "can't read a table to compact it");
                None
            });
            if let Some(command) = step.map(Command::from) {
                steps.extend(Chore::Compaction.submit(command, &self.proposer, &self.admission));
            }
        }
        let mut unfinished = Vec::new();
        for step in steps {
            if let Some(Accepted::Compacted(table, true)) = step.accepted().await {
                unfinished.push(table);
            }
        }
        unfinished
    }

    async fn read_step(&self, table: Incarnation) -> Result<Option<Compact>, ViewError> {
        let has_space = self.disk.check(&self.group).is_ok();
        let view = self.group.view()?;
        let read = move || match view.compaction_step(table, Some(BACKLOG_BYTES))? {
            // Values wait for disk space. Deletions are small, and retention waits for them.
            Some(step) if !has_space && !step.only_deletions => view.compaction_step(table, None),
            step => Ok(step),
        };
        let step = runtime::blocking(read).await?;
        Ok(step.map(|step| Compact { moves_rows: step.moves_rows && has_space, ..step }))
    }
}
