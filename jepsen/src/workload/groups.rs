//! A light load on every group, and programs on an SDK that each know only one node.

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use quorate_proto::route;
use serde_json::json;

use super::{DirectLoad, Mix, PIPE, QUEUE, SPREAD, TABLE};
use crate::{
    finding::Unhealthy,
    record::Recorder,
    sdk::{Runner, Said},
    wait::{TIMEOUT, until_slowly},
    world::cluster::Cluster,
};

/// About this many clients share the rate.
pub const CLIENTS: u64 = 36;

/// The operations of a run make at most this many groups with logs.
const MOST_GROUPS: u32 = 16;

/// Stands for the SDK's programs in a list of logs.
const SDK: &str = "the SDK";

/// Names of logs, with at least one in each group that a run can have.
#[must_use]
pub fn in_all_groups(prefix: &str) -> Vec<String> {
    let names = || (0..u32::MAX).map(|number| format!("{prefix}/{number}"));
    let name = |group| names().find(|name| route::group_of(name, MOST_GROUPS) == group);
    (0..MOST_GROUPS).filter_map(name).collect()
}

pub(super) fn mix(rate: u64) -> Mix {
    Mix {
        producers: 2,
        plain: 1,
        session_logs: in_all_groups("session"),
        trimmers: 1,
        // A worker can lose its claim only to another one with the same job.
        jobs: vec![QUEUE, QUEUE, PIPE, PIPE, SPREAD],
        feeders: 1,
        table_writers: 2,
        table_readers: 1,
        table_followers: 1,
        pause: Duration::from_micros(CLIENTS * 1_000_000 / rate.max(1)),
        ..Mix::default()
    }
}

/// The checks of this workload that its history doesn't show.
pub(super) struct GroupsLoad {
    /// The logs that need new appends after each healing.
    busy: BTreeSet<String>,
    runner: Option<Arc<Runner>>,
}

impl GroupsLoad {
    /// Adds the clients that run `program` to the mix.
    pub(super) fn new(site: &Cluster, program: Option<&Path>, mix: &mut Mix) -> Self {
        let logs = DirectLoad::created_first().into_iter().chain([TABLE, QUEUE.log, PIPE.log]);
        let logs = logs.chain(PIPE.output).chain(program.map(|_| SDK)).map(String::from);
        let busy = logs.chain(mix.session_logs.clone()).collect();
        let mut files = Vec::new();
        if site.is_secured() {
            files.push(("QUORATE_CA", site.own("ca.pem")));
            files.push(("QUORATE_CERTIFICATE", site.own("client-root.pem")));
            files.push(("QUORATE_KEY", site.own("client-root.key")));
        }
        let runner = program.map(|program| Arc::new(Runner::with_one_address(program, files)));
        if runner.is_some() {
            mix.runner.clone_from(&runner);
            mix.also_direct = true;
        }
        Self { busy, runner }
    }

    /// Waits until each log has another acknowledged append, and so has the SDK.
    pub(super) async fn until_served(&self, recorder: &Recorder) -> Result<()> {
        let mut missing = self.busy.clone();
        let since = recorder.moment();
        let appended = async || {
            for (log, stamp) in recorder.appended_since(since) {
                // An SDK's program reports no stamps.
                missing.remove(if stamp.is_some() { &*log } else { SDK });
            }
            ensure!(missing.is_empty(), "none for {missing:?}");
            Ok(())
        };
        let appended = until_slowly("acknowledged appends", TIMEOUT, appended).await;
        Ok(appended.map_err(|why| Unhealthy(format!("{why:#}")))?)
    }

    /// Checks that each command works in a new program that knows only one node, whichever that is.
    pub(super) async fn check_every_address(&self, site: &Cluster) -> Result<()> {
        let Some(runner) = &self.runner else { return Ok(()) };
        let log = "any-node";
        site.client()?.create_log(log, true).await?;
        for (offset, url) in (0..).zip(site.urls()) {
            let record = Said::Records(vec![url.clone()]);
            let script = [
                (json!({"do": "append", "log": log, "records": [url]}), Said::Offset(offset)),
                (json!({"do": "read", "log": log, "from": offset}), record.clone()),
                (json!({"do": "tail", "log": log, "from": offset, "count": 1}), record),
            ];
            let (sdks, _) = runner.start(script.len(), &url, &site.own("")).await?;
            for (mut sdk, (command, expected)) in sdks.into_iter().zip(script) {
                let said = sdk.ask(&command).await?;
                let what = format!("an SDK that knows only {url} answers {command} with {said:?}");
                ensure!(said == expected, Unhealthy(what));
            }
        }
        Ok(())
    }
}
