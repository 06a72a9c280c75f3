//! DescribeCluster, ListConfigResources, UpdateFeatures and UnregisterBroker.

use kafka_protocol::{
    ResponseError,
    messages::{
        DescribeClusterRequest, DescribeClusterResponse, ListConfigResourcesRequest,
        ListConfigResourcesResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
        UpdateFeaturesRequest, UpdateFeaturesResponse,
        describe_cluster_response::DescribeClusterBroker,
        list_config_resources_response::ConfigResource,
    },
    protocol::StrBytes,
};

use crate::{call::Call, groups, scans::Age, topics};

/// Kafka's number for the listeners of brokers, as opposed to those of controllers.
const BROKER_ENDPOINTS: i8 = 1;

/// Kafka's numbers for the types of resources. Only the named ones have settings here.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;
const RESOURCE_TYPES: [i8; 5] = [TOPIC, BROKER, 8, 16, GROUP];

pub(crate) async fn describe_cluster(
    call: &Call,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    let answer = DescribeClusterResponse::default();
    if request.endpoint_type != BROKER_ENDPOINTS {
        let message = "there are no controllers to connect to; use --bootstrap-server";
        return answer
            .with_error_code(ResponseError::MismatchedEndpointType.code())
            .with_error_message(Some(message.into()));
    }
    let gateway = &call.gateway;
    let zones = gateway.brokers.zones(&call.listener);
    let brokers = zones.live.iter().map(|broker| {
        let rack = zones.zone_of(broker).map(str::to_owned);
        DescribeClusterBroker::default()
            .with_broker_id(broker.id.into())
            .with_host(StrBytes::from_string(broker.host.clone()))
            .with_port(broker.port.into())
            .with_rack(rack.map(StrBytes::from_string))
    });
    answer
        .with_cluster_id(StrBytes::from_string(gateway.cluster_id.clone()))
        .with_controller_id(zones.controller().into())
        .with_brokers(brokers.collect())
}

/// Version 0 lists only subscriptions to clients' metrics, of which there are none.
pub(crate) async fn list_config_resources(
    call: &Call,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let mut answer = ListConfigResourcesResponse::default();
    let asked = &request.resource_types;
    if asked.iter().any(|kind| !RESOURCE_TYPES.contains(kind)) {
        return answer.with_error_code(ResponseError::UnsupportedVersion.code());
    }
    let is_asked = |kind| call.version > 0 && (asked.is_empty() || asked.contains(&kind));
    let resource =
        |kind, name| ConfigResource::default().with_resource_type(kind).with_resource_name(name);
    if is_asked(TOPIC) {
        match topics::list(call, Age::Current).await {
            Ok(topics) => {
                let topics = topics.iter().map(|topic| resource(TOPIC, topic.name.0.clone()));
                answer.config_resources.extend(topics);
            }
            Err(refusal) => {
                call.gateway.report(&format!("the topics can't be listed: {}", refusal.message));
                return answer.with_error_code(refusal.code());
            }
        }
    }
    if is_asked(BROKER) {
        for broker in call.gateway.brokers.zones(&call.listener).live.iter() {
            answer.config_resources.push(resource(BROKER, broker.id.to_string().into()));
        }
    }
    if is_asked(GROUP) {
        let configured = topics::configured_groups(&call.gateway).await;
        let visible = configured.into_iter().filter(|group| groups::may_see_name(call, group));
        answer.config_resources.extend(visible.map(|group| resource(GROUP, group.into())));
    }
    answer
}

pub(crate) async fn update_features(
    _call: &Call,
    _request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let message =
        "Quorate has none of Kafka's feature levels; quorate status shows its format level";
    UpdateFeaturesResponse::default()
        .with_error_code(ResponseError::InvalidUpdateVersion.code())
        .with_error_message(Some(message.into()))
}

pub(crate) async fn unregister_broker(
    _call: &Call,
    _request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let message = "a gateway is a broker only while it runs, so stop it instead";
    UnregisterBrokerResponse::default()
        .with_error_code(ResponseError::PolicyViolation.code())
        .with_error_message(Some(message.into()))
}
