//! A cluster that scales out behind the gateway.

use super::client::Gateway;
use crate::{
    cluster::Cluster,
    placement_services::{append_to_all, logs, move_leader, scale_out},
};

#[test]
fn a_tail_and_a_position_outlast_splits_and_moves() {
    let (cluster, log) = (Cluster::of(4), &logs()[3]);
    append_to_all(&cluster, "a");
    let gateway = Gateway::start(&cluster, &[]);
    let mut tail = gateway.tail(&format!("/v1/logs/{log}/tail?from=0"), None);
    let early = gateway.post(log, "text/plain", "b");
    scale_out(&cluster, 2);
    gateway.post(log, "text/plain", "c").with(200);

    let lacking = cluster.address(move_leader(&cluster, log).0);
    let other = Gateway::start(&cluster, &["--endpoints", &lacking]);
    let position = [("quorate-position", early.header("quorate-position").unwrap())];
    let path = format!("/v1/logs/{log}/records?max_staleness=any");
    assert_eq!(other.send("GET", &path, &position, b"").with(200)[1]["value"], "b");
    assert_eq!(other.get("/v1/logs?prefix=log-").with(200)["logs"].as_array().unwrap().len(), 4);
    other.post(log, "text/plain", "d").with(200);
    assert_eq!([(); 4].map(|()| tail.record().0), ["a", "b", "c", "d"]);
}
