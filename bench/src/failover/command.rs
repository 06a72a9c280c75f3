//! Quorate, with the SDK of another `quorate` program, such as that of an earlier release.
//!
//! `quorate append` reports no single acknowledgements. So every node is tailed, and a record counts
//! as acknowledged when the first one shows it. The leader does that when it answers the append.

use std::{
    io::Write,
    path::Path,
    process::{Child, Stdio},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
};

use futures::{FutureExt, future::BoxFuture};
use quorate_client::{Client, Consistency, Endpoint};
use quorate_kit::exit::Failure;
use tokio::{sync::watch, task::JoinSet};

use super::{
    CHECK_EVERY, SIZE, Target,
    quorate::{LOG, Nodes},
};

pub struct AppendCommand {
    nodes: Nodes,
    child: Child,
    /// To the thread that writes the program's input, which may have to wait.
    lines: mpsc::Sender<String>,
    progress: Arc<Progress>,
    _tails: JoinSet<()>,
}

/// Counts of records. The log is new, so they are offsets too.
#[derive(Default)]
struct Progress {
    sent: AtomicU64,
    sent_before_kill: AtomicU64,
    acknowledged: watch::Sender<u64>,
}

impl Progress {
    fn shown(&self, end: u64) {
        // A new leader may commit earlier records before the program has found it.
        if end > self.sent_before_kill.load(Ordering::Relaxed) {
            self.acknowledged.send_modify(|known| *known = end.max(*known));
        }
    }
}

impl AppendCommand {
    pub fn start(program: &Path, nodes: Nodes, ca: Option<&Path>) -> Result<Self, Failure> {
        let endpoints: Vec<&str> = nodes.endpoints.iter().map(Endpoint::as_str).collect();
        let mut command = quorate_local::program::command(program);
        command
            .args(["append", LOG, "--batch-records", "1", "--endpoints"])
            .arg(endpoints.join(","));
        if let Some(ca) = ca {
            command.arg("--ca").arg(ca);
        }
        let started = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn();
        let mut child = started
            .map_err(|why| Failure::refused(format!("can't start {}: {why}", program.display())))?;
        let mut input = child.stdin.take().expect("its input is a pipe");
        let (lines, waiting) = mpsc::channel::<String>();
        // If the program fails, it prints why, and the measurement fails without acknowledgements.
        std::thread::spawn(move || {
            waiting.iter().try_for_each(|line| input.write_all(line.as_bytes()))
        });
        let progress = Arc::new(Progress::default());
        let mut tails = JoinSet::new();
        for endpoint in &nodes.endpoints {
            tails.spawn(follow(nodes.client.clone(), endpoint.clone(), progress.clone()));
        }
        Ok(Self { nodes, child, lines, progress, _tails: tails })
    }
}

/// Tails one node, whenever it is up.
async fn follow(client: Client, endpoint: Endpoint, progress: Arc<Progress>) {
    loop {
        let tail = client.tail(LOG).last(1).at(&endpoint).consistency(Consistency::eventual());
        if let Ok(mut tailer) = tail.open().await {
            while tailer.next().await.is_ok() {
                progress.shown(tailer.next_offset().unwrap_or(0));
            }
        }
        tokio::time::sleep(CHECK_EVERY * 10).await;
    }
}

impl Target for AppendCommand {
    fn send(&self, number: u64) -> BoxFuture<'static, bool> {
        self.progress.sent.store(number + 1, Ordering::Relaxed);
        if self.lines.send(format!("{number:0SIZE$}\n")).is_err() {
            return futures::future::ready(false).boxed();
        }
        let mut acknowledged = self.progress.acknowledged.subscribe();
        async move { acknowledged.wait_for(|end| *end > number).await.is_ok() }.boxed()
    }

    fn leader(&self) -> BoxFuture<'_, Result<usize, Failure>> {
        self.nodes.leader().boxed()
    }

    fn leader_was_killed(&self) {
        let sent = self.progress.sent.load(Ordering::Relaxed);
        self.progress.sent_before_kill.store(sent, Ordering::Relaxed);
    }
}

impl Drop for AppendCommand {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
