//! `ListCursors`.

use futures::{StreamExt, stream};
use quorate_client::{
    Client, CursorMode, CursorQuery, ErrorKind,
    topic::{Settings, Topic},
};
use quorate_local::until;
use quorate_proto::v1::{self as wire, ListCursorsRequest, SetCursorRequest};
use serde_json::Value;

use super::{
    access::{by, change, closed, principal},
    cluster::{Cluster, TIMEOUT},
    placement::{has_deleted, placed, roles},
};

fn client_of(cluster: &Cluster, node: usize) -> Client {
    Client::builder().endpoints([cluster.url(node)]).build().unwrap().with_timeout(TIMEOUT)
}

/// The cursors of all pages, each as `LOG=CURSOR`.
async fn listed(client: &Client, query: &CursorQuery) -> Vec<String> {
    let mut names = Vec::new();
    let mut token = None;
    loop {
        let page = client.list_cursors(query, token.as_deref()).await.unwrap();
        let name =
            |found: wire::ListedCursor| format!("{}={}", found.log, found.cursor.unwrap().name);
        names.extend(page.cursors.into_iter().map(name));
        token = page.next_page;
        if token.is_none() {
            return names;
        }
    }
}

async fn add_cursor(client: &Client, log: &str, cursor: &str) {
    client.single_logs().set_cursor(log, cursor, CursorMode::Ordered, None, None).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_filter_gives_the_same_cursors_at_any_page_size_and_on_any_node() {
    let (cluster, client) = placed("").await;
    let [leader, _, outside] = roles(&cluster).await;
    has_deleted(&cluster, outside).await;
    client.topics().create(&Topic::new("t", 3, Settings::default())).await.unwrap();
    for log in ["t-x", "t/7"] {
        client.create_log(log, false).await.unwrap();
    }
    let all = "a=w t=ab t=b t=bc t=c t-x=b t/2=b t/2=c t/7=b";
    for (log, cursor) in all.split(' ').filter_map(|name| name.split_once('=')) {
        add_cursor(&client, log, cursor).await;
    }
    let any = CursorQuery::default;
    let cases = [
        (any(), all),
        (any().log_prefix("t/"), "t/2=b t/2=c t/7=b"),
        (any().topic("t"), "t=ab t=b t=bc t=c t/2=b t/2=c"),
        (any().topic("a"), "a=w"),
        (any().topic("none"), ""),
        (any().topic("t").cursor_prefix("b"), "t=b t=bc t/2=b"),
        (any().cursor("b"), "t=b t-x=b t/2=b t/7=b"),
    ];
    for client in [leader, outside].map(|node| client_of(&cluster, node)) {
        for (query, expected) in &cases {
            for page_size in [0, 1, 2] {
                let query = query.clone().page_size(page_size);
                assert_eq!(listed(&client, &query).await.join(" "), *expected, "{query:?}");
            }
        }
        let first = client.list_cursors(&any().topic("a"), None).await.unwrap().cursors.remove(0);
        assert_eq!((first.next_offset, first.cursor.unwrap().behind_records), (1, 1));
        for query in [any().topic("t").log_prefix("t"), any().cursor("b").cursor_prefix("b")] {
            let refusal = client.list_cursors(&query, None).await.unwrap_err();
            assert_eq!(refusal.kind(), ErrorKind::Invalid);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_page_examines_a_bounded_number_of_logs_and_nothing_stops_at_a_number_of_logs() {
    let cluster = Cluster::start(1, "").await;
    let leader = cluster.leader().await;
    let client = &client_of(&cluster, leader);
    let create = |number| async move {
        client.create_log(&format!("log-{number:05}"), true).await.unwrap();
    };
    stream::iter(0..10_100).for_each_concurrent(256, create).await;
    client.topics().create(&Topic::new("z", 2, Settings::default())).await.unwrap();
    let add = |number| async move { add_cursor(client, "z/1", &format!("{number:04}")).await };
    stream::iter(0..1100).for_each_concurrent(256, add).await;

    let first = client.list_cursors(&CursorQuery::default(), None).await.unwrap();
    assert!(first.cursors.is_empty() && first.next_page.is_some());
    let expected: Vec<String> = (0..1100).map(|number| format!("z/1={number:04}")).collect();
    assert_eq!(listed(client, &CursorQuery::default()).await, expected);
    assert_eq!(listed(client, &CursorQuery::default().topic("z")).await, expected);

    let shows_the_last_topic = async || {
        let page: Value = serde_json::from_str(&cluster.get(leader, "/overview").await.1).unwrap();
        let topic = &page["topics"]["top"][0];
        if topic["counted"] == 2 { Ok(()) } else { Err(topic.to_string()) }
    };
    until(TIMEOUT, shows_the_last_topic).await.unwrap();
}

#[tokio::test]
async fn neither_a_page_nor_its_token_names_a_log_that_the_caller_may_not_view() {
    let (cluster, leader) = closed("").await;
    let app = principal("app", &[("view", "prices"), ("append", "orders/eu")]);
    change(&cluster, leader, "root", vec![app], &[]).await.expect("the administrator");
    let mut logs = cluster.logs(leader);
    for log in ["orders/eu", "prices"] {
        let request = SetCursorRequest {
            log: log.to_owned(),
            cursor: "w".to_owned(),
            mode: wire::CursorMode::Ordered.into(),
            ..Default::default()
        };
        logs.set_cursor(by("root", request)).await.expect("the administrator");
    }
    let hidden = wire::DescribeCursorsRequest { log: "orders/eu".to_owned(), ..Default::default() };
    let refusal = logs.describe_cursors(by("app", hidden)).await.expect_err("it may only append");
    assert_eq!(super::cluster::detail(&refusal).rule, "view:orders/eu");
    for (caller, token, expected) in
        [("root", "", "orders/eu"), ("app", "", "prices"), ("app", "orders/eu,a", "prices")]
    {
        let request =
            ListCursorsRequest { page_size: 1, page_token: token.to_owned(), ..Default::default() };
        let page = logs.list_cursors(by(caller, request)).await.expect("a page").into_inner();
        assert_eq!(page.cursors[0].log, expected);
        assert_eq!(page.next_page, format!("{expected},w"));
    }
}
