//! The alarms of a node, and its status page.

use quorate_client::{Client, CursorMode, copy::ArchiveReport};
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
    // The node can be back before the history has its next second.
    let goes_on = |page: &Value| page["history"]["until_ms"].as_u64() > Some(since + 1000);
    until(&cluster, leader, "has newer values", goes_on).await;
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
        client
            .set_cursor(&log, "billing", CursorMode::Ordered, None, None)
            .await
            .expect("a cursor");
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
        // The gap needs a second that only the first leader has led.
        let has_appends = appends(page).len() >= 3 && appends(page).iter().any(|n| *n > Some(0.0));
        lags(page).into_iter().eq((3..13).rev()) && has_appends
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn archives_raise_alarms_for_the_whole_cluster_and_leave_it_ready() {
    const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(30);
    const FIRST: &str = "_archive.0000000a";
    const SECOND: &str = "_archive.0000000b";
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    let endpoints: Vec<_> = (0..3).map(|n| cluster.addresses(n).1).collect();
    let client = Client::builder().endpoints(endpoints).build().expect("a client");
    let report = async |name: &str, report: Option<ArchiveReport>| {
        // A new cluster may not have reached the format level yet.
        let send = || client.report_archive(name, report.clone());
        quorate_local::until(TIMEOUT, send).await.expect("a report");
    };
    let current = ArchiveReport {
        location: "<b>backup</b>".to_owned(),
        exposure_ms: 5_000,
        max_exposure_ms: 3_600_000,
        ..ArchiveReport::default()
    };
    report(FIRST, Some(current.clone())).await;

    // An archiver's hold is not a lagging consumer.
    create(&mut cluster.logs(leader), "orders").await;
    for name in [FIRST, "billing"] {
        let set = client.set_cursor("orders", name, CursorMode::Ordered, None, None);
        set.await.expect("a cursor");
    }
    append(&mut cluster.logs(leader), "orders", &["a"]).await;
    let page = until(&cluster, other, "shows a current archive", |page| {
        page["archives"][0]["name"] == FIRST
            && page["verdict"]["level"] == "well"
            && page["cursors"]["top"][0]["name"] == "billing"
    })
    .await;
    assert_eq!(page["cursors"]["measured"], 1, "{page}");
    let archive = &page["archives"][0];
    assert_eq!(archive["location"], "<b>backup</b>");
    assert!(archive["exposure_ms"].as_u64() >= Some(5_000), "{archive}");

    // The first archiver stops reporting while its archive is within its limit.
    report(FIRST, Some(ArchiveReport { max_exposure_ms: 5_500, gaps: 1, ..current.clone() })).await;
    report(SECOND, Some(ArchiveReport { gaps: 2, damaged: true, ..current })).await;
    let has_all = |page: &Value| {
        let mut names = names(page);
        names.retain(|name| name.starts_with("archive_"));
        names.sort_unstable();
        names == ["archive_behind", "archive_damaged", "archive_gap"]
    };
    let page = until(&cluster, other, "has each alarm once", has_all).await;
    let mut alarms = page["alarms"].as_array().expect("alarms").iter();
    let gap = alarms.find(|alarm| alarm["name"] == "archive_gap").expect("it has all");
    assert_eq!(gap["text"], format!("Archive {FIRST} has a gap; archive {SECOND} has 2 gaps."));
    assert!(gap["node"].is_null() && gap["group"].is_null() && gap["level"] == "warning", "{gap}");
    let series =
        |metric: &str, name: &str| format!("quorate_archive_{metric}{{archive=\"{name}\"}}");
    assert!(cluster.metric(leader, &series("exposure_seconds", FIRST)).await > 5.5);
    for (metric, name, value) in
        [("exposure_limit_seconds", FIRST, 5.5), ("gaps", SECOND, 2.0), ("damaged", SECOND, 1.0)]
    {
        assert_eq!(cluster.metric(leader, &series(metric, name)).await, value, "{metric}");
    }
    for n in 0..3 {
        let ready = || async {
            let (status, body) = cluster.get(n, "/readyz").await;
            if status == 200 { Ok(()) } else { Err(body) }
        };
        quorate_local::until(TIMEOUT, ready).await.expect("the node is ready");
    }

    cluster.kill(leader);
    let survive = |page: &Value| page["nodes"][leader]["answers"] == false && has_all(page);
    until(&cluster, other, "has the alarms of the next leader", survive).await;
    let client =
        Client::builder().endpoints([cluster.addresses(other).1]).build().expect("a client");
    for name in [FIRST, SECOND] {
        let forget = || client.report_archive(name, None);
        quorate_local::until(TIMEOUT, forget).await.expect("it is forgotten");
    }
    until(&cluster, other, "has forgotten the archives", |page| {
        page["archives"][0].is_null()
            && !names(page).iter().any(|name| name.starts_with("archive_"))
    })
    .await;
}
