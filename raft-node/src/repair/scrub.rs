//! Reads all stored data of this node back at a set rate: each group's state, and then the Raft log.
//!
//! The position is saved regularly, so a pass also completes on a node that restarts often.
//! The file is not synced, because losing it only repeats work.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use quorate_state_machine::{
    read::{CheckPosition, Damage},
    types::GroupId,
    view::ViewError,
};
use serde::{Deserialize, Serialize};

use super::{
    Repair, RepairError,
    findings::{History, Subject},
    preload::Evicted,
};
use crate::{
    config,
    disk::reserve::Reserve,
    durable,
    log_store::{LogPosition, LogStore},
    raft::{
        inspection::{self, PAGE_BYTES},
        state_machine::{GroupState, Report},
    },
    replicas::Replicas,
    runtime::{self, Instant},
};

/// In the data directory.
const FILE: &str = "scrub.json";

/// The progress is saved after a quarter of the node's uptime, and at least this often.
const SAVE_EVERY: Duration = Duration::from_secs(10);

const IDLE_CHECK: Duration = Duration::from_secs(1);

/// A node's first pass begins at most this long after its first start.
const FIRST_PASS_AFTER: Duration = Duration::from_secs(60);

/// A checkpoint keeps the disk space of what its group deletes, so it is replaced after this time.
const KEEP_CHECKPOINT: Duration = Duration::from_secs(30);

/// The pause after a failure that is not damage.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// After this many failures in a row, the data counts as damaged: nothing proves the opposite.
const MAX_FAILURES: u32 = 3;

/// What a step counts for at least, so that many small logs are also read at a bounded rate.
const LEAST_STEP_BYTES: u64 = 4096;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Place {
    #[default]
    BetweenPasses,
    /// In this group, or at the start of the next one that runs here.
    State(GroupId, CheckPosition),
    RaftLog(LogPosition),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Progress {
    /// When the latest pass began.
    began_ms: u64,
    place: Place,
    history: History,
}

/// What the scrub reads, and how fast.
pub struct Scrub {
    pub settings: config::Scrub,
    pub data_dir: PathBuf,
    pub repair: Arc<Repair>,
    pub replicas: Arc<Replicas>,
    pub log: LogStore,
    pub reserve: Arc<Reserve>,
    pub evicted: Evicted,
}

struct Scrubbing {
    scrub: Scrub,
    progress: Progress,
    saved: Progress,
    saved_at: Instant,
    started: Instant,
}

impl Scrub {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let saved = runtime::in_place(|| load(&self.data_dir.join(FILE)));
        let head_start = self.interval().saturating_sub(FIRST_PASS_AFTER).as_millis() as u64;
        let began_ms = self.repair.findings.now_ms().saturating_sub(head_start);
        let progress = saved.clone().unwrap_or(Progress { began_ms, ..Progress::default() });
        for subject in self.repair.findings.restore(progress.history.clone()) {
            self.examine_again(subject);
        }
        let saved = saved.unwrap_or_default();
        let started = runtime::now();
        let mut scrubbing = Scrubbing { scrub: self, progress, saved, saved_at: started, started };
        let mut failures = 0;
        loop {
            let advanced = scrubbing.advance().await;
            let findings = &scrubbing.scrub.repair.findings;
            let Err(error) = advanced else {
                failures = 0;
                findings.repaired(&Subject::Unscrubbed, "the scrub continues");
                continue;
            };
            tracing::warn!(%error, "the scrub is interrupted, and will continue");
            // A full disk has its own alarm.
            failures += u32::from(!matches!(error, RepairError::View(ViewError::DiskFull(_))));
            if failures >= MAX_FAILURES {
                findings.found(&Subject::Unscrubbed, &error);
                findings.blocked(&Subject::Unscrubbed, error.summary());
            }
            scrubbing.save();
            runtime::sleep(RETRY_AFTER).await;
        }
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(self.settings.interval_s)
    }

    /// Reports damage that was not repaired before a restart.
    fn examine_again(&self, subject: Subject) {
        let (group, report) = match subject {
            Subject::Batches(group, range) => (group, Report::Near(range)),
            Subject::State(group) => (group, Report::Anywhere),
            // The start has read the Raft log, and the next snapshot will be verified.
            Subject::Snapshot(..) | Subject::RaftLog => return,
            // These are found again if they last.
            Subject::GroupFiles(_)
            | Subject::LogFiles
            | Subject::NodeFiles
            | Subject::Unscrubbed => return,
        };
        if let Some(replica) = self.replicas.running_one(group) {
            replica.group().state().damage.report(report);
        }
    }
}

impl Scrubbing {
    async fn advance(&mut self) -> Result<(), RepairError> {
        let now_ms = self.scrub.repair.findings.now_ms();
        // A clock that was set back must not postpone the pass.
        let waited = Duration::from_millis(now_ms.abs_diff(self.progress.began_ms));
        let is_due = self.progress.place != Place::BetweenPasses || waited >= self.scrub.interval();
        // A checkpoint needs a little space, and would keep what is deleted to free some.
        if !is_due || self.scrub.settings.mb_per_s == 0 || self.scrub.reserve.is_full() {
            self.save();
            runtime::next_beat(IDLE_CHECK).await;
            return Ok(());
        }
        match self.progress.place.clone() {
            Place::BetweenPasses => {
                self.progress.began_ms = now_ms;
                self.progress.place = Place::State(GroupId(0), CheckPosition::Start);
            }
            Place::State(group, _) if group.0 >= self.scrub.replicas.group_count() => {
                self.progress.place = Place::RaftLog(LogPosition::default());
            }
            Place::State(group, position) => {
                let replica = self.scrub.replicas.running_one(group);
                match replica.map(|replica| replica.group().state().clone()) {
                    Some(state) if position != CheckPosition::Done => {
                        self.check_state(state, position).await?;
                    }
                    _ => {
                        self.progress.place =
                            Place::State(GroupId(group.0 + 1), CheckPosition::Start)
                    }
                }
            }
            Place::RaftLog(mut position) => {
                let checked = runtime::in_place(|| self.scrub.log.check(&mut position))?;
                self.progress.place = Place::RaftLog(position);
                if checked.is_none() {
                    self.complete_pass().await;
                }
                self.pace(checked.unwrap_or(0)).await;
            }
        }
        Ok(())
    }

    /// Ends the pass, unless a restart would miss files that it has read.
    async fn complete_pass(&mut self) {
        let repair = &self.scrub.repair;
        repair.check_files().await;
        if repair.findings.has_lost_files() {
            runtime::next_beat(IDLE_CHECK).await;
        } else {
            self.progress.place = Place::BetweenPasses;
            repair.findings.pass_completed();
        }
    }

    /// Checks a part of a state, in one checkpoint.
    async fn check_state(
        &mut self,
        state: Arc<GroupState>,
        mut position: CheckPosition,
    ) -> Result<(), RepairError> {
        let group = state.replica().group;
        let store = Arc::downgrade(&state.store());
        if position == CheckPosition::Start {
            let dir = state.store().path().to_owned();
            runtime::in_place(|| inspection::evict(&dir))?;
            self.scrub.evicted.add(&dir);
        }
        let losses = self.scrub.repair.findings.losses();
        let disk = match runtime::in_place(|| inspection::of(&state)) {
            Err(error) if error.is_damage() => {
                state.damage.report(Report::Found(Damage { records: None, error }));
                self.progress.place = Place::State(group, CheckPosition::Done);
                return Ok(());
            }
            disk => disk?,
        };
        let began = runtime::now();
        while position != CheckPosition::Done
            && began.elapsed() < KEEP_CHECKPOINT
            && !self.scrub.reserve.is_full()
        {
            let checked = runtime::in_place(|| disk.check(&mut position, PAGE_BYTES))?;
            // The replica may have moved away, or its state may have been replaced.
            let current = self.scrub.replicas.running_one(group).map(|now| now.group().store());
            if current.is_none_or(|current| Arc::as_ptr(&current) != store.as_ptr()) {
                break;
            }
            if let Some(damage) = checked.damage {
                // The checkpoint may have been deleted too, which says nothing about the state.
                self.scrub.repair.check_files().await;
                if self.scrub.repair.findings.losses() != losses {
                    break;
                }
                state.damage.report(Report::Found(damage));
            }
            self.progress.place = Place::State(group, position.clone());
            self.pace(checked.bytes as u64).await;
        }
        Ok(())
    }

    /// Waits for as long as `bytes` take at the set rate.
    async fn pace(&mut self, bytes: u64) {
        self.scrub.repair.findings.checked(bytes);
        let bytes_per_s = self.scrub.settings.bytes_per_s() as f64;
        let pause = Duration::from_secs_f64(bytes.max(LEAST_STEP_BYTES) as f64 / bytes_per_s);
        if self.saved_at.elapsed() + pause >= SAVE_EVERY.min(self.started.elapsed() / 4) {
            self.save();
        }
        runtime::sleep(pause).await;
    }

    fn save(&mut self) {
        self.saved_at = runtime::now();
        self.progress.history = self.scrub.repair.findings.history();
        if self.progress == self.saved {
            return;
        }
        self.saved = self.progress.clone();
        let path = self.scrub.data_dir.join(FILE);
        if let Err(error) = runtime::in_place(|| store(&path, &self.progress)) {
            tracing::warn!(path = %path.display(), %error, "can't save the scrub's progress");
        }
    }
}

/// The saved progress. Without it, the scrub starts over.
fn load(path: &Path) -> Option<Progress> {
    match fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Ok(progress) => Some(progress),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "the scrub starts over");
            None
        }
    }
}

fn store(path: &Path, progress: &Progress) -> io::Result<()> {
    let staged = durable::staged(path);
    fs::write(&staged, serde_json::to_vec(progress)?)?;
    fs::rename(staged, path)
}
