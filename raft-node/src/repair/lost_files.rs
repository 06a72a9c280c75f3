//! Checks that a restart would find the node's files, and has lost ones put back (docs/adr/0028).
//!
//! A process keeps using a deleted file, so no read or write shows the loss. It becomes final when the
//! process exits.

use std::{
    io,
    path::PathBuf,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;

use super::{
    Repair,
    findings::{Findings, Subject},
    node_files::NodeFiles,
};
use crate::{log_store::LogStore, raft::open_snapshot::Copies, runtime};

/// The shortest and the longest pause between two checks.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(5)];

/// Within those bounds, a pause is this many times as long as the check before it.
const PAUSE_PER_CHECK: u32 = 200;

/// Timeout for the repair of deleted files before an exit.
pub const PUT_BACK_WITHIN: Duration = Duration::from_secs(20);

const CHECK_BEFORE_EXIT: Duration = Duration::from_millis(100);

/// The files that belong to no group.
pub(super) struct Watched {
    repair: Weak<Repair>,
    /// Locked for a whole check.
    node: Mutex<NodeFiles>,
    log: LogStore,
}

impl Repair {
    /// Checks the files regularly, until the future is dropped.
    pub fn watch_files(
        self: Arc<Self>,
        node: NodeFiles,
        log: LogStore,
    ) -> impl Future<Output = ()> {
        let watched = Watched { repair: Arc::downgrade(&self), node: Mutex::new(node), log };
        assert!(self.files.set(Arc::new(watched)).is_ok(), "a node's files are watched once");
        async move {
            loop {
                let began = runtime::now();
                self.check_files().await;
                let [shortest, longest] = PAUSES;
                let pause = (began.elapsed() * PAUSE_PER_CHECK).clamp(shortest, longest);
                runtime::next_beat(Duration::from_secs(pause.as_secs())).await;
            }
        }
    }

    /// Checks the files now. A loss is among the findings until a check finds it repaired.
    pub async fn check_files(&self) {
        if let Some(watched) = self.files.get().cloned() {
            runtime::blocking(move || watched.check()).await;
        }
    }

    /// Checks the files now, and returns whether a start would miss one.
    pub async fn has_lost_files(&self) -> bool {
        self.check_files().await;
        self.findings.has_lost_files()
    }

    /// Resolves when a start would find all files. An exit waits for this, for at most [`PUT_BACK_WITHIN`].
    pub async fn until_files_are_back(&self) {
        while self.has_lost_files().await {
            runtime::sleep(CHECK_BEFORE_EXIT).await;
        }
    }
}

impl Watched {
    fn check(&self) {
        let Some(repair) = self.repair.upgrade() else { return };
        let findings = &repair.findings;
        let mut node = self.node.lock();
        record(findings, &Subject::NodeFiles, node.lost(), || node.put_back());
        record(findings, &Subject::LogFiles, self.log.lost_file(), || self.log.put_files_back());
        let mut copies = Copies::begin();
        let replicas = repair.replicas.get().and_then(Weak::upgrade);
        for replica in replicas.iter().flat_map(|replicas| replicas.running()) {
            let state = replica.group().state();
            let subject = Subject::GroupFiles(replica.group().id);
            record(findings, &subject, state.lost_file(), || state.put_files_back(&mut copies));
        }
    }
}

/// Records the result of a check, and begins the repair if a file is lost.
fn record(
    findings: &Findings,
    subject: &Subject,
    lost: io::Result<Option<PathBuf>>,
    put_back: impl FnOnce() -> io::Result<()>,
) {
    let report = |why: String| {
        findings.found(subject, &why);
        findings.blocked(subject, format!("{why}. Don't stop this node meanwhile"));
    };
    match lost {
        Ok(None) => findings
            .repaired(subject, "the files are in place again; find out what has changed them"),
        Ok(Some(path)) => {
            let what = format!("{} was deleted or replaced", path.display());
            report(format!("{what}, and is being put back"));
            if let Err(error) = put_back() {
                report(format!("{what}, and can't be put back: {error}"));
            }
        }
        Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) => {
            tracing::warn!(%error, "can't check {subject} at the moment");
        }
        Err(error) => report(format!("a start would fail: {error}")),
    }
}
