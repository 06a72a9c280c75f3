//! A client of the node's own cluster, for the calls that a node makes in several groups on behalf of one caller.
//!
//! The SDK finds the leaders and retries. Every call is relayed for the caller's principal, so it has no more
//! permissions than the caller.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::StreamExt;
use quorate_client::{Answers, Client, Endpoint, Error, Transport};
use quorate_proto::{
    REDIRECT,
    rpc::{self, AnyAnswer, AnyRequest, Requests},
};
use tonic::{
    Request, Response, Status,
    metadata::{MetadataMap, MetadataValue},
    transport::Channel,
};

use super::{Errand, RELAYED, Relay, in_process};
use crate::{api::errors::ApiError, runtime};

struct OnBehalf {
    relay: Arc<Relay>,
    /// They identify this node and the principal.
    headers: MetadataMap,
    /// The one that this node advertises.
    own_address: String,
}

fn address_of(endpoint: &str) -> &str {
    endpoint.split_once("://").map_or(endpoint, |(_, address)| address)
}

impl OnBehalf {
    fn connect(&self, to: &Endpoint) -> Result<Arc<Channel>, Error> {
        self.relay.connect(address_of(to.as_str())).map_err(|error| Error::from_detail(*error.0))
    }

    fn request<Q>(&self, message: Q) -> Request<Q> {
        let mut request = Request::new(message);
        request.metadata_mut().clone_from(&self.headers);
        request
    }
}

async fn within<T>(
    timeout: Duration,
    is_write: bool,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Error> {
    let late = |_| Err(Status::deadline_exceeded("no answer in time"));
    let answer = runtime::timeout(timeout, call).await.unwrap_or_else(late);
    answer.map(Response::into_inner).map_err(|status| Error::from_status(&status, is_write))
}

#[async_trait]
impl Transport for OnBehalf {
    async fn call_any(
        &self,
        to: &Endpoint,
        request: AnyRequest,
        timeout: Duration,
    ) -> Result<AnyAnswer, Error> {
        let is_write = request.method().is_write();
        let mut request = self.request(request);
        request.set_timeout(timeout);
        if address_of(to.as_str()) == address_of(&self.own_address) {
            let context = self.relay.host().map_err(|error| Error::from_detail(*error.0))?;
            return within(timeout, is_write, in_process::serve(context, request)).await;
        }
        let connection = self.connect(to)?;
        within(timeout, is_write, rpc::call((*connection).clone(), request)).await
    }

    async fn stream_any(
        &self,
        to: &Endpoint,
        requests: Requests,
        timeout: Duration,
    ) -> Result<Answers<AnyAnswer>, Error> {
        let connection = self.connect(to)?;
        let is_write = requests.method().is_write();
        let call = rpc::stream((*connection).clone(), self.request(requests));
        let answers = within(timeout, is_write, call).await?.map(move |answer| {
            let _kept = &connection;
            answer.map_err(|status| Error::from_status(&status, is_write))
        });
        Ok(answers.boxed())
    }
}

impl Errand<'_> {
    /// A client for which each name means one log. It can outlive the caller's request.
    pub(in crate::api) fn client(&self) -> Result<Client, ApiError> {
        let context = self.context;
        if !context.relay.is_enabled() {
            return Err(ApiError::unsupported("this node can't call other nodes"));
        }
        let mut headers = self.stream_request((), &[])?.metadata().clone();
        headers.insert(RELAYED, MetadataValue::from_static("0"));
        headers.insert(REDIRECT, MetadataValue::from_static("true"));
        let mut members: Vec<_> =
            context.replicas.first().group().members().nodes.into_iter().collect();
        members.sort_by_key(|(node, _)| *node != context.node_id);
        let own = members.iter().find(|(node, _)| *node == context.node_id);
        let own_address = own.map(|(_, member)| member.address.client.clone()).unwrap_or_default();
        let client = Client::builder()
            .endpoints(members.into_iter().map(|(_, member)| member.address.client))
            .transport(Arc::new(OnBehalf { relay: context.relay.clone(), headers, own_address }))
            .single_logs(true);
        client.build().map_err(|error| ApiError::internal(error.message()))
    }
}
