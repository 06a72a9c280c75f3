//! The alarms of a node, and its status page.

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
    let well = "All is well. One more node may fail.";
    let is = |page: &Value, text: &str| page["verdict"]["text"].as_str().unwrap().contains(text);
    let page = until(&cluster, leader, "is well", |page| is(page, well)).await;
    let nodes = page["nodes"].as_array().expect("nodes");
    assert!(nodes.len() == 3 && nodes.iter().all(|node| node["answers"] == true), "{page}");
    assert_eq!(page["logs"]["top"][0]["name"], "orders", "{page}");
    assert_eq!(page["leader_changes"][0]["to"], leader as u64 + 1, "{page}");

    let other = (leader + 1) % 3;
    cluster.kill(other);
    let down = format!("node {} is down since", other + 1);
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
    let missing = |page: &Value| page["verdict"]["text"] == "No appends: 2 of 3 nodes are missing.";
    let page = until(&cluster, 0, "misses a majority", missing).await;
    assert_eq!(page["verdict"]["level"], "critical");
    let both = |page: &Value| names(page).contains(&"no_leader");
    until(&cluster, 0, "has the alarm", both).await;
}
