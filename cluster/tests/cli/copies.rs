//! `quorate append --ack`.

use std::time::Duration;

use quorate_client::{AckLevel, AppendOptions, Client, Effect, ErrorKind};

use crate::cluster::{Cluster, text};

/// One voter, the read replica 2, and the log `l`.
fn with_a_read_replica() -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    cluster.prepare_node(2);
    cluster.start_node(2);
    let (peer, replica) = (cluster.peer_address(2), cluster.address(2));
    let add = ["member", "add", "2", "--learner", "--peer", &peer, "--client", &replica];
    cluster.wait("node 2 is added", |c| c.quorate(&add).status.success());
    cluster
}

#[test]
fn only_all_applied_waits_for_a_read_replica() {
    let mut cluster = with_a_read_replica();
    let replica = cluster.address(2);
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

/// A question to the replica stays unanswered for longer than the caller waits.
#[test]
fn a_silent_read_replica_is_named_before_the_deadline() {
    let cluster = with_a_read_replica();
    cluster.pause_node(2);
    let client = Client::builder().endpoints([cluster.address(1)]);
    let client = client.request_timeout(Duration::from_millis(2600));
    let append = async {
        let client = client.build()?.with_acknowledgement(AckLevel::AllApplied);
        client.append_with("l", ["x"], &AppendOptions::default()).await
    };
    let error = tokio::runtime::Runtime::new().unwrap().block_on(append).unwrap_err();
    assert_eq!((error.kind(), error.effect()), (ErrorKind::Deadline, Effect::Applied), "{error}");
    assert!(error.message().contains("not applied in time on node 2"), "{error}");
}
