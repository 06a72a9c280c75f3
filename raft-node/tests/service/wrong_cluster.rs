//! A client stays in its cluster, although advertised addresses lead to another.

use std::time::Duration;

use quorate_client::{Client, Consistency, Effect};
use quorate_local::until;
use quorate_proto::{
    cluster::MARK,
    v1::{self as wire, DeleteLogRequest, ErrorKind, Level},
};
use tonic::Request;

use super::{
    all,
    cluster::{Cluster, TIMEOUT},
    read, refused,
};

const OTHER_ID: (&str, &str) = ("QUORATE_CLUSTER_ID", "00000000-6f3a-4e0e-9a51-1d2f0b3c7a10");

fn client(endpoints: impl IntoIterator<Item = String>) -> Client {
    Client::builder().endpoints(endpoints).request_timeout(TIMEOUT).build().expect("a client")
}

/// A cluster of one node, with an empty log `orders`.
async fn other_cluster(variables: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::prepared(1);
    cluster.write_config(0, "");
    cluster.run_with(0, variables);
    client([cluster.url(0)]).create_log("orders", true).await.expect("a log");
    cluster
}

async fn orders(cluster: &Cluster) -> Vec<String> {
    read(&mut cluster.logs(0), all("orders", Level::Linearizable)).await.expect("the log").0
}

async fn redirects_are_not_followed_into(other: Cluster) {
    let (ours, _proxies) = Cluster::start_advertising(3, other.ports(0)[0]).await;
    for n in 0..3 {
        ours.wait_for(n, "is a member", |group| group.applied_index > 0).await;
    }
    let admin = client([ours.url(0)]);
    let refusal = until(TIMEOUT, async || {
        if ours.leader().await == 0 {
            let moved = admin.admin(&admin.endpoints()[0]).transfer_leader(0, None).await;
            return Err(format!("node 1 was the leader: {moved:?}"));
        }
        let hasty = client([ours.url(0)]).with_timeout(Duration::from_secs(1));
        match hasty.delete_log("orders", None).await {
            Ok(_) => panic!("the other cluster's log was deleted"),
            Err(error) if error.is_wrong_cluster() && error.effect() == Effect::None => Ok(error),
            Err(error) => Err(error.to_string()),
        }
    });
    let refusal = refusal.await.expect("a refusal");
    assert!(refusal.message().contains("leads to another cluster"), "{refusal}");

    // With the real addresses of all nodes, a client finds the leader from each of them.
    for first in 0..3 {
        let client = client((0..3).map(|n| ours.url((first + n) % 3)));
        if first == 0 {
            client.create_log("orders", true).await.expect("a new log");
        }
        client.append("orders", ["ours"]).await.expect("an append");
    }
    assert_eq!(orders(&ours).await, ["ours"; 3]);
    assert_eq!(orders(&other).await, [""; 0]);
}

#[tokio::test]
async fn a_redirect_does_not_lead_into_a_cluster_with_another_id() {
    redirects_are_not_followed_into(other_cluster(&[OTHER_ID]).await).await;
}

#[tokio::test]
async fn a_redirect_does_not_lead_into_a_cluster_with_the_same_id() {
    let twin = Cluster::start(3, "").await;
    client((0..3).map(|n| twin.url(n))).create_log("orders", true).await.expect("a log");
    redirects_are_not_followed_into(twin).await;
}

#[tokio::test]
async fn a_node_refuses_a_call_with_the_mark_of_another_cluster() {
    let cluster = other_cluster(&[]).await;
    for (mark, kind) in [(OTHER_ID.1, ErrorKind::Unavailable), ("no id", ErrorKind::Invalid)] {
        let mut request =
            Request::new(DeleteLogRequest { name: "orders".to_owned(), ..Default::default() });
        request.metadata_mut().insert(MARK, mark.parse().expect("a header"));
        let refusal = refused(cluster.logs(0).delete_log(request).await, kind);
        assert_eq!(refusal.effect(), wire::Effect::None);
    }
    assert_eq!(orders(&cluster).await, [""; 0]);
}

#[tokio::test]
async fn a_remembered_address_is_used_only_for_its_own_cluster() {
    let cluster = other_cluster(&[]).await;
    let down = Cluster::prepared(1);
    let status = async |id: &str| {
        let builder = Client::builder().endpoints([down.url(0)]).request_timeout(TIMEOUT);
        let builder = builder.remembered_endpoints(vec![cluster.url(0)], Some(id.to_owned()));
        let client = builder.build().expect("a client");
        client.admin(&client.endpoints()[1]).status().await
    };
    status("4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10").await.expect("its own cluster");
    let refusal = status(OTHER_ID.1).await.expect_err("another cluster");
    assert!(refusal.is_wrong_cluster(), "{refusal}");
}

#[tokio::test]
async fn a_client_goes_on_after_its_cluster_was_replaced() {
    let mut cluster = Cluster::start(3, "").await;
    let clients = [client((0..3).map(|n| cluster.url(n))), client([cluster.url(1)])];
    for variables in [None, Some(&[][..]), Some(&[OTHER_ID][..])] {
        if let Some(variables) = variables {
            for n in 0..3 {
                cluster.kill(n);
                std::fs::remove_dir_all(cluster.data_dir(n)).expect("its data");
            }
            (0..3).for_each(|n| cluster.run_with(n, variables));
            cluster.leader().await;
        }
        for (client, log) in clients.iter().zip(["a", "b"]) {
            client.create_log(log, true).await.expect("a new log");
            client.describe_log(log, &Consistency::linearizable()).await.expect("the log");
        }
    }
}
