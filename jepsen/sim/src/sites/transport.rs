//! The SDK's transport over the world's network, for runners, the operator and the outbox. Each call has a connection
//! of its own, and reaches the server's own services.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{
    StreamExt,
    channel::mpsc::{self, UnboundedReceiver as Arriving},
    future::{self, AbortHandle, Abortable},
    stream::{self, BoxStream},
};
use quorate_client::{Answers, Client, Endpoint, Error, Result, Transport};
use quorate_proto::{
    admin::v1::{self as admin, admin_service_server::AdminService},
    copy::v1::{self as copy, copy_service_server::CopyService},
    v1::{self as wire, log_service_server::LogService},
};
use quorate_raft_node::{
    api::{admin::Admin, copy::Copies, service::Logs},
    runtime,
};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Status};

use crate::{
    cluster, host,
    node::{self, Node},
    rpc,
    world::{self, ConnId, HostId},
};

/// A client of a site, for the program on `me`.
pub(super) fn client(me: HostId, site: u64) -> Client {
    let endpoints = cluster::at_site(site).into_iter().map(|id| node::address(id).client);
    let builder = Client::builder().endpoints(endpoints).transport(Arc::new(Network { me }));
    // Faults last for about a second.
    builder.request_timeout(Duration::from_secs(2)).build().expect("the addresses are valid")
}

struct Network {
    me: HostId,
}

/// The caller's end of a connection. What it has sent may still arrive after it is dropped.
struct Caller(ConnId, HostId);

impl Drop for Caller {
    fn drop(&mut self) {
        let conn = self.0;
        world::send(conn, self.1, move || world::close(conn));
    }
}

type Served<A> = std::result::Result<BoxStream<'static, std::result::Result<A, Status>>, Status>;

fn logs(node: &Node) -> Arc<Logs> {
    node.logs.clone()
}

fn copies(node: &Node) -> Arc<Copies> {
    Arc::new(Copies { context: node.logs.context.clone() })
}

fn admins(node: &Node) -> Arc<Admin> {
    node.admin.clone()
}

impl Network {
    /// Carries requests to `serve` on a node, and its answers back. `write`: the call may change something.
    fn exchange<S, Q, A, Fut>(
        &self,
        (to, write): (&Endpoint, bool),
        mut requests: BoxStream<'static, Q>,
        service: fn(&Node) -> Arc<S>,
        serve: impl FnOnce(Arc<S>, Arriving<Q>) -> Fut + 'static,
    ) -> Answers<A>
    where
        S: 'static,
        Q: Send + 'static,
        A: Send + 'static,
        Fut: Future<Output = Served<A>> + Send + 'static,
    {
        let me = self.me;
        let (host, _port) = to.as_str().rsplit_once(':').expect("an address has a port");
        let id = host.trim_start_matches("http://n").parse().expect("a node's address");
        let conn = world::open(me, id);
        let ((request, arriving), (answer, answers)) = (mpsc::unbounded(), mpsc::unbounded());
        let (broken, (abort, aborted)) = (answer.clone(), AbortHandle::new_pair());
        world::on_break(conn, me, move || {
            pass(&broken, Some(Err(Status::unavailable("the connection broke"))));
            pass(&broken, None);
        });
        world::on_break(conn, id, move || abort.abort());
        world::send(conn, me, move || {
            let Some(node) = cluster::node(id) else { return world::close(conn) };
            let served = serve(service(&node), arriving);
            let serving = async move {
                let refused = |status| stream::iter([Err(status)]).boxed();
                carry(conn, id, &mut served.await.unwrap_or_else(refused), answer).await;
            };
            host::spawn(id, async move {
                // As with HTTP/2, a call ends with its connection.
                let _ = Abortable::new(serving, aborted).await;
            });
        });
        runtime::spawn(async move { carry(conn, me, &mut requests, request).await });
        let caller = Caller(conn, me);
        let typed = answers.map(move |answer| {
            let _held = &caller;
            answer.map_err(|status| Error::from_status(&status, write))
        });
        typed.boxed()
    }
}

/// Passes a message on, or the end of its stream.
fn pass<T>(to: &mpsc::UnboundedSender<T>, message: Option<T>) {
    match message {
        // The receiver may have given up.
        Some(message) => drop(to.unbounded_send(message)),
        None => to.close_channel(),
    }
}

/// Sends the messages of a stream from one end of a connection to the other.
async fn carry<T: Send + 'static>(
    conn: ConnId,
    from: HostId,
    messages: &mut BoxStream<'static, T>,
    to: mpsc::UnboundedSender<T>,
) {
    loop {
        let (message, to) = (messages.next().await, to.clone());
        let last = message.is_none();
        world::trace(format_args!("n{from} sends on {conn}"));
        world::send(conn, from, move || pass(&to, message));
        if last {
            return;
        }
    }
}

macro_rules! transport {
    (
        unary { $($name:ident($service:ident, $request:ty) -> $answer:ty, $write:literal;)+ }
        streams { $($stream:ident($streamed:ident, $item:ty) -> $reply:ty, $changes:literal;)+ }
    ) => {
        #[async_trait]
        impl Transport for Network {
            $(async fn $name(&self, to: &Endpoint, body: $request, limit: Duration) -> Result<$answer> {
                let mut request = Request::new(body);
                request.set_timeout(limit);
                let none = stream::empty::<()>().boxed();
                let mut answers = self.exchange((to, $write), none, $service, |at, _| async move {
                    let answer = at.$name(request).await?.into_inner();
                    Ok(stream::once(future::ok(answer)).boxed())
                });
                let answer = runtime::timeout(limit, answers.next()).await.ok().flatten();
                let late = || Err(Error::from_status(&Status::deadline_exceeded("no answer"), $write));
                answer.unwrap_or_else(late)
            })+

            $(async fn $stream(
                &self, to: &Endpoint, requests: UnboundedReceiver<$item>, _: Duration,
            ) -> Result<Answers<$reply>> {
                let requests = UnboundedReceiverStream::new(requests).boxed();
                Ok(self.exchange((to, $changes), requests, $streamed, |at, requests| async move {
                    Ok(at.$stream(Request::new(rpc::streaming(requests))).await?.into_inner().boxed())
                }))
            })+
        }
    };
}

transport! {
    unary {
        create_log(logs, wire::CreateLogRequest) -> wire::CreateLogResponse, true;
        describe_log(logs, wire::DescribeLogRequest) -> wire::DescribeLogResponse, false;
        list_logs(logs, wire::ListLogsRequest) -> wire::ListLogsResponse, false;
        end_producer(logs, wire::EndProducerRequest) -> wire::EndProducerResponse, true;
        append(logs, wire::AppendRequest) -> wire::AppendResponse, true;
        append_multi(logs, wire::AppendMultiRequest) -> wire::AppendMultiResponse, true;
        claim(logs, wire::ClaimRequest) -> wire::ClaimResponse, true;
        acknowledge(logs, wire::AcknowledgeRequest) -> wire::AcknowledgeResponse, true;
        describe_cursors(logs, wire::DescribeCursorsRequest) -> wire::DescribeCursorsResponse, false;
        list_cursors(logs, wire::ListCursorsRequest) -> wire::ListCursorsResponse, false;
        set_cursor(logs, wire::SetCursorRequest) -> wire::SetCursorResponse, true;
        change_link(copies, copy::ChangeLinkRequest) -> copy::ChangeLinkResponse, true;
        list_links(copies, copy::ListLinksRequest) -> copy::ListLinksResponse, false;
        list_forks(copies, copy::ListForksRequest) -> copy::ListForksResponse, false;
        prove(copies, copy::ProveRequest) -> copy::ProveResponse, false;
        list_revocations(copies, copy::ListRevocationsRequest) -> copy::ListRevocationsResponse, false;
        carry_revocations(copies, copy::CarryRevocationsRequest) -> copy::CarryRevocationsResponse, true;
        status(admins, admin::StatusRequest) -> admin::StatusResponse, false;
    }
    streams {
        append_stream(logs, wire::AppendStreamRequest) -> wire::AppendStreamResponse, true;
        export(copies, copy::ExportRequest) -> copy::ExportResponse, false;
        copy(copies, copy::CopyRequest) -> copy::CopyResponse, true;
    }
}
