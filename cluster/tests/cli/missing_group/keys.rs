//! A topic's workers, while the group of its first partition is down.

use quorate_client::topic::{log_name, partition_for};

use super::{apart, lose_group};
use crate::{
    keys::{create, words},
    placement_services::group_of,
};

#[test]
fn the_other_partitions_are_still_written_and_processed() {
    let mut cluster = apart();
    create(&cluster, "yonder", 12);
    assert_eq!(group_of(&cluster, "yonder"), 2);
    let log_of = |key: &str| log_name("yonder", partition_for(key.as_bytes(), 12));
    let mut keys = (0..100).map(|n| format!("k{n}"));
    let key =
        keys.find(|key| group_of(&cluster, &log_of(key)) == 1).expect("the topic spans groups");
    // Node 3 is the replica that remains.
    let at_three = ["read", "yonder", "--partition", "0", "--node", &cluster.address(3)];
    cluster.wait("node 3 has the topic", |c| c.quorate(&at_three).status.success());
    lose_group(&mut cluster);
    let input = format!("{key}:during");
    let done = cluster.quorate_with(
        &words("topic produce yonder --key-separator : --timeout 60s"),
        input.as_bytes(),
    );
    assert!(done.status.success(), "{done:?}");
    assert_eq!(
        cluster.ok(&words("topic consume yonder --cursor c --limit 1 --timeout 60s")),
        "during\n"
    );
}
