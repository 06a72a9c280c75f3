//! Refuses calls that are meant for another cluster, before their credentials or bodies are read,
//! and puts this cluster's mark on every answer. [`quorate_proto::cluster`] describes marks.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context as Waker, Poll},
};

use quorate_proto::cluster::{self, MARK, WRONG_CLUSTER};
use tonic::{
    Request,
    body::Body,
    codegen::{
        BoxFuture, Service,
        http::{self, HeaderValue},
    },
};
use tower_layer::Layer;
use uuid::Uuid;

use super::{context::Context, errors::ApiError};
use crate::member::NodeId;

/// A parsed mark.
struct Mark {
    cluster: Uuid,
    member: Option<(NodeId, Uuid)>,
}

impl Mark {
    /// Further parts are ignored, so that a later release can add some.
    fn parse(header: &HeaderValue) -> Option<Self> {
        let mut parts = header.to_str().ok()?.split('/');
        let cluster = parts.next()?.parse().ok()?;
        let member = match parts.next() {
            Some(node) => Some((node.parse().ok()?, parts.next()?.parse().ok()?)),
            None => None,
        };
        Some(Self { cluster, member })
    }
}

fn mark_with_member(context: &Context) -> String {
    let cluster = Uuid::from_bytes(context.cluster);
    let disk = context.peer_facts.disk(context.node_id).expect("a node knows its own disk");
    format!("{cluster}/{}/{}", context.node_id, Uuid::from_bytes(disk))
}

/// Marks a call to a member's client address, which may lead to another cluster from here.
pub(super) fn mark<T>(context: &Context, request: &mut Request<T>) {
    let mark = mark_with_member(context).parse().expect("a mark is ASCII");
    request.metadata_mut().insert(MARK, mark);
}

/// Puts [`ClusterCheck`] in front of the services.
#[derive(Clone)]
pub struct ClusterCheckLayer(Arc<OwnCluster>);

struct OwnCluster {
    context: Arc<Context>,
    id_only: HeaderValue,
    with_member: HeaderValue,
}

impl ClusterCheckLayer {
    /// For the node with this context.
    #[must_use]
    pub fn new(context: Arc<Context>) -> Self {
        let header = |mark: String| HeaderValue::try_from(mark).expect("a mark is ASCII");
        let id_only = header(Uuid::from_bytes(context.cluster).to_string());
        let with_member = header(mark_with_member(&context));
        Self(Arc::new(OwnCluster { context, id_only, with_member }))
    }
}

impl OwnCluster {
    /// A node that has applied nothing may have an emptied disk, which its own cluster rejects.
    fn mark(&self) -> HeaderValue {
        let applied = self.context.replicas.first().group().watch_applied().borrow().index;
        if applied.0 > 0 { self.with_member.clone() } else { self.id_only.clone() }
    }

    fn refusal(&self, header: &HeaderValue) -> Option<http::Response<Body>> {
        let Some(mark) = Mark::parse(header) else {
            let why =
                format!("the header `{MARK}` must be a cluster id, or its value in an answer");
            return Some(ApiError::invalid(why).into_status().into_http());
        };
        let id = Uuid::from_bytes(self.context.cluster);
        let has_other_disk = mark.member.is_some_and(|(node, disk)| {
            self.context.peer_facts.disk(node).is_some_and(|known| known != disk.into_bytes())
        });
        if mark.cluster == id && !has_other_disk {
            return None;
        }
        let detail = cluster::refusal(&mark.cluster.to_string(), &id.to_string());
        let mut response = ApiError(Box::new(detail)).into_status().into_http();
        response.headers_mut().insert(WRONG_CLUSTER, HeaderValue::from_static("true"));
        Some(response)
    }
}

/// Services that serve only calls for this cluster, and calls without a mark.
#[derive(Clone)]
pub struct ClusterCheck<S> {
    inner: S,
    own: Arc<OwnCluster>,
}

impl<S> Layer<S> for ClusterCheckLayer {
    type Service = ClusterCheck<S>;

    fn layer(&self, inner: S) -> ClusterCheck<S> {
        ClusterCheck { inner, own: self.0.clone() }
    }
}

impl<S, B> Service<http::Request<B>> for ClusterCheck<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, waker: &mut Waker<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(waker)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let mark = self.own.mark();
        let refusal = request.headers().get(MARK).and_then(|header| self.own.refusal(header));
        if let Some(mut refusal) = refusal {
            refusal.headers_mut().insert(MARK, mark);
            return Box::pin(std::future::ready(Ok(refusal)));
        }
        let answer = self.inner.call(request);
        Box::pin(async move {
            let mut answer = answer.await?;
            // An error that is passed on has the headers of the node that sent it.
            answer.headers_mut().remove(WRONG_CLUSTER);
            answer.headers_mut().insert(MARK, mark);
            Ok(answer)
        })
    }
}
