//! Bookmarks hold although the scripted nodes ignore them, as nodes of earlier releases do.

use std::time::Duration;

use quorate_client::{Bookmark, Consistency, ErrorKind, OnUnmet, TailEvent};

use crate::sdk::cluster::Cluster;

#[tokio::test]
async fn no_answer_lacks_its_bookmark() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let written = client.append("l", ["a"]).await.unwrap().bookmark();
    let ahead = Bookmark { next_offset: written.next_offset + 1, ..written };
    let required = |on_unmet| Consistency::eventual().bookmark(ahead).on_unmet(on_unmet);
    let refusals = [
        client.read("l").consistency(required(OnUnmet::Fail)).open().await.err(),
        client.tail("l").consistency(required(OnUnmet::Fail)).open().await.err(),
        client.describe_log("l", &required(OnUnmet::Fail)).await.err(),
    ];
    assert_eq!(refusals.map(|error| error.map(|e| e.kind())), [Some(ErrorKind::TooStale); 3]);
    let marked =
        client.read("l").consistency(required(OnUnmet::ServeAndMark)).open().await.unwrap();
    assert!(marked.header().position_unmet);
    assert_eq!(marked.bookmark(), written);

    let (waiting, mut refused) = tokio::sync::mpsc::unbounded_channel();
    let patient = cluster.builder().on_waiting(move |_| _ = waiting.send(())).build().unwrap();
    let read = patient.read("l").consistency(required(OnUnmet::Wait));
    let (reader, ()) = tokio::join!(read.timeout(Duration::from_secs(30)).open(), async {
        refused.recv().await.unwrap();
        client.append("l", ["b"]).await.unwrap();
    });
    assert_eq!(reader.unwrap().collect().await.unwrap().len(), 2);
}

#[tokio::test]
async fn the_bookmark_of_a_tail_includes_records_that_came_after_its_header() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let mut tailer = client.tail("l").open().await.unwrap();
    let appended = client.append("l", ["a", "b"]).await.unwrap();
    while !matches!(tailer.next().await.unwrap(), TailEvent::Batch(_)) {}
    assert_eq!(tailer.bookmark(), appended.bookmark());
}
