//! `quorate restore --group`: shows what is left of a group, and has the cluster fork it.

use std::{collections::BTreeMap, time::Duration};

use quorate_client::{Admin, Client, Error, ErrorKind};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Output, units::timestamp},
    sdk,
    transactions::{Doubtful, FIELD},
};
use quorate_proto::admin::v1::{RestoreDecision, RestoreGroupRequest, RestoreGroupResponse};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    RestoreArgs, archived::Archived, confirm, plan::Log, target::Target, transactions::Exposure,
};

const POLL: Duration = Duration::from_millis(200);

/// The survivor may have to wait for requests that use its old replica.
const STARTS_WITHIN: Duration = Duration::from_secs(120);

const COPIES: &str = "an archiver follows the fork, and keeps its earlier rounds. A mirror that has \
    more than the fork stops, and keeps what it has; the manual's page \"Restoring one group\" shows \
    how to continue";

pub(super) struct Group {
    pub number: u32,
    client: Client,
    report: RestoreGroupResponse,
}

impl Group {
    /// Changes nothing.
    pub async fn examine(global: &Global, number: u32) -> Result<Self, Failure> {
        let client = sdk::client(global)?;
        let request = RestoreGroupRequest { group: number, decision: None };
        let report = ask_leader(&client, async |admin| admin.restore_group(request).await).await?;
        Ok(Self { number, client, report })
    }

    /// Restores the group from its survivor, or with `--force` as an empty one.
    pub async fn restore(&self, args: &RestoreArgs, output: Output) -> Result<(), Failure> {
        self.check_lost()?;
        let number = self.number;
        let survivor = self.report.survivor.as_ref();
        if survivor.is_none() && !args.force {
            let what = format!("no usable replica of group {number} runs");
            let all = [vec![what], self.report.obstacles.clone()].concat();
            return Err(Failure::refused(all.join("; "))
                .advise("start a node that has one, or add --archive; --force alone gives all logs of the group up"));
        }
        if !output.is_json() {
            output.print(&(self.plan().join("\n") + "\n"))?;
        }
        let mut document = json!({
            "group": number,
            "dry_run": args.dry_run,
            "lost_nodes": self.report.lost_nodes,
            "obstacles": self.report.obstacles,
            "survivor": survivor.map(|survivor| json!({
                "node": survivor.node_id,
                "term": survivor.term,
                "log_index": survivor.log_index,
                "logs": survivor.logs,
                "missing_after_ms": survivor.complete_until_ms,
                "unconfirmed": survivor.unconfirmed,
            })),
        });
        if args.dry_run {
            return output.answer(&document, String::new);
        } else if !args.yes {
            confirm(format!("Fork group {number}? This can't be undone.")).await?;
        }
        self.fork(survivor.map(|survivor| survivor.node_id)).await?;
        self.await_leader(output).await?;
        let since_ms = survivor.map_or(0, |survivor| survivor.complete_until_ms);
        let doubtful = Exposure::of_group(since_ms).doubtful(&self.client, output).await;
        if let Some(doubtful) = &doubtful {
            document[FIELD] = json!(doubtful);
        }
        let doubts = doubtful.as_ref().map(Doubtful::text).unwrap_or_default();
        output.answer(&document, || {
            format!(
                "group {number} is restored; restart the applications that use its logs\n{doubts}"
            )
        })
    }

    /// Checks that the archive may replace the group. `None`: an earlier run has emptied it.
    pub async fn for_archive(
        self,
        args: &RestoreArgs,
        output: Output,
    ) -> Result<Option<Self>, Failure> {
        let was_emptied =
            self.report.restore.is_some_and(|last| last.survivor_generation.is_none());
        if self.report.has_majority && was_emptied {
            self.await_leader(output).await?;
            return Ok(None);
        }
        self.check_lost()?;
        if let Some(survivor) = self.report.survivor.as_ref().filter(|_| !args.force) {
            let what = format!(
                "node {} has a replica of group {} that is complete until {}",
                survivor.node_id,
                self.number,
                timestamp(survivor.complete_until_ms)
            );
            return Err(Failure::refused(what)
                .advise("leave --archive out to use it, or add --force if the archive is newer"));
        }
        Ok(Some(self))
    }

    pub fn archive_notes(&self) -> Vec<String> {
        vec![
            self.warning(),
            "logs of the group that are not listed here are lost".to_owned(),
            "stop the applications that create missing logs until the restore has finished"
                .to_owned(),
            COPIES.to_owned(),
        ]
    }

    /// Restores the group without logs, and waits until it can take them.
    pub async fn empty(&self, output: Output) -> Result<(), Failure> {
        self.fork(None).await?;
        self.await_leader(output).await
    }

    fn check_lost(&self) -> Result<(), Failure> {
        if !self.report.has_majority {
            return Ok(());
        }
        let mut what = format!("group {} has a majority, so nothing was changed", self.number);
        if let Some(restore) = self.report.restore {
            what += &format!("; it was restored at {}", timestamp(restore.time_ms));
        }
        Err(Failure::refused(what).advise(
            "quorate status shows the group's state; if a node can't complete an earlier restore, \
             stop that node first",
        ))
    }

    fn plan(&self) -> Vec<String> {
        let mut lines = vec![self.warning(), COPIES.to_owned()];
        lines.extend(self.report.obstacles.iter().map(|why| format!("not usable: {why}")));
        let Some(survivor) = &self.report.survivor else {
            lines.push("loss: all logs of the group".to_owned());
            return lines;
        };
        lines.push(format!("source: node {} (logs: {})", survivor.node_id, survivor.logs));
        lines.push(format!(
            "loss: whatever was acknowledged after {} may be missing",
            timestamp(survivor.complete_until_ms)
        ));
        let unconfirmed = survivor.unconfirmed.iter();
        lines.extend(
            unconfirmed.map(|what| format!("kept, but perhaps never acknowledged: {what}")),
        );
        lines
    }

    fn warning(&self) -> String {
        let nodes: Vec<String> = self.report.lost_nodes.iter().map(u64::to_string).collect();
        format!(
            "group {} is forked without its replicas on nodes {}; make sure that those are not \
             running behind a broken network",
            self.number,
            nodes.join(", ")
        )
    }

    async fn fork(&self, survivor: Option<u64>) -> Result<(), Failure> {
        let decision = RestoreDecision {
            previous_generation: self.report.restore.map_or(0, |earlier| earlier.generation),
            survivor: survivor.unwrap_or(0),
        };
        let request = RestoreGroupRequest { group: self.number, decision: Some(decision) };
        ask_leader(&self.client, async |admin| admin.restore_group(request).await).await?;
        Ok(())
    }

    async fn await_leader(&self, output: Output) -> Result<(), Failure> {
        let number = self.number;
        let unfinished = format!("the restore of group {number} is recorded, and continues");
        let end = Instant::now() + STARTS_WITHIN;
        while Instant::now() < end {
            let status = ask_leader(&self.client, async |admin| admin.placement().await).await;
            let status = status.map_err(|why| Failure::unknown(why.what).at(&unfinished))?;
            if status.groups.iter().any(|load| load.group == number && load.leader != 0) {
                let command = match status.map.is_some_and(|map| map.paused) {
                    true => "placement is paused, so run quorate placement resume",
                    false => "quorate placement shows the progress",
                };
                output.note(&quorate_kit::target::qualify(&format!(
                    "group {number} depends on one disk until it has its other replicas; {command}"
                )));
                return Ok(());
            }
            sleep(POLL).await;
        }
        Err(Failure::unknown(format!("{unfinished}, but the group has no leader yet"))
            .advise("quorate placement shows its node, whose log has the cause"))
    }
}

/// Keeps only the archived logs that belong to the group.
pub(super) fn select(
    number: u32,
    logs: &mut BTreeMap<String, Log>,
    archived: &Archived,
    target: &Target,
) -> Result<(), Failure> {
    if !archived.archive.manifest().is_of(&target.cluster_id) {
        return Err(Failure::refused("the archive is not known to be this cluster's")
            .advise("quorate archive status URL shows its cluster"));
    }
    logs.retain(|name, _| target.layout.group_of(name) == number);
    if logs.is_empty() {
        return Err(Failure::refused(format!(
            "this round of the archive has no log of group {number}"
        ))
        .advise("--at chooses a round from before the outage"));
    }
    Ok(())
}

/// Sends a request that is safe to repeat to the leader of group 0.
async fn ask_leader<T>(
    client: &Client,
    ask: impl AsyncFn(Admin) -> Result<T, Error>,
) -> Result<T, Failure> {
    let end = Instant::now() + client.timeout();
    loop {
        match async { ask(leader(client).await?).await }.await {
            Err(error) if is_transient(&error) && Instant::now() < end => sleep(POLL).await,
            answer => return answer.map_err(Failure::from),
        }
    }
}

fn is_transient(error: &Error) -> bool {
    error.kind() == ErrorKind::NotLeader || error.is_retryable()
}

/// Asks all endpoints at once, because those of lost machines never answer.
async fn leader(client: &Client) -> Result<Admin, Error> {
    let attempts = client.endpoints().into_iter().map(|endpoint| {
        Box::pin(async move {
            let admin = client.admin(&endpoint);
            let Err(error) = admin.placement().await else { return Ok(admin) };
            match error.leader() {
                Some(leader) => Ok(client.admin(&client.node_at(&leader.address)?)),
                // The request itself reports a refusal, such as a missing permission.
                None if !is_transient(&error) && error.kind() != ErrorKind::Deadline => Ok(admin),
                None => Err::<Admin, Error>(error),
            }
        })
    });
    Ok(futures::future::select_ok(attempts).await?.0)
}
