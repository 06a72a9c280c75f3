//! `quorate append --ack`.

use crate::cluster::{Cluster, text};

#[test]
fn only_all_applied_waits_for_a_read_replica() {
    let mut cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    cluster.prepare_node(2);
    cluster.start_node(2);
    let (peer, replica) = (cluster.peer_address(2), cluster.address(2));
    let add = ["member", "add", "2", "--learner", "--peer", &peer, "--client", &replica];
    cluster.wait("node 2 is added", |c| c.quorate(&add).status.success());
    let append = |cluster: &Cluster, ack, timeout| {
        cluster.quorate_with(&["append", "l", "--ack", ack, "--timeout", timeout], b"x\n")
    };
    assert!(append(&cluster, "all-applied", "60s").status.success());
    assert_eq!(cluster.ok(&["read", "l", "--node", &replica, "--consistency", "eventual"]), "x\n");

    cluster.kill_node(2);
    assert!(append(&cluster, "all", "60s").status.success(), "it has no vote");
    let late = append(&cluster, "all-applied", "4s");
    assert!(text(&late.stderr).contains("not applied in time on node 2"), "{late:?}");
    assert_eq!(late.status.code(), Some(3), "1 would mean that nothing has changed");
    assert_eq!(cluster.next_offset("l"), 3);
}
