//! `WhoAmI`, which is the only RPC of `AdminService` that the scripted nodes have.

use std::{
    convert::Infallible,
    future::{Ready, ready},
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use quorate_proto::admin::v1::{WhoAmIRequest, WhoAmIResponse};
use tonic::{
    Request, Response, Status,
    body::Body,
    codegen::{Service, http},
    server::{Grpc, NamedService, UnaryService},
};
use tonic_prost::ProstCodec;

use crate::sdk::cluster::Shared;

/// The message with which the other RPCs fail.
pub const NO_ADMIN: &str = "this node of a test can't be administered";

#[derive(Clone)]
pub struct Admin(pub Arc<Shared>);

impl NamedService for Admin {
    const NAME: &'static str = "quorate.admin.v1.AdminService";
}

impl Service<http::Request<Body>> for Admin {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let who_am_i = WhoAmI(self.0.clone());
        Box::pin(async move {
            if !request.uri().path().ends_with("/WhoAmI") {
                return Ok(Status::unimplemented(NO_ADMIN).into_http());
            }
            let codec = ProstCodec::<WhoAmIResponse, WhoAmIRequest>::default();
            Ok(Grpc::new(codec).unary(who_am_i, request).await)
        })
    }
}

struct WhoAmI(Arc<Shared>);

impl UnaryService<WhoAmIRequest> for WhoAmI {
    type Response = WhoAmIResponse;
    type Future = Ready<Result<Response<WhoAmIResponse>, Status>>;

    fn call(&mut self, _: Request<WhoAmIRequest>) -> Self::Future {
        let mut control = self.0.control();
        control.questions += 1;
        ready(control.identity.clone().map(Response::new))
    }
}
