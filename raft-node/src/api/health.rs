//! `grpc.health.v1.Health`, for gRPC clients, load balancers and orchestrators. It is based on the
//! same facts as `/readyz`: the node is serving while at least one of its groups is ready, until it
//! begins to stop.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures::Stream;
use quorate_proto::{
    admin::v1::admin_service_server::AdminServiceServer, v1::log_service_server::LogServiceServer,
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, server::NamedService};
use tonic_health::pb::{
    HealthCheckRequest, HealthCheckResponse,
    health_check_response::ServingStatus,
    health_server::{Health, HealthServer},
};

use super::{admin::Admin, errors::ApiError, service::Logs};
use crate::{observe::health, runtime};

/// Between checks for callers that watch.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The services that may be named. Empty: the whole node.
const NAMES: [&str; 3] = [
    "",
    <LogServiceServer<Logs> as NamedService>::NAME,
    <AdminServiceServer<Admin> as NamedService>::NAME,
];

pub struct Checks<V> {
    /// Knows whether the node is ready.
    pub vitals: Arc<V>,
    /// Cancelled when the node begins to stop.
    pub stop: CancellationToken,
}

impl<V> Clone for Checks<V> {
    fn clone(&self) -> Self {
        Self { vitals: self.vitals.clone(), stop: self.stop.clone() }
    }
}

impl<V: health::Health> Checks<V> {
    /// The service for a gRPC server.
    #[must_use]
    pub fn server(self) -> HealthServer<Self> {
        HealthServer::new(self)
    }

    async fn status(&self) -> ServingStatus {
        let reasons = self.vitals.check_ready().await;
        let of_the_node = reasons.iter().any(|reason| reason.group.is_none());
        let groups = self.vitals.own_groups();
        match of_the_node || reasons.len() >= groups {
            true => ServingStatus::NotServing,
            false => ServingStatus::Serving,
        }
    }
}

fn answer(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

type Statuses = Pin<Box<dyn Stream<Item = Result<HealthCheckResponse, Status>> + Send>>;

#[tonic::async_trait]
impl<V: health::Health> Health for Checks<V> {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let name = request.into_inner().service;
        if !NAMES.contains(&name.as_str()) {
            let known = NAMES[1..].join(", ");
            return Err(Status::not_found(format!(
                "this node has no service {name:?}. It has {known}, and \"\" for the whole node"
            )));
        }
        Ok(Response::new(answer(self.status().await)))
    }

    type WatchStream = Statuses;

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Statuses>, Status> {
        if !NAMES.contains(&request.into_inner().service.as_str()) {
            // The protocol keeps the stream open, because the service may be added later.
            let unknown = futures::stream::iter([Ok(answer(ServingStatus::ServiceUnknown))]);
            let stop = self.stop.clone();
            let end = futures::stream::once(async move {
                stop.cancelled().await;
                Err(ApiError::shutting_down().into_status())
            });
            return Ok(Response::new(Box::pin(futures::StreamExt::chain(unknown, end))));
        }
        let changes = futures::stream::unfold((self.clone(), None), |(this, last)| async move {
            loop {
                let status = this.status().await;
                if last != Some(status) {
                    return Some((Ok(answer(status)), (this, Some(status))));
                }
                if this.stop.is_cancelled() {
                    // The caller knows that the node stops, and must not delay that.
                    return Some((Err(ApiError::shutting_down().into_status()), (this, last)));
                }
                runtime::sleep(CHECK_EVERY).await;
            }
        });
        Ok(Response::new(Box::pin(changes)))
    }
}
