//! Groups in a cluster with many logs.

use futures::{StreamExt, TryStreamExt, stream};
use quorate_client::Client;
use tokio::runtime::Runtime;

use super::client::{Member, TOPIC};
use crate::{
    cluster::{Cluster, TIMEOUT},
    kafka::harness::Gateway,
};

const OTHER_LOGS: usize = 10_000;
const CONCURRENCY: usize = 256;

#[test]
fn tools_find_a_restored_offset_after_ten_thousand_other_logs() {
    let cluster = Cluster::of(1);
    let client = Client::builder().endpoints([cluster.address(1)]).build().unwrap();
    let client = &client.with_timeout(TIMEOUT);
    // Logs are searched in the order of their names. These are no partitions, which keeps the search quick.
    let create = |number| async move {
        client.create_log(&format!("early/log/{number}"), true).await.map(drop)
    };
    let creations = stream::iter(0..OTHER_LOGS).map(create).buffer_unordered(CONCURRENCY);
    Runtime::new().unwrap().block_on(creations.try_collect::<()>()).unwrap();
    cluster.ok(&["log", "create", TOPIC]);
    assert!(cluster.quorate_with(&["append", TOPIC], b"a\nb\nc\n").status.success());
    cluster.commit_offset(TOPIC, "restored", 2);

    let gateway = Gateway::start(&cluster, &[]);
    let mut tool = Member::new(gateway.connect(), "restored");
    assert_eq!(tool.fetch(7, None).unwrap(), [(0, 2, String::new())]);
}
