//! What the status page shows of topics and gateways.

use serde_json::json;

use super::harness::Gateway;
use crate::{cluster::Cluster, placement_status::page};

#[test]
fn the_page_adds_up_the_lag_of_a_topic_and_notices_that_the_only_gateway_is_down() {
    let cluster = Cluster::another(4);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic("orders", 6, &[]);
    for log in ["orders", "orders/1", "orders/4"] {
        assert!(cluster.quorate_with(&["append", log], b"a\nb\nc\n").status.success());
    }
    cluster.ok(&["cursor", "move", "orders", "billing", "--to", "2"]);
    cluster.ok(&["cursor", "move", "orders/4", "billing", "--to", "end"]);
    cluster.wait("the page shows the topic", |cluster| {
        let topic = &page(cluster, 1)["topics"]["top"][0];
        topic["partitions"] == 6
            && topic["counted"] == 6
            && topic["consumers"] == json!([{"cursor": "billing", "behind_records": 4}])
    });

    let address = gateway.address.clone();
    let shows = |cluster: &Cluster, up: bool| {
        page(cluster, 1)["kafka_gateways"] == json!([{"id": 1, "address": address, "up": up}])
    };
    cluster.wait("the gateway is up", |cluster| shows(cluster, true));
    drop(gateway);
    cluster.wait("the gateway is down", |cluster| shows(cluster, false));
}
