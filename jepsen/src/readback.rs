//! Reads all replicas and their digests after a run.

use anyhow::{Result, bail};
use quorate_jepsen_core::{
    check::{Report, Verdict, check},
    history::Event,
    ids::hex,
    op::ReplicaDigest,
};

use crate::{
    finding::Unhealthy,
    record::Recorder,
    wait::{TIMEOUT, until},
    world::{
        cluster::{Cluster, REPLICAS},
        node_api::NodeApi,
    },
};

/// Waits until all replicas have caught up, reads them, and checks the history.
///
/// # Errors
/// They do not converge or answer, or the verdict is not [`Verdict::Valid`].
pub async fn verify(cluster: &Cluster, recorder: &Recorder, logs: &[String]) -> Result<Report> {
    collect(cluster, recorder, logs).await?;
    let history = recorder.history()?;
    let report = check(&history);
    print!("{report}");
    match report.verdict() {
        Verdict::Valid => Ok(report),
        verdict => bail!(
            "{} with seed {}: {verdict:?}\n{report}history: {}",
            history.name,
            history.seed,
            recorder.path().display()
        ),
    }
}

/// Adds what every replica serves, and its digest, to the history.
///
/// # Errors
/// They do not converge or answer.
pub async fn collect(cluster: &Cluster, recorder: &Recorder, logs: &[String]) -> Result<()> {
    let view = cluster.wait_converged().await?;
    recorder.fault("converged");
    let replicas = if cluster.is_placed() { REPLICAS } else { cluster.nodes().len() };
    recorder.add(Event::Expect { replicas });
    for group in 0..view.groups() {
        let nodes =
            if cluster.is_placed() && group > 0 { view.voters(group) } else { cluster.nodes() };
        let apis = nodes.into_iter().map(|node| cluster.api(node)).collect::<Result<Vec<_>>>()?;
        let own = logs.iter().filter(|log| view.layout().group_of(log) == group);
        let own: Vec<_> = own.cloned().collect();
        let read = read_group(group, &apis, recorder, &own).await;
        read.map_err(|why| Unhealthy(format!("reading group {group} back: {why:#}")))?;
    }
    Ok(())
}

/// The same for the replicas of one group, and logs in it.
///
/// # Errors
/// They do not answer.
pub async fn read_group(
    group: u32,
    apis: &[NodeApi],
    recorder: &Recorder,
    logs: &[String],
) -> Result<()> {
    // The leader may change meanwhile, so all nodes are asked in turns.
    let mut turn = 0;
    let mark = until("placing a digest marker", TIMEOUT, || {
        let mut api = apis[turn % apis.len()].clone();
        turn += 1;
        async move { api.mark_digest(group).await }
    })
    .await?;
    for mut api in apis.iter().cloned() {
        let node = api.node();
        let digest = api.digest_at(group, mark.log_index).await?;
        recorder.add(Event::Digest(ReplicaDigest {
            node,
            group,
            log_index: digest.log_index,
            digest: hex(&digest.digest),
        }));
        for log in logs {
            recorder.add(Event::Replica(api.read_all(log).await?));
        }
    }
    Ok(())
}
