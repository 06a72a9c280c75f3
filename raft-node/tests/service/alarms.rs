//! The alarms of a node, and its status page.

use quorate_client::{Client, CursorMode};
use quorate_raft_node::runtime;
use serde_json::Value;

use crate::service::{append, cluster::Cluster, create};

async fn overview(cluster: &Cluster, n: usize) -> Value {
    let (status, body) = cluster.get(n, "/overview").await;
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).expect("JSON")
}

/// Asks until the page shows what is wanted.
pub async fn until(
    cluster: &Cluster,
    n: usize,
    what: &str,
    wanted: impl Fn(&Value) -> bool,
) -> Value {
    for _ in 0..300 {
        let page = overview(cluster, n).await;
        if wanted(&page) {
            return page;
        }
        runtime::sleep(std::time::Duration::from_millis(100)).await;
    }
    panic!("{what}: not within 30 s: {}", overview(cluster, n).await);
}

fn names(page: &Value) -> Vec<&str> {
    let alarms = page["alarms"].as_array().into_iter().flatten();
    alarms.filter_map(|alarm| alarm["name"].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_node_is_an_alarm_until_it_is_back() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "orders").await;
    append(&mut cluster.logs(leader), "orders", &["a", "b"]).await;
    let well = "All is well. The cluster can survive the loss of one node.";
    let is = |page: &Value, text: &str| page["verdict"]["text"].as_str().unwrap().contains(text);
    let page = until(&cluster, leader, "is well", |page| is(page, well)).await;
    let nodes = page["nodes"].as_array().expect("nodes");
    assert!(nodes.len() == 3 && nodes.iter().all(|node| node["answers"] == true), "{page}");
    assert_eq!(page["logs"]["top"][0]["name"], "orders", "{page}");
    assert_eq!(page["leader_changes"][0]["to"], leader as u64 + 1, "{page}");

    let other = (leader + 1) % 3;
    cluster.kill(other);
    let down = format!("Node {} has been down since", other + 1);
    let page = until(&cluster, leader, "names the lost node", |page| is(page, &down)).await;
    assert_eq!((&page["verdict"]["level"], names(&page)), (&"warning".into(), vec!["node_down"]));
    // The page has the alarms of all nodes; this one's own may come a moment later.
    for _ in 0..100 {
        if cluster.metric(leader, "quorate_alarm{name=\"node_down\"}").await == 1.0 {
            break;
        }
        runtime::sleep(std::time::Duration::from_millis(100)).await;
    }
    assert_eq!(cluster.metric(leader, "quorate_alarm{name=\"node_down\"}").await, 1.0);
    let (_, lines) = cluster.get(leader, "/alarms").await;
    assert!(lines.starts_with("warning since "), "{lines}");

    cluster.run(other);
    until(&cluster, leader, "is well again", |page| is(page, well)).await;
    // The history goes on, and only new values are sent.
    let since = page["history"]["until_ms"].as_u64().expect("a time");
    let (_, newer) = cluster.get(leader, &format!("/overview?since={since}")).await;
    let newer: Value = serde_json::from_str(&newer).expect("JSON");
    let values = newer["history"]["series"]["appends"].as_array().expect("values").len();
    assert!((1..300).contains(&values), "{values} values");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_the_page_says_so() {
    let mut cluster = Cluster::start(3, "").await;
    for n in [1, 2] {
        cluster.kill(n);
    }
    let missing =
        |page: &Value| page["verdict"]["text"] == "2 of 3 nodes are down, so appends fail.";
    let page = until(&cluster, 0, "misses a majority", missing).await;
    assert_eq!(page["verdict"]["level"], "critical");
    let both = |page: &Value| names(page).contains(&"no_leader");
    until(&cluster, 0, "has the alarm", both).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_shows_lagging_cursors_and_a_gap_for_a_lost_leader() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let client =
        Client::builder().endpoints([cluster.addresses(leader).1]).build().expect("a client");
    // More cursors lag than are shown, and the worst belong to the newest logs.
    for lag in 0..13 {
        let log = format!("log-{lag}");
        create(&mut cluster.logs(leader), &log).await;
        // A new cluster may not have reached the format level for cursors yet.
        let set = || client.set_cursor(&log, "billing", CursorMode::Ordered, None, None);
        quorate_local::until(std::time::Duration::from_secs(30), set).await.expect("a cursor");
        if lag > 0 {
            append(&mut cluster.logs(leader), &log, &vec!["x"; lag]).await;
        }
    }
    let other = (leader + 1) % 3;
    let lags = |page: &Value| -> Vec<u64> {
        let top = page["cursors"]["top"].as_array().expect("cursors");
        top.iter().filter_map(|cursor| cursor["behind_records"].as_u64()).collect()
    };
    let appends = |page: &Value| -> Vec<Option<f64>> {
        let values = page["history"]["series"]["appends"].as_array().into_iter().flatten();
        values.map(Value::as_f64).collect()
    };
    let page = until(&cluster, other, "has lags and appends", |page| {
        lags(page).into_iter().eq((3..13).rev()) && appends(page).iter().any(|n| *n > Some(0.0))
    })
    .await;
    let (cursors, worst) = (&page["cursors"], &page["cursors"]["top"][0]);
    assert!(worst["log"] == "log-12" && worst["name"] == "billing", "{cursors}");
    assert!(cursors["measured"] == 13 && cursors["truncated"] == false, "{cursors}");

    cluster.kill(leader);
    let page = until(&cluster, other, "has values of the new leader", |page| {
        page["nodes"][leader]["answers"] == false && appends(page).last() == Some(&Some(0.0))
    })
    .await;
    assert!(appends(&page).contains(&None), "{}", page["history"]);
}
