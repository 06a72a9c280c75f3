//! Groups are split while the cluster runs.

use std::time::Duration;

use bytes::Bytes;
use quorate_client::Client;
use quorate_local::until;
use quorate_proto::{
    admin::v1::{SplitGroupRequest, StatusRequest},
    route::Layout,
    v1::{
        AppendConditions, Consistency, DeleteLogRequest, Effect, ErrorKind, FenceRequest, Level,
        ListLogsRequest, Producer, ReadRequest, TailRequest,
    },
};
use quorate_raft_node::crash;
use tonic::Request;

use super::{
    all, append, append_if,
    cluster::{Cluster, TIMEOUT, detail},
    create, read, refused,
    salvage::Salvage,
};

/// A name that belongs to `group` once a cluster of one group has `groups`.
pub(super) fn log_of(group: u32, groups: u32) -> String {
    let layout = Layout::new(groups, groups - 1);
    (0..).map(|n| format!("log-{n}")).find(|log| layout.group_of(log) == group).unwrap()
}

/// Asks the nodes in turn until one has made the split.
pub(super) async fn split(cluster: &Cluster, nodes: usize, new_group: u32) {
    let attempt = async || {
        let mut refusals = Vec::new();
        for n in 0..nodes {
            let mut request = Request::new(SplitGroupRequest { new_group, force: false });
            request.set_timeout(Duration::from_secs(5));
            match cluster.admin(n).split_group(request).await {
                Ok(_) => return Ok(()),
                Err(status) => refusals.push(status.message().to_owned()),
            }
        }
        Err(refusals.join("; "))
    };
    until(TIMEOUT, attempt).await.expect("a split");
}

/// Waits until a node's groups store this many logs each.
async fn stores(cluster: &Cluster, n: usize, logs: &[u64]) {
    let look = async || {
        let status = cluster.admin(n).status(StatusRequest {}).await.map_err(|e| e.to_string())?;
        let found: Vec<u64> = status.into_inner().groups.iter().map(|group| group.logs).collect();
        if found == logs { Ok(()) } else { Err(format!("node {} has {found:?}", n + 1)) }
    };
    until(TIMEOUT, look).await.expect("each log is stored once");
}

async fn values(cluster: &Cluster, n: usize, log: &str) -> Vec<String> {
    let look = async || read(&mut cluster.logs(n), all(log, Level::Linearizable)).await;
    until(TIMEOUT, look).await.expect("a read").0
}

pub fn sdk(cluster: &Cluster) -> Client {
    Client::builder()
        .endpoints((0..3).map(|n| cluster.url(n)))
        .build()
        .unwrap()
        .with_timeout(TIMEOUT)
}

fn at_least(log: &str, position: &Bytes) -> ReadRequest {
    let (level, at_least) = (Level::Eventual.into(), vec![position.clone()]);
    ReadRequest {
        consistency: Some(Consistency { level, at_least, ..Default::default() }),
        ..all(log, Level::Eventual)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_producers_epochs_and_positions_continue_in_the_new_group() {
    let mut cluster = Cluster::start(3, "").await;
    let (stays, moves, mut logs) =
        (log_of(0, 2), log_of(1, 2), cluster.logs(cluster.leader().await));
    create(&mut logs, &stays).await;
    let incarnation = create(&mut logs, &moves).await;
    let fence = FenceRequest { log: moves.clone(), ..Default::default() };
    let epoch = logs.fence(fence).await.unwrap().into_inner().writer_epoch;
    let by = |sequence| AppendConditions {
        writer_epoch: Some(epoch),
        producer: Some(Producer { id: vec![7; 16].into(), sequence, counts_records: None }),
        ..Default::default()
    };
    // It stays in the Raft log's files.
    let large = quorate_local::noise(0, 200_000);
    let before = append_if(&mut logs, &moves, &[&large], by(0)).await.unwrap();
    let tail = TailRequest { log: moves.clone(), ..Default::default() };
    let mut tail = logs.tail(tail).await.unwrap().into_inner();

    split(&cluster, 3, 1).await;
    let ended = loop {
        match tail.message().await {
            Ok(message) => assert!(message.is_some()),
            Err(status) => break detail(&status),
        }
    };
    assert!(ended.retryable && ended.effect() == Effect::None, "{ended:?}");
    let mut logs = cluster.logs(cluster.leader().await);
    let again = append_if(&mut logs, &moves, &[&large], by(0)).await.unwrap();
    let (part, stamp) = (again.part.unwrap(), again.stamp.unwrap());
    assert_eq!((part.deduplicated, part.first_offset, part.incarnation), (true, 0, incarnation));
    assert!(stamp.group == 1 && stamp.term > before.stamp.unwrap().term, "{stamp:?}");
    refused(
        append_if(&mut logs, &moves, &["no epoch"], Default::default()).await,
        ErrorKind::Fenced,
    );
    append_if(&mut logs, &moves, &["after"], by(1)).await.unwrap();

    for n in 0..3 {
        stores(&cluster, n, &[1, 1]).await;
        // A session may have seen more in the new group than this position says.
        let (found, first) =
            read(&mut cluster.logs(n), at_least(&moves, &before.position)).await.unwrap();
        assert_eq!(found, [&large, "after"]);
        assert_eq!(first.header.unwrap().given.unwrap().level(), Level::Linearizable);
        read(&mut cluster.logs(n), at_least(&stays, &before.position))
            .await
            .expect("it was not deleted");
    }
    let listed = logs.list_logs(ListLogsRequest::default()).await.unwrap().into_inner().logs;
    let mut listed: Vec<_> = listed.into_iter().map(|log| (log.group, log.name)).collect();
    listed.sort();
    assert_eq!(listed, [(0, stays), (1, moves.clone())]);

    (0..3).for_each(|n| cluster.kill(n));
    (0..3).for_each(|n| cluster.run(n));
    assert_eq!(values(&cluster, 2, &moves).await, [&large, "after"]);
    for n in 0..3 {
        // Only the leader accepts it.
        let _ = cluster
            .logs(n)
            .delete_log(DeleteLogRequest {
                name: moves.clone(),
                incarnation: None,
                single_log: false,
            })
            .await;
    }
    sdk(&cluster).create_log(&moves, false).await.unwrap();
    refused(
        read(&mut cluster.logs(0), at_least(&moves, &before.position)).await,
        ErrorKind::BadPosition,
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_member_holds_a_split_back_but_no_append() {
    let mut cluster = Cluster::start(3, "").await;
    let (leader, log) = (cluster.leader().await, log_of(1, 2));
    create(&mut cluster.logs(leader), &log).await;
    cluster.wait_for(leader, "has the highest level", |group| group.level >= 13).await;
    let missing = (leader + 1) % 3;
    cluster.kill(missing);
    let mut request = Request::new(SplitGroupRequest { new_group: 1, force: false });
    request.set_timeout(Duration::from_secs(2));
    let why = refused(cluster.admin(leader).split_group(request).await, ErrorKind::Unavailable);
    assert!(
        why.effect() == Effect::None && why.message.ends_with(&format!("node {}", missing + 1)),
        "{why:?}"
    );

    let appended = append(&mut cluster.logs(leader), &log, &["meanwhile"]).await;
    assert_eq!(appended.stamp.unwrap().group, 0);
    // The split is announced, and this replica might not know yet that it was made.
    let (_, first) =
        read(&mut cluster.logs(leader), at_least(&log, &appended.position)).await.unwrap();
    assert_eq!(first.header.unwrap().given.unwrap().level(), Level::Linearizable);
    for (new_group, kind) in
        [(0, ErrorKind::Invalid), (2, ErrorKind::Unavailable), (1024, ErrorKind::Invalid)]
    {
        refused(
            cluster.admin(leader).split_group(SplitGroupRequest { new_group, force: false }).await,
            kind,
        );
    }
    cluster.run(missing);
    split(&cluster, 3, 1).await;
    assert_eq!(values(&cluster, missing, &log).await, ["meanwhile"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn salvage_finds_the_new_group_also_if_the_node_had_not_made_it_yet() {
    until(TIMEOUT, salvage_after_a_crash_in_a_split).await.expect("a node with the split");
}

/// Fails if the last node has died without the split in its log. It may apply what the others have committed before
/// it has written that itself.
async fn salvage_after_a_crash_in_a_split() -> Result<(), quorate_client::Error> {
    let mut cluster = Cluster::start(3, "").await;
    cluster.kill(2);
    cluster.run_with(2, &[(crash::VARIABLE, "split.begin")]);
    let (client, names) = (sdk(&cluster), [log_of(0, 2), log_of(1, 2)]);
    for name in &names {
        client.create_log(name, false).await.unwrap();
        client.append(name, ["before"]).await.unwrap();
    }
    split(&cluster, 3, 1).await;
    cluster.ended(2).await;
    client.append(&names[1], ["after"]).await.unwrap();
    (0..2).for_each(|n| cluster.kill(n));
    for (n, moved) in [(0, &["before", "after"][..]), (2, &["before"])] {
        let salvage = Salvage::start(&cluster.config(n), &[]).await;
        assert_eq!(salvage.values(&names[0]).await.unwrap(), ["before"]);
        assert_eq!(salvage.values(&names[1]).await.unwrap(), moved);
        let exported = salvage.export(1).await;
        salvage.stop().await;
        let (opened, records) = match exported {
            Err(error) if n == 2 && error.message().contains("there is no group 1") => {
                return Err(error);
            }
            exported => exported.unwrap(),
        };
        assert_eq!((opened.groups, opened.splits, records as usize), (2, 1, moved.len()));
    }
    Ok(())
}

mod long_running {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_split_ends_whichever_step_a_node_dies_at() {
        let points: Vec<_> =
            crash::POINTS.iter().filter(|point| point.starts_with("split.")).collect();
        let groups = points.len() as u32 + 1;
        let mut cluster = Cluster::start(3, "").await;
        let (client, names): (_, Vec<_>) =
            (sdk(&cluster), (0..groups).map(|g| log_of(g, groups)).collect());
        for name in &names {
            client.create_log(name, false).await.unwrap();
        }
        for (new_group, point) in (1..).zip(&points) {
            let victim = new_group as usize % 3;
            cluster.kill(victim);
            // Each start passes this point once for every group that was added before.
            let count = if **point == "split.started" { new_group } else { 1 };
            cluster.run_with(victim, &[(crash::VARIABLE, &format!("{point}:{count}"))]);
            for name in &names {
                client.append(name, [**point]).await.unwrap();
            }
            split(&cluster, 3, new_group).await;
            assert_eq!(cluster.ended(victim).await.0, None, "it is killed at {point}");
            cluster.run(victim);
            for name in &names {
                assert_eq!(
                    values(&cluster, victim, name).await.len(),
                    new_group as usize,
                    "{point}"
                );
            }
        }
        for n in 0..3 {
            stores(&cluster, n, &vec![1; groups as usize]).await;
        }
    }
}
