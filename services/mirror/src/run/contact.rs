//! Tells every node of the source that its mirror can be reached, and how far it is behind. That takes no Raft entry.

use std::{convert::Infallible, time::Duration};

use futures::{FutureExt, future::select_all};
use quorate_client::copy::ProveRequest;
use tokio::time::sleep;

use super::{Run, prover::NODE_TIMEOUT};
use crate::{Event, Result, site::Site};

/// The time between two reports to a node, in the runner's intervals.
const REPORT_INTERVALS: u32 = 5;

/// How often the source's members are listed.
const REFRESH: Duration = Duration::from_secs(2);

impl Run<'_> {
    pub(super) async fn keep_contact(&self) -> Result<Infallible> {
        let mut nodes = self.source.nodes.clone();
        loop {
            let mut loops = vec![self.other_source_members(&nodes).boxed()];
            for node in &nodes {
                loops.push(self.report_to(node).map(|never| match never {}).boxed());
            }
            let changed = select_all(loops).await.0;
            nodes = changed;
        }
    }

    /// Waits until the source's members are not `nodes`. The lanes report its outages.
    async fn other_source_members(&self, nodes: &[String]) -> Vec<String> {
        loop {
            sleep(REFRESH).await;
            if let Ok(source) = Site::read(&self.source.client, &self.key.name, false).await
                && source.nodes != nodes
            {
                return source.nodes;
            }
        }
    }

    async fn report_to(&self, node: &str) -> Infallible {
        let mut reported = None;
        let mut is_failing = false;
        loop {
            sleep(self.mirror.timing.interval * REPORT_INTERVALS).await;
            let answered = self.progress.borrow().target_answered;
            if std::mem::replace(&mut reported, answered) == answered {
                continue;
            }
            let result = self.report_once(node).await;
            if let Err(error) = &result
                && !is_failing
            {
                let problem = format!("a node of the source got no report of its mirror: {error}");
                self.mirror.emit(Event::Problem(super::with_profile("SOURCE", &problem)));
            }
            is_failing = result.is_err();
        }
    }

    async fn report_once(&self, node: &str) -> Result<()> {
        let runner = Some(self.runner_status(&self.progress.borrow()));
        let copied_until = self.progress.borrow().copied_until();
        let source_age_ms =
            copied_until.map_or(u64::MAX, |until| until.elapsed().as_millis() as u64);
        let link = Some(self.source.key());
        let request = ProveRequest { link, runner, source_age_ms, ..ProveRequest::default() };
        let client = self.source.client.with_timeout(NODE_TIMEOUT);
        let answer = client.prove(&client.node_at(node)?, request).await?;
        // No waiting loop depends on it.
        self.progress.send_if_modified(|progress| {
            progress.source_token_expires_ms = answer.token_expires_ms;
            false
        });
        Ok(())
    }
}
