//! A reader that asks only the damaged node, and only once, gets its answer.

use quorate_proto::v1::{ReadFrom, ReadRequest, read_from::From};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_search_by_time_gets_around_damage() {
    let scene = Scene::filled(BLOB, NO_SCRUB).await;
    for (n, from) in [From::TimestampMs(1), From::RecordTimestampMs(1)].into_iter().enumerate() {
        // A binary search begins here.
        scene.damage(n, RECORDS / 2);
        let from = Some(ReadFrom { from: Some(from) });
        let request = ReadRequest { from, ..all(LOG, Level::Eventual) };
        scene
            .assert_complete(&read(&mut scene.cluster.logs(n), request).await.expect("no error").0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_waits_for_the_repair_of_a_logs_row() {
    let mut scene = Scene::start(BLOB, NO_SCRUB).await;
    // These rows fill several blocks, so a start doesn't need the one in the middle.
    let name = |number: u64| format!("{number:03}-{}{}", marker(number), "x".repeat(100));
    let client = sdk(&scene.cluster);
    for number in 0..150 {
        client.create_log(&name(number), true).await.expect("a log");
    }
    scene.serves(0).await;
    scene.cluster.stop(0).await;
    assert!(damage_text(&scene.state_files(0, "sst"), &marker(75)));
    scene.cluster.run(0);
    scene.cluster.wait_for(0, "is back", |_| true).await;
    read(&mut scene.cluster.logs(0), all(&name(75), Level::Eventual)).await.expect("no error");
}
