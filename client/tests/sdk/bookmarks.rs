//! The bookmarks that reads return.

use quorate_client::TailEvent;

use crate::sdk::cluster::Cluster;

#[tokio::test]
async fn the_bookmark_of_a_tail_includes_records_that_came_after_its_header() {
    let cluster = Cluster::start().await;
    let client = cluster.client();
    let mut tailer = client.tail("l").open().await.unwrap();
    let appended = client.append("l", ["a", "b"]).await.unwrap();
    while !matches!(tailer.next().await.unwrap(), TailEvent::Batch(_)) {}
    assert_eq!(tailer.bookmark(), appended.bookmark());
}
