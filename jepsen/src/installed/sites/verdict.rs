//! Checks the sites as one history. A forced promotion splits it: the old load is checked against the old site, and
//! the new load inherits all appends that were not reported as lost.

use anyhow::{Result, bail, ensure};
use quorate_client::ProducerId;
use quorate_jepsen_core::{
    check::{Verdict, check},
    history::History,
    ids::Offset,
    op::{Answer, Call, Op, ReplicaLog},
    work::Ack,
};
use tokio::time::timeout;

use super::{
    load::{CURSOR, INPUT, LOGS, Load},
    stage::Stage,
};
use crate::{
    installed::{Finding, commands, site::EVENTUALLY},
    wait::until,
};

impl Stage {
    /// Ends the load, lets the worker finish, and checks all replicas of all sites.
    pub(super) async fn finish(&mut self) -> Result<String> {
        self.load.stop().await?;
        let caller = &mut self.load.caller;
        let (_, last) =
            timeout(EVENTUALLY, caller.append(INPUT, (ProducerId::random(), 0))).await??;
        timeout(EVENTUALLY, caller.work(last.next_offset)).await??;
        // The cursor's position enters the history as an acknowledgement of nothing.
        let ack = Ack { log: INPUT.to_owned(), cursor: CURSOR.to_owned(), ..Ack::default() };
        let op = self.recorder.invoke(caller.process, Call::Acknowledge(ack));
        let position = self.sites[self.source].client()?.cursor(INPUT, CURSOR).await?.offset;
        self.recorder.answer(op, Answer::Acknowledged { position: Offset(position), stamp: None });
        let summary = self.check(&self.load, &self.replicas(&[self.source]).await?, true)?;
        self.replicas(&(0..self.sites.len()).collect::<Vec<_>>()).await?;
        for site in &self.sites {
            let copied = site.client()?.cursor(INPUT, CURSOR).await?.offset;
            ensure!(copied == position, "the cursor is at {position}, and its copy at {copied}");
            commands::run(site.cli(&["verify"])?).await?;
        }
        Ok(summary)
    }

    /// All logs of each node of these sites, once they are the same everywhere.
    pub(super) async fn replicas(&self, sites: &[usize]) -> Result<Vec<ReplicaLog>> {
        let read = async || {
            let mut replicas: Vec<ReplicaLog> = Vec::new();
            for site in sites {
                for mut node in self.sites[*site].replicas().await? {
                    for (n, log) in LOGS.into_iter().enumerate() {
                        let replica = node.read_all(log).await?;
                        let same = |first: &ReplicaLog| {
                            (first.incarnation, &first.batches)
                                == (replica.incarnation, &replica.batches)
                        };
                        let id = node.node();
                        ensure!(
                            replicas.get(n).is_none_or(same),
                            "{log} differs at n{id} of site {site}"
                        );
                        replicas.push(replica);
                    }
                }
            }
            Ok(replicas)
        };
        until("the replicas converge", EVENTUALLY, read).await
    }

    /// Checks one load against the final replicas of its logs. Results count only if the worker `has_finished`.
    pub(super) fn check(
        &self,
        load: &Load,
        replicas: &[ReplicaLog],
        has_finished: bool,
    ) -> Result<String> {
        let (replicas, expected_replicas) = (replicas.to_vec(), replicas.len() / LOGS.len());
        let mut history = History { replicas, expected_replicas, ..self.recorder.history()? };
        let is_inherited = |op: &Op| {
            op.process < *load.processes.start()
                && matches!(&op.call, Call::Append(append) if !self.lost.contains(&append.records[0]))
        };
        history.ops.retain(|op| load.processes.contains(&op.process) || is_inherited(op));
        if !has_finished {
            history.ops.retain(|op| !matches!(op.call, Call::Acknowledge(_)));
            for op in &mut history.ops {
                if let Call::Append(append) = &mut op.call {
                    append.input = None;
                }
            }
        }
        let report = check(&history);
        let names: Vec<_> = report.kinds().into_keys().map(|kind| kind.name()).collect();
        let expected = self.plan.planted.map(|(_, name)| name).filter(|name| names.contains(name));
        match expected.or(names.first().copied()) {
            Some(name) => bail!(Finding { name, what: report.to_string() }),
            None => ensure!(report.verdict() == Verdict::Valid, "{report}"),
        }
        Ok(report.to_string())
    }
}
