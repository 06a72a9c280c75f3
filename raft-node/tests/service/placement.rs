//! Groups on three of four nodes: relays, moves and repairs.

use std::time::Duration;

use quorate_client::{AccessToken, Client, Consistency};
use quorate_local::until;
use quorate_proto::{
    ACTING_FOR,
    admin::v1::{change_placement_request::Change, *},
    v1::{Ack, AppendRequest, Effect, ErrorKind, Level, ListLogsRequest, TailRequest},
};
use quorate_raft_node::{crash, membership::identity::replicas_on_disk};
use tonic::Request;

use super::{
    all, append_here, append_if,
    cluster::{Cluster, TIMEOUT},
    part, read, refused,
    splits::sdk,
};

/// Repeats a call until one of the nodes accepts it.
pub(super) async fn ask<T>(
    cluster: &Cluster,
    client: &Client,
    call: impl AsyncFn(quorate_client::Admin) -> quorate_client::Result<T>,
) -> T {
    let each = async || {
        let mut refusals = Vec::new();
        for n in 0..4 {
            match call(client.admin(&client.node_at(&cluster.url(n)).unwrap())).await {
                Ok(answer) => return Ok(answer),
                Err(error) => refusals.push(error.to_string()),
            }
        }
        Err(refusals.join("; "))
    };
    until(TIMEOUT, each).await.unwrap()
}

pub(super) async fn change(cluster: &Cluster, change: Change) {
    ask(cluster, &sdk(cluster), async |admin| admin.change_placement(change).await).await;
}

pub(super) async fn wait(
    cluster: &Cluster,
    done: impl Fn(&GetPlacementResponse) -> bool,
) -> GetPlacementResponse {
    let look = async || {
        let now = ask(cluster, &sdk(cluster), async |admin| admin.placement().await).await;
        if done(&now) { Ok(now) } else { Err(format!("{now:?}")) }
    };
    until(TIMEOUT, look).await.unwrap()
}

/// Of group 1, from 0: its leader, a follower, and the node without it.
pub(super) async fn roles(cluster: &Cluster) -> [usize; 3] {
    let group = wait(cluster, GetPlacementResponse::is_settled).await.groups.remove(1);
    let follower = group.voters.iter().find(|id| **id != group.leader).unwrap();
    [group.leader, *follower, 10 - group.voters.iter().sum::<u64>()].map(|id| id as usize - 1)
}

pub(super) async fn placed(settings: &str) -> (Cluster, Client) {
    let cluster = Cluster::start(
        4,
        &format!("{settings}\n[placement]\nmax_disk_percent = 100\nmove_mb_per_s = 1"),
    )
    .await;
    let client = sdk(&cluster);
    client.create_log("a", false).await.unwrap();
    client.append("a", ["first"]).await.unwrap();
    change(&cluster, Change::Replicas(3)).await;
    (cluster, client)
}

pub(super) fn moving(from: usize, to: usize) -> Change {
    Change::MoveReplica(MoveReplica { group: 1, from: from as u64 + 1, to: to as u64 + 1 })
}

pub(super) async fn has_deleted(cluster: &Cluster, n: usize) {
    let look = async || match &replicas_on_disk(&cluster.data_dir(n)).unwrap()[..] {
        [_first] => Ok(()),
        all => Err(format!("{all:?}")),
    };
    until(TIMEOUT, look).await.unwrap();
}

fn by<T>(token: &AccessToken, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("authorization", format!("Bearer {}", token.secret()).parse().unwrap());
    request
}

pub(super) fn principal(name: &str, action: &str, logs: &str, token: &AccessToken) -> Principal {
    Principal {
        name: name.to_owned(),
        rules: vec![Rule { actions: vec![action.to_owned()], logs: logs.to_owned() }],
        tokens: vec![Token { sha256: token.sha256().to_vec().into(), expires_ms: u64::MAX }],
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_group_forwards_writes_and_relays_only_what_the_caller_may_read() {
    let (cluster, client) = placed("").await;
    let [_, _, outside] = roles(&cluster).await;
    has_deleted(&cluster, outside).await;
    let mut logs = cluster.logs(outside);
    let why = refused(append_here(&mut logs, "a", &["x"]).await, ErrorKind::NotLeader);
    assert!(why.effect() == Effect::None && why.leader.is_some());
    // Only the group can tell that.
    refused(append_if(&mut logs, "none", &["x"], Default::default()).await, ErrorKind::LogNotFound);
    let (values, first) = read(&mut logs, all("a", Level::Linearizable)).await.unwrap();
    assert_eq!((values, first.header.unwrap().replicas.len()), (vec!["first".to_owned()], 3));
    refused(read(&mut logs, all("none", Level::Eventual)).await, ErrorKind::LogNotFound);
    for name in ["A", "b", "c"] {
        client.create_log(name, false).await.unwrap();
    }

    let [root, reader] = [(); 2].map(|()| AccessToken::generate());
    let client =
        Client::builder().endpoints([cluster.url(outside)]).token(root.secret()).build().unwrap();
    let set = async |token: &AccessToken| {
        let set =
            vec![principal("root", "admin", "*", &root), principal("reader", "read", "a", token)];
        let request = ChangeAccessRequest { set, ..Default::default() };
        ask(&cluster, &client, async |admin| admin.change_access(request.clone()).await).await
    };
    set(&reader).await;
    for (token, visible) in
        [(&root, &["A", "_quorate/audit", "a", "b", "c"][..]), (&reader, &["a"])]
    {
        let (mut names, mut request) =
            (Vec::new(), ListLogsRequest { page_size: 2, ..Default::default() });
        while names.is_empty() || !request.page_token.is_empty() {
            let page = logs.list_logs(by(token, request.clone())).await.unwrap().into_inner();
            names.extend(page.logs.into_iter().map(|log| log.name));
            request.page_token = page.next_page;
        }
        assert_eq!(names, visible);
    }
    refused(logs.read(all("a", Level::Eventual)).await, ErrorKind::NotAuthenticated);
    for n in 0..4 {
        let mut request = by(&reader, all("b", Level::Eventual));
        request.metadata_mut().insert(ACTING_FOR, "root".parse().unwrap());
        request.metadata_mut().insert("quorate-relayed", "2 1".parse().unwrap());
        refused(cluster.logs(n).read(request).await, ErrorKind::NotAllowed);
    }

    // The principal keeps its rules, so only the relay can tell.
    let tail =
        logs.tail(by(&reader, TailRequest { log: "a".to_owned(), ..Default::default() })).await;
    let mut tail = tail.unwrap().into_inner();
    set(&AccessToken::generate()).await;
    client.append("a", ["secret"]).await.unwrap();
    loop {
        match tail.message().await {
            Ok(Some(message)) => {
                assert!(message.batches.iter().all(|batch| batch.first_offset == 0))
            }
            ended => break drop(refused(ended, ErrorKind::NotAuthenticated)),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_copy_delays_no_acknowledgement_serves_no_read_and_can_be_cancelled() {
    let (cluster, client) = placed("").await;
    for _ in 0..40 {
        client.append("a", [quorate_local::noise(0, 1_000_000)]).await.unwrap();
    }
    let [leader, from, to] = roles(&cluster).await;
    client.create_log("b", false).await.unwrap();
    change(&cluster, moving(from, to)).await;
    wait(&cluster, |now| now.moves.iter().any(|step| step.copied_bytes > 0)).await;
    let mut request = Request::new(AppendRequest {
        part: Some(part("b", &["new"], Default::default())),
        ack: Ack::AllApplied.into(),
        ..Default::default()
    });
    request.set_timeout(Duration::from_secs(15));
    cluster.logs(leader).append(request).await.unwrap();
    for n in [from, to] {
        let (values, first) = read(&mut cluster.logs(n), all("b", Level::Eventual)).await.unwrap();
        assert_eq!(values, ["new"]);
        assert_ne!(first.header.unwrap().served_by, n as u64 + 1);
    }
    change(&cluster, Change::Cancel(1)).await;
    assert_eq!(roles(&cluster).await[2], to);
    has_deleted(&cluster, to).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stays_down_loses_its_replica_and_no_other_may_stop_until_then() {
    let (mut cluster, _) = placed("[membership]\nreplace_after_s = 3").await;
    let [leader, lost, outside] = roles(&cluster).await;
    change(&cluster, Change::Paused(true)).await;
    cluster.kill(lost);
    wait(&cluster, |now| now.moves.iter().any(|step| step.obstacle.contains("paused"))).await;
    let why =
        refused(cluster.admin(leader).drain(DrainRequest::default()).await, ErrorKind::Conflict);
    assert!(why.message.contains(&format!("node {} does not answer", lost + 1)), "{why:?}");
    change(&cluster, Change::Paused(false)).await;
    wait(&cluster, |now| now.is_settled() && !now.groups[1].voters.contains(&(lost as u64 + 1)))
        .await;
    until(TIMEOUT, async || cluster.admin(leader).drain(DrainRequest::default()).await)
        .await
        .unwrap();
    cluster.stop(leader).await;
    let (values, _) = until(TIMEOUT, async || {
        read(&mut cluster.logs(outside), all("a", Level::Linearizable)).await
    })
    .await
    .unwrap();
    assert_eq!(values, ["first"]);
    cluster.run(lost);
    cluster.run(leader);
    has_deleted(&cluster, roles(&cluster).await[2]).await;
}

mod long_running {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_move_ends_whichever_step_a_node_dies_at_and_no_generation_is_used_twice() {
        let (mut cluster, client) = placed("").await;
        for (generation, point) in (1..).zip(["move.created", "move.stopped", "move.cleared"]) {
            let [_, from, to] = roles(&cluster).await;
            let victim = if point == "move.created" { to } else { from };
            cluster.stop(victim).await;
            cluster.run_with(victim, &[(crash::VARIABLE, point)]);
            change(&cluster, moving(from, to)).await;
            client.append("a", [point]).await.unwrap();
            assert_eq!(cluster.ended(victim).await.0, None, "it is killed at {point}");
            cluster.run(victim);
            assert_eq!(roles(&cluster).await[2], from);
            has_deleted(&cluster, from).await;
            assert_eq!(
                replicas_on_disk(&cluster.data_dir(to)).unwrap().last().unwrap().generation,
                generation
            );
        }
        (0..4).for_each(|n| cluster.kill(n));
        (0..4).for_each(|n| cluster.run(n));
        assert_eq!(
            client.describe_log("a", &Consistency::linearizable()).await.unwrap().0.next_offset,
            4
        );
    }
}
