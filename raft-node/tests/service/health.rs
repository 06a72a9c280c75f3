//! gRPC's health service, and both versions of its reflection service.

use tonic::Code;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tonic_reflection::pb::{v1, v1alpha};

use super::cluster::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_whether_it_is_serving() {
    let cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let is_ready = async || match cluster.get(leader, "/readyz").await {
        (200, _) => Ok(()),
        (_, why) => Err(why),
    };
    quorate_local::until(super::cluster::TIMEOUT, is_ready).await.expect("the new leader is ready");
    let mut health = HealthClient::new(cluster.channel_for(leader, ""));
    let mut asked = async |service: &str| {
        let request = HealthCheckRequest { service: service.to_owned() };
        health.check(request).await.map(|answer| answer.into_inner().status())
    };
    for service in ["", "quorate.v1.LogService", "quorate.admin.v1.AdminService"] {
        assert_eq!(asked(service).await.unwrap(), ServingStatus::Serving, "{service:?}");
    }
    assert_eq!(asked("quorate.v1.Log").await.unwrap_err().code(), Code::NotFound);

    // Without a quorum no group is ready.
    let mut watched = HealthClient::new(cluster.channel_for(leader, ""));
    let mut watched = watched.watch(HealthCheckRequest::default()).await.unwrap().into_inner();
    assert_eq!(watched.message().await.unwrap().unwrap().status(), ServingStatus::Serving);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.iter().for_each(|other| cluster.pause(*other));
    assert_eq!(watched.message().await.unwrap().unwrap().status(), ServingStatus::NotServing);
    others.iter().for_each(|other| cluster.resume(*other));
    assert_eq!(watched.message().await.unwrap().unwrap().status(), ServingStatus::Serving);
}

macro_rules! services {
    ($version:ident, $channel:expr) => {{
        use $version::{
            ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
            server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
        };
        let request = ServerReflectionRequest {
            host: String::new(),
            message_request: Some(MessageRequest::ListServices(String::new())),
        };
        let mut client = ServerReflectionClient::new($channel);
        let asked = client.server_reflection_info(futures::stream::iter([request])).await;
        let answer = asked.unwrap().into_inner().message().await.unwrap().expect("an answer");
        match answer.message_response {
            Some(MessageResponse::ListServicesResponse(all)) => {
                all.service.into_iter().map(|service| service.name).collect::<Vec<_>>()
            }
            other => panic!("{other:?}"),
        }
    }};
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reflection_works_in_both_versions() {
    let cluster = Cluster::start(1, "").await;
    let new = services!(v1, cluster.channel_for(0, ""));
    let old = services!(v1alpha, cluster.channel_for(0, ""));
    for services in [new, old] {
        for service in ["quorate.v1.LogService", "grpc.health.v1.Health"] {
            assert!(services.iter().any(|name| name == service), "{service} in {services:?}");
        }
    }
}
