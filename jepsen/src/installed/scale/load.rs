//! The clients, and the verdict on their history.

use std::{collections::BTreeSet, fs, path::Path, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::{
    check::{Verdict, check},
    history::Event,
};
use serde_json::json;

use super::stage::{REPLICAS, Stage, in_all_groups, until};
use crate::{
    installed::site::EVENTUALLY,
    readback,
    record::Recorder,
    sdk::{Runner, Said},
    workload::{DirectLoad, Mix, PIPE, QUEUE, SPREAD, TABLE},
};

pub(super) struct Load {
    workload: DirectLoad,
    recorder: Recorder,
    runner: Arc<Runner>,
}

impl Load {
    pub(super) async fn start(
        stage: &Stage,
        recorder: &Recorder,
        sdk: &Path,
        pause: Duration,
    ) -> Result<Self> {
        let site = &stage.site;
        let files = [
            ("QUORATE_CA", "ca.pem"),
            ("QUORATE_CERTIFICATE", "client-root.pem"),
            ("QUORATE_KEY", "client-root.key"),
        ];
        let files = files
            .into_iter()
            .filter(|_| !site.is_open())
            .map(|(name, file)| (name, site.own(file)));
        let runner = Arc::new(Runner::with_one_address(sdk, files.collect()));
        let mix = Mix {
            runner: Some(runner.clone()),
            also_direct: true,
            producers: 2,
            plain: 1,
            session_logs: in_all_groups("session"),
            trimmers: 1,
            jobs: vec![QUEUE, PIPE, SPREAD],
            feeders: 1,
            table_writers: 2,
            table_readers: 1,
            table_followers: 1,
            table_sdk: Some(site.client()?),
            pause,
            ..Mix::default()
        };
        let workload =
            DirectLoad::start(&site.endpoints, recorder, &site.seed.fork("clients"), &mix).await?;
        let this = Self { workload, recorder: recorder.clone(), runner };
        this.until_all_append().await?;
        Ok(this)
    }

    /// Waits until each log has another acknowledged append, and so has the SDK.
    pub(super) async fn until_all_append(&self) -> Result<()> {
        const SDK: &str = "the SDK";
        let logs = DirectLoad::created_first().into_iter().chain([TABLE, QUEUE.log, PIPE.log, SDK]);
        let logs = logs.chain(PIPE.output).map(String::from);
        let mut missing: BTreeSet<_> = logs.chain(in_all_groups("session")).collect();
        let since = self.recorder.moment();
        let appended = async || {
            for (log, stamp) in self.recorder.appended_since(since) {
                // An SDK's program reports no stamps.
                missing.remove(if stamp.is_some() { &*log } else { SDK });
            }
            ensure!(missing.is_empty(), "none for {missing:?}");
            Ok(())
        };
        until("acknowledged appends", EVENTUALLY, appended).await
    }

    /// Each command works in a new program that knows only one node, whichever that is.
    async fn check_every_address(&self, stage: &Stage) -> Result<()> {
        let log = "any-node";
        stage.client.create_log(log, true).await?;
        for (offset, n) in (0..).zip(stage.members.keys()) {
            let url = &stage.site.endpoints.urls()[*n];
            let record = Said::Records(vec![url.clone()]);
            let script = [
                (json!({"do": "append", "log": log, "records": [url]}), Said::Offset(offset)),
                (json!({"do": "read", "log": log, "from": offset}), record.clone()),
                (json!({"do": "tail", "log": log, "from": offset, "count": 1}), record),
            ];
            let (sdks, _) = self.runner.start(script.len(), url, &stage.site.own("")).await?;
            for (mut sdk, (command, expected)) in sdks.into_iter().zip(script) {
                let said = sdk.ask(&command).await?;
                ensure!(said == expected, "at machine {n}, {command} is answered with {said:?}");
            }
        }
        Ok(())
    }

    /// Stops the clients, reads each group from its voters, and returns the checkers' report if it is valid.
    pub(super) async fn finish(self, stage: &Stage) -> Result<String> {
        self.until_all_append().await?;
        self.check_every_address(stage).await.context("an SDK with one address")?;
        self.workload.stop().await?;
        let placement = stage.placement(true).await?;
        self.recorder.add(Event::Expect { replicas: REPLICAS });
        for group in &placement.groups {
            let mut nodes: Vec<_> = stage.members.values().cloned().collect();
            nodes.retain(|node| group.group == 0 || group.voters.contains(&node.node().0));
            let mut logs = [DirectLoad::logs(), in_all_groups("session")].concat();
            logs.retain(|log| placement.layout().group_of(log) == group.group);
            let read = readback::read_group(group.group, &nodes, &self.recorder, &logs).await;
            read.with_context(|| format!("reading {group:?}"))?;
        }
        for node in &stage.site.nodes {
            ensure!(
                !fs::read_to_string(node.log())?.contains("panicked"),
                "{} has a panic",
                node.log().display()
            );
        }
        let report = check(&self.recorder.history()?);
        ensure!(report.verdict() == Verdict::Valid, "{report}");
        Ok(report.to_string())
    }
}
