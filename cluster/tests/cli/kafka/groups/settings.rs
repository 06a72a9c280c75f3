//! A group's own session timeout.

use kafka_protocol::{ResponseError::*, messages::ListConfigResourcesRequest};

use super::{
    GROUP,
    client::TOPIC,
    consumers::{Consumer, LONG_SESSIONS},
    rules::Secured,
};
use crate::{
    cluster::Cluster,
    kafka::{
        harness::{Connection, Gateway},
        topics::admin::{Answer, DELETE, SET, answer, description, edit},
    },
};

const GROUP_RESOURCE: i8 = 32;
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

fn alter(connection: &mut Connection, group: &str, operation: i8, value: &str) -> Answer {
    let mut request = edit(group, &[(SESSION_TIMEOUT, operation, value)]);
    request.resources[0].resource_type = GROUP_RESOURCE;
    answer(connection.call(1, &request).responses[0].error_code)
}

fn described(connection: &mut Connection, group: &str) -> String {
    let result = connection.call(4, &description(GROUP_RESOURCE, group)).results.remove(0);
    assert_eq!(result.configs[0].name.as_str(), SESSION_TIMEOUT);
    result.configs[0].value.as_ref().unwrap().to_string()
}

fn listed(connection: &mut Connection) -> Vec<String> {
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP_RESOURCE]);
    let resources = connection.call(1, &request).config_resources;
    resources.iter().map(|resource| resource.resource_name.to_string()).collect()
}

#[test]
fn a_groups_own_session_timeout_overrides_the_gateways() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &LONG_SESSIONS);
    let admin = &mut gateway.connect();
    admin.create_topic(TOPIC, 1, &[]);
    assert_eq!(alter(admin, GROUP, SET, "999"), Err(InvalidConfig));
    assert_eq!(alter(admin, GROUP, SET, "1000"), Ok(()));

    let mut consumer = Consumer::new(gateway.connect(), "m");
    consumer.heartbeat().unwrap();
    cluster.wait("the session to expire", |_| {
        &*Consumer::new(gateway.connect(), "").describe().unwrap().group_state == "Empty"
    });

    let other_gateway = Gateway::start(&cluster, &LONG_SESSIONS);
    let other = &mut other_gateway.connect();
    assert_eq!(described(other, GROUP), "1000");
    assert_eq!(described(other, "another"), "1800000");
    assert_eq!(alter(other, GROUP, DELETE, ""), Ok(()));
    assert_eq!(described(admin, GROUP), "1800000");
    assert!(listed(admin).is_empty());
}

#[test]
fn a_groups_own_session_timeout_is_set_by_operators_and_listed_by_rule() {
    let secured = Secured::start("0d5b7a91-3c2e-4f68-b1a4-7e9c6d2f8a35", &[]);
    let operator = &mut secured.log_in("operator", "configure:_kafka/brokers");
    let team = &mut secured.log_in("team", "read:kafka:team.*");
    assert_eq!(alter(team, "team.app", SET, "9000"), Err(ClusterAuthorizationFailed));
    assert_eq!(alter(operator, "team.app", SET, "9000"), Ok(()));
    assert_eq!(alter(operator, "others.app", SET, "9000"), Ok(()));
    assert_eq!(listed(team), ["team.app"]);
}
